"""The rows that wait for FT.CURSOR READ.

FT.AGGREGATE decides which rows a cursor has, and in which order. If each row comes from one document, the cursor keeps
only the keys, and a read makes its rows from the current documents, on whichever shard they are by then. It skips those
that no longer match. Groups and the results of KNN are kept whole, each packed into one string.

In a cluster, such a read fails while any shard is down, and in a transaction or a script. So FT.AGGREGATE prefetches
the rows of all keys there, if they fit into the memory for cursors.

A cursor lives in the memory of the node that the client has asked, until its last row is read, it is deleted or has
been idle for too long, or its index is dropped. IDs are random, so that after a restart or a failover an old ID finds
nothing. To another owner, a cursor looks as if it did not exist.
"""

import pickle
from collections.abc import Callable, Collection
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Final, TypeAlias, final

from trivet_node.search.aggregation.cells import Row
from trivet_node.search.aggregation.replies import write_in_turns
from trivet_node.search.aggregation.steps import MAX_MEMORY_BYTES, ROW_BYTES, Table
from trivet_node.search.requests import MAX_IDLE_MS, CursorOptions
from trivet_node.search.turns import Work, release_in_turns
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.progress import with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.aggregation.request import AggregateRequest

# Makes the rows of some keys, in their order.
MakeRows: TypeAlias = Callable[[list[bytes]], list[Row]]

MAX_CURSORS_OF_AN_INDEX: Final = 128
# Lua and JavaScript keep an ID in a double.
_ID_BITS: Final = 53
_STRING_BYTES: Final = 40
# After keys without rows, a read tries at least this many at once, because each attempt runs the query.
_TRIED_AFTER_MISS: Final = 256
# A read of more rows takes turns.
READ_AT_ONCE: Final = 2000
# A prefetched row without its content: the string and the entry of the dictionary.
_PREFETCHED_BYTES: Final = 90
# A round of a prefetch asks for about this much. Rounds grow gradually, because a few rows say little about the others.
_ROUND_BYTES: Final = 4 << 20
_ROUND_GROWTH: Final = 8


def pack(row: Row) -> bytes:
    """Return a row in a fifth of its memory. The string never leaves this process."""
    return pickle.dumps(row[1])


def unpack(items: list[bytes]) -> list[Row]:
    return [(b"", pickle.loads(item)) for item in with_progress(items)]


def look_up(prefetched: dict[bytes, bytes], keys: list[bytes]) -> list[Row]:
    return [(key, pickle.loads(prefetched[key])) for key in with_progress(keys) if key in prefetched]


def _prefetched_bytes(packed: Collection[bytes]) -> int:
    return len(packed) * _PREFETCHED_BYTES + sum(map(len, packed))


@final
class Unread:
    """The rest of a result: keys for `request`, or without one the results of pack()."""

    def __init__(
        self, items: list[bytes], total: int, request: "AggregateRequest | None" = None, is_shared: bool = False
    ) -> None:
        """`is_shared`: the index has the same objects for these keys, until they are deleted."""
        # The next one is last.
        self.items = items[::-1]
        self.request = request
        self.total = total
        # The packed rows of the keys. None: a read must make them.
        self.prefetched: dict[bytes, bytes] | None = None
        self.prefetched_bytes = 0
        self._item_bytes = REFERENCE_BYTES + (0 if is_shared else _STRING_BYTES)
        self.size_bytes = self._bytes_of(items) + (0 if request is None else sum(map(len, request.arguments)))

    def keep(self, count: int) -> None:
        """Remove all but the last `count` rows."""
        self.size_bytes -= self._bytes_of(self.items[count:])
        if (prefetched := self.prefetched) is not None:
            packed = [prefetched.pop(key) for key in self.items[count:] if key in prefetched]
            self.prefetched_bytes -= _prefetched_bytes(packed)
        del self.items[count:]

    def _bytes_of(self, items: list[bytes]) -> int:
        return len(items) * self._item_bytes + sum(map(len, items))


