"""Draws without repeats.

Collections draw from librt's generator, which compiled code calls directly. One call of Python's costs more than to
find the member.
"""

from typing import Final

from librt.random import Random
from librt.vecs import append, vec
from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS

# Up to this many numbers are drawn again until they are new. That is faster than a dict.
_FEW: Final = 8


def draw_positions(random: Random, size: int, count: int) -> vec[i64]:
    """Return `count` different numbers below `size`, in random order. `count` must not exceed `size`.

    For many numbers, these are the first steps of a Fisher-Yates shuffle. `moved` has only the places whose number has
    changed.
    """
    drawn = vec[i64](capacity=count)
    if count <= _FEW:
        while len(drawn) < count:
            number = random.randrange(size)
            if number not in drawn:
                drawn = append(drawn, number)
        return drawn
    moved: dict[int, int] = {}
    for done in range(count):
        PROGRESS.step()
        place = done + int(random.randrange(size - done))
        drawn = append(drawn, i64(moved.get(place, place)))
        moved[place] = moved.get(done, done)
    return drawn


def ascending(positions: vec[i64]) -> vec[i64]:
    """Return the sorted positions. A few are sorted in place, which saves Python's objects for them."""
    if len(positions) > _FEW:
        return vec[i64](sorted([int(position) for position in positions]))
    for last in range(1, len(positions)):
        at: i64 = last
        while at > 0 and positions[at - 1] > positions[at]:
            positions[at - 1], positions[at] = positions[at], positions[at - 1]
            at -= 1
    return positions


def draw_texts(random: Random, texts: list[bytes], count: int) -> list[bytes]:
    """Return `count` of the texts, in random order."""
    drawn: list[bytes] = []
    for position in draw_positions(random, len(texts), count):
        PROGRESS.step()
        drawn.append(texts[position])
    return drawn
