"""Streams in RDB files: nodes, counters and consumer groups.

    nodes: (16 bytes of the node's ID, listpack) ...      length  last ID  [first ID  largest deleted ID  entries added]
    groups: (name  last ID  [entries read]
        pending: (16 bytes of the ID, delivered at in ms: 8, deliveries) ...
        consumers: (name  seen at in ms: 8  pending: (16 bytes of the ID) ...) ...) ...

Other IDs are encoded as two lengths. Fields in brackets exist since Redis 7.0; for older files they are computed.
(Redis 7.0: rdb.c, RDB_TYPE_STREAM_LISTPACKS_2 and RDB_TYPE_STREAM_LISTPACKS.)
"""

from collections.abc import Iterator
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.aof_streams import stream_commands
from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported
from trivet_node.persistence.value_format import ValueFormat
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.stream_groups import Consumer, Group, Pending
from trivet_node.values.stream_ids import (
    HALF_MAX,
    ID_BYTES,
    SMALLEST_ID,
    id_bytes,
    id_from_bytes,
    make_id,
    milliseconds_of,
    sequence_of,
    signed,
)
from trivet_node.values.stream_node import NodeCursor, deleted_count, is_valid_node, live_count
from trivet_node.values.streams import Stream

STREAM: Final = 15
STREAM_2: Final = 19
# Of Redis 7.2: each consumer also has the time when it last received an entry. Redis 7.0 has no such time.
STREAM_3: Final = 21
# Of Redis 8.6: the state of XADD IDMP follows the groups.
STREAM_4: Final = 26
# Of Redis 8.8: each group ends with the entries that XNACK has released.
STREAM_5: Final = 27
_TIME_BYTES: Final = 8
# About how many pending entries are written without a pause.
_ENTRIES_PER_STEP: Final = 1000


@final
class StreamFormat(ValueFormat[Stream]):
    def readable_types(self) -> list[int]:
        return [STREAM, STREAM_2, STREAM_3, STREAM_4, STREAM_5]

    def rdb_type(self, value: Stream) -> i64:
        return STREAM_2

    def write(self, sink: RdbSink, value: Stream, part: i64, limits: EncodingLimits) -> i64:
        """Write a stream from `part` on.

        The first parts are the chunks of its nodes. The next has the counters. Those of _write_groups() follow.
        """
        nodes = value.closed_nodes()
        if part == 0:
            sink.length(nodes.size)
        count: i64 = len(nodes.chunks)
        while part < count:
            chunk = nodes.chunks[part]
            for node_id, pack in zip(chunk.keys, chunk.values, strict=True):
                assert isinstance(pack, bytes)
                sink.string(id_bytes(node_id))
                sink.string(listpack.with_back_lengths(pack, short=True) if sink.short_back_lengths else pack)
            part += 1
            if sink.is_full():
                return part
        if part == count:
            sink.number(value.length)
            for entry_id in (value.last_id(), value.first_id, value.max_deleted_id):
                _write_id(sink, entry_id)
            sink.number(value.entries_added & HALF_MAX)
            sink.length(len(value.groups))
            part += 1
        return _write_groups(sink, value, part, count + 1)

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Stream | None:
        return _read_stream(rdb_type, source)

    def commands(self, key: bytes, value: Stream) -> Iterator[list[bytes]]:
        return stream_commands(key, value)


def depends_on_reader(value: object) -> bool:
    """Return whether a value has no form that all servers read: see back_lengths.py."""
    if not isinstance(value, Stream):
        return False
    packs = [pack for chunk in value.closed_nodes().chunks for pack in chunk.values]
    return any(isinstance(pack, bytes) and listpack.has_disputed(pack) for pack in packs)


