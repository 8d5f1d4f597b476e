"""Streams: entries of fields and values, ordered by ID, in nodes with Redis' layout.

Nodes are found by the ID of their first entry. So the beginning of a range needs two binary searches and a part of one
node. New entries go to the last node. It is kept as a NodeWriter, and its bytes are built when they are read. Trimming
deletes whole nodes if possible. RDB files and DUMP use the nodes unchanged: closed_nodes() and add_node().

    length             number of entries without the deleted ones
    last_id            the last ID ever added, stored as two halves because that is faster for append()
    first_id           the ID of the first entry; 0-0 if the stream is empty
    max_deleted_id     the largest ID that XDEL has deleted
    entries_added      number of entries ever added

The last three give the progress of a consumer group without counting entries. (Redis: stream.h, t_stream.c.)
"""

from typing import Final, cast, final

from mypy_extensions import i64

from trivet_node.values import listpack
from trivet_node.values.allocation import LONG_NUMBER_BYTES, bytes_object_size, instance_bytes
from trivet_node.values.digests import STREAM_TYPE, mix, mix_type
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.id_map import Cursor, IdMap
from trivet_node.values.progress import PROGRESS, sort_in_runs, with_progress
from trivet_node.values.stream_groups import FEW_TO_VISIT, UNKNOWN_READ, Group, Tally
from trivet_node.values.stream_ids import (
    HALF_MAX,
    LARGEST_ID,
    SMALLEST_ID,
    id_from_bytes,
    make_id,
    milliseconds_of,
    sequence_of,
    signed,
)
from trivet_node.values.stream_node import NodeCursor, NodeWriter, live_count, with_deleted
from trivet_node.values.stream_radix import radix_nodes
from trivet_node.values.value import NOT_PACKED, TypeName, Value

# The size limit of an entry, and of a node if the settings allow more.
NODE_BYTES_MAX: Final = 1 << 30
_NOT_COUNTED: Final = -1
# The ID of a node, and its bytes object without the text.
_NODE_OBJECTS_BYTES: Final = LONG_NUMBER_BYTES + bytes_object_size(b"")
_EMPTY_DICT_BYTES: Final = 64
# A stream of one node up to this size keeps no NodeWriter, which would double its memory.
_CLOSED_MAX_BYTES: Final = 4096


