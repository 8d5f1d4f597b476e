"""The highest number that finished operations had reached at a time."""

from bisect import bisect_left
from collections.abc import Iterable
from itertools import accumulate


class RunningMaximum:
    """Takes pairs: the time when an operation ended, and its number."""

    def __init__(self, pairs: Iterable[tuple[float, float]]) -> None:
        ordered = sorted(pairs)
        self._times = [time_s for time_s, _ in ordered]
        self._maxima = list(accumulate((number for _, number in ordered), max))

    def before(self, time_s: float) -> float | None:
        """Return the highest number of the operations that ended before `time_s`, or None if there was none."""
        count = bisect_left(self._times, time_s)
        return self._maxima[count - 1] if count else None
