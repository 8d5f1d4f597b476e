"""Draws without repeats."""

from collections import Counter
from itertools import permutations

from librt.random import Random

from trivet_node.values.draws import draw_positions


def test_every_order_of_different_positions_is_equally_likely():
    random = Random(1)
    counts = Counter(tuple(draw_positions(random, 4, 3)) for _ in range(4800))
    assert set(counts) == set(permutations(range(4), 3))
    # With 23 degrees of freedom, chance exceeds 57 once in 10,000 runs.
    assert sum((count - 200) ** 2 / 200 for count in counts.values()) < 57


def test_many_positions_differ_too():
    assert sorted(draw_positions(Random(1), 50, 50)) == list(range(50))
