"""The rows that wait for FT.CURSOR READ.

FT.AGGREGATE decides which rows a cursor has, and in which order. If each row comes from one document of this node, the
cursor keeps only the keys, and a read makes its rows from the current documents. It skips those that no longer match.
Groups, the results of KNN and rows in a cluster are kept whole, each packed into one string.

A cursor lives in the memory of the node that the client has asked, until its last row is read, it is deleted or has
been idle for too long, or its index is dropped. IDs are random, so that after a restart or a failover an old ID finds
nothing. To another owner, a cursor looks as if it did not exist.
"""

import pickle
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Final, TypeAlias, final

from trivet_node.search.aggregation.replies import write_table
from trivet_node.search.aggregation.steps import MAX_MEMORY_BYTES, Row, Table
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.progress import with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.aggregation.request import AggregateRequest

# Makes the rows of some keys, in their order.
MakeRows: TypeAlias = Callable[[list[bytes]], list[Row]]

MAX_IDLE_MS: Final = 300_000
MAX_CURSORS_OF_AN_INDEX: Final = 128
_DEFAULT_COUNT: Final = 1000
# Lua and JavaScript keep an ID in a double.
_ID_BITS: Final = 53
_STRING_BYTES: Final = 40
# After keys without rows, a read tries at least this many at once, because each attempt runs the query.
_TRIED_AFTER_MISS: Final = 256


@dataclass
class CursorOptions:
    count: int = _DEFAULT_COUNT
    idle_ms: int = MAX_IDLE_MS


def pack(row: Row) -> bytes:
    """Return a row in a fifth of its memory. The string never leaves this process."""
    return pickle.dumps(row[1])


def unpack(items: list[bytes]) -> list[Row]:
    return [(b"", pickle.loads(item)) for item in with_progress(items)]


@final
class Unread:
    """The rest of a result: keys for `request`, or without one the results of pack()."""

    def __init__(
        self, items: list[bytes], total: int, request: "AggregateRequest | None" = None, request_bytes: int = 0
    ) -> None:
        # The next one is last.
        self.items = items[::-1]
        self.request = request
        self._total = total
        # The index has the same objects for its keys, until they are deleted.
        self._item_bytes = REFERENCE_BYTES + (_STRING_BYTES if request is None else 0)
        self.size_bytes = request_bytes + self._bytes_of(items)

    def take(self, count: int, make: MakeRows) -> Table:
        """Remove and return the next rows. If `make` raises an error, nothing is removed."""
        rows: list[Row] = []
        end, fewest = len(self.items), 1
        while end and len(rows) < count:
            wanted = count - len(rows)
            tried = self.items[max(0, end - max(wanted, fewest)) : end][::-1]
            made = make(tried)
            rows += made[:wanted]
            end -= len(tried) if len(made) <= wanted else tried.index(made[wanted][0])
            fewest = _TRIED_AFTER_MISS
        self.size_bytes -= self._bytes_of(self.items[end:])
        del self.items[end:]
        return Table(rows, self._total)

    def _bytes_of(self, items: list[bytes]) -> int:
        return len(items) * self._item_bytes + sum(map(len, items))


@dataclass
class _Cursor:
    index: bytes
    owner: object
    unread: Unread
    count: int
    idle_ms: int
    read_at_ms: int
    # Whether this node has had the index. In a cluster, a node also runs queries on an index that it has yet to learn.
    has_had_index: bool


@dataclass
class Batch:
    table: Table
    # 0 if these are the last rows.
    cursor_id: int

    def write(self, reply: ReplyBuffer) -> None:
        reply.array(2)
        write_table(reply, self.table)
        reply.integer(self.cursor_id)


@final
class Cursors:
    """The caller gives the time with advance() before each use, and after each change of the indexes.

    Methods raise CommandError. `owner` is whatever tells users and their rights apart by equality. `index` is a name,
    never an alias.
    """

    def __init__(self, random: Random, has_index: Callable[[bytes], bool]) -> None:
        self._random = random
        self._has_index = has_index
        self._cursors: dict[int, _Cursor] = {}
        self._now_ms = 0
        self._limit_bytes = MAX_MEMORY_BYTES
        self.used_bytes = 0

    def count_of(self, index: bytes) -> int:
        return sum(cursor.index == index for cursor in self._cursors.values())

    def limit_memory(self, limit_bytes: int) -> None:
        """Let new cursors fail if all together would take more. With 0, only the fixed limit holds."""
        self._limit_bytes = min(limit_bytes or MAX_MEMORY_BYTES, MAX_MEMORY_BYTES)

    def advance(self, now_ms: int) -> None:
        """Remove the cursors that have been idle for too long, and those of dropped indexes."""
        self._now_ms = now_ms
        for cursor_id, cursor in list(self._cursors.items()):
            has_index = self._has_index(cursor.index)
            if now_ms - cursor.read_at_ms > cursor.idle_ms or (cursor.has_had_index and not has_index):
                self._remove(cursor_id)
            cursor.has_had_index = has_index
            # The clock may have been set back.
            cursor.read_at_ms = min(cursor.read_at_ms, now_ms)

    def open(self, index: bytes, owner: object, unread: Unread, options: CursorOptions, make: MakeRows) -> Batch:
        """Return the first rows, and keep the others."""
        first = unread.take(options.count, make)
        if not unread.items:
            return Batch(first, 0)
        self._check_limits(index, unread.size_bytes)
        cursor_id = 0
        while cursor_id == 0 or cursor_id in self._cursors:
            cursor_id = self._random.getrandbits(_ID_BITS)
        idle_ms = min(options.idle_ms, MAX_IDLE_MS)
        self._cursors[cursor_id] = _Cursor(
            index, owner, unread, options.count, idle_ms, self._now_ms, self._has_index(index)
        )
        self.used_bytes += unread.size_bytes
        return Batch(first, cursor_id)

    def unread_of(self, cursor_id: int, owner: object) -> Unread:
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.owner != owner:
            raise not_found(cursor_id)
        cursor.read_at_ms = self._now_ms
        return cursor.unread

    def read(self, cursor_id: int, count: int, make: MakeRows) -> Batch:
        """Return the next rows of a cursor that unread_of() has just found. A count of 0 repeats the last one."""
        cursor = self._cursors[cursor_id]
        unread = cursor.unread
        cursor.count = count or cursor.count
        before_bytes = unread.size_bytes
        table = unread.take(cursor.count, make)
        self.used_bytes -= before_bytes - unread.size_bytes
        if not unread.items:
            self._remove(cursor_id)
        return Batch(table, cursor_id if unread.items else 0)

    def delete(self, cursor_id: int, owner: object) -> None:
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.owner != owner:
            raise CommandError(b"Cursor does not exist")
        self._remove(cursor_id)

    def _check_limits(self, index: bytes, size_bytes: int) -> None:
        if self.count_of(index) >= MAX_CURSORS_OF_AN_INDEX:
            raise CommandError(b"INDEX_CURSOR_LIMIT of %d has been reached for an index" % MAX_CURSORS_OF_AN_INDEX)
        if self.used_bytes + size_bytes > self._limit_bytes:
            raise CommandError(
                b"ERR The unread rows of all cursors would exceed the limit of %d bytes" % self._limit_bytes
            )

    def _remove(self, cursor_id: int) -> None:
        self.used_bytes -= self._cursors.pop(cursor_id).unread.size_bytes


def not_found(cursor_id: int) -> CommandError:
    return CommandError(b"Cursor not found, id: %d" % cursor_id)
