"""Streams in RDB files: nodes, counters and consumer groups.

    nodes: (16 bytes of the node's ID, listpack) ...      length  last ID  [first ID  largest deleted ID  entries added]
    groups: (name  last ID  [entries read]
        pending: (16 bytes of the ID, delivered at in ms: 8, deliveries) ...
        consumers: (name  seen at in ms: 8  pending: (16 bytes of the ID) ...) ...) ...

Other IDs are encoded as two lengths. Fields in brackets exist since Redis 7.0; for older files they are computed.
(Redis 7.0: rdb.c, RDB_TYPE_STREAM_LISTPACKS_2 and RDB_TYPE_STREAM_LISTPACKS.)
"""

import heapq
from collections.abc import Iterator
from itertools import repeat
from typing import Final, cast, final

from mypy_extensions import i64

from trivet_node.persistence.aof_streams import stream_commands
from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported
from trivet_node.persistence.value_format import Loader, Step, ValueFormat
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.id_map import CHUNK_KEYS
from trivet_node.values.progress import PROGRESS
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
_SORTED_AT_ONCE: Final = 16384

# The name of a group, that of a consumer or None, and a part for _write_group_part() or _write_consumer_part().
_Place = tuple[bytes, bytes | None, int]


@final
class StreamFormat(ValueFormat[Stream]):
    def readable_types(self) -> list[int]:
        return [STREAM, STREAM_2, STREAM_3, STREAM_4, STREAM_5]

    def rdb_type(self, value: Stream) -> i64:
        return STREAM_2

    def write(self, sink: RdbSink, value: Stream, part: i64, limits: EncodingLimits) -> i64:
        """Write a stream from `part` on.

        The first parts are its nodes: CHUNK_KEYS for each chunk, even if it has fewer. The next begins with the
        counters. The last part repeats until the groups are written.
        """
        nodes = value.closed_nodes()
        if part == 0:
            sink.length(nodes.size)
        count: i64 = len(nodes.chunks) * CHUNK_KEYS
        while part < count:
            chunk = nodes.chunks[part // CHUNK_KEYS]
            position = part % CHUNK_KEYS
            pack = chunk.values[position]
            assert isinstance(pack, bytes)
            sink.string(id_bytes(chunk.keys[position]))
            sink.string(listpack.with_back_lengths(pack, short=True) if sink.short_back_lengths else pack)
            part += 1 if position + 1 < len(chunk.keys) else CHUNK_KEYS - position
            if sink.is_full():
                return part
        if part == count:
            sink.number(value.length)
            for entry_id in (value.last_id(), value.first_id, value.max_deleted_id):
                _write_id(sink, entry_id)
            sink.number(value.entries_added & HALF_MAX)
            sink.length(len(value.groups))
            if not value.groups:
                return DONE
            walk = _Walk(value)
            sink.unfinished = (walk, _places(walk))
        return DONE if _write_groups(sink, value) else count + 1

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Stream | None:
        reader = _StreamReader(rdb_type, source, limits)
        reader.run()
        return reader.stream

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return _StreamReader(rdb_type, source, limits)

    def commands(self, key: bytes, value: Stream) -> Iterator[list[bytes]]:
        return stream_commands(key, value)


def depends_on_reader(value: object) -> bool:
    """Return whether a value has no form that all servers read: see back_lengths.py."""
    if not isinstance(value, Stream):
        return False
    packs = [pack for chunk in value.closed_nodes().chunks for pack in chunk.values]
    return any(isinstance(pack, bytes) and listpack.has_disputed(pack) for pack in packs)


@final
class _Walk:
    """The stream whose groups are being written. Between two parts, a copy can replace it."""

    def __init__(self, stream: Stream) -> None:
        self.stream: Stream = stream


def _places(walk: _Walk) -> Iterator[_Place | None]:
    """Yield the parts of all groups and consumers in the order of the file. None asks for a pause."""
    for name in _sorted_with_pauses(list(walk.stream.groups)):
        if name is None:
            yield None
            continue
        for part in range(1 + len(walk.stream.groups[name].pending.chunks)):
            yield name, None, part
        for consumer in _sorted_with_pauses(list(walk.stream.groups[name].consumers)):
            if consumer is None:
                yield None
                continue
            for part in range(1 + len(walk.stream.groups[name].consumers[consumer].pending.chunks)):
                yield name, consumer, part


def _sorted_with_pauses(names: list[bytes]) -> Iterator[bytes | None]:
    """Yield the names in order. If they are many, first yield None after each run that is sorted."""
    if len(names) <= _ENTRIES_PER_STEP:
        yield from sorted(names)
        return
    runs: list[list[bytes]] = []
    for start in range(0, len(names), _SORTED_AT_ONCE):
        runs.append(sorted(names[start : start + _SORTED_AT_ONCE]))
        yield None
    yield from heapq.merge(*runs)


def _write_groups(sink: RdbSink, value: Stream) -> bool:
    """Write further parts of the groups. Return whether all are written."""
    walk, places = cast("tuple[_Walk, Iterator[_Place | None]]", sink.unfinished)
    walk.stream = value
    written: i64 = 0
    for place in places:
        if place is None:
            return False
        name, consumer, part = place
        group = value.groups[name]
        if consumer is not None:
            written += _write_consumer_part(sink, group.consumers[consumer], part)
        else:
            written += _write_group_part(sink, name, group, part)
            if part == len(group.pending.chunks):
                sink.length(len(group.consumers))
        if written >= _ENTRIES_PER_STEP or sink.is_full():
            return False
    sink.unfinished = None
    return True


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


@final
class _StreamReader(Loader):
    """Reads one stream. It checks that the IDs are in order, and that each node counts its entries right."""

    def __init__(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self.stream: Stream = Stream()
        self.value = self.stream
        self._is_old: bool = rdb_type == STREAM
        self._has_active_times: bool = rdb_type >= STREAM_3
        self._has_producers: bool = rdb_type >= STREAM_4
        self._has_released_entries: bool = rdb_type >= STREAM_5
        # The ID of the last entry read that is not deleted; -1 before the first one.
        self._last_id: int = -1
        # The group and the consumer that were read last, and how many pending entries of that group have a consumer.
        self._group: Group | None = None
        self._consumer: Consumer | None = None
        self._owned: int = 0

    def steps(self) -> Iterator[Step]:
        yield from self.counted(self._read_node)
        yield self._read_counters
        yield self.read_count
        for read_group in repeat(self._read_group, self.count):
            yield read_group
            yield from self.counted(self._read_pending)
            yield self.read_count
            for read_consumer in repeat(self._read_consumer, self.count):
                yield read_consumer
                yield from self.counted(self._read_owned)
            yield self._end_group
        if self._has_producers:
            yield self._read_producers

    def _read_producers(self) -> None:
        """Skip the two limits and the two counters of XADD IDMP. Between them are the producers with their IDs."""
        source = self.source
        source.number()
        source.number()
        for _ in range(source.length()):
            source.string()
            if source.length() != 0:
                raise unsupported(source.offset(), "a stream that remembers IDs of XADD IDMP")
        source.number()
        source.number()

    def _read_node(self) -> None:
        source = self.source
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
            PROGRESS.step()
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
        self.stream.add_node(key, pack)

    def _read_counters(self) -> None:
        source = self.source
        stream = self.stream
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

    def _read_group(self) -> None:
        name = self.source.string()
        if name in self.stream.groups:
            raise self.source.error("a stream has a group twice")
        last_id = self._id()
        # An unknown count is -1, written as an unsigned 64-bit number.
        entries_read = self.stream.entries_until(last_id) if self._is_old else signed(self.source.number())
        group = Group(last_id, entries_read)
        self.stream.add_group(name, group)
        self._group, self._owned = group, 0

    def _read_pending(self) -> None:
        """Read a pending entry of the group. Its consumer follows later in the file."""
        assert self._group is not None
        entry_id = id_from_bytes(self.source.take(ID_BYTES))
        delivered_ms = self._time()
        if not self._group.load_pending(entry_id, delivered_ms, self.source.number()):
            raise self.source.error("an entry of a stream is pending twice")

    def _read_consumer(self) -> None:
        assert self._group is not None
        name = self.source.string()
        if name in self._group.consumers:
            raise self.source.error("a stream's group has a consumer twice")
        seen_ms = self._time()
        active_ms = self._time() if self._has_active_times else seen_ms
        consumer = self._group.add_consumer(name, seen_ms)
        consumer.active_ms = active_ms
        self._consumer = consumer

    def _read_owned(self) -> None:
        assert self._group is not None and self._consumer is not None
        if not self._group.load_owner(id_from_bytes(self.source.take(ID_BYTES)), self._consumer):
            raise self.source.error("an entry of a stream is pending for a consumer alone or for two")
        self._owned += 1

    def _end_group(self) -> None:
        assert self._group is not None
        if self._has_released_entries and self.source.length() != 0:
            raise unsupported(self.source.offset(), "a stream with entries that XNACK has released")
        if self._owned != len(self._group.pending):
            raise self.source.error("a pending entry of a stream has no consumer")

    def _id(self) -> int:
        milliseconds = self.source.number()
        return make_id(milliseconds, self.source.number())

    def _time(self) -> int:
        return self.source.integer(_TIME_BYTES, signed=True)
