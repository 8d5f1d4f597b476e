"""Leaderboard."""

import random

import pytest

from tests.support.lost_replies import LosingProxy
from tests.support.processes import HOST
from trivet_client.recipes import Standing
from trivet_client.sync import Client
from trivet_client.sync.recipes import Leaderboard


async def test_ties_share_a_rank(shell, store):
    board = shell.Leaderboard(store.as_bytes(), b"}{\xff")
    for member, score in {"a": 9, "b": 5, "c": 4.5, "d": 1}.items():
        await board.set(member, score)
    assert (await board.incr("c", 0.5), await board.submit("a", 2), await board.size()) == (5, 9, 4)
    assert [each.rank for each in await board.top()] == [1, 2, 2, 4]
    assert len(await board.top(2, with_ties=True)) == 3
    assert await board.around("d", 1) == [Standing(2, b"b", 5), Standing(4, b"d", 1)]
    assert (await board.remove("a"), await board.remove("a"), await board.rank("a")) == (True, False, None)
    assert await board.top(0) == await board.top(offset=3) == await board.around("a") == []
    await board.clear()
    assert await board.top() == []


@pytest.mark.parametrize("lowest_first", [False, True])
def test_against_a_sorted_list(server, lowest_first):
    rng, scores, best = random.Random(1), {}, min if lowest_first else max
    with Client(HOST, server.port, decode_responses=True) as client:
        board = Leaderboard(client, "race", lowest_first=lowest_first)
        for _ in range(30):
            member, score = f"m{rng.randrange(20)}", rng.choice([-1, 0, 0.3, 0.1 + 0.2, 2**53 - 1, 2**53])
            scores[member] = best(score, scores.get(member, score))
            assert board.submit(member, score) == scores[member]
        ordered, members = zip(*sorted(((s, m) for m, s in scores.items()), reverse=not lowest_first), strict=True)
        expected = [Standing(ordered.index(scores[member]) + 1, member, scores[member]) for member in members]
        for index, standing in enumerate(expected):
            assert board.rank(standing.member) == standing
            assert board.top(3, offset=index) == expected[index : index + 3]
            assert board.top(index + 1, with_ties=True) == [each for each in expected if each.rank <= standing.rank]
            assert board.around(standing.member) == expected[max(0, index - 2) : index + 3]


def test_lost_replies_count_once(server):
    with LosingProxy(server.port) as proxy, Client(HOST, proxy.port) as client:
        board = Leaderboard(client, "race")
        assert [board.incr("ada", 2) for _ in range(3)] == [2, 4, 6]
        assert board.remove("ada")
    assert len(proxy.lost) >= 4
    (receipt,) = server.call("KEYS", "*")
    assert 0 < server.call("TTL", receipt) <= 60


def test_bad_scores(server):
    for score in (float("nan"), float("inf"), 2**53 + 1, "1", None):
        with pytest.raises((TypeError, ValueError), match="score"):
            Leaderboard(Client(HOST, server.port), "race").set("ada", score)