@final
class Batch:
    """The next `count` rows, while they are made. They leave the cursor at the end, so a failed read loses none."""

    def __init__(self, unread: Unread, count: int) -> None:
        self.unread = unread
        self.count = count
        # How many items the cursor has before this batch, and after it.
        self.before = self.after = len(unread.items)
        # The rows as a reply, once they are complete.
        self.encoded = b""
        self._rows: list[Row] = []
        self._fewest = 1

    def next_items(self) -> list[bytes]:
        """Return the items whose rows add() needs next; none if the batch is complete."""
        wanted = self.count - len(self._rows)
        size = min(max(wanted, self._fewest), READ_AT_ONCE) if wanted and not self.encoded else 0
        return self.unread.items[max(0, self.after - size) : self.after][::-1]

    def add(self, tried: list[bytes], made: list[Row]) -> None:
        wanted = self.count - len(self._rows)
        self._rows += made[:wanted]
        self.after -= len(tried) if len(made) <= wanted else tried.index(made[wanted][0])
        if len(made) < len(tried):
            self._fewest = _TRIED_AFTER_MISS

    def complete(self, make: MakeRows, protocol: int) -> Work["Batch"]:
        while tried := self.next_items():
            self.add(tried, make(tried))
            yield
        return (yield from self.encode(protocol))

    def encode(self, protocol: int) -> Work["Batch"]:
        reply = ReplyBuffer()
        reply.protocol = protocol
        yield from write_in_turns(reply, Table(self._rows, self.unread.total))
        self.encoded = reply.take()
        yield from release_in_turns(self._rows)
        return self

    def write(self, reply: ReplyBuffer, cursor_id: int) -> None:
        reply.array(2)
        reply.raw(self.encoded)
        reply.integer(cursor_id)


@final
class Prefetch:
    """Fetches the rows of a cursor whose ID no client knows yet, in the same steps as a Batch. Call end() at last."""

    def __init__(self, cursors: "Cursors", cursor: "_Cursor", first: Batch) -> None:
        self._cursors = cursors
        self._cursor = cursor
        self.unread = first.unread
        self._left = len(self.unread.items)
        self._round_size = _next_round_size(first.count, len(first.encoded))
        cursor.is_being_read = True
        # Do not spend seconds on rows that are too many for the memory.
        if self._left * ROW_BYTES <= cursors.free_bytes() + self.unread.size_bytes:
            self.unread.prefetched = {}

    def next_items(self) -> list[bytes]:
        if self.unread.prefetched is None:
            return []
        return self.unread.items[max(0, self._left - self._round_size) : self._left]

    def add(self, tried: list[bytes], made: list[Row]) -> None:
        unread, packed = self.unread, {row[0]: pack(row) for row in made}
        size_bytes = _prefetched_bytes(packed.values())
        if unread.prefetched is None or size_bytes > self._cursors.free_bytes():
            self._cursors.drop_prefetched(unread)
            return
        unread.prefetched.update(packed)
        unread.prefetched_bytes += size_bytes
        self._cursors.used_bytes += size_bytes
        self._left -= len(tried)
        self._round_size = _next_round_size(len(tried), size_bytes)

    def end(self) -> None:
        """If rows are missing, the cursor keeps only its keys."""
        if self._left:
            self._cursors.drop_prefetched(self.unread)
        self._cursor.is_being_read, self._cursor.read_at_ms = False, self._cursors.now_ms


