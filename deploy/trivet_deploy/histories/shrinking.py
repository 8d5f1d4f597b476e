"""The search for the fewest faults with which a run fails."""

from collections.abc import Callable, Sequence
from typing import Final

_RUNS_MAX: Final = 100


def shrink(
    faults: Sequence[int], fails_with: Callable[[Sequence[int]], Sequence[int] | None], runs_max: float = _RUNS_MAX
) -> Sequence[int]:
    """Return some of the faults, of which none can be left out. After `runs_max` runs, return the fewest so far.

    `fails_with` makes a run with these faults only. It returns those that have happened, or None if the run passes.
    The search tries to leave out all faults, then each half, each quarter, and so on.
    """
    tried: set[tuple[int, ...]] = set()
    size = len(faults)
    while faults:
        before = faults
        for start in reversed(range(0, len(before), size)):
            rest = tuple(each for each in faults if each not in before[start : start + size])
            if len(rest) < len(faults) and rest not in tried and len(tried) < runs_max:
                tried.add(rest)
                if (happened := fails_with(rest)) is not None:
                    faults = happened
        if size == 1 and faults is before:
            break
        size = (min(size, len(faults)) + 1) // 2
    return faults
