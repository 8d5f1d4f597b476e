"""Ranked, compared with a sorted list of tuples."""

import bisect
import random

import pytest

from trivet_node.values.ranked import BLOCK_MAX, Ranked


def pairs_of(ranked: Ranked) -> list[tuple[float, bytes]]:
    members: list[bytes] = []
    scores: list[float] = []
    ranked.collect(0, ranked.size, members, scores)
    return list(zip(scores, members, strict=True))


def check_blocks(ranked: Ranked) -> None:
    sizes = [len(block.scores) for block in ranked.blocks]
    assert sizes == [len(block.members) for block in ranked.blocks]
    assert sum(sizes) == ranked.size
    assert ranked.memory_bytes() == ranked.recount_bytes()
    assert max(sizes) <= BLOCK_MAX
    assert len(sizes) == 1 or min(sizes) > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
def test_as_a_sorted_list(seed: int) -> None:
    rng = random.Random(seed)
    distinct = rng.choice((3, 40, 10**6))
    ranked = Ranked()
    model: list[tuple[float, bytes]] = []
    for step in range(5000):
        pair = (float(rng.randrange(distinct)), b"%d" % rng.randrange(10**6))
        place = bisect.bisect_left(model, pair)
        grows = rng.random() < (0.9 if step < 3000 else 0.2)
        if grows and pair not in model[place : place + 1]:
            ranked.insert(*pair)
            model.insert(place, pair)
        elif model and rng.random() < 0.1:
            start = rng.randrange(len(model))
            stop = min(start + rng.choice((1, 5, 1000)), len(model))
            assert ranked.remove_ranks(start, stop) == [member for _, member in model[start:stop]]
            del model[start:stop]
        elif model:
            pair = model.pop(rng.randrange(len(model)))
            ranked.remove(*pair)
        if model:
            old_score, member = model.pop(rng.randrange(len(model)))
            score = rng.choice((float(rng.randrange(distinct)), old_score + 1, old_score - 1))
            if (score, member) in model:
                score = old_score
            ranked.move(member, old_score, score)
            bisect.insort(model, (score, member))
        if step % 50 == 0 and model:
            probe = rng.choice((pair, rng.choice(model), (pair[0], b"")))
            assert ranked.rank(*probe) == bisect.bisect_left(model, probe)
            start = rng.randrange(len(model))
            found: list[bytes] = []
            ranked.collect(start, min(start + 700, len(model)), found, [])
            assert found == [member for _, member in model[start : start + 700]]
    check_blocks(ranked)
    assert pairs_of(ranked) == pairs_of(ranked.copy()) == model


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
