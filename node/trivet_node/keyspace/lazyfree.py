"""Frees deleted values in small steps, so that a large deletion does not block the event loop.

Until free_some() frees them, flushed databases are kept as their segments, and large values as the lists of their
parts. A deletion only takes these lists, so it takes no longer for a larger value. Others may still use a value or a
list. So free_some() empties a copy of the list. (Redis: lazyfree.c.)

While deleted values wait, they and the data together may grow by SLACK_BYTES. A write that needs more first frees as
much. So deletions alone never wait, and the memory has a bound even if cron does not run, as in a script or a load.
"""

from collections.abc import Callable
from typing import Final, cast, final

from mypy_extensions import i64

from trivet_node.keyspace.entries import LargeEntry, entry_bytes
from trivet_node.keyspace.key_table import KeyTable
from trivet_node.keyspace.listener import KeyspaceListener
from trivet_node.keyspace.memory import NO_LIMIT, SLACK_BYTES, MemoryUse
from trivet_node.keyspace.segments import Segment
from trivet_node.values.buckets import Page
from trivet_node.values.stream_groups import Group
from trivet_node.values.types import part_lists
from trivet_node.values.value import Value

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
# A write frees a whole batch, which is faster, if that is at most this much more than it must free.
_DROPPED_BYTES: Final = 256 * 1024
_SMALL_REST_ITEMS: Final = 30_000
# About the memory of a short argument of a request.
_ARGUMENT_BYTES: Final = 56


@final
class _Batch:
    """Lists of entries or of parts that wait to be freed. Each part counts as an equal share of `size_bytes`."""

    def __init__(self, lists: list[list[object]], size_bytes: i64, has_entries: bool = False) -> None:
        self.lists: list[list[object]] = lists
        self.size_bytes: i64 = size_bytes
        self.has_entries: bool = has_entries
        # Arguments of a request do not count as freed.
        self.has_arguments: bool = False
        self.count: i64 = sum([len(items) for items in lists])
        # The copy of a list that is being emptied.
        self.items: list[object] = []


