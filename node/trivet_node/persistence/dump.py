"""Payloads of DUMP, RESTORE and MIGRATE (one value), and of FUNCTION DUMP and RESTORE (all libraries).

    type value | F5 code ...      as in an RDB file
    version: 2                    of the RDB format, little-endian
    checksum: 8                   of all bytes before, little-endian

Redis 7.0 refuses payloads of newer servers. Trivet reads those whose type it knows, so that MIGRATE can move keys from
there.
(Redis 7.0: cluster.c createDumpPayload, verifyDumpPayload.)
"""

import io
from typing import Final

from mypy_extensions import i64

from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.rdb_format import (
    DONE,
    FIRST_OWN_TYPE_OF_VALKEY,
    OPCODE_FUNCTION2,
    OPCODE_FUNCTION_BEFORE_RELEASE,
    VALKEY_TYPE,
    VERSION,
    VERSION_MAX,
    VERSION_REDIS_8_10,
    VERSION_VALKEY_9,
    RdbError,
    is_unknown_version,
)
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import PIECE_BYTES, RdbSource
from trivet_node.persistence.rdb_types import format_version, rdb_type_of, read_value, write_part
from trivet_node.persistence.rdb_unsupported import judged_by_version
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.json.sizes import UNLIMITED
from trivet_node.values.progress import PROGRESS

_FOOTER_BYTES: Final = 10
_NO_CHECKSUM: Final = b"\0\0\0\0\0\0\0\0"


def dump_value(value: object, limits: EncodingLimits, compress: bool, short_back_lengths: bool = False) -> bytes:
    """Return the payload of a value. `compress` is the setting `rdbcompression`."""
    sink = RdbSink(compress)
    sink.short_back_lengths = short_back_lengths
    payload = sink.take_payload(format_version(write_value(sink, value, limits)))
    PROGRESS.step_bytes(len(payload))
    return payload


def write_value(sink: RdbSink, value: object, limits: EncodingLimits) -> i64:
    """Write the RDB type of a value and all of the value. Return that type."""
    rdb_type = rdb_type_of(value)
    sink.byte(rdb_type)
    _write(sink, value, limits)
    return rdb_type


def dump_libraries(codes: list[bytes], compress: bool) -> bytes:
    """Return the payload of function libraries (FUNCTION DUMP)."""
    sink = RdbSink(compress)
    for code in codes:
        sink.byte(OPCODE_FUNCTION2)
        sink.string(code)
    return sink.take_payload(VERSION)


def serialized_bytes(value: object, limits: EncodingLimits, compress: bool) -> int:
    """Return the size of a value in an RDB file, without type and key. (Redis: rdbSavedObjectLen.)"""
    sink = RdbSink(compress)
    _write(sink, value, limits)
    return len(sink)


def _write(sink: RdbSink, value: object, limits: EncodingLimits) -> None:
    part = write_part(sink, value, 0, limits)
    while part != DONE:
        PROGRESS.report()
        part = write_part(sink, value, part, limits)


def is_intact(payload: bytes, verify_checksum: bool = True) -> bool:
    """Return whether a payload has a possible version and, unless `verify_checksum` is False, a correct checksum."""
    if len(payload) < _FOOTER_BYTES:
        return False
    version = _version(payload)
    if version > VERSION_MAX:
        return False
    # Redis 8.10 propagates HIMPORT SET as a RESTORE whose checksum it has not computed.
    if VERSION_REDIS_8_10 <= version < VERSION_VALKEY_9 and payload.endswith(_NO_CHECKSUM):
        return True
    # Bytes that end with their own checksum have the checksum 0.
    return not verify_checksum or _checksum(payload) == 0


def _checksum(payload: bytes) -> int:
    crc = crc64(payload[:PIECE_BYTES])
    for start in range(PIECE_BYTES, len(payload), PIECE_BYTES):
        PROGRESS.report()
        crc = crc64(payload[start : start + PIECE_BYTES], crc)
    return crc


def restore_value(payload: bytes, limits: EncodingLimits, json_limit_bytes: int = UNLIMITED) -> object:
    """Return the value in an intact payload; None for an empty collection.

    Raises RdbError, or JsonError for a JSON document that needs more memory than the limit.
    """
    return read_payload(payload, limits, json_limit_bytes)[0]


def read_payload(payload: bytes, limits: EncodingLimits, json_limit_bytes: int) -> tuple[object, bool]:
    """Return the result of restore_value(), and whether the payload has disputed entries (back_lengths.py)."""
    source = _source(payload)
    source.json_limit_bytes = json_limit_bytes
    rdb_type = int(source.byte())
    version = _version(payload)
    if rdb_type >= FIRST_OWN_TYPE_OF_VALKEY and version >= VERSION_VALKEY_9:
        rdb_type += VALKEY_TYPE
    try:
        value = read_value(rdb_type, source, limits)
        # Redis ignores further bytes, but in an unknown version they may be a part of the value.
        if is_unknown_version(version) and source.offset() != len(payload) - _FOOTER_BYTES:
            raise source.error("further data follows the value")
    except RdbError as error:
        raise judged_by_version(error, version) from None
    return value, source.has_disputed


def is_of_newer_server(payload: bytes) -> bool:
    """Return whether Redis 7.0 would refuse an intact payload for its version."""
    return _version(payload) > VERSION


def _version(payload: bytes) -> int:
    return payload[-_FOOTER_BYTES] | payload[1 - _FOOTER_BYTES] << 8


def _source(payload: bytes) -> RdbSource:
    """A source reports progress only when it reads a further piece, so only a small payload is one piece."""
    body = payload[:-_FOOTER_BYTES]
    return RdbSource(_nothing_more, body) if len(body) <= PIECE_BYTES else RdbSource(io.BytesIO(body).read)


def _nothing_more(count: int) -> bytes:
    return b""


def restore_libraries(payload: bytes) -> list[bytes]:
    """Return the code of each library in an intact payload. Raises RdbError with Redis' reason."""
    size = len(payload) - _FOOTER_BYTES
    source = _source(payload)
    codes: list[bytes] = []
    while source.offset() < size:
        begin = source.offset()
        code = int(source.byte())
        if code == OPCODE_FUNCTION_BEFORE_RELEASE:
            raise RdbError(begin, "Pre-GA function format not supported")
        if code != OPCODE_FUNCTION2:
            raise RdbError(begin, "given type is not a function")
        codes.append(source.string())
    return codes
