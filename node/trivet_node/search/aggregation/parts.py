"""The table of one shard as bytes: MessagePack of the format's version, the total and the rows.

No GROUPBY runs on a shard, so the only lists in a part are those of split().
"""

from typing import Any, Final

import msgspec

from trivet_node.search.aggregation.steps import Table
from trivet_node.search.aggregation.values import Selection
from trivet_wire.errors import CommandError

_VERSION: Final = b"\x01"
_DECODER: Final[msgspec.msgpack.Decoder[Any]] = msgspec.msgpack.Decoder(
    tuple[int, list[tuple[bytes, dict[bytes, float | bytes | tuple[bytes, ...] | Selection | None]]]]
)
_UNREADABLE: Final = b"ERR A shard has sent a part of the aggregation that this node cannot read"


def encode_table(table: Table) -> bytes:
    return _VERSION + msgspec.msgpack.encode((table.total, table.rows))


def decode_table(data: bytes) -> Table:
    """Raises CommandError."""
    if not data.startswith(_VERSION):
        raise CommandError(_UNREADABLE)
    try:
        total, rows = _DECODER.decode(memoryview(data)[len(_VERSION) :])
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        raise CommandError(_UNREADABLE) from None
    if total < len(rows):
        raise CommandError(_UNREADABLE)
    return Table(rows, total)
