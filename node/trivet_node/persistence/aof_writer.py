"""Writes a keyspace as commands that create it: the base file of the append-only file without an RDB preamble.

(Redis: aof.c rewriteAppendOnlyFileRio.)
"""

import heapq
from collections.abc import Iterator, Sequence
from typing import Final, final

from trivet_node.keyspace.databases import end_snapshot, start_snapshot
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.snapshots import KeyspaceSnapshot
from trivet_node.persistence.rdb_sink import plain_frame
from trivet_node.receipts.records import encode_ping
from trivet_node.values.buckets import Buckets
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash
from trivet_node.values.lists import List
from trivet_node.values.preserved_string import PIECE_BYTES, PreservedString
from trivet_node.values.sets import Set
from trivet_node.values.stream_groups import UNKNOWN_READ, Consumer, Pending
from trivet_node.values.stream_ids import LARGEST_ID, SMALLEST_ID, id_text
from trivet_node.values.streams import EntryCursor, Stream
from trivet_node.values.strings import string_bytes
from trivet_node.values.types import copy_value
from trivet_node.values.zsets import SortedSet
from trivet_wire.replies import encode_command, format_double

_CHUNK_BYTES: Final = 32 * 1024
# The elements that one command adds.
_ELEMENTS: Final = 64
# XSETID refuses larger numbers.
_ENTRIES_ADDED_MAX: Final = 2**63 - 1


