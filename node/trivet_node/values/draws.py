"""Draws without repeats. Compiled, this is several times faster than Random.sample()."""

from random import Random

from trivet_node.values.progress import PROGRESS, with_progress


def draw_positions(random: Random, size: int, count: int) -> list[int]:
    """Return `count` different numbers below `size`, in random order.

    These are the first steps of a Fisher-Yates shuffle. `moved` has only the places whose number has changed.
    """
    moved: dict[int, int] = {}
    drawn: list[int] = []
    for done in range(count):
        PROGRESS.step()
        place = done + int(random.random() * (size - done))
        drawn.append(moved.get(place, place))
        moved[place] = moved.get(done, done)
    return drawn


def draw_texts(random: Random, texts: list[bytes], count: int) -> list[bytes]:
    """Return `count` of the texts, in random order."""
    return [texts[position] for position in with_progress(draw_positions(random, len(texts), count))]
