"""Finds the keys of a request by a key specification. (Redis documentation, "Command key specifications".)"""

from collections.abc import Iterable, Sequence
from typing import Final

from attrs import frozen

_COUNT_DIGITS_MAX: Final = 18


@frozen
class KeySpec:
    """One key specification. Indices count from the command's name, which is 0."""

    keyword: bytes | None
    # The index to begin at. With a keyword: the index to search it from (negative: from the end, backwards).
    begin: int
    # A range: last key relative to the begin (negative: relative to the end), step, and the divisor of the range.
    last: int = 0
    step: int = 1
    limit: int = 0
    # A count: the indices of the count (None for a range) and of the first key, relative to the begin.
    count_index: int | None = None
    first: int = 0

    def positions(self, arguments: Sequence[bytes]) -> Iterable[int]:
        """Return the indices of the keys in `arguments`, the command's name included."""
        begin = self.begin if self.keyword is None else self._after_keyword(arguments)
        if self.count_index is not None:
            index, first = begin + self.count_index, begin + self.first
            count = arguments[index] if index < len(arguments) else b""
            stop = first + self.step * int(count) if count.isdigit() and len(count) <= _COUNT_DIGITS_MAX else 0
            # With a wrong count the command fails, and its other arguments may be values.
            return range(first, stop, self.step) if stop <= len(arguments) else ()
        last = begin + self.last
        if self.last < 0:
            last = len(arguments) + self.last
            if self.last == -1 and self.limit > 1:
                last = begin + (len(arguments) - begin) // self.limit - 1
        return range(begin, min(last, len(arguments) - 1) + 1, self.step)

    def _after_keyword(self, arguments: Sequence[bytes]) -> int:
        forward, backward = range(self.begin, len(arguments) - 1), range(len(arguments) + self.begin, 0, -1)
        order = forward if self.begin >= 0 else backward
        return next((index + 1 for index in order if arguments[index].upper() == self.keyword), len(arguments))
