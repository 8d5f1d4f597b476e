"""Draws without repeats.

Collections draw from librt's generator, which compiled code calls directly. One call of Python's costs more than to
find the member.
"""

from typing import Final

from librt.random import Random

from trivet_node.values.progress import PROGRESS, with_progress

# Up to this many numbers are drawn again until they are new. That is faster than a dict.
_FEW: Final = 8


def draw_positions(random: Random, size: int, count: int) -> list[int]:
    """Return `count` different numbers below `size`, in random order. `count` must not exceed `size`.

    For many numbers, these are the first steps of a Fisher-Yates shuffle. `moved` has only the places whose number has
    changed.
    """
    drawn: list[int] = []
    if count <= _FEW:
        while len(drawn) < count:
            number = int(random.randrange(size))
            if not any(other == number for other in drawn):
                drawn.append(number)
        return drawn
    moved: dict[int, int] = {}
    for done in range(count):
        PROGRESS.step()
        place = done + int(random.randrange(size - done))
        drawn.append(moved.get(place, place))
        moved[place] = moved.get(done, done)
    return drawn


def draw_texts(random: Random, texts: list[bytes], count: int) -> list[bytes]:
    """Return `count` of the texts, in random order."""
    return [texts[position] for position in with_progress(draw_positions(random, len(texts), count))]