@final
class Stream(Value):
    """A stream. Other modules may read its fields, but change it only through methods or when they load it."""

    def __init__(self) -> None:
        self.length: int = 0
        self.entries_added: int = 0
        self.last_milliseconds: int = 0
        self.last_sequence: int = 0
        self.first_id: int = SMALLEST_ID
        self.max_deleted_id: int = SMALLEST_ID
        self.groups: dict[bytes, Group] = {}
        # Listpacks by node ID. While the last node is open, its bytes here are empty.
        self._nodes: IdMap = IdMap()
        self._open: NodeWriter | None = None
        self._radix_nodes: int = _NOT_COUNTED
        # The lengths of the listpacks in `_nodes`, and the memory of the groups.
        self._tally: Tally = Tally()

    def __len__(self) -> int:
        return self.length

    def type_name(self) -> TypeName:
        return b"stream"

    def encoding(self) -> bytes:
        return b"stream"

    def memory_bytes(self) -> i64:
        """Return the memory of entries and groups. The last node counts the same whether it is open or closed."""
        return self._untallied_bytes() + self._tally.total

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every node and consumer."""
        total = self._untallied_bytes()
        for _, pack in self._nodes.items():
            total += _pack_length(pack)
        for name, group in self.groups.items():
            total += bytes_object_size(name) + group.recount_bytes()
        return total

    def add_group(self, name: bytes, group: Group) -> None:
        """Add a group with a new name."""
        self.groups[name] = group
        group.tally = self._tally
        self._tally.total += bytes_object_size(name) + group.recount_bytes()

    def remove_group(self, name: bytes) -> bool:
        """Remove a group. Return whether it existed."""
        group = self.groups.pop(name, None)
        if group is not None:
            self._tally.total -= bytes_object_size(name) + group.recount_bytes()
        return group is not None

    def last_id(self) -> int:
        """Return the last ID ever added."""
        return make_id(self.last_milliseconds, self.last_sequence)

    def set_last_id(self, entry_id: int) -> None:
        """Set the last ID. The next entry must have a larger one."""
        self.last_milliseconds = milliseconds_of(entry_id)
        self.last_sequence = sequence_of(entry_id)

    def next_id(self, now_ms: int) -> tuple[int, int]:
        """Return the two halves of the ID for a new entry. The last ID must not be the largest one. (streamNextID)"""
        if now_ms > self.last_milliseconds:
            return now_ms, 0
        if self.last_sequence == HALF_MAX:
            return self.last_milliseconds + 1, 0
        return self.last_milliseconds, self.last_sequence + 1

    def append(
        self, milliseconds: int, sequence: int, arguments: list[bytes], first: i64, limits: EncodingLimits
    ) -> None:
        """Add an entry with a new, larger ID. `arguments[first:]` is field, value, field, value ..."""
        writer = self._writer_with_room(content_bytes(arguments, first), limits)
        if writer is None:
            self._close()
            node_id = make_id(milliseconds, sequence)
            writer = NodeWriter(node_id)
            writer.begin(arguments, first)
            self._nodes.put(node_id, b"")
            self._open = writer
            self._radix_nodes = _NOT_COUNTED
        writer.append(milliseconds, sequence, arguments, first)
        if self._nodes.size == 1 and writer.size() <= _CLOSED_MAX_BYTES:
            self._close()
        self.length += 1
        self.entries_added += 1
        self.last_milliseconds = milliseconds
        self.last_sequence = sequence
        if self.length == 1:
            self.first_id = self.last_id()

    def delete(self, entry_ids: list[int]) -> int:
        """Delete entries. Return how many existed."""
        deleted = 0
        is_first_gone = False
        for entry_id in entry_ids:
            if self._delete_one(entry_id):
                deleted += 1
                is_first_gone = is_first_gone or entry_id == self.first_id
                self.max_deleted_id = max(self.max_deleted_id, entry_id)
        if is_first_gone or (deleted and self.length == 0):
            self._find_first_id()
        return deleted

    def trim(self, trimming: "TrimOptions") -> int:
        """Delete entries from the front. Return their number. (streamTrim)"""
        deleted = 0
        while self._nodes.size > 0 and not (trimming.by_length and self.length <= trimming.maximum):
            live = self._first_live_count()
            if trimming.limit and deleted + live > trimming.limit:
                break
            if not self._can_drop_first(trimming, live):
                if not trimming.approximate:
                    return deleted + self._trim_first_node(trimming)
                break
            self._drop_node(self._nodes.first_key())
            self._shorten(live)
            deleted += live
        if deleted or self.length == 0:
            self._find_first_id()
        return deleted

    def has(self, entry_id: int) -> bool:
        return EntryFinder(self).find(entry_id)

    def edge_id(self, first: bool, includes_deleted: bool) -> int:
        """Return the ID of the first or last entry. If there is none, return the largest or smallest possible ID.

        (streamGetEdgeID)
        """
        cursor = EntryCursor(self, SMALLEST_ID, LARGEST_ID, backwards=not first)
        cursor.includes_deleted = includes_deleted
        if cursor.next():
            return cursor.entry_id()
        return LARGEST_ID if first else SMALLEST_ID

    def has_deleted_from(self, entry_id: int) -> bool:
        """Return whether XDEL has deleted an entry from `entry_id` on, inside the present range of entries.

        (streamRangeHasTombstones)
        """
        if self.length == 0 or self.max_deleted_id == SMALLEST_ID or self.first_id > self.max_deleted_id:
            return False
        return entry_id <= self.max_deleted_id

    def entries_until(self, entry_id: int) -> int:
        """Return how many entries were ever added up to an ID; UNKNOWN_READ if they would have to be counted.

        (streamEstimateDistanceFromFirstEverEntry)
        """
        if self.entries_added == 0:
            return 0
        last_id = self.last_id()
        if entry_id == last_id or (self.length == 0 and entry_id < last_id):
            return signed(self.entries_added)
        if entry_id > last_id:
            return UNKNOWN_READ
        if self.max_deleted_id == SMALLEST_ID or self.max_deleted_id < self.first_id:
            if entry_id < self.first_id:
                return signed(self.entries_added - self.length)
            if entry_id == self.first_id:
                return signed(self.entries_added - self.length + 1)
        return UNKNOWN_READ

    def lag_of(self, group: Group) -> int | None:
        """Return how many entries a group has not received yet; None if they would have to be counted."""
        if self.length == 0 or (group.last_id < self.first_id and self.max_deleted_id < self.first_id):
            # Entries that were trimmed before the group has read them do not count.
            return int(self.length)
        entries_read = group.entries_read
        if entries_read == UNKNOWN_READ or self.has_deleted_from(group.last_id):
            entries_read = self.entries_until(group.last_id)
        return None if entries_read == UNKNOWN_READ else signed(self.entries_added - entries_read)

    def node_count(self) -> int:
        return self._nodes.size

    def radix_node_count(self) -> int:
        """Return the number of nodes that Redis' radix tree would have."""
        if self._radix_nodes == _NOT_COUNTED:
            self._radix_nodes = radix_nodes(self._nodes.keys())
        return self._radix_nodes

    def part_lists(self) -> list[list[object]]:
        found = [cast("list[object]", self._nodes.chunks)]
        if len(self.groups) > FEW_TO_VISIT:
            return [*found, list(self.groups.values())]
        for group in self.groups.values():
            found += group.part_lists()
        return found

    def closed_nodes(self) -> IdMap:
        """Return the listpacks by node ID, all up to date."""
        self._close()
        return self._nodes

    def add_node(self, node_id: bytes, pack: bytes) -> bool:
        """Append a node from a file. Return False if its ID exists already.

        `pack` has passed is_valid_node(). The caller sets length, IDs and counters.
        """
        key = id_from_bytes(node_id)
        if self._nodes.get(key) is not None:
            return False
        self._put_node(key, pack)
        return True

    def groups_by_name(self) -> list[tuple[bytes, Group]]:
        """Return the groups, sorted by name."""
        return [(name, self.groups[name]) for name in with_progress(sort_in_runs(list(self.groups)))]

    def copy(self) -> "Stream":
        """Return an independent copy. (streamDup)"""
        other = Stream()
        other.length = self.length
        other.entries_added = self.entries_added
        other.set_last_id(self.last_id())
        other.first_id = self.first_id
        other.max_deleted_id = self.max_deleted_id
        other._nodes = self.closed_nodes().copy()
        for name, group in self.groups.items():
            PROGRESS.step()
            other.add_group(name, group.copy())
        other._tally.total = self._tally.total
        for group in self.groups.values():
            other._tally.total -= group.order_bytes()
        return other

    def packed(self) -> tuple[i64, bytes]:
        return NOT_PACKED, b""

    def digest(self, start: int) -> int:
        """Consumer groups do not matter, as in Redis."""
        found = mix_type(start, STREAM_TYPE)
        cursor = EntryCursor(self, SMALLEST_ID, LARGEST_ID, backwards=False)
        while cursor.next():
            found = mix(found, b"%d.%d" % (cursor.node.milliseconds, cursor.node.sequence))
            for text in cursor.pairs():
                found = mix(found, text)
        return found

    def _untallied_bytes(self) -> i64:
        size: i64 = _STREAM_BYTES + self._nodes.memory_bytes() + _NODE_OBJECTS_BYTES * self._nodes.size
        return size if self._open is None else size + self._open.size()

    def _put_node(self, node_id: int, pack: bytes) -> None:
        self._tally.total += len(pack) - _pack_length(self._nodes.get(node_id))
        self._nodes.put(node_id, pack)

    def _set_last_node(self, pack: bytes) -> None:
        self._tally.total += len(pack) - _pack_length(self._nodes.last_value())
        self._nodes.set_last(pack)

    def _writer_with_room(self, size: i64, limits: EncodingLimits) -> NodeWriter | None:
        """Return the last node as a writer if `size` more bytes fit into it, else None."""
        if self._nodes.size == 0:
            return None
        writer = self._open
        if writer is None:
            pack = self._nodes.last_value()
            assert isinstance(pack, bytes)
            writer = NodeWriter(self._nodes.last_key())
            writer.resume(pack)
        maximum = limits.stream_node_max_bytes
        if maximum == 0 or maximum > NODE_BYTES_MAX:
            maximum = NODE_BYTES_MAX
        if writer.size() + size >= maximum:
            return None
        entries = limits.stream_node_max_entries
        if entries != 0 and writer.live + writer.deleted >= entries:
            return None
        if self._open is None:
            self._set_last_node(b"")
            self._open = writer
        return writer

    def _close(self) -> None:
        writer = self._open
        if writer is not None:
            self._set_last_node(writer.pack())
            self._open = None

    def _find_first_id(self) -> None:
        self.first_id = self.edge_id(first=True, includes_deleted=False) if self.length > 0 else SMALLEST_ID

    def _delete_one(self, entry_id: int) -> bool:
        finder = EntryFinder(self)
        if not finder.find(entry_id):
            return False
        node = finder.node
        if live_count(node.pack) == 1:
            self._drop_node(finder.node_id)
        else:
            self._put_node(finder.node_id, with_deleted(node.pack, [node.at]))
        self._shorten(1)
        return True

    def _shorten(self, count: int) -> None:
        """Count `count` deleted entries.

        The length from a file can be wrong. No stream keeps one without entries: no server would load that again.
        """
        self.length = max(0, self.length - count) if self._nodes.size > 0 else 0

    def _drop_node(self, node_id: int) -> None:
        if self._nodes.size == 1:
            self._open = None
        self._tally.total -= _pack_length(self._nodes.pop(node_id))
        self._radix_nodes = _NOT_COUNTED

    def _first_live_count(self) -> int:
        writer = self._open
        if writer is not None and self._nodes.size == 1:
            return writer.live
        return live_count(self._first_pack())

    def _first_pack(self) -> bytes:
        if self._nodes.size == 1:
            self._close()
        pack = self._nodes.first_value()
        assert isinstance(pack, bytes)
        return pack

    def _can_drop_first(self, trimming: "TrimOptions", live: int) -> bool:
        """Return whether the whole first node can be deleted."""
        if trimming.by_length:
            return self.length - live >= trimming.maximum
        cursor = NodeCursor(self._nodes.first_key(), self._first_pack())
        return cursor.last() and make_id(cursor.milliseconds, cursor.sequence) < trimming.smallest_id

    def _trim_first_node(self, trimming: "TrimOptions") -> int:
        """Delete some entries of the first node and update `first_id`. Return the number deleted."""
        node_id = self._nodes.first_key()
        cursor = NodeCursor(node_id, self._first_pack())
        positions: list[int] = []
        more = cursor.first()
        while more and self._must_trim(cursor, trimming, len(positions)):
            if not cursor.is_deleted():
                positions.append(cursor.at)
            more = cursor.next()
        while more and cursor.is_deleted():
            more = cursor.next()
        if positions:
            self._put_node(node_id, with_deleted(cursor.pack, positions))
            self._shorten(len(positions))
        if more:
            self.first_id = make_id(cursor.milliseconds, cursor.sequence)
        else:
            self._find_first_id()
        return len(positions)

    def _must_trim(self, cursor: NodeCursor, trimming: "TrimOptions", gone: int) -> bool:
        """Return whether an entry must be deleted after `gone` others."""
        if trimming.by_length:
            return self.length - gone > trimming.maximum
        return make_id(cursor.milliseconds, cursor.sequence) < trimming.smallest_id


