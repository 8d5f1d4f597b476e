"""A record tells what has happened to one session. It is the argument of a PING, which other servers ignore.

    mark       `trivet-receipts`, and the version of this format in one byte
    header     little-endian: acknowledged (8 bytes), last (8), count (4), the sizes of the ID (2) and of the user (4)
    names      the ID and the user
    lengths    of `count` replies, 4 bytes each. OMITTED if a reply was too large
    replies    those to the requests up to the number `last`

A snapshot has the records of all sessions in one aux field, each after its size in 8 bytes.
"""

from struct import Struct
from typing import Final, final

from librt.strings import read_i32_le
from mypy_extensions import i64

from trivet_wire.replies import encode_command

MARK: Final = b"trivet-receipts"
# In place of the length of a reply.
OMITTED: Final = -1
LENGTH_BYTES: Final = 4
# In place of `last`: the session has ended.
CLOSED: Final = -1
# In place of a record: all sessions have ended.
ALL_CLOSED: Final = MARK

_MARK_WITH_VERSION: Final = MARK + b"\x01"
_HEADER: Final = Struct("<qqIHI")
_NAMES_AT: Final[int] = len(_MARK_WITH_VERSION) + _HEADER.size
_SIZE_BYTES: Final = 8


@final
class Record:
    """The receipts of `count` requests up to the number `last`. The client needs none up to `acknowledged`."""

    def __init__(self, encoded: bytes, session_id: bytes, user: bytes, numbers: tuple[i64, i64, i64]) -> None:
        self.encoded: bytes = encoded
        self.session_id: bytes = session_id
        self.user: bytes = user
        self.acknowledged: i64 = numbers[0]
        self.last: i64 = numbers[1]
        self.count: i64 = numbers[2]
        # When this node has applied it, in monotonic milliseconds.
        self.stored_ms: int = 0

    def receipts(self) -> list[bytes | None]:
        """Return the replies, with None for each omitted one."""
        lengths_at: i64 = _NAMES_AT + len(self.session_id) + len(self.user)
        position: i64 = lengths_at + self.count * LENGTH_BYTES
        found: list[bytes | None] = []
        for index in range(self.count):
            length = i64(read_i32_le(self.encoded, lengths_at + index * LENGTH_BYTES))
            if length < 0 or position + length > len(self.encoded):
                found.append(None)
            else:
                found.append(self.encoded[position : position + length])
                position += length
        return found


def new_record(session_id: bytes, user: bytes, numbers: tuple[i64, i64, i64], parts: list[bytes]) -> Record:
    """Return a record. `numbers` are `acknowledged`, `last` and `count`. `parts` are the lengths, then the replies."""
    header = _HEADER.pack(numbers[0], numbers[1], numbers[2], len(session_id), len(user))
    return Record(b"".join([_MARK_WITH_VERSION, header, session_id, user, *parts]), session_id, user, numbers)


def decode(encoded: bytes) -> Record | None:
    """Return the record in these bytes; None if they are damaged, or have another version."""
    if len(encoded) < _NAMES_AT or not encoded.startswith(_MARK_WITH_VERSION):
        return None
    acknowledged, last, count, id_bytes, user_bytes = _HEADER.unpack_from(encoded, len(_MARK_WITH_VERSION))
    user_at: int = _NAMES_AT + id_bytes
    lengths_at: int = user_at + user_bytes
    if lengths_at + count * LENGTH_BYTES > len(encoded) or last < CLOSED:
        return None
    return Record(encoded, encoded[_NAMES_AT:user_at], encoded[user_at:lengths_at], (acknowledged, last, count))


def encode_ping(encoded: bytes) -> bytes:
    """Return the command in which a record travels."""
    return encode_command([b"PING", encoded])


def join_records(records: list[Record]) -> bytes:
    """Return the aux field of a snapshot."""
    parts: list[bytes] = []
    for record in records:
        parts.append(len(record.encoded).to_bytes(_SIZE_BYTES, "little"))
        parts.append(record.encoded)
    return b"".join(parts)


def split_records(field: bytes) -> list[Record]:
    """Return the records of an aux field. Return none if one is damaged: its session would seem older than it is."""
    records: list[Record] = []
    position = 0
    while position < len(field):
        begin = position + _SIZE_BYTES
        position = begin + int.from_bytes(field[position:begin], "little")
        record = decode(field[begin:position]) if position <= len(field) else None
        if record is None:
            return []
        records.append(record)
    return records
