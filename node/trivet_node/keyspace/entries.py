"""An entry is a key with its value.

A short key with a short string is one `bytes` object: the key, the value, and one byte with the length of the key. If
that byte has the bit _IS_NO_TEXT, the value is an integer of eight bytes, or else a small collection: its pack and one
byte with its kind (values/packed.py). All other keys have a LargeEntry.

value_of() gives a new object for a packed collection, so a change of that object would be lost. For a writing command,
the database replaces the entry by a LargeEntry. It packs the collection again when no command runs.

A new value gets a new entry, so snapshots can share entries with the table.
"""

import sys
from typing import Final, final

from librt.strings import BytesWriter, read_i64_le, write_i64_le
from mypy_extensions import i64, mypyc_attr, u8

from trivet_node.values.allocation import allocated_bytes, bytes_object_size
from trivet_node.values.packed import put_together, taken_apart
from trivet_node.values.sizes import memory_bytes
from trivet_node.values.value import NOT_PACKED
from trivet_wire.replies import ReplyBuffer

_KEY_MAX_BYTES: Final = 127
_IS_NO_TEXT: Final = 128
# An integer and the last byte. A collection has more.
_INTEGER_TAIL_BYTES: Final = 9
# Each read copies a packed value.
_VALUE_MAX_BYTES: Final = 1024
_LAST_BYTES: Final[list[bytes]] = [bytes([length]) for length in range(_KEY_MAX_BYTES + 1)]


@final
@mypyc_attr(acyclic=True)
class LargeEntry:
    """`value_bytes` is the memory that the table has counted for the value."""

    __slots__ = ("key", "value", "value_bytes")

    def __init__(self, key: bytes, value: object) -> None:
        self.key: bytes = key
        self.value: object = value
        self.value_bytes: i64 = memory_bytes(value)


_LARGE_ENTRY_BYTES: Final[i64] = allocated_bytes(sys.getsizeof(LargeEntry(b"", b"")))


def new_entry(key: bytes, value: object, writer: BytesWriter) -> object:
    """`writer` is overwritten. To reuse one is faster than to create one."""
    if len(key) > _KEY_MAX_BYTES:
        return LargeEntry(key, value)
    if isinstance(value, bytes) and len(value) <= _VALUE_MAX_BYTES:
        return b"%b%b%b" % (key, value, _LAST_BYTES[len(key)])
    if not isinstance(value, int):
        return LargeEntry(key, value)
    last: u8 = len(key)
    writer.truncate(0)
    writer.write(key)
    write_i64_le(writer, value)
    writer.append(last | _IS_NO_TEXT)
    return writer.getvalue()


def packed_entry(entry: object, writer: BytesWriter) -> object:
    """Return the entry as bytes if it has a short key and a small collection, else itself. `writer` is overwritten."""
    if not isinstance(entry, LargeEntry) or len(entry.key) > _KEY_MAX_BYTES:
        return entry
    kind, pack = taken_apart(entry.value)
    if kind == NOT_PACKED:
        return entry
    writer.truncate(0)
    writer.write(entry.key)
    writer.write(pack)
    writer.append(u8(kind))
    writer.append(u8(len(entry.key)) | _IS_NO_TEXT)
    return writer.getvalue()


def is_packed_collection(entry: object) -> bool:
    if not isinstance(entry, bytes):
        return False
    last: i64 = entry[-1]
    return last >= _IS_NO_TEXT and len(entry) != last - _IS_NO_TEXT + _INTEGER_TAIL_BYTES


def has_key(entry: object, key: bytes) -> bool:
    if isinstance(entry, bytes):
        return entry[-1] & _KEY_MAX_BYTES == len(key) and entry.startswith(key)
    assert isinstance(entry, LargeEntry)
    return entry.key == key


def key_begins_with(entry: object, prefix: bytes) -> bool:
    """Do the same as key_of(entry).startswith(prefix), without a copy."""
    if isinstance(entry, bytes):
        return entry.startswith(prefix) and entry[-1] & _KEY_MAX_BYTES >= len(prefix)
    return key_of(entry).startswith(prefix)


def write_key(entry: object, reply: ReplyBuffer) -> None:
    """Append the key to a reply as a bulk string."""
    if isinstance(entry, bytes):
        reply.short_bulk_part(entry, 0, entry[-1] & _KEY_MAX_BYTES)
    else:
        reply.bulk(key_of(entry))


def key_of(entry: object) -> bytes:
    if isinstance(entry, bytes):
        return entry[: entry[-1] & _KEY_MAX_BYTES]
    assert isinstance(entry, LargeEntry)
    return entry.key


def value_of(entry: object) -> object:
    if isinstance(entry, bytes):
        last = entry[-1]
        if last < _IS_NO_TEXT:
            return entry[last:-1]
        start: i64 = last - _IS_NO_TEXT
        if len(entry) == start + _INTEGER_TAIL_BYTES:
            return read_i64_le(entry, start)
        return put_together(entry[-2], entry[start:-2])
    assert isinstance(entry, LargeEntry)
    return entry.value


def entry_bytes(entry: object) -> i64:
    """Return the memory that is counted for an entry, with its key and value."""
    if isinstance(entry, bytes):
        return bytes_object_size(entry)
    assert isinstance(entry, LargeEntry)
    return _LARGE_ENTRY_BYTES + bytes_object_size(entry.key) + entry.value_bytes