_STREAM_BYTES: Final = instance_bytes(Stream()) + instance_bytes(Tally()) + _EMPTY_DICT_BYTES + LONG_NUMBER_BYTES


def _pack_length(pack: object) -> i64:
    return len(pack) if isinstance(pack, bytes) else 0


@final
class TrimOptions:
    """What to keep: the last `maximum` entries if `by_length`, else those from `smallest_id` on.

    `approximate`: delete only whole nodes. `limit`: delete at most this many entries; 0 means no limit.
    """

    def __init__(self) -> None:
        self.by_length: bool = True
        self.maximum: int = 0
        self.smallest_id: int = SMALLEST_ID
        self.approximate: bool = False
        self.limit: int = 0


@final
class EntryCursor:
    """Moves through the entries of a stream from `start` to `end`, both included, or backwards.

    After next() has returned True, `node` is at the entry. Deleted entries are skipped unless `includes_deleted`. The
    stream must not change meanwhile. (streamIterator)
    """

    def __init__(self, stream: Stream, start: int, end: int, *, backwards: bool) -> None:
        self.node: NodeCursor = _EMPTY_NODE
        self.includes_deleted: bool = False
        self._start_milliseconds: int = milliseconds_of(start)
        self._start_sequence: int = sequence_of(start)
        self._end_milliseconds: int = milliseconds_of(end)
        self._end_sequence: int = sequence_of(end)
        self._backwards: bool = backwards
        # Whether the cursor has reached the range, and whether the range has no end in this direction.
        self._is_within: bool = end == LARGEST_ID if backwards else start == SMALLEST_ID
        self._is_open: bool = start == SMALLEST_ID if backwards else end == LARGEST_ID
        self._nodes: Cursor = Cursor(stream.closed_nodes())
        if not self._nodes.seek_floor(end if backwards else start):
            # All nodes begin after the ID.
            if backwards:
                self._nodes.seek_last()
            else:
                self._nodes.seek_first()
        self._is_inside: bool = False

    def pairs(self) -> list[bytes]:
        """Return field, value, field, value ... of the current entry."""
        node = self.node
        contents = node.contents()
        if node.has_same_fields():
            return [text for pair in zip(node.master_fields(), contents, strict=True) for text in pair]
        return contents

    def entry_id(self) -> int:
        """Return the ID of the current entry."""
        return make_id(self.node.milliseconds, self.node.sequence)

    def next(self) -> bool:
        """Move to the next entry. Return whether there is one."""
        while True:
            if self._is_inside:
                found = self.node.previous() if self._backwards else self.node.next()
            elif self._nodes.is_valid:
                found = self._enter_node()
            else:
                return False
            if not found:
                self._is_inside = False
                if self._backwards:
                    self._nodes.previous()
                else:
                    self._nodes.next()
            elif self.includes_deleted or not self.node.is_deleted():
                if not self._is_within:
                    self._is_within = self._is_until_end() if self._backwards else self._is_from_start()
                if self._is_within:
                    return self._is_open or (self._is_from_start() if self._backwards else self._is_until_end())

    def _enter_node(self) -> bool:
        PROGRESS.step()
        pack = self._nodes.value()
        assert isinstance(pack, bytes)
        self.node = NodeCursor(self._nodes.key, pack)
        self._is_inside = True
        if self._backwards:
            return self.node.last()
        if self._is_within:
            return self.node.first()
        return self.node.seek(self._start_milliseconds, self._start_sequence)

    def _is_from_start(self) -> bool:
        node = self.node
        if node.milliseconds != self._start_milliseconds:
            return node.milliseconds > self._start_milliseconds
        return node.sequence >= self._start_sequence

    def _is_until_end(self) -> bool:
        node = self.node
        if node.milliseconds != self._end_milliseconds:
            return node.milliseconds < self._end_milliseconds
        return node.sequence <= self._end_sequence