@final
class AofWriter:
    """Writes the keys that `keyspace` has now. They may change at once. `libraries` has the code of function libraries.

    `annotation` comes first: the time, or nothing. `pings` are the records of sessions, and then the shared scripts.
    close() must be called, unless chunks() or frames() is read to its end.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        libraries: Sequence[bytes] = (),
        annotation: bytes = b"",
        pings: Sequence[bytes] = (),
    ) -> None:
        self.keys_written: int = 0
        self.snapshot: KeyspaceSnapshot = start_snapshot(keyspace)
        self._is_open: bool = True
        self._keyspace: Keyspace = keyspace
        self._libraries: Sequence[bytes] = libraries
        self._annotation: bytes = annotation
        self._pings: Sequence[bytes] = pings

    def close(self) -> None:
        """End the snapshot."""
        if self._is_open:
            self._is_open = False
            end_snapshot(self._keyspace, self.snapshot)

    def chunks(self) -> Iterator[bytes]:
        """Yield the file in chunks of about _CHUNK_BYTES. A larger element makes a chunk larger."""
        parts: list[bytes] = [self._annotation]
        size = 0
        for encoded in self._requests():
            parts.append(encoded)
            size += len(encoded)
            if size >= _CHUNK_BYTES:
                yield b"".join(parts)
                parts = []
                size = 0
        self.close()
        yield b"".join(parts)

    def frames(self) -> Iterator[list[bytes]]:
        """Yield the file in frames, which have nothing to compress (rdb_sink.py)."""
        for chunk in self.chunks():
            yield [plain_frame(chunk)]

    def _requests(self) -> Iterator[bytes]:
        """Yield the encoded commands, those with a long string in pieces."""
        for ping in self._pings:
            yield encode_ping(ping)
        for code in self._libraries:
            yield encode_command([b"FUNCTION", b"LOAD", code])
        for database in self.snapshot.databases:
            yield encode_command([b"SELECT", b"%d" % database.index])
            while database.next_segment():
                for position, key in enumerate(database.keys):
                    # A command may change the value before it is written completely.
                    value = copy_value(database.value(position))
                    expires_at_ms = database.expires_at_ms(position)
                    if isinstance(value, bytes) and len(value) > PIECE_BYTES:
                        value = PreservedString(value)
                    if isinstance(value, PreservedString):
                        yield from _long_string(key, value)
                    else:
                        yield from map(encode_command, _creation(key, value))
                    yield from map(encode_command, _expiry(key, value, expires_at_ms))
                    self.keys_written += 1


def _long_string(key: bytes, value: PreservedString) -> Iterator[bytes]:
    """Yield the pieces of an encoded SET."""
    yield b"*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n" % (len(key), key, value.size)
    for number in range(value.piece_count()):
        yield value.piece(number)
    yield b"\r\n"


def _creation(key: bytes, value: object) -> Iterator[list[bytes]]:
    """Yield the commands that create a value."""
    text = string_bytes(value)
    if text is not None:
        yield [b"SET", key, text]
    elif isinstance(value, List):
        for start in range(0, len(value), _ELEMENTS):
            yield [b"RPUSH", key, *value.values(start, min(start + _ELEMENTS, len(value)))]
    elif isinstance(value, Set):
        yield from _in_groups([b"SADD", key], _members(value), _ELEMENTS)
    elif isinstance(value, SortedSet):
        yield from _in_groups([b"ZADD", key], _scores(value), 2 * _ELEMENTS)
    elif isinstance(value, (Hash, ExpiringHash)):
        hashed = value if isinstance(value, Hash) else value.hash
        yield from _in_groups([b"HMSET", key], _pairs(hashed), 2 * _ELEMENTS)
    elif isinstance(value, Stream):
        yield from _stream(key, value)
    else:
        raise TypeError(f"no value of a key: {value!r}")


def _members(value: Set) -> Iterator[list[bytes]]:
    """Yield the members of a set in parts."""
    if value.buckets is None:
        yield value.members()
    else:
        yield from _bucket_texts(value.buckets, False)


def _pairs(value: Hash) -> Iterator[list[bytes]]:
    """Yield the fields of a hash with their values in parts."""
    if value.buckets is None:
        yield value.pairs()
    else:
        yield from _bucket_texts(value.buckets, True)


def _bucket_texts(buckets: Buckets, with_values: bool) -> Iterator[list[bytes]]:
    for index in range(int(buckets.bucket_count())):
        found: list[bytes] = []
        buckets.collect(index, found, with_values)
        yield found


def _scores(value: SortedSet) -> Iterator[list[bytes]]:
    """Yield the scores of a sorted set with their members in parts."""
    for start in range(0, len(value), _ELEMENTS):
        members: list[bytes] = []
        scores: list[float] = []
        value.collect(start, min(start + _ELEMENTS, len(value)), members, scores)
        yield [word for pair in zip(map(format_double, scores), members, strict=True) for word in pair]


def _in_groups(command: list[bytes], parts: Iterator[list[bytes]], count: int) -> Iterator[list[bytes]]:
    """Yield the command with `count` words at a time."""
    words: list[bytes] = []
    for part in parts:
        words += part
        start = 0
        while len(words) - start >= count:
            yield [*command, *words[start : start + count]]
            start += count
        del words[:start]
    if words:
        yield [*command, *words]


def _expiry(key: bytes, value: object, expires_at_ms: int) -> Iterator[list[bytes]]:
    """Yield the commands that set the expiry times of a key and of its fields."""
    if isinstance(value, ExpiringHash):
        for field in value.hash.fields():
            field_expires_at_ms = value.expiry_times.get(field)
            if field_expires_at_ms != NO_EXPIRY:
                yield [b"HPEXPIREAT", key, b"%d" % field_expires_at_ms, b"FIELDS", b"1", field]
    if expires_at_ms != NO_EXPIRY:
        yield [b"PEXPIREAT", key, b"%d" % expires_at_ms]


def _stream(key: bytes, stream: Stream) -> Iterator[list[bytes]]:
    # XCLAIM ignores deleted entries. So those that are still pending are added, claimed and deleted again.
    pending = {entry_id for _, group in stream.groups_by_name() for entry_id in group.pending.keys()}  # noqa: SIM118
    deleted = sorted([entry_id for entry_id in pending if not stream.has(entry_id)])
    if len(stream) == 0 and not deleted:
        # This creates the key without an entry.
        yield [b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]
    for entry_id, contents in heapq.merge(_entries(stream), [(each, [b"x", b"y"]) for each in deleted]):
        yield [b"XADD", key, id_text(entry_id), *contents]
    for name, group in stream.groups_by_name():
        last_id = id_text(group.last_id)
        yield [b"XGROUP", b"CREATE", key, name, last_id, b"ENTRIESREAD", b"%d" % max(group.entries_read, UNKNOWN_READ)]
        for consumer in group.consumers_by_name():
            yield from _consumer(key, name, consumer)
    if deleted:
        # Entries before the first one are trimmed: XSETID cannot set the ID that XDEL records back to 0-0.
        first_id = stream.edge_id(first=True, includes_deleted=False) if len(stream) != 0 else LARGEST_ID
        yield from _in_groups([b"XDEL", key], iter([[id_text(each) for each in deleted if each > first_id]]), _ELEMENTS)
        yield [b"XTRIM", key, b"MAXLEN", b"%d" % len(stream)]
    added = min(stream.entries_added, _ENTRIES_ADDED_MAX)
    counters = [b"ENTRIESADDED", b"%d" % added, b"MAXDELETEDID", id_text(stream.max_deleted_id)]
    yield [b"XSETID", key, id_text(stream.last_id()), *counters]


def _entries(stream: Stream) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the ID of each entry, with its fields and values."""
    cursor = EntryCursor(stream, SMALLEST_ID, LARGEST_ID, backwards=False)
    while cursor.next():
        node = cursor.node
        contents = node.contents()
        if node.has_same_fields():
            contents = [text for pair in zip(node.master_fields(), contents, strict=True) for text in pair]
        yield cursor.entry_id(), contents


def _consumer(key: bytes, group: bytes, consumer: Consumer) -> Iterator[list[bytes]]:
    """Yield the commands that create a consumer with its pending entries."""
    entry_ids = consumer.pending.keys()
    if not entry_ids:
        yield [b"XGROUP", b"CREATECONSUMER", key, group, consumer.name]
    for entry_id in entry_ids:
        pending = consumer.pending.get(entry_id)
        assert isinstance(pending, Pending)
        times = [b"TIME", b"%d" % pending.delivered_ms, b"RETRYCOUNT", b"%d" % pending.deliveries]
        yield [b"XCLAIM", key, group, consumer.name, b"0", id_text(entry_id), *times, b"JUSTID", b"FORCE"]