@final
class LazyFree(KeyspaceListener):
    """The deleted values that are not freed yet. Pass them only after `memory` has stopped counting them."""

    def __init__(self, memory: MemoryUse) -> None:
        self._memory: MemoryUse = memory
        # For INFO: the number of deleted values that were freed here. A value counts once, whatever its size.
        self.freed_objects: i64 = 0
        self._pending_values: i64 = 0
        self._pending_keys: i64 = 0
        # The number of freed values and parts.
        self.freed_total: i64 = 0
        # The size of the very long strings and Lua states that were freed since the last call of memory_is_due().
        self.freed_bytes: i64 = 0
        # freed_total when free_some() last left nothing.
        self._finished_total: i64 = 0
        # Whether the server has begun to return free memory to the system, and must continue.
        self.returns_memory: bool = False
        self._batches: list[_Batch] = []
        self._batch_bytes: i64 = 0
        # The limit for the data and the batches together.
        self._ceiling_bytes: i64 = NO_LIMIT
        # Flushed tables that a snapshot still reads. It would keep their keys, and free all at once at its end.
        self._viewed_tables: list[KeyTable] = []

    def discard_table(self, table: KeyTable) -> None:
        """Take the table of a flushed database."""
        if table.views:
            self._pending_keys += table.size
            self._viewed_tables.append(table)
        else:
            self.discard(table.segments)

    def snapshot_ended(self) -> None:
        """Begin to free the flushed tables that no snapshot reads any more."""
        for table in self._viewed_tables[:]:
            if not table.views:
                self._viewed_tables.remove(table)
                self.discard_copies(table.segments, table.used_bytes)

    def discard(self, segments: list[Segment]) -> None:
        """Take segments with deleted keys, to free them later."""
        self._pending_keys += sum([int(segment.size) for segment in segments])
        size = sum([int(segment.entry_bytes + segment.overhead_bytes) for segment in segments])
        self._push(_batch_of(segments, size))
        self._enforce_limit()

    def discard_copies(self, segments: list[Segment], size_bytes: i64) -> None:
        """Take segments that were no part of the data, such as those of a snapshot. They alone hold `size_bytes`."""
        self._add_beside_data(_batch_of(segments, size_bytes))

    def discard_value(self, value: object, size_bytes: i64) -> None:
        """Take the parts of a deleted value, to free them later. Do nothing for a small value.

        Other references to the value stay valid.
        """
        if self._discard_parts_of(value, size_bytes, _MANY_PARTS):
            self._pending_values += 1
            self._enforce_limit()

    def discard_unstored(self, value: object) -> None:
        """Take a value that was no part of the data, such as one that is half loaded. It may be None."""
        if isinstance(value, Value):
            self._add_beside_data(_Batch(value.part_lists(), value.memory_bytes()))

    def discard_parts(self, lists: list[list[object]], size_bytes: i64) -> None:
        """Take lists of any objects, to free the objects later."""
        self._push(_Batch(lists[:], size_bytes))
        self._enforce_limit()

    def discard_arguments(self, arguments: list[bytes]) -> None:
        """Take the arguments of a request, to free them later. While anything else is left, do nothing.

        Otherwise a client could send arguments faster than they are freed.
        """
        if not self._batches:
            batch = _Batch([cast("list[object]", arguments)], _ARGUMENT_BYTES * len(arguments))
            batch.has_arguments = True
            self._add_beside_data(batch)

    def memory_exceeded(self) -> None:
        self._enforce_limit()

    def free_some(self, budget: i64) -> bool:
        """Free about `budget` values or elements. Return whether more can be freed now."""
        while self._batches and budget > 0:
            budget -= self._free_item()
        self._enforce_limit()
        return len(self._batches) != 0

    def free_small_rest(self) -> None:
        """Free all that waits, if that takes no more than about a millisecond."""
        if 0 < self._batch_bytes <= 2 * SLACK_BYTES and self.waiting() <= _SMALL_REST_ITEMS:
            while self._batches:
                self.freed_total += self._batches[-1].count
                self._drop_batch()
            self._enforce_limit()

    def pending_bytes(self) -> i64:
        """Return the approximate memory of all that is not freed yet."""
        return self._batch_bytes + sum([int(table.used_bytes) for table in self._viewed_tables])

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
        keys = sum([int(table.size) for table in self._viewed_tables])
        return keys + sum([int(batch.count) for batch in self._batches])

    def _push(self, batch: _Batch) -> None:
        if batch.count != 0:
            self._batches.append(batch)
            self._batch_bytes += batch.size_bytes

    def _add_beside_data(self, batch: _Batch) -> None:
        """Add a batch whose memory is no growth, because the node has held it beside the data."""
        self._ceiling_bytes += batch.size_bytes
        self._push(batch)
        self._enforce_limit()

    def _enforce_limit(self) -> None:
        """Free what exceeds the ceiling. Lower the ceiling if memory has shrunk."""
        memory = self._memory
        while self._batches:
            excess = memory.data_bytes + self._batch_bytes - self._ceiling_bytes
            if excess <= 0:
                self._ceiling_bytes += min(excess + SLACK_BYTES, i64(0))
                memory.freeing_limit_bytes = self._ceiling_bytes - self._batch_bytes
                memory.freeing_listener = self
                return
            if self._batches[-1].size_bytes <= excess + _DROPPED_BYTES:
                self._drop_batch()
            else:
                self._free_item()
        self._ceiling_bytes = NO_LIMIT
        memory.freeing_limit_bytes = NO_LIMIT
        memory.freeing_listener = None
        self.freed_objects += self._pending_values
        self._pending_values = 0
        if not self._viewed_tables:
            self.freed_objects += self._pending_keys
            self._pending_keys = 0

    def _drop_batch(self) -> None:
        """Free the rest of the last batch at once."""
        self._batch_bytes -= self._batches.pop().size_bytes

    def _free_item(self) -> i64:
        """Free an item of the last batch, or make a new batch of its parts. Return the effort in elements."""
        batch = self._batches[-1]
        while not batch.items:
            if not batch.lists:
                self._drop_batch()
                return 0
            batch.items = batch.lists.pop()[:]
        item = batch.items.pop()
        size = min(_counted_bytes(item), batch.size_bytes) if batch.has_entries else batch.size_bytes // batch.count
        # A list may have grown if its value is still in use.
        batch.count = max(batch.count - 1, i64(1))
        batch.size_bytes -= size
        self._batch_bytes -= size
        if batch.has_arguments:
            return 1
        if isinstance(item, (Page, Group)):
            self._push(_Batch(item.part_lists(), size))
            return 1
        self.freed_total += 1
        if isinstance(item, LargeEntry):
            self._discard_parts_of(item.value, size, 2)
        elif not batch.has_entries and callable(item):
            item()
        return 1 if batch.has_entries else _effort(item)

    def _discard_parts_of(self, value: object, size_bytes: i64, least: i64) -> bool:
        """Take the parts of a value that has at least `least`. Return whether they were taken."""
        if isinstance(value, (bytes, bytearray)):
            if len(value) >= _LONG_STRING_BYTES:
                self.freed_bytes += len(value)
            return False
        lists = part_lists(value)
        if not lists or sum([len(parts) for parts in lists]) < least:
            return False
        self._push(_Batch(lists, size_bytes))
        return True


def _batch_of(segments: list[Segment], size_bytes: i64) -> _Batch:
    """Return a batch that frees each segment before its entries, which the segment would keep."""
    lists: list[list[object]] = []
    for segment in segments:
        if segment.size != 0:
            lists.append(segment.entries)
            lists.append([segment])
    return _Batch(lists, size_bytes, True)


def _counted_bytes(item: object) -> i64:
    """Return the memory of an entry, or that of a segment without its entries."""
    return item.overhead_bytes if isinstance(item, Segment) else entry_bytes(item)


def _effort(part: object) -> i64:
    """Return how many elements take as long to free as a part."""
    if isinstance(part, dict):
        return 1 + len(part)
    if isinstance(part, bytes):
        return min(1 + len(part) // _PACKED_ELEMENT_BYTES, _PART_ELEMENTS)
    return 1 if part is None else _PART_ELEMENTS
