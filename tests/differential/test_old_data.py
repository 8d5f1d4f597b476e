"""Odd values that older servers have saved are loaded as by Redis."""

import pytest

from tests.support.old_packs import ziplist, zipmap
from tests.support.processes import ServerProcess
from trivet_node.persistence.crc64 import crc64
from trivet_node.values import listpack

pytestmark = pytest.mark.long

# A stream with one entry, and the length 2.
_WRONG_LENGTH = bytes.fromhex(
    "130110000000000000000100000000000000011d1d0000000a0001010001010181660200"
    "010201000100018176020401ff0201010101000001000a005522061889af8fb8"
)


def test_a_stream_with_a_wrong_length(pair: tuple[ServerProcess, ServerProcess]) -> None:
    ours, real = pair
    requests = (
        ("RESTORE", "odd", 0, _WRONG_LENGTH),
        *(("XLEN", "odd"), ("XRANGE", "odd", "-", "+"), ("XADD", "odd", "5-1", "f", "v"), ("XLEN", "odd")),
        *(("XTRIM", "odd", "MAXLEN", 2), ("XINFO", "STREAM", "odd"), ("XDEL", "odd", "5-1")),
    )
    for request in requests:
        assert repr(ours.call(*request)) == repr(real.call(*request)), request
    # Redis would keep a length without entries, and then refuse its own snapshot.
    assert ours.call("XLEN", "odd") == 0
    assert ours.call("RESTORE", "copy", 0, ours.call("DUMP", "odd")) == b"OK"


def _payload(rdb_type: int, *parts: bytes) -> bytes:
    """Return a payload for RESTORE in the format of Redis 7.0."""
    body = bytes((rdb_type,)) + b"".join(parts) + b"\x0a\x00"
    return body + crc64(body).to_bytes(8, "little")


def _string(text: bytes) -> bytes:
    return b"\x80" + len(text).to_bytes(4, "big") + text


def test_hashes_with_a_field_twice(pair: tuple[ServerProcess, ServerProcess]) -> None:
    ours, real = pair
    texts = [b"f", b"1", b"f", b"2", b"g", b"3"]
    long = b"x" * 65
    many = [text for number in range(600) for text in (b"%d" % number, b"v")]
    payloads = {
        "small": _payload(4, b"\x03", *map(_string, texts)),
        "with a long value": _payload(4, b"\x03", *map(_string, [b"f", b"1", b"f", long, b"g", b"3"])),
        "behind a long value": _payload(4, b"\x03", *map(_string, [b"g", long, b"f", b"1", b"f", b"2"])),
        "with many fields": _payload(4, b"\x42\x59", *map(_string, [*many, b"5", b"w"])),
        "listpack": _payload(16, _string(listpack.build(texts))),
        "zipmap": _payload(9, _string(zipmap(texts))),
        "ziplist": _payload(13, _string(ziplist(texts))),
    }
    accepted = []
    for name, payload in payloads.items():
        restored = real.call("RESTORE", name, 0, payload)
        assert repr(ours.call("RESTORE", name, 0, payload)) == repr(restored), name
        if restored != b"OK":
            continue
        accepted.append(name)
        requests = ("HLEN", "HGET f", "HGETALL", "HKEYS", "HSET f 9", "HGETALL", "HDEL f", "HGET f", "HDEL f", "HLEN")
        for request in requests:
            command, *arguments = request.split()
            assert ours.call(command, name, *arguments) == real.call(command, name, *arguments), (name, request)
    assert accepted == ["small", "listpack"]


def test_a_field_twice_keeps_its_first_value(pair: tuple[ServerProcess, ServerProcess]) -> None:
    # Redis would end here.
    ours, _ = pair
    ours.call("RESTORE", "odd", 0, _payload(16, _string(listpack.build([b"f", b"1", b"f", b"2"]))), "REPLACE")
    ours.call("HSET", "odd", "g", "x" * 65)
    assert ours.call("HGET", "odd", "f") == b"1"
    assert ours.call("HLEN", "odd") == 2
