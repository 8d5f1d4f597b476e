"""Frees deleted values in small steps, so that a large deletion does not block the event loop.

Until free_some() frees them, flushed databases are kept as their segments, and large values as the lists of their
parts. A deletion only takes these lists, so it takes no longer for a larger value. Others may still use a value or a
list. So free_some() empties a copy of the list. (Redis: lazyfree.c.)
"""

from collections.abc import Callable
from typing import Final, cast, final

from mypy_extensions import i64

from trivet_node.keyspace.entries import LargeEntry
from trivet_node.keyspace.segments import Segment
from trivet_node.values.buckets import Page
from trivet_node.values.types import part_lists

# The largest number of elements in a part of a large value.
_PART_ELEMENTS: Final = 256
# So many bytes of a packed part count as one element.
_PACKED_ELEMENT_BYTES: Final = 12
# A value with fewer parts is freed at once. It has up to about two hundred elements.
_MANY_PARTS: Final = 8
# After a longer string is freed, its memory should go back to the system.
_LONG_STRING_BYTES: Final = 16 * 1024 * 1024
# So many freed values and parts may leave much free memory to the allocator.
_MANY_FREED: Final = 1000
# For this comparison, a kilobyte of freed_bytes counts as one value.
_BYTES_PER_VALUE: Final = 1024


@final
class LazyFree:
    """The deleted values that are not freed yet."""

    def __init__(self) -> None:
        # For INFO: the number of deleted values that were freed here. A value counts once, whatever its size.
        self.freed_objects: i64 = 0
        self._pending_values: i64 = 0
        self._pending_keys: i64 = 0
        # The number of freed values and parts.
        self.freed_total: i64 = 0
        # The size of the very long strings and Lua states that were freed since the last call of memory_is_due().
        self.freed_bytes: i64 = 0
        # The number of unfinished snapshots. They would keep the keys of flushed databases, and free them at once.
        self.snapshots: i64 = 0
        # freed_total when free_some() last left nothing.
        self._finished_total: i64 = 0
        # Whether the server has begun to return free memory to the system, and must continue.
        self.returns_memory: bool = False
        self._segments: list[Segment] = []
        self._part_lists: list[list[object]] = []
        # The copies that free_some() is emptying.
        self._entries: list[object] = []
        self._parts: list[object] = []
        # How many of the parts are arguments of a request. They do not count as freed.
        self._arguments: i64 = 0

    def discard(self, segments: list[Segment]) -> None:
        """Take segments with deleted keys, to free them later."""
        self._pending_keys += sum([int(segment.size) for segment in segments])
        self.discard_copies(segments)

    def discard_copies(self, segments: list[Segment]) -> None:
        """Take segments whose keys do not count as deleted, such as those that a snapshot has kept."""
        self._segments.extend([segment for segment in segments if segment.size != 0])

    def discard_value(self, value: object) -> None:
        """Take the parts of a deleted value, to free them later. Do nothing for a small value.

        Other references to the value stay valid.
        """
        if self._discard_parts_of(value, _MANY_PARTS):
            self._pending_values += 1

    def discard_parts(self, lists: list[list[object]]) -> None:
        """Take lists of any objects, to free the objects later."""
        self._part_lists.extend(lists)

    def discard_arguments(self, arguments: list[bytes]) -> None:
        """Take the arguments of a request, to free them later. While anything else is left, do nothing.

        Otherwise a client could send arguments faster than they are freed.
        """
        if not self._part_lists and not self._parts:
            self._part_lists.append(cast("list[object]", arguments))
            self._arguments = len(arguments)

    def free_some(self, budget: i64) -> bool:
        """Free about `budget` values or elements. Return whether more are left."""
        budget = self._free_parts(budget)
        while (self._entries or self._segments) and budget > 0 and self.snapshots == 0:
            if not self._entries:
                self._entries = self._segments.pop().entries[:]
            entry = self._entries.pop()
            if isinstance(entry, LargeEntry):
                self._discard_parts_of(entry.value, 2)
            self.freed_total += 1
            budget -= 1
        if self._part_lists or self._parts:
            return True
        self.freed_objects += self._pending_values
        self._pending_values = 0
        if self._entries or self._segments:
            return self.snapshots == 0
        self.freed_objects += self._pending_keys
        self._pending_keys = 0
        return False

    def pending_objects(self) -> int:
        """Return how many deleted values are not yet counted in `freed_objects`."""
        return int(self._pending_values + self._pending_keys)

    def memory_is_due(self, count_keys: Callable[[], int]) -> bool:
        """Return whether free memory should go back to the system: after free_some() has freed most of a large dataset.

        Call it when free_some() leaves nothing. `count_keys` counts the keys that are left. Among many living keys the
        free memory is in many small pieces, which malloc() needs again soon. Small values that are deleted one by one
        do not count. A very long string counts as many values: malloc() may keep its memory.
        """
        freed = self.freed_total - self._finished_total + self.freed_bytes // _BYTES_PER_VALUE
        self._finished_total = self.freed_total
        self.freed_bytes = 0
        return self.returns_memory or (freed >= _MANY_FREED and count_keys() < freed // 10)

    def waiting(self) -> int:
        """Return how many values and parts are not freed yet."""
        keys = len(self._entries) + sum([int(segment.size) for segment in self._segments])
        return keys + len(self._parts) + sum([len(parts) for parts in self._part_lists])

    def _discard_parts_of(self, value: object, least: i64) -> bool:
        """Take the parts of a value that has at least `least`. Return whether they were taken."""
        if isinstance(value, (bytes, bytearray)):
            if len(value) >= _LONG_STRING_BYTES:
                self.freed_bytes += len(value)
            return False
        lists = part_lists(value)
        if not lists or sum([len(parts) for parts in lists]) < least:
            return False
        self._part_lists.extend(lists)
        return True

    def _free_parts(self, budget: i64) -> i64:
        """Free parts of large values. Return the rest of the budget."""
        while (self._parts or self._part_lists) and budget > 0:
            if not self._parts:
                self._parts = self._part_lists.pop()[:]
                continue
            part = self._parts.pop()
            if self._arguments > 0 and isinstance(part, bytes):
                self._arguments -= 1
                budget -= 1
            elif isinstance(part, Page):
                for parts in part.part_lists():
                    self._parts.extend(parts)
            else:
                self.freed_total += 1
                budget -= _effort(part)
        return budget


def _effort(part: object) -> i64:
    """Return how many elements take as long to free as a part."""
    if isinstance(part, dict):
        return 1 + len(part)
    if isinstance(part, bytes):
        return min(1 + len(part) // _PACKED_ELEMENT_BYTES, _PART_ELEMENTS)
    return 1 if part is None else _PART_ELEMENTS
