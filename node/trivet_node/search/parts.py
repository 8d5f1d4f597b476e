"""Encodes what a shard contributes to a request: a version, and then MessagePack."""

from typing import Any, Final

import msgspec

from trivet_node.search.turns import Work
from trivet_wire.errors import CommandError

# For each hit: key, score, distance, value for sorting, and fields.
HITS: Final[Any] = list[tuple[bytes, float, float, float | bytes | None, list[bytes | None]]]
# FT.SEARCH: the total, the hits and the best score. The second form leaves the hits to be decoded in turns.
PAGE: Final[Any] = tuple[int, HITS, float]
RAW_PAGE: Final[Any] = tuple[int, list[msgspec.Raw], float]
# FT.INFO: counts by name, the last error and its key.
TOTALS: Final[Any] = tuple[dict[str, int], bytes, bytes]
TAGS: Final[Any] = list[bytes]
# FT.AGGREGATE: the total, and the rows, which are decoded later and in turns.
ROWS: Final[Any] = tuple[int, list[msgspec.Raw]]

_VERSION: Final = b"\x01"
_ARRAY_32: Final = b"\xdd"
_ITEMS_AT_ONCE: Final = 512
_DECODE_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
UNREADABLE: Final = b"ERR Another shard has sent a part of the result that this node cannot read"


def encode(fields: object) -> bytes:
    return _VERSION + msgspec.msgpack.encode(fields)


def encode_items(items: list[Any]) -> Work[object]:
    """Return a field for encode() that is this list."""
    pieces = [_array_start(len(items))]
    for start in range(0, len(items), _ITEMS_AT_ONCE):
        some = items[start : start + _ITEMS_AT_ONCE]
        # The start of an array has 1 byte for up to 15 items, and 3 bytes for up to 65,535.
        pieces.append(msgspec.msgpack.encode(some)[1 if len(some) < 16 else 3 :])
        yield
    return msgspec.Raw(b"".join(pieces))


def decode_items(items: list[msgspec.Raw], shape: Any) -> Work[list[Any]]:
    """Decode the items that decode() has left raw. `shape` is the type of their list. Raises CommandError."""
    decoded: list[Any] = []
    for start in range(0, len(items), _ITEMS_AT_ONCE):
        some = items[start : start + _ITEMS_AT_ONCE]
        decoded += decode(b"".join([_VERSION, _array_start(len(some)), *some]), shape)
        yield
    return decoded


def _array_start(count: int) -> bytes:
    return _ARRAY_32 + count.to_bytes(4, "big")


def decode(data: bytes, shape: Any) -> Any:
    """Return the fields, which have the type `shape`. Raises CommandError."""
    if not data.startswith(_VERSION):
        raise CommandError(UNREADABLE)
    try:
        return msgspec.msgpack.decode(memoryview(data)[1:], type=shape)
    except _DECODE_ERRORS:
        raise CommandError(UNREADABLE) from None
