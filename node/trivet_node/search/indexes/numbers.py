"""The index of a NUMERIC field.

Pairs of a number and a document lie in sorted blocks, which give the documents of a range. An array has the number of
each document, so that a few documents can be tested against a wide range without visiting the range.
"""

import math
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Final, cast, final

from pyroaring import BitMap

from trivet_node.search.arguments import shown
from trivet_node.search.definitions import FieldDefinition
from trivet_node.search.indexes.base import FieldIndex, UnfitValue, flattened
from trivet_node.search.indexes.tables import ENTRY_BYTES
from trivet_node.values.allocation import LIST_BYTES, NUMBER_BYTES, REFERENCE_BYTES
from trivet_node.values.doubles import parse_double
from trivet_node.values.progress import PROGRESS

_BLOCK_MAX: Final = 512
# A double, a document, and their share of a block's spare room and objects.
_PAIR_BYTES: Final = 14


@final
class _Block:
    def __init__(self, numbers: "array[float]", documents: "array[int]") -> None:
        self.numbers: array[float] = numbers
        self.documents: array[int] = documents

    def place_of(self, number: float, document: int) -> int:
        first = bisect_left(self.numbers, number)
        if first == len(self.numbers) or self.numbers[first] != number:
            return first
        return bisect_left(self.documents, document, first, bisect_right(self.numbers, number, first))


class NumberIndex(FieldIndex):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__(field)
        self._blocks: list[_Block] = [_Block(array("d"), array("I"))]
        # Between each two blocks: no pair of the first is greater, and all of the second are.
        self._limits: list[tuple[float, int]] = []
        # The first number of each document, or NaN. It is the one that SORTBY uses.
        self.firsts: array[float] = array("d")
        # All numbers of the documents that have several.
        self._several: dict[int, list[float]] = {}
        self._several_bytes: int = 0
        self.records: int = 0

    def parse(self, values: list[object]) -> object:
        # Adding 0 turns -0 into 0, so that equal numbers are the same.
        numbers = [self._number(value) + 0.0 for value in flattened(values)]
        return numbers if len(numbers) < 2 else list(dict.fromkeys(numbers))

    def add_document(self) -> None:
        self.firsts.append(math.nan)

    def put(self, document: int, parsed: object) -> None:
        old = self.numbers_of(document)
        new: list[float] = [] if parsed is None else cast(list[float], parsed)
        if old == new:
            return
        for number in old:
            self._remove(number, document)
        for number in new:
            self._add(number, document)
        self.firsts[document] = new[0] if new else math.nan
        self._several_bytes += _list_bytes(new) - _list_bytes(old)
        if len(new) > 1:
            self._several[document] = new
        elif len(old) > 1:
            del self._several[document]

    def numbers_of(self, document: int) -> list[float]:
        first = self.firsts[document]
        if math.isnan(first):
            return []
        return self._several.get(document) or [first]

    def estimate(self, low: float, high: float) -> int:
        """Return about how many numbers a range has, in logarithmic time."""
        first, last = self._blocks_of(low, high)
        count = bisect_right(self._blocks[last].numbers, high) - bisect_left(self._blocks[first].numbers, low)
        if first < last:
            count += len(self._blocks[first].numbers) + (last - first - 1) * self.records // len(self._blocks)
        return count

    def between(self, low: float, high: float, check_time: Callable[[], None]) -> BitMap:
        first, last = self._blocks_of(low, high)
        found = BitMap()
        for at in range(first, last + 1):
            block = self._blocks[at]
            if first < at < last:
                check_time()
                found.update(block.documents)
            else:
                found.update(block.documents[bisect_left(block.numbers, low) : bisect_right(block.numbers, high)])
        return found

    def among(self, documents: list[int], low: float, high: float) -> list[int]:
        """Return those of `documents` that have a number in a range."""
        if self._several:
            return [each for each in documents if any(low <= number <= high for number in self.numbers_of(each))]
        firsts = self.firsts
        return [each for each in documents if low <= firsts[each] <= high]

    def leading(self, documents: BitMap, count: int, is_descending: bool) -> BitMap:
        """Return a subset of `documents` that has the first `count` of them by their numbers, and all that tie."""
        if self._several:
            return documents
        found = BitMap()
        edge = math.nan
        for block in reversed(self._blocks) if is_descending else self._blocks:
            if not block.numbers:
                continue
            if len(found) >= count and block.numbers[-1 if is_descending else 0] != edge:
                return found
            if len(found) < count:
                edge = block.numbers[0 if is_descending else -1]
            found |= BitMap(block.documents) & documents
        return found if len(found) >= count else documents

    def used_bytes(self) -> int:
        return self.records * _PAIR_BYTES + self._several_bytes

    def free_some(self, count: int) -> bool:
        while self._several and count > 0:
            count -= len(self._several.popitem()[1])
        return count <= 0

    def _number(self, value: object) -> float:
        if isinstance(value, bytes):
            number = parse_double(value)
            if number is None:
                raise UnfitValue(b"Invalid numeric value: '%s'" % shown(value))
            return number
        if isinstance(value, float):
            return value
        if isinstance(value, bool) or not isinstance(value, int):
            raise UnfitValue(b"Invalid JSON type: NUMERIC fields can only contain numbers or nulls")
        return float(value)

    def _blocks_of(self, low: float, high: float) -> tuple[int, int]:
        return bisect_left(self._limits, (low, -1)), bisect_left(self._limits, (high, 1 << 32))

    def _add(self, number: float, document: int) -> None:
        PROGRESS.step()
        at = bisect_left(self._limits, (number, document))
        block = self._blocks[at]
        place = block.place_of(number, document)
        block.numbers.insert(place, number)
        block.documents.insert(place, document)
        self.records += 1
        if len(block.numbers) > _BLOCK_MAX:
            half = _BLOCK_MAX // 2
            self._blocks[at] = _Block(block.numbers[:half], block.documents[:half])
            self._blocks.insert(at + 1, _Block(block.numbers[half:], block.documents[half:]))
            self._limits.insert(at, (block.numbers[half - 1], block.documents[half - 1]))

    def _remove(self, number: float, document: int) -> None:
        PROGRESS.step()
        at = bisect_left(self._limits, (number, document))
        block = self._blocks[at]
        place = block.place_of(number, document)
        del block.numbers[place]
        del block.documents[place]
        self.records -= 1
        if not block.numbers and self._limits:
            del self._blocks[at]
            del self._limits[min(at, len(self._limits) - 1)]


def _list_bytes(numbers: list[float]) -> int:
    return 0 if len(numbers) < 2 else ENTRY_BYTES + LIST_BYTES + len(numbers) * (REFERENCE_BYTES + NUMBER_BYTES)
