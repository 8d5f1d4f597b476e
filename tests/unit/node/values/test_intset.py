"""Intsets, compared with Python sets, and with dumps of redis-server 7.0."""

import random

import pytest

from tests.support.amount import scaled
from trivet_node.values import intset

EDGES = [0, -1, 1, 2**15 - 1, 2**15, -(2**15), -(2**15) - 1, 2**31 - 1, 2**31, -(2**31) - 1, 2**63 - 1, -(2**63)]


@pytest.mark.parametrize("seed", range(scaled(2)))
def test_behaves_like_a_set(seed: int) -> None:
    rng = random.Random(seed)
    pack = intset.EMPTY
    model: set[int] = set()
    values = [*EDGES[: rng.randrange(1, 13)], *[rng.randrange(-200, 200) for _ in range(40)]]
    for _ in range(400):
        value = rng.choice(values)
        if rng.random() < 0.6:
            changed = intset.add(pack, value)
            assert (changed is pack) == (value in model)
            model.add(value)
        else:
            changed = intset.remove(pack, value)
            assert (changed is pack) == (value not in model)
            model.discard(value)
        pack = changed
        assert intset.texts(pack) == [b"%d" % number for number in sorted(model)]
        assert intset.is_valid(pack) == bool(model)
        assert [intset.has(pack, number) for number in values] == [number in model for number in values]


def _built(values):
    pack = intset.EMPTY
    for value in values:
        pack = intset.add(pack, value)
    return pack


def test_combinations_are_what_adding_their_integers_gives():
    rng = random.Random(1)
    for _ in range(300):
        one, other = ({*rng.sample(EDGES, rng.randrange(3)), *rng.sample(range(20), rng.randrange(9))} for _ in "ab")
        assert intset.union(_built(one), _built(other)) == _built(one | other)
        assert intset.selected(_built(one), _built(other), True) == _built(one & other)
        assert intset.selected(_built(one), _built(other), False) == _built(one - other)


def test_has_the_layout_of_redis() -> None:
    pack = intset.add(intset.add(intset.EMPTY, 5), -2)
    assert pack == bytes.fromhex("02000000 02000000 feff 0500")
    wide = intset.add(pack, 70_000)
    assert wide == bytes.fromhex("04000000 03000000 feffffff 05000000 70110100")
    assert intset.remove(wide, 70_000) == bytes.fromhex("04000000 02000000 feffffff 05000000")


@pytest.mark.parametrize(
    "broken",
    [
        "",
        "02000000 00000000",
        "03000000 01000000 010000",
        "02000000 02000000 0100",
        "02000000 02000000 0100 0100",
        "02000000 02000000 0200 0100",
        "02000000 01000000 0200 0100",
    ],
)
def test_broken_bytes_are_not_valid(broken: str) -> None:
    assert not intset.is_valid(bytes.fromhex(broken))
