"""Snapshots and payloads of servers that tests cannot run, such as Redis 8.10, built from their public descriptions."""

from typing import Final

from trivet_node.persistence.crc64 import crc64
from trivet_node.values import listpack


def strings(*texts: bytes) -> bytes:
    """Return encoded strings of less than 64 bytes each."""
    assert all(len(text) < 64 for text in texts)
    return b"".join(bytes((len(text),)) + text for text in texts)


def pack(*texts: bytes) -> bytes:
    return strings(listpack.build(list(texts)))


def with_checksum(data: bytes) -> bytes:
    return data + crc64(data).to_bytes(8, "little")


def snapshot(header: bytes, *records: bytes) -> bytes:
    return with_checksum(header + b"\xfe\x00" + b"".join(records) + b"\xff")


def payload(body: bytes, version: int) -> bytes:
    return with_checksum(body + version.to_bytes(2, "little"))


TEXT: Final = b"\x00" + strings(b"text", b"plain")
# Template 7, with two fields.
TEMPLATE: Final = b"\xf2\x07\x02" + strings(b"age", b"name")
# Each of these has the age 42 and the name Ada.
REFERRING_KEYS: Final = [
    b"\x1e" + strings(b"packed") + pack(b"7", b"42", b"Ada"),
    b"\x20" + strings(b"separate") + b"\x07\xc0\x2a" + strings(b"Ada"),
]
VALUES_WITH_NAMES: Final = [
    b"\x1d\x00" + pack(b"age", b"name") + pack(b"3", b"42", b"Ada"),
    b"\x1d\x01\x02" + strings(b"age", b"name") + pack(b"0", b"42", b"Ada"),
    b"\x1f\x00" + pack(b"age", b"name") + strings(b"42", b"Ada"),
    b"\x1f\x01\x02" + strings(b"age", b"name", b"42", b"Ada"),
]
WITH_TEMPLATES: Final = snapshot(b"REDIS0015", TEMPLATE, TEXT, *REFERRING_KEYS)
# The envelope of Valkey 9.2, and the beginning of a frame of LZ4.
COMPRESSED: Final = b"VCS\x01\x01\x00\x01\x04\x22\x4d\x18" + bytes(20)