def _next_round_size(count: int, size_bytes: int) -> int:
    return min(READ_AT_ONCE, count * _ROUND_GROWTH, 1 + count * _ROUND_BYTES // (size_bytes + 1))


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
    # A read can wait for shards or for the index. If it has failed, this stays set until a later read succeeds.
    is_being_read: bool = False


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
        self.now_ms = 0
        self._limit_bytes = MAX_MEMORY_BYTES
        self.used_bytes = 0

    def count_of(self, index: bytes) -> int:
        return sum(cursor.index == index for cursor in self._cursors.values())

    def free_bytes(self) -> int:
        return self._limit_bytes - self.used_bytes

    def limit_memory(self, limit_bytes: int) -> None:
        """Let new cursors fail if all would take more, without prefetched rows. With 0, the fixed limit holds."""
        self._limit_bytes = min(limit_bytes or MAX_MEMORY_BYTES, MAX_MEMORY_BYTES)

    def advance(self, now_ms: int) -> None:
        """Remove the cursors that have been idle for too long, and those of dropped indexes."""
        self.now_ms = now_ms
        for cursor_id, cursor in list(self._cursors.items()):
            has_index = self._has_index(cursor.index)
            idle_ms = MAX_IDLE_MS if cursor.is_being_read else cursor.idle_ms
            if now_ms - cursor.read_at_ms > idle_ms or (cursor.has_had_index and not has_index):
                self._remove(cursor_id)
            cursor.has_had_index = has_index
            # The clock may have been set back.
            cursor.read_at_ms = min(cursor.read_at_ms, now_ms)

    def open(self, index: bytes, owner: object, first: Batch, options: CursorOptions) -> int:
        """Keep the rows after a complete batch. Return the ID of the cursor, or 0 if none are left."""
        unread = first.unread
        unread.keep(first.after)
        if not unread.items:
            return 0
        self._check_limits(index, unread.size_bytes)
        cursor_id = 0
        while cursor_id == 0 or cursor_id in self._cursors:
            cursor_id = self._random.getrandbits(_ID_BITS)
        idle_ms = min(options.idle_ms, MAX_IDLE_MS)
        self._cursors[cursor_id] = _Cursor(
            index, owner, unread, options.count, idle_ms, self.now_ms, self._has_index(index)
        )
        self.used_bytes += unread.size_bytes
        return cursor_id

    def begin_prefetch(self, cursor_id: int, first: Batch) -> Prefetch:
        return Prefetch(self, self._cursors[cursor_id], first)

    def drop_prefetched(self, unread: Unread) -> None:
        self.used_bytes -= unread.prefetched_bytes
        unread.prefetched, unread.prefetched_bytes = None, 0

    def begin_read(self, cursor_id: int, owner: object, count: int) -> Batch:
        """Return the next batch, still without rows. A count of 0 repeats the last one."""
        cursor = self._find(cursor_id, owner)
        cursor.is_being_read = True
        return Batch(cursor.unread, count or cursor.count)

    def end_read(self, cursor_id: int, owner: object, batch: Batch) -> int:
        """Remove the rows of a complete batch. Return the ID of the cursor, or 0 if none are left."""
        cursor = self._find(cursor_id, owner)
        unread = cursor.unread
        if len(unread.items) != batch.before:
            # Another connection has got these rows meanwhile. Redis also hides a cursor while it is being read.
            raise not_found(cursor_id)
        cursor.count, cursor.is_being_read = batch.count, False
        self.used_bytes -= unread.size_bytes + unread.prefetched_bytes
        unread.keep(batch.after)
        self.used_bytes += unread.size_bytes + unread.prefetched_bytes
        if not unread.items:
            self._remove(cursor_id)
        return cursor_id if unread.items else 0

    def _find(self, cursor_id: int, owner: object) -> _Cursor:
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.owner != owner:
            raise not_found(cursor_id)
        cursor.read_at_ms = self.now_ms
        return cursor

    def delete(self, cursor_id: int, owner: object) -> None:
        cursor = self._cursors.get(cursor_id)
        if cursor is None or cursor.owner != owner:
            raise CommandError(b"Cursor does not exist")
        self._remove(cursor_id)

    def _check_limits(self, index: bytes, size_bytes: int) -> None:
        if self.count_of(index) >= MAX_CURSORS_OF_AN_INDEX:
            raise CommandError(b"INDEX_CURSOR_LIMIT of %d has been reached for an index" % MAX_CURSORS_OF_AN_INDEX)
        # Prefetched rows do not count here, or one large cursor would keep all others from opening. Nor are they
        # dropped, because a transaction could then no longer read their cursor.
        if size_bytes + sum(cursor.unread.size_bytes for cursor in self._cursors.values()) > self._limit_bytes:
            raise CommandError(
                b"ERR The unread rows of all cursors would exceed the limit of %d bytes" % self._limit_bytes
            )

    def _remove(self, cursor_id: int) -> None:
        unread = self._cursors.pop(cursor_id).unread
        self.drop_prefetched(unread)
        self.used_bytes -= unread.size_bytes


def not_found(cursor_id: int) -> CommandError:
    return CommandError(b"Cursor not found, id: %d" % cursor_id)
