"""A dictionary and a sorted list of byte strings, in which no single change takes long."""

from bisect import bisect_left
from collections.abc import Iterator
from typing import Any, Final, final

# A dict copies all its entries when it grows. So a large table consists of many.
_SINGLE_DICT_MAX: Final = 20_000
_DICTS: Final = 256
_BLOCK_MAX: Final = 512
# An entry of a dict of average fullness.
ENTRY_BYTES: Final = 48


@final
class Table:
    """Maps byte strings to anything but None. It has no order."""

    def __init__(self) -> None:
        self._dicts: list[dict[bytes, object]] = [{}]
        self._mask: int = 0
        self.size: int = 0

    def get(self, key: bytes) -> object:
        return self._dict_of(key).get(key)

    def replace(self, key: bytes, value: object) -> None:
        self._dict_of(key)[key] = value

    def add(self, key: bytes, value: object) -> None:
        """Add a key that the table does not have."""
        self._dict_of(key)[key] = value
        self.size += 1
        if self._mask == 0 and self.size > _SINGLE_DICT_MAX:
            self._divide()

    def remove(self, key: bytes) -> None:
        del self._dict_of(key)[key]
        self.size -= 1

    def free_some(self, count: int) -> bool:
        for entries in self._dicts:
            while entries and count > 0:
                entries.popitem()
                count -= 1
        return count <= 0

    def _dict_of(self, key: bytes) -> dict[bytes, object]:
        return self._dicts[0] if self._mask == 0 else self._dicts[(hash(key) >> 32) & self._mask]

    def _divide(self) -> None:
        entries = self._dicts[0]
        self._dicts = [{} for _ in range(_DICTS)]
        self._mask = _DICTS - 1
        for key, value in entries.items():
            self._dict_of(key)[key] = value


@final
class SortedTexts:
    def __init__(self) -> None:
        self._blocks: list[list[bytes]] = [[]]
        # Between each two blocks: no text of the first is greater, and all of the second are.
        self._limits: list[bytes] = []

    def add(self, text: bytes) -> None:
        at = bisect_left(self._limits, text)
        block = self._blocks[at]
        block.insert(bisect_left(block, text), text)
        if len(block) > _BLOCK_MAX:
            self._blocks.insert(at + 1, block[_BLOCK_MAX // 2 :])
            self._blocks[at] = block[: _BLOCK_MAX // 2]
            self._limits.insert(at, block[_BLOCK_MAX // 2 - 1])

    def remove(self, text: bytes) -> None:
        at = bisect_left(self._limits, text)
        block = self._blocks[at]
        del block[bisect_left(block, text)]
        if not block and self._limits:
            del self._blocks[at]
            del self._limits[min(at, len(self._limits) - 1)]

    def starting_with(self, start: bytes, lowest: bytes = b"") -> Iterator[list[bytes]]:
        """Yield the texts in order, some hundred at a time. Skip those below `lowest`."""
        lowest = max(start, lowest)
        for at in range(bisect_left(self._limits, lowest), len(self._blocks)):
            block = self._blocks[at]
            first = end = bisect_left(block, lowest)
            while end < len(block) and block[end].startswith(start):
                end += 1
            if first < end:
                yield block[first:end]
            if end < len(block):
                return

    def free_some(self, count: int) -> bool:
        while self._blocks and count > 0:
            count -= len(self._blocks.pop())
        return count <= 0


def free_last(items: list[Any], count: int) -> bool:
    """Drop the last `count` items. Return False if there were none."""
    had_items = len(items) > 0
    del items[max(0, len(items) - count) :]
    return had_items
