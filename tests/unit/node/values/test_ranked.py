"""Ranked, compared with a sorted list of tuples."""

import bisect
import random
import tracemalloc

import pytest

from trivet_node.values import zset_packs, zsets
from trivet_node.values.ranked import BLOCK_MAX, Ranked
from trivet_node.values.ranked_blocks import PACKED_MAX_BYTES
from trivet_wire.replies import RESP2, RESP3, ReplyBuffer

Model = list[tuple[float, bytes]]


def pairs_of(ranked: Ranked) -> Model:
    members: list[bytes] = []
    scores: list[float] = []
    ranked.collect(0, ranked.size, members, scores)
    return list(zip(scores, members, strict=True))


def check_blocks(ranked: Ranked) -> None:
    sizes = [len(block.scores) for block in ranked.blocks]
    assert sum(sizes) == ranked.size
    assert ranked.memory_bytes() == ranked.recount_bytes()
    assert max(sizes) <= BLOCK_MAX
    assert len(sizes) == 1 or min(sizes) > 0
    assert not any(block.is_wasteful() for block in ranked.blocks)


def check_reply(rng: random.Random, ranked: Ranked, model: Model, start: int, stop: int) -> None:
    from_highest, with_scores = rng.random() < 0.5, rng.random() < 0.5
    found, expected = ReplyBuffer(), ReplyBuffer()
    found.protocol = expected.protocol = rng.choice((RESP2, RESP3))
    ranked.reply(found, start, stop, from_highest, with_scores)
    pairs = model[start:stop][:: -1 if from_highest else 1]
    expected.array(len(pairs) * (2 if with_scores and expected.protocol == RESP2 else 1))
    for score, member in pairs:
        if with_scores and expected.protocol == RESP3:
            expected.array(2)
        expected.bulk(member)
        if with_scores:
            expected.double(score)
    assert found.take() == expected.take()


def random_member(rng: random.Random) -> bytes:
    """Return a member around one of the lengths that matter. Many begin alike, or are the beginning of another."""
    prefix = b"p" * rng.choice((0, 0, 5, 8, 15, PACKED_MAX_BYTES - 3, 300))
    return prefix + bytes(rng.choices(b"\0\1p\x7f\x80\xff", k=rng.randrange(8)))


def remove_some(rng: random.Random, ranked: Ranked, model: Model) -> None:
    choice = rng.random()
    if choice < 0.05:
        start = rng.choice((0, rng.randrange(len(model))))
        stop = min(start + rng.choice((1, 1, 1, 5, 5, 40, 300)), len(model))
        assert ranked.remove_ranks(start, stop) == [member for _, member in model[start:stop]]
        del model[start:stop]
    elif choice < 0.4:
        from_highest = rng.random() < 0.5
        assert ranked.pop_end(from_highest) == model.pop(-from_highest)[::-1]
    else:
        ranked.remove(*model.pop(rng.randrange(len(model))))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(8))
def test_as_a_sorted_list(seed: int) -> None:
    rng = random.Random(seed)
    distinct = (1, 3, 40, 10**6)[seed % 4]
    ranked = Ranked()
    model: Model = []
    members: set[bytes] = set()
    copies: list[tuple[Ranked, Model]] = []
    for step in range(6000):
        pair = (rng.randrange(distinct) / 4, random_member(rng))
        if rng.random() < (0.9 if step < 4000 else 0.3) and pair[1] not in members:
            ranked.insert(*pair)
            bisect.insort(model, pair)
            members.add(pair[1])
        elif model and (step >= 4000 or rng.random() < 0.3):
            remove_some(rng, ranked, model)
        if model and distinct > 1:
            old_score, member = model.pop(rng.randrange(len(model)))
            score = rng.choice((rng.randrange(distinct) / 4, old_score + 1, old_score - 0.25))
            ranked.move(member, old_score, score)
            bisect.insort(model, (score, member))
        if step % 500 == 0:
            # Both the original and the copy must be free to change.
            other = ranked.copy()
            ranked, other = (ranked, other) if rng.random() < 0.5 else (other, ranked)
            copies.append((other, model[:]))
        if step % 25 == 0 and model:
            check_blocks(ranked)
            probe = rng.choice((pair, rng.choice(model), (pair[0], b"")))
            assert ranked.rank(*probe) == bisect.bisect_left(model, probe)
            start = rng.randrange(len(model))
            assert ranked.rank(*model[start], True) == start
            check_reply(rng, ranked, model, start, min(start + rng.choice((0, 1, 300)), len(model)))
    for each, pairs in [(ranked, model), *copies]:
        check_blocks(each)
        assert pairs_of(each) == pairs


@pytest.mark.long
def test_each_kind_of_range_can_be_removed() -> None:
    model = [(float(score), b"%d" % score * (1 + score % 2 * 70)) for score in range(400)]
    whole = Ranked()
    whole.extend([(member, score) for score, member in model])
    ranks = [0, 1, 23, 50, 95, 96, 97, 180, 192, 200, 288, 380, 384, 399, 400]
    for start in ranks:
        for stop in ranks[ranks.index(start) :]:
            ranked = whole.copy()
            assert ranked.remove_ranks(start, stop) == [member for _, member in model[start:stop]]
            left = model[:start] + model[stop:]
            check_blocks(ranked)
            assert pairs_of(ranked) == left
            assert [ranked.rank(*pair) for pair in left] == list(range(len(left)))
    assert pairs_of(whole) == model


@pytest.mark.long
def test_changes_of_scores_leave_no_garbage_and_memory_is_counted() -> None:
    rng = random.Random(1)
    scores = [rng.random() for _ in range(5000)]
    tracemalloc.start()
    try:
        ranked = Ranked()
        for number, score in enumerate(scores):
            ranked.insert(score, b"member:%09d" % number)
        current = dict(enumerate(scores))
        for step in range(15_000):
            number = rng.randrange(len(scores))
            ranked.move(b"member:%09d" % number, current[number], 1.0 + step)
            current[number] = 1.0 + step
        counted = int(ranked.memory_bytes())
        with_pairs, _ = tracemalloc.get_traced_memory()
        del ranked
        allocated = with_pairs - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.9 * allocated < counted < 1.1 * allocated
    assert counted < 42 * len(scores)


def test_a_structure_filled_at_once_is_the_same() -> None:
    model = [(score / 4, b"%d" % score) for score in range(5000)]
    ranked = Ranked()
    ranked.extend([(member, score) for score, member in model])
    check_blocks(ranked)
    assert pairs_of(ranked) == model
    assert ranked.rank(300.25, b"") == 1201
    assert ranked.remove_ranks(0, 5000) == [member for _, member in model]
    ranked.insert(1.0, b"")
    assert pairs_of(ranked) == [(1.0, b"")]
    assert ranked.lowest_score() == 1.0


def test_a_copy_is_a_structure_of_its_own() -> None:
    ranked = Ranked()
    ranked.extend([(b"m", float(score)) for score in range(2000)])
    other = ranked.copy()
    other.remove_ranks(0, 1999)
    assert (ranked.size, other.size) == (2000, 1)
    assert ranked.rank(1500.0, b"") == 1500


@pytest.mark.long
def test_one_block_holds_a_listpack_of_more_than_eight_megabytes() -> None:
    """GEOSEARCH reads a whole listpack as one block, however high zset-max-listpack-entries is."""
    items = [(b"%064d" % number, float(number)) for number in range(2**17 + 2)]
    block, _ = zsets.from_listpack(zset_packs.build(items)).block_at(0)
    members: list[bytes] = []
    block.collect(len(items) - 4, len(items), members, None)
    assert members == [member for member, _ in items[-4:]]