@final
class EntryFinder:
    """Finds entries by their IDs. If the IDs ascend, it reads each node only once.

    After find() has returned True, `node` is at the entry. The stream must not change meanwhile.
    """

    def __init__(self, stream: Stream) -> None:
        self.node_id: int = SMALLEST_ID
        self.node: NodeCursor = _EMPTY_NODE
        self._nodes: Cursor = Cursor(stream.closed_nodes())

    def find(self, entry_id: int) -> bool:
        nodes = self._nodes
        if not (nodes.seek_floor(entry_id) or nodes.seek_first()):
            return False
        pack = nodes.value()
        assert isinstance(pack, bytes)
        if self.node is _EMPTY_NODE or nodes.key != self.node_id:
            PROGRESS.step()
            self.node_id = nodes.key
            self.node = NodeCursor(nodes.key, pack)
        milliseconds, sequence = milliseconds_of(entry_id), sequence_of(entry_id)
        node = self.node
        more = node.seek(milliseconds, sequence)
        # After XSETID, smaller IDs can follow a deleted entry.
        while more and (node.is_deleted() or node.is_before(milliseconds, sequence)):
            more = node.next()
        return more and node.milliseconds == milliseconds and node.sequence == sequence


def content_bytes(arguments: list[bytes], first: i64) -> int:
    """Return the total size of `arguments[first:]`."""
    total: i64 = 0
    for index in range(first, len(arguments)):
        total += len(arguments[index])
    return total


# An empty node, for a cursor that has not started.
_EMPTY_NODE: Final = NodeCursor(SMALLEST_ID, listpack.build([b"0", b"0", b"0", b"0"]))