def _write_groups(sink: RdbSink, value: Stream, part: i64, begin: i64) -> i64:
    """Write the groups from `part` on. `begin` is their first part. Return the next part, or DONE.

    A group, and then each of its consumers, has one part for its fields and one for each chunk of its pending entries.
    """
    written: i64 = 0
    for name, group in value.groups_by_name():
        end = begin + 1 + len(group.pending.chunks)
        while part < end:
            written += _write_group_part(sink, name, group, part - begin)
            part += 1
            if part == end:
                sink.length(len(group.consumers))
            if written >= _ENTRIES_PER_STEP:
                return part
        begin = end
        for consumer in group.consumers_by_name():
            end = begin + 1 + len(consumer.pending.chunks)
            while part < end:
                written += _write_consumer_part(sink, consumer, part - begin)
                part += 1
                if written >= _ENTRIES_PER_STEP:
                    return part
            begin = end
    return DONE


def _write_group_part(sink: RdbSink, name: bytes, group: Group, part: i64) -> i64:
    """Write the fields of a group if `part` is 0, else a chunk of its pending entries. Return the number of entries."""
    if part == 0:
        sink.string(name)
        _write_id(sink, group.last_id)
        # An unknown count is -1, written as an unsigned 64-bit number. Larger counts wrap around.
        sink.number(group.entries_read & HALF_MAX)
        sink.length(len(group.pending))
        return 1
    chunk = group.pending.chunks[part - 1]
    for entry_id, pending in zip(chunk.keys, chunk.values, strict=True):
        assert isinstance(pending, Pending)
        sink.raw(id_bytes(entry_id))
        sink.raw(pending.delivered_ms.to_bytes(_TIME_BYTES, "little", signed=True))
        sink.number(pending.deliveries & HALF_MAX)
    return len(chunk.keys)


def _write_consumer_part(sink: RdbSink, consumer: Consumer, part: i64) -> i64:
    """Write a consumer like a group in _write_group_part()."""
    if part == 0:
        sink.string(consumer.name)
        sink.raw(consumer.seen_ms.to_bytes(_TIME_BYTES, "little", signed=True))
        sink.length(len(consumer.pending))
        return 1
    entry_ids = consumer.pending.chunks[part - 1].keys
    for entry_id in entry_ids:
        sink.raw(id_bytes(entry_id))
    return len(entry_ids)


def _write_id(sink: RdbSink, entry_id: int) -> None:
    sink.number(milliseconds_of(entry_id))
    sink.number(sequence_of(entry_id))


def _read_stream(rdb_type: int, source: RdbSource) -> Stream:
    return _StreamReader(rdb_type, source).read()


