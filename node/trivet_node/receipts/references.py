"""Shorten a record: a large value in its replies becomes a reference to the key that still has that value (rule X13).

A replica applies a record right after the writes before it, so it then has the data that the primary had when it made
the record. The primary refers to a value only if the bytes are equal at that moment. So it does not matter what has
happened to the key since the read.

    stub       a record without receipts. An older release reads only this: the requests may have run
    digest     of the full record, 16 bytes
    count      of the references, 4 bytes, little-endian like all numbers
    for each   the number of literal bytes (8), the database (4), the sizes of the key (4) and of the field (4, or
               -1 for a string or a JSON document); the literal bytes that precede the value; the key; the field
    rest       the literal bytes after the last value

A copy whose data differ gets another digest, and applies the stub.
"""

from struct import Struct
from typing import Final, final

from xxhash import xxh3_128_digest

from trivet_node.command import Command
from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.receipts.records import Record, decode, new_record
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.strings import string_text

# Shorter values stay in the record.
LARGE_BYTES: Final = 1024
SOURCES_MAX: Final = 1024

_READING_VALUES: Final[frozenset[str]] = frozenset(
    ["get", "getex", "mget", "hgetall", "hvals", "json.get", "json.mget"]
)
_READING_FIELDS: Final[frozenset[str]] = frozenset(["hget", "hmget", "hgetex"])
_NAME_MAX_BYTES: Final = 256
_FIELDS_MAX: Final = 128
# After so many comparisons have failed, the rest of a record stays as it is.
_MISSES_MAX: Final = 32
# A reply that is so many times smaller than the memory of a document has only a part of it.
_TREE_FACTOR: Final = 32
_HEADER: Final = Struct("<16sI")
_REFERENCE: Final = Struct("<QIIi")


@final
class Source:
    """A key whose value may be in the reply to the request `number`. If `fields` is empty, any field of a hash may."""

    def __init__(self, number: int, database: int, key: bytes, fields: list[bytes]) -> None:
        self.number: int = number
        self.database: int = database
        self.key: bytes = key
        self.fields: list[bytes] = fields


def sources_of(number: int, database: int, command: Command, arguments: list[bytes]) -> list[Source]:
    """Return the keys whose values a command may have returned."""
    fields: list[bytes] = []
    if command.name in _READING_FIELDS and len(arguments) > 2:
        fields = [word for word in arguments[2 : 2 + _FIELDS_MAX] if len(word) <= _NAME_MAX_BYTES]
    elif command.name not in _READING_VALUES and not command.is_scripting:
        return []
    if not command.accepts(arguments):
        return []
    keys = command.keys(arguments)[:SOURCES_MAX]
    return [Source(number, database, key, fields) for key in keys if len(key) <= _NAME_MAX_BYTES]


def shorten(record: Record, sources: list[Source], keyspace: Keyspace) -> bytes:
    """Return the bytes to propagate for a record. All effects up to now must precede them in the stream."""
    writer = _Writer(record.encoded)
    for source in sources:
        database = keyspace.database(source.database)
        if writer.misses >= _MISSES_MAX:
            break
        if not _has_expired_data(database, source.key):
            writer.refer_to(source, _value_of(database, source.key))
    if writer.count == 0:
        return record.encoded
    header = _HEADER.pack(xxh3_128_digest(record.encoded), writer.count)
    return b"".join([_stub(record).encoded, header, *writer.parts, record.encoded[writer.position :]])


def restore(record: Record, keyspace: Keyspace, database_count: int) -> Record:
    """Return the full form of a record that has arrived. If this copy lacks a value, return one without receipts."""
    if record.count != 0:
        return record
    stub = _stub(record)
    encoded = record.encoded
    position: int = len(stub.encoded) + _HEADER.size
    if position > len(encoded):
        return stub
    digest, count = _HEADER.unpack_from(encoded, len(stub.encoded))
    parts: list[bytes] = []
    for _ in range(count):
        literal_at: int = position + _REFERENCE.size
        if literal_at > len(encoded):
            return stub
        literal_bytes, index, key_bytes, field_bytes = _REFERENCE.unpack_from(encoded, position)
        key_at: int = literal_at + literal_bytes
        field_at: int = key_at + key_bytes
        position = field_at + max(0, field_bytes)
        if position > len(encoded) or index >= database_count:
            return stub
        value = _value_of(keyspace.database(index), encoded[key_at:field_at])
        parts.append(encoded[literal_at:key_at])
        parts.append(bytes(_text_of(value, None if field_bytes < 0 else encoded[field_at:position])))
    parts.append(encoded[position:])
    full = b"".join(parts)
    return (decode(full) if xxh3_128_digest(full) == digest else None) or stub


@final
class _Writer:
    """Finds values in the bytes of a record, from the first to the last, and collects their references."""

    def __init__(self, encoded: bytes) -> None:
        self.parts: list[bytes] = []
        self.count: int = 0
        self.misses: int = 0
        # The end of the last value that was found.
        self.position: int = 0
        self._encoded: bytes = encoded

    def refer_to(self, source: Source, value: object) -> None:
        if isinstance(value, JsonDocument):
            if value.tree_bytes <= _TREE_FACTOR * (len(self._encoded) - self.position):
                self._refer(source, value, None)
        elif not isinstance(value, Hash):
            self._refer(source, value, None)
        elif source.fields or len(value) <= _FIELDS_MAX:
            for field in source.fields or value.fields():
                self._refer(source, value, field)

    def _refer(self, source: Source, value: object, field: bytes | None) -> None:
        text = _text_of(value, field)
        if not LARGE_BYTES <= len(text) <= len(self._encoded) - self.position:
            return
        begin = self._find(bytes(text), b"$%d\r\n" % len(text))
        if begin < 0 and isinstance(value, JsonDocument):
            # The path `$` returns the document in an array. Only a failure of both forms counts.
            self.misses -= 1
            begin = self._find(bytes(text), b"$%d\r\n[" % (len(text) + 2))
        if begin < 0:
            return
        sizes = _REFERENCE.pack(
            begin - self.position, source.database, len(source.key), -1 if field is None else len(field)
        )
        self.parts += [sizes, self._encoded[self.position : begin], source.key, field or b""]
        self.position = begin + len(text)
        self.count += 1

    def _find(self, text: bytes, line: bytes) -> int:
        """Return where this text next begins right after `line`, the start of a bulk string; or -1."""
        begin = self.position
        while self.misses < _MISSES_MAX:
            found = self._encoded.find(line, begin)
            begin = found + len(line)
            if found >= 0 and self._encoded.startswith(text, begin):
                return begin
            self.misses += 1
            if found < 0:
                break
        return -1


def _stub(record: Record) -> Record:
    return new_record(record.session_id, record.user, (record.acknowledged, record.last, 0), [])


def _value_of(database: Database, key: bytes) -> object:
    """Return the value of a key without any effect on it, and a hash without the expiry times of its fields."""
    value = database.find_raw(key)
    return value.hash if isinstance(value, ExpiringHash) else value


def _text_of(value: object, field: bytes | None) -> bytes | bytearray:
    """Return a string, the text of a document, or a field of a hash. Return nothing for another type."""
    if field is None:
        return value.text() if isinstance(value, JsonDocument) else string_text(value) or b""
    return (value.get(field) if isinstance(value, Hash) else None) or b""


def _has_expired_data(database: Database, key: bytes) -> bool:
    """Return whether a key or one of its fields has expired. A copy that a snapshot has made may lack these."""
    return database.is_expired(key) or 0 <= database.field_expiry_times.get(key) < int(database.keyspace.now_ms)
