"""Unions, intersections and differences, compared with those of dicts."""

import random

import pytest

from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.sets import Set
from trivet_node.values.zset_algebra import MAX, SUM, Operand, difference, intersection, intersection_size, union
from trivet_node.values.zsets import from_items


def operand_of(model: dict[bytes, float]) -> Operand:
    """Return a set if all scores are 1."""
    if set(model.values()) != {1.0}:
        return Operand(from_items(list(model.items()), EncodingLimits()) if model else None, None)
    members = Set()
    for member in model:
        members.add(member, 512)
    return Operand(None, members)


@pytest.mark.parametrize("highest_score", [1, 9])
@pytest.mark.parametrize("sizes", [(600, 513, 256), (512,), (600, 20, 0, 30), (10, 600), (100, 90), (16, 100, 120)])
def test_as_dicts(sizes: tuple[int, ...], highest_score: int) -> None:
    rng = random.Random(1)
    models = [
        {
            b"m%d" % number: float(rng.randint(1, highest_score))
            for number in rng.sample(range(max(sizes) * 4 // 3), size)
        }
        for size in sizes
    ]

    def operands() -> list[Operand]:
        return [operand_of(model) for model in models]

    sums = {member: sum(model.get(member, 0.0) for model in models) for member in set().union(*models)}
    assert sorted(union(operands(), SUM)) == sorted(sums.items())
    common = set(models[0]).intersection(*models)
    highest = {member: max(model[member] for model in models) for member in common}
    assert sorted(intersection(operands(), MAX)) == sorted(highest.items())
    assert intersection_size(operands(), 0) == len(common)
    assert intersection_size(operands(), 5) == min(len(common), 5)
    left = set(models[0]).difference(*models[1:])
    assert sorted(difference(operands())) == sorted((member, models[0][member]) for member in left)