@final
class _StreamReader:
    """Reads one stream. It checks that the IDs are in order, and that each node counts its entries right."""

    def __init__(self, rdb_type: int, source: RdbSource) -> None:
        self._is_old: bool = rdb_type == STREAM
        self._has_active_times: bool = rdb_type >= STREAM_3
        self._has_producers: bool = rdb_type >= STREAM_4
        self._has_released_entries: bool = rdb_type >= STREAM_5
        self._source: RdbSource = source
        self._stream: Stream = Stream()
        # The ID of the last entry read that is not deleted; -1 before the first one.
        self._last_id: int = -1

    def read(self) -> Stream:
        source = self._source
        stream = self._stream
        left = source.length()
        while left > 0:
            self._read_node()
            left -= 1
        self._read_counters()
        left = source.length()
        while left > 0:
            name = source.string()
            if name in stream.groups:
                raise source.error("a stream has a group twice")
            stream.add_group(name, self._group())
            left -= 1
        if self._has_producers:
            self._read_producers()
        return stream

    def _read_producers(self) -> None:
        """Skip the two limits and the two counters of XADD IDMP. Between them are the producers with their IDs."""
        source = self._source
        source.number()
        source.number()
        for _ in range(source.length()):
            source.string()
            if source.length() != 0:
                raise unsupported(source.offset(), "a stream that remembers IDs of XADD IDMP")
        source.number()
        source.number()

    def _read_node(self) -> None:
        source = self._source
        key = source.string()
        pack = source.listpack()
        if len(key) != ID_BYTES or not is_valid_node(pack):
            raise source.error("a node of a stream is malformed")
        node_id = id_from_bytes(key)
        if node_id <= self._last_id:
            raise source.error("a stream's nodes are not in order")
        # The first entry may have the node's own ID.
        self._last_id = node_id - 1
        walk = NodeCursor(node_id, pack)
        more = walk.first()
        if not more:
            raise source.error("a node of a stream is empty")
        live = 0
        deleted = 0
        while more:
            entry_id = make_id(walk.milliseconds, walk.sequence)
            # XSETID can go back behind deleted entries, so these need not be in order.
            if walk.is_deleted():
                deleted += 1
            elif entry_id <= self._last_id:
                raise source.error("a stream's entries are not in order")
            else:
                self._last_id = entry_id
                live += 1
            more = walk.next()
        self._last_id = max(self._last_id, node_id)
        if live_count(pack) != live or deleted_count(pack) != deleted:
            raise source.error("a node of a stream counts its entries wrong")
        self._stream.add_node(key, pack)

    def _read_counters(self) -> None:
        source = self._source
        stream = self._stream
        stream.length = source.number()
        last_id = self._id()
        stream.set_last_id(last_id)
        # Old versions of Redis saved wrong lengths. Redis keeps them, and so does every replica.
        if (stream.length > 0 and stream.node_count() == 0) or last_id < self._last_id:
            raise source.error("a stream counts its entries wrong")
        if self._is_old:
            stream.entries_added = stream.length
            stream.first_id = stream.edge_id(True, False) if stream.length > 0 else SMALLEST_ID
        else:
            stream.first_id = self._id()
            stream.max_deleted_id = self._id()
            stream.entries_added = source.number()

    def _group(self) -> Group:
        source = self._source
        last_id = self._id()
        # An unknown count is -1, written as an unsigned 64-bit number.
        entries_read = self._stream.entries_until(last_id) if self._is_old else signed(source.number())
        group = Group(last_id, entries_read)
        unassigned = self._pending_entries()
        left = source.length()
        while left > 0:
            name = source.string()
            if name in group.consumers:
                raise source.error("a stream's group has a consumer twice")
            consumer = group.add_consumer(name, self._time())
            consumer.active_ms = self._time() if self._has_active_times else consumer.seen_ms
            self._read_consumer(group, consumer, unassigned)
            left -= 1
        if self._has_released_entries and source.length() != 0:
            raise unsupported(source.offset(), "a stream with entries that XNACK has released")
        if unassigned:
            raise source.error("a pending entry of a stream has no consumer")
        return group

    def _pending_entries(self) -> dict[int, tuple[int, int]]:
        """Return the delivery time and count of a group's pending entries. Their consumers follow later in the file."""
        source = self._source
        found: dict[int, tuple[int, int]] = {}
        left = source.length()
        while left > 0:
            entry_id = id_from_bytes(source.take(ID_BYTES))
            delivered_ms = self._time()
            if entry_id in found:
                raise source.error("an entry of a stream is pending twice")
            found[entry_id] = delivered_ms, source.number()
            left -= 1
        return found

    def _read_consumer(self, group: Group, consumer: Consumer, unassigned: dict[int, tuple[int, int]]) -> None:
        source = self._source
        left = source.length()
        while left > 0:
            entry_id = id_from_bytes(source.take(ID_BYTES))
            delivery = unassigned.pop(entry_id, None)
            if delivery is None:
                raise source.error("an entry of a stream is pending for a consumer alone or for two")
            group.assign(entry_id, None, consumer, delivery[0], delivery[1])
            left -= 1

    def _id(self) -> int:
        milliseconds = self._source.number()
        return make_id(milliseconds, self._source.number())

    def _time(self) -> int:
        return self._source.integer(_TIME_BYTES, signed=True)
