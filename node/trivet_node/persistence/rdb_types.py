"""Writes and reads values of all types in RDB files and DUMP payloads. Each type but string has a ValueFormat.

Values are written with the RDB types of Redis 7.0, and of 7.4 for expiring fields. The reader supports those of all
Redis versions, and checks all data: invalid bytes raise RdbError.

A large value is written in several parts, so that it need not be in memory twice.
"""

from collections.abc import Iterator
from typing import Any, Final, assert_never, final, get_args

from mypy_extensions import i64

from trivet_node.persistence import rdb_hash_expiry, rdb_hashes, rdb_json, rdb_lists, rdb_sets, rdb_streams, rdb_zsets
from trivet_node.persistence.rdb_format import (
    DONE,
    VERSION,
    VERSION_FIELD_EXPIRY,
    VERSION_REDIS_7_2,
)
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.rdb_unsupported import unsupported_type
from trivet_node.persistence.value_format import Loader, Step, ValueFormat
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.preserved_string import PreservedString
from trivet_node.values.strings import encode_string
from trivet_node.values.value import TypeName, Value, as_value

_STRING: Final = 0
_EXPIRING_HASHES: Final = (
    rdb_hash_expiry.HASH_METADATA,
    rdb_hash_expiry.HASH_LISTPACK_EX,
    rdb_hash_expiry.HASH_VALKEY,
)


def _new_format(name: TypeName) -> ValueFormat[Any]:
    """Return the format of a type. This is no dict, so that mypy notices a type that is missing."""
    match name:
        case b"list":
            return rdb_lists.ListFormat()
        case b"set":
            return rdb_sets.SetFormat()
        case b"zset":
            return rdb_zsets.SortedSetFormat()
        case b"hash":
            return rdb_hashes.HashFormat()
        case b"stream":
            return rdb_streams.StreamFormat()
        case b"ReJSON-RL":
            return rdb_json.JsonFormat()
        case _:
            assert_never(name)


_FORMATS: Final[dict[bytes, ValueFormat[Any]]] = {name: _new_format(name) for name in get_args(TypeName)}
_READERS: Final[dict[int, ValueFormat[Any]]] = {
    rdb_type: each for each in _FORMATS.values() for rdb_type in each.readable_types()
}


def format_of(value: Value) -> ValueFormat[Any]:
    return _FORMATS[value.type_name()]


def rdb_type_of(value: object) -> i64:
    """Return the RDB type for a value."""
    if isinstance(value, (bytes, int, bytearray, PreservedString)):
        return _STRING
    typed = as_value(value)
    return format_of(typed).rdb_type(typed)


def format_version(rdb_type: i64) -> int:
    """Return the version of the RDB format that an RDB type needs."""
    if rdb_type in (rdb_sets.SET_LISTPACK, rdb_streams.STREAM_3):
        return VERSION_REDIS_7_2
    return VERSION_FIELD_EXPIRY if rdb_type in _EXPIRING_HASHES else VERSION


def write_part(sink: RdbSink, value: object, part: i64, limits: EncodingLimits) -> i64:
    """Write a part of `value`, without type and key, until the sink is full.

    `part` is 0 for the first part. Return it for the next part, or DONE.
    """
    if isinstance(value, bytes):
        sink.string(value)
    elif isinstance(value, int):
        sink.integer_string(value)
    elif isinstance(value, bytearray):
        sink.string(bytes(value))
    elif isinstance(value, PreservedString):
        return _write_long_string(sink, value, part)
    else:
        typed = as_value(value)
        return format_of(typed).write(sink, typed, part, limits)
    return DONE


def _write_long_string(sink: RdbSink, value: PreservedString, part: i64) -> i64:
    if part == 0 and not sink.begin_long_string(value.size):
        sink.string(value.contents())
        return DONE
    sink.add_piece(value.piece(part))
    return part + 1 if part + 1 < value.piece_count() else DONE


def is_readable(rdb_type: int) -> bool:
    return rdb_type == _STRING or rdb_type in _READERS


def read_value(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> object:
    """Read a value. Return None for an empty collection. Raises RdbError."""
    if rdb_type == _STRING:
        return encode_string(source.string())
    reader = _READERS.get(rdb_type)
    if reader is None:
        raise unsupported_type(rdb_type, source, source.offset())
    return reader.read(rdb_type, source, limits)


def loader_of(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
    """Return what reads a value in steps; None if only read_value() can read this RDB type."""
    if rdb_type == _STRING:
        return _StringLoader(source, limits)
    reader = _READERS.get(rdb_type)
    return None if reader is None else reader.loader(rdb_type, source, limits)


@final
class _StringLoader(Loader):
    """A long string grows in place, because joining its pieces at the end would take long."""

    def steps(self) -> Iterator[Step]:
        yield self._read_head
        while self.count != 0:
            yield self._read_piece

    def _read_head(self) -> None:
        head = self.source.string_or_length()
        if isinstance(head, bytes):
            self.value = encode_string(head)
        else:
            self.value, self.count = bytearray(), head

    def _read_piece(self) -> None:
        text = self.value
        assert isinstance(text, bytearray)
        piece = self.source.take_some(self.count)
        text.extend(piece)
        self.count -= len(piece)
