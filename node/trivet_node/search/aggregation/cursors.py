"""The rows that wait for FT.CURSOR READ.

FT.AGGREGATE computes its whole result at once, so a cursor shows the data of that moment, and returns each row once.
A cursor lives in the memory of the node that the client has asked, until its last row is read, it is deleted or has
been idle for too long, or its index is dropped. IDs are random, so that after a restart or a failover an old ID finds
nothing. To another owner, a cursor looks as if it did not exist.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Final, final

from trivet_node.search.aggregation.replies import write_table
from trivet_node.search.aggregation.steps import MAX_MEMORY_BYTES, ROW_BYTES, Row, Table
from trivet_node.search.aggregation.values import value_bytes
from trivet_node.values.progress import with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

MAX_IDLE_MS: Final = 300_000
MAX_CURSORS_OF_AN_INDEX: Final = 128
_DEFAULT_COUNT: Final = 1000
# Lua and JavaScript keep an ID in a double.
_ID_BITS: Final = 53


@dataclass
class CursorOptions:
    count: int = _DEFAULT_COUNT
    idle_ms: int = MAX_IDLE_MS


@dataclass
class _Cursor:
    index: bytes
    owner: object
    # The unread rows, with the next one last.
    rows: list[Row]
    total: int
    size_bytes: int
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

    def open(self, index: bytes, owner: object, table: Table, options: CursorOptions) -> Batch:
        """Return the first rows, and keep the others."""
        first, rest = Table(table.rows[: options.count], table.total), table.rows[options.count :][::-1]
        if not rest:
            return Batch(first, 0)
        size_bytes = _rows_bytes(rest)
        self._check_limits(index, size_bytes)
        cursor_id = 0
        while cursor_id == 0 or cursor_id in self._cursors:
            cursor_id = self._random.getrandbits(_ID_BITS)
        idle_ms = min(options.idle_ms, MAX_IDLE_MS)
        self._cursors[cursor_id] = _Cursor(
            index, owner, rest, table.total, size_bytes, options.count, idle_ms, self._now_ms, self._has_index(index)
        )
        self.used_bytes += size_bytes
        return Batch(first, cursor_id)

    def read(self, cursor_id: int, owner: object, count: int) -> Batch:
        """Return the next rows. A count of 0 means as many as the last time."""
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.owner != owner:
            raise CommandError(b"Cursor not found, id: %d" % cursor_id)
        cursor.count, cursor.read_at_ms = count or cursor.count, self._now_ms
        rows = cursor.rows[-cursor.count :][::-1]
        del cursor.rows[-cursor.count :]
        freed_bytes = _rows_bytes(rows)
        cursor.size_bytes -= freed_bytes
        self.used_bytes -= freed_bytes
        if not cursor.rows:
            self._remove(cursor_id)
        return Batch(Table(rows, cursor.total), cursor_id if cursor.rows else 0)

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
        self.used_bytes -= self._cursors.pop(cursor_id).size_bytes


def _rows_bytes(rows: list[Row]) -> int:
    """The names of fields count too, because after LOAD * each row has its own."""
    return sum(
        ROW_BYTES + len(key) + sum(map(len, fields)) + sum(map(value_bytes, fields.values()))
        for key, fields in with_progress(rows)
    )
