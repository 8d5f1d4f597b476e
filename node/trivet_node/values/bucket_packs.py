"""The short keys and values of one bucket (buckets.py) in one `bytes` object.

    head n ... head 2, head 1, entry 1, entry 2 ... entry n

An entry is a key followed by its value. Its head has three bytes: a part of the key's hash, the length of the key, and
the length of the entry. A search reads the heads, which lie together, and nearly always only the entry that it wants.
It walks inwards from both ends until they meet, so a pack needs no count, and a new entry is added around the old pack.

All functions are pure: a change returns a new pack. An entry is known by two positions: `at` is that of its head, and
`start` that of its key.
"""

from typing import Final

from librt.strings import BytesWriter
from mypy_extensions import i64, u8

from trivet_node.values.hashing import hash_of_part
from trivet_node.values.listpack import has_at
from trivet_wire.replies import ReplyBuffer

ENTRY_MAX_BYTES: Final = 255
# split() has one bit of an integer for each entry.
ENTRIES_MAX: Final = 60
HEAD_BYTES: Final = 3
# A head has the highest eight bits of the hash. The lowest ones select the bucket.
_TAG_SHIFT: Final = 54
_BYTES: Final[list[bytes]] = [bytes([byte]) for byte in range(256)]


def find(pack: bytes, hashed: i64, key: bytes) -> tuple[i64, i64]:
    """Return `at` and `start` of the entry with a key and its hash. `at` is -1 if there is none."""
    tag = hashed >> _TAG_SHIFT
    at: i64 = 0
    start: i64 = len(pack)
    # The lower bound lets the compiler drop its handling of negative indexes.
    while 0 <= at < start:
        length: i64 = pack[at + 2]
        start -= length
        byte: i64 = pack[at]
        if byte == tag and pack[at + 1] == len(key) and has_at(pack, start, key):
            return at, start
        at += HEAD_BYTES
    return -1, 0


def value_at(pack: bytes, at: i64, start: i64) -> bytes:
    return pack[start + pack[at + 1] : start + pack[at + 2]]


def key_at(pack: bytes, at: i64, start: i64) -> bytes:
    return pack[start : start + pack[at + 1]]


def seek(pack: bytes, index: i64) -> tuple[i64, i64]:
    """Return `at` and `start` of an entry that exists. The newest has the index 0."""
    at: i64 = 0
    start: i64 = len(pack)
    while 0 <= at <= index * HEAD_BYTES:
        length: i64 = pack[at + 2]
        start -= length
        at += HEAD_BYTES
    return at - HEAD_BYTES, start


def added(pack: bytes, hashed: i64, key: bytes, value: bytes) -> bytes:
    """Return the pack with a new entry of at most ENTRY_MAX_BYTES."""
    tag = _BYTES[hashed >> _TAG_SHIFT]
    return b"%b%b%b%b%b%b" % (tag, _BYTES[len(key)], _BYTES[len(key) + len(value)], pack, key, value)


def write_head(out: BytesWriter, hashed: i64, key_length: i64, value_length: i64) -> None:
    """Append the head of an entry, for a caller that writes a whole pack."""
    out.append(u8(hashed >> _TAG_SHIFT))
    out.append(u8(key_length))
    out.append(u8(key_length + value_length))


def replaced(pack: bytes, at: i64, start: i64, value: bytes) -> bytes:
    """Return the pack with another value in an entry, which then has at most ENTRY_MAX_BYTES."""
    key_length: i64 = pack[at + 1]
    old_length: i64 = pack[at + 2]
    length = key_length + len(value)
    middle, stop = start + key_length, start + old_length
    if length != old_length:
        return b"%b%b%b%b%b" % (pack[: at + 2], _BYTES[length], pack[at + HEAD_BYTES : middle], value, pack[stop:])
    return pack if has_at(pack, middle, value) else b"%b%b%b" % (pack[:middle], value, pack[stop:])


def removed(pack: bytes, at: i64, start: i64) -> bytes:
    return b"%b%b%b" % (pack[:at], pack[at + HEAD_BYTES : start], pack[start + pack[at + 2] :])


def collect(pack: bytes, found: list[bytes], with_values: bool) -> None:
    """Append the keys to `found`, if wanted each followed by its value."""
    at: i64 = 0
    stop: i64 = len(pack)
    while 0 <= at < stop:
        key_length: i64 = pack[at + 1]
        length: i64 = pack[at + 2]
        start = stop - length
        found.append(pack[start : start + key_length])
        if with_values:
            found.append(pack[start + key_length : stop])
        stop = start
        at += HEAD_BYTES


def write(pack: bytes, reply: ReplyBuffer, with_keys: bool, with_values: bool) -> None:
    """Append the keys, the values or both to a reply as bulk strings, in the order of collect()."""
    at: i64 = 0
    stop: i64 = len(pack)
    while 0 <= at < stop:
        key_length: i64 = pack[at + 1]
        length: i64 = pack[at + 2]
        start = stop - length
        if with_keys:
            reply.short_bulk_part(pack, start, start + key_length)
        if with_values:
            reply.short_bulk_part(pack, start + key_length, stop)
        stop = start
        at += HEAD_BYTES


def split(pack: bytes, bit: i64) -> tuple[bytes, bytes, i64]:
    """Return a pack of the keys whose hash lacks `bit`, a pack of the others, and the number of the others."""
    lower, upper = BytesWriter(), BytesWriter()
    moves: i64 = 0
    at: i64 = 0
    start: i64 = len(pack)
    while 0 <= at < start:
        length: i64 = pack[at + 2]
        key_length: i64 = pack[at + 1]
        start -= length
        moves <<= 1
        if hash_of_part(pack, start, start + key_length) & bit != 0:
            moves |= 1
        out = upper if moves & 1 != 0 else lower
        out.append(pack[at])
        out.append(pack[at + 1])
        out.append(pack[at + 2])
        at += HEAD_BYTES
    moved: i64 = len(upper) // HEAD_BYTES
    while at > 0:
        at -= HEAD_BYTES
        length = pack[at + 2]
        (upper if moves & 1 != 0 else lower).write(pack[start : start + length])
        start += length
        moves >>= 1
    return lower.getvalue(), upper.getvalue(), moved


def joined(pack: bytes, other: bytes, other_count: i64) -> bytes:
    """Return a pack with the entries of both. `other` has `other_count`."""
    middle = other_count * HEAD_BYTES
    return b"%b%b%b" % (other[:middle], pack, other[middle:])
