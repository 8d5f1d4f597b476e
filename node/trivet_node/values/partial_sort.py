"""Partial sort with the same order of equal keys as in Redis.

If a client needs only a part of the result, Redis uses a quicksort that skips the other parts. It is not stable, so the
order of equal elements depends on each step. This module does the same steps.
(Bentley and McIlroy, "Engineering a sort function", with a median of three or nine; Redis: pqsort.c.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS

# Shorter parts use insertion sort. From the other length on, the pivot is a median of nine.
_INSERTION_SORT_MAX: Final = 7
_NINE_SAMPLES_MIN: Final = 40


@final
class PartialSort:
    """Sorts `keys` so that those from `first` to before `stop` are correct. `positions` are the original positions."""

    def __init__(self, keys: list[float], first: i64, stop: i64) -> None:
        self.keys: list[float] = keys
        self.positions: list[int] = list(range(len(keys)))
        self._first: i64 = first
        self._stop: i64 = stop

    def sort(self, start: i64, stop: i64) -> None:
        """Sort the part from `start` to before `stop`, which overlaps the wanted range."""
        while stop - start >= _INSERTION_SORT_MAX:
            low, high = self._partition(start, stop)
            if low - start > 1 and self._overlaps(start, low):
                self.sort(start, low)
            # Elements equal to the pivot are between the two parts, in their final positions.
            if stop - high <= 1 or not self._overlaps(high, stop):
                return
            start = high
        for position in range(start + 1, stop):
            at: i64 = position
            while at > start and self.keys[at - 1] > self.keys[at]:
                self._swap(at, at - 1)
                at -= 1

    def _overlaps(self, start: i64, stop: i64) -> bool:
        """Return whether a part overlaps the wanted range."""
        return start < self._stop and self._first < stop

    def _partition(self, start: i64, stop: i64) -> tuple[i64, i64]:
        """Move smaller elements to the front and greater ones to the back. Return the positions between them."""
        self._swap(start, self._choose_pivot(start, stop))
        keys = self.keys
        pivot = keys[start]
        # Elements equal to the pivot are collected at both ends: before `left_equal` and after `right_equal`.
        left_equal = start + 1
        left = left_equal
        right = stop - 1
        right_equal = right
        while True:
            PROGRESS.step()
            while left <= right and keys[left] <= pivot:
                PROGRESS.step()
                if keys[left] == pivot:
                    self._swap(left_equal, left)
                    left_equal += 1
                left += 1
            while left <= right and keys[right] >= pivot:
                PROGRESS.step()
                if keys[right] == pivot:
                    self._swap(right, right_equal)
                    right_equal -= 1
                right -= 1
            if left > right:
                break
            self._swap(left, right)
            left += 1
            right -= 1
        less = left - left_equal
        greater = right_equal - right
        self._swap_runs(start, left, min(left_equal - start, less))
        self._swap_runs(left, stop, min(greater, stop - right_equal - 1))
        return start + less, stop - greater

    def _choose_pivot(self, start: i64, stop: i64) -> i64:
        length = stop - start
        middle = start + length // 2
        if length == _INSERTION_SORT_MAX:
            return middle
        first = start
        last = stop - 1
        if length > _NINE_SAMPLES_MIN:
            step = length // 8
            first = self._median(first, first + step, first + 2 * step)
            middle = self._median(middle - step, middle, middle + step)
            last = self._median(last - 2 * step, last - step, last)
        return self._median(first, middle, last)

    def _median(self, one: i64, two: i64, three: i64) -> i64:
        first = self.keys[one]
        second = self.keys[two]
        third = self.keys[three]
        if first < second:
            if second < third:
                return two
            return three if first < third else one
        if second > third:
            return two
        return one if first < third else three

    def _swap_runs(self, start: i64, stop: i64, length: i64) -> None:
        """Exchange the `length` elements from `start` on with those before `stop`."""
        for index in range(length):
            PROGRESS.step()
            self._swap(start + index, stop - length + index)

    def _swap(self, one: i64, other: i64) -> None:
        keys = self.keys
        places = self.positions
        keys[one], keys[other] = keys[other], keys[one]
        places[one], places[other] = places[other], places[one]
