"""Encodes what a shard contributes to a request: a version, and then MessagePack."""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from trivet_wire.errors import CommandError

# Key, score, distance, value for sorting, and fields.
HIT: Final[Any] = tuple[bytes, float, float, float | bytes | None, list[bytes | None]]
# FT.SEARCH: the total, the hits and the best score. The second form leaves the hits to be decoded in turns.
PAGE: Final[Any] = tuple[int, list[HIT], float]
RAW_PAGE: Final[Any] = tuple[int, list[msgspec.Raw], float]
# FT.INFO: counts by name, the last error and its key.
TOTALS: Final[Any] = tuple[dict[str, int], bytes, bytes]
TAGS: Final[Any] = list[bytes]
# FT.AGGREGATE: the total, and the rows, which are decoded later and in turns.
ROWS: Final[Any] = tuple[int, list[msgspec.Raw]]

_VERSION: Final = b"\x01"
_ARRAY_32: Final = b"\xdd"
_DECODE_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
UNREADABLE: Final = b"ERR Another shard has sent a part of the result that this node cannot read"


def encode(fields: object) -> bytes:
    return _VERSION + msgspec.msgpack.encode(fields)


def encode_item(item: object) -> bytes:
    return msgspec.msgpack.encode(item)


def list_of(encoded_items: list[bytes]) -> object:
    """Return a field for encode() that is the list of these results of encode_item()."""
    return msgspec.Raw(b"".join([_ARRAY_32, len(encoded_items).to_bytes(4, "big"), *encoded_items]))


def item_decoder(shape: Any) -> Callable[[Any], Any]:
    """Return a function that decodes an item that decode() has left raw. It raises CommandError."""
    decoder = msgspec.msgpack.Decoder(shape)

    def decode_item(item: Any) -> Any:
        try:
            return decoder.decode(item)
        except _DECODE_ERRORS:
            raise CommandError(UNREADABLE) from None

    return decode_item


def decode(data: bytes, shape: Any) -> Any:
    """Return the fields, which have the type `shape`. Raises CommandError."""
    if not data.startswith(_VERSION):
        raise CommandError(UNREADABLE)
    try:
        return msgspec.msgpack.decode(memoryview(data)[1:], type=shape)
    except _DECODE_ERRORS:
        raise CommandError(UNREADABLE) from None
