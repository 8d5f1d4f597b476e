"""Encodes what a shard contributes to a request: a version, and then MessagePack."""

from typing import Any, Final

import msgspec

from trivet_wire.errors import CommandError

# FT.SEARCH: the total, the hits and the best score. A hit has key, score, distance, value for sorting, and fields.
PAGE: Final[Any] = tuple[int, list[tuple[bytes, float, float, float | bytes | None, list[bytes | None]]], float]
# FT.INFO: counts by name, the last error and its key.
TOTALS: Final[Any] = tuple[dict[str, int], bytes, bytes]
TAGS: Final[Any] = list[bytes]

_VERSION: Final = b"\x01"
UNREADABLE: Final = b"ERR Another shard has sent a part of the result that this node cannot read"


def encode(fields: object) -> bytes:
    return _VERSION + msgspec.msgpack.encode(fields)


def decode(data: bytes, shape: Any) -> Any:
    """Return the fields, which have the type `shape`. Raises CommandError."""
    if not data.startswith(_VERSION):
        raise CommandError(UNREADABLE)
    try:
        return msgspec.msgpack.decode(memoryview(data)[1:], type=shape)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        raise CommandError(UNREADABLE) from None
