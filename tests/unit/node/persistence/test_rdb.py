"""Keyspaces are written as RDB files and read again. Broken files give an error with an offset, or load."""

import io
import random
import struct
from collections.abc import Callable

import pytest

from tests.support.amount import scaled
from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.usage import FREQUENCY, IDLE_TIME
from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.persistence.rdb_sink import CHUNK_BYTES
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.lists import from_values
from trivet_node.values.strings import encode_string

FACTS = [(b"redis-ver", b"7.0.15"), (b"redis-bits", b"64"), (b"repl-offset", b"1234")]
LONG_AGO_MS = 1000
FAR_AWAY_MS = 4_000_000_000_000
STRINGS = [
    b"",
    b"a",
    b"0",
    b"-1",
    b"127",
    b"128",
    b"-128",
    b"-129",
    b"32767",
    b"32768",
    b"2147483647",
    b"2147483648",
    b"-2147483648",
    b"-2147483649",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"007",
    b"+1",
    b"x" * 63,
    b"x" * 64,
    b"y" * 16383,
    b"y" * 16384,
    bytes(range(256)),
]


class OneByteAtATime(io.BytesIO):
    """A file that returns one byte for any read."""

    def read(self, size: int | None = -1) -> bytes:
        return super().read(1)


CHUNKINGS: list[Callable[[bytes], Callable[[int], bytes]]] = [
    lambda data: io.BytesIO(data).read,
    lambda data: OneByteAtATime(data).read,
]


def sample_keyspace() -> Keyspace:
    keyspace = Keyspace(16)
    for index, text in enumerate(STRINGS):
        keyspace.database(0).put(b"key:%d" % index, encode_string(text))
        keyspace.database(0).put(text, encode_string(b"named like a value"))
    keyspace.database(0).set_expiry(b"key:3", FAR_AWAY_MS)
    keyspace.database(0).set_expiry(b"key:4", LONG_AGO_MS)
    keyspace.database(7).put(b"changed in place", bytearray(b"123"))
    keyspace.database(15).put(b"12", b"z" * (CHUNK_BYTES + 1))
    return keyspace


def written(keyspace: Keyspace, checksum: bool = True) -> bytes:
    return b"".join(RdbWriter(keyspace, FACTS, EncodingLimits(), WriterOptions(checksum)).chunks())


def load(read: Callable[[int], bytes], now_ms: int = KEEP_EXPIRED) -> tuple[Keyspace, RdbReader]:
    keyspace = Keyspace(16)
    reader = RdbReader(read, keyspace, EncodingLimits(), now_ms)
    while reader.step(3):
        pass
    return keyspace, reader


def contents(keyspace: Keyspace) -> dict[tuple[int, bytes], tuple[bytes, int]]:
    return {
        (database.index, key): (value if isinstance(value, bytes) else str(value).encode(), database.expires_at_ms(key))
        for database in keyspace.used_databases()
        for key, value in (
            (key, bytes(value) if isinstance(value, bytearray) else value) for key, value in database.table.items()
        )
    }


@pytest.mark.parametrize("chunking", CHUNKINGS)
def test_a_written_snapshot_can_be_read(chunking: Callable[[bytes], Callable[[int], bytes]]) -> None:
    keyspace = sample_keyspace()
    loaded, reader = load(chunking(written(keyspace)))
    assert contents(loaded) == contents(keyspace)
    assert reader.aux_fields == dict(FACTS)
    assert reader.keys_loaded == keyspace.size()
    for original, copy in zip(keyspace.used_databases(), loaded.used_databases(), strict=True):
        assert (original.index, original.size, original.table.expiring) == (
            copy.index,
            copy.size,
            copy.table.expiring,
        )


def test_strings_are_kept_in_memory_as_if_they_were_set() -> None:
    loaded, _ = load(io.BytesIO(written(sample_keyspace())).read)
    for index, text in enumerate(STRINGS):
        assert loaded.database(0).find_raw(b"key:%d" % index) == encode_string(text)


def test_the_empty_keyspace() -> None:
    loaded, reader = load(io.BytesIO(written(Keyspace(16))).read)
    assert loaded.size() == 0
    assert reader.keys_loaded == 0


def test_keys_past_their_expiry_time_are_left_out_by_a_primary() -> None:
    loaded, reader = load(io.BytesIO(written(sample_keyspace())).read, now_ms=LONG_AGO_MS + 1)
    assert loaded.database(0).find_raw(b"key:4") is None
    assert loaded.database(0).find_raw(b"key:3") is not None
    assert reader.keys_expired == 1


@pytest.mark.long
def test_large_keyspaces_come_in_chunks() -> None:
    keyspace = Keyspace(1)
    for number in range(20_000):
        keyspace.database(0).put(b"key:%d" % number, b"v" * 100)
    chunks = list(RdbWriter(keyspace, FACTS, EncodingLimits(), WriterOptions(compress=False)).chunks())
    assert len(chunks) > 5
    assert max(len(chunk) for chunk in chunks) < 2 * CHUNK_BYTES
    assert contents(load(io.BytesIO(b"".join(chunks)).read)[0]) == contents(keyspace)


def test_without_a_checksum_zero_stands_in_its_place() -> None:
    data = written(sample_keyspace(), checksum=False)
    assert data[-8:] == bytes(8)
    load(io.BytesIO(data).read)


def test_the_checksum_is_known() -> None:
    # The check value from crc64.c of Redis.
    assert crc64(b"123456789") == 0xE9C6D914C4B8D9CA
    assert crc64(b"6789", crc64(b"12345")) == crc64(b"123456789")


def test_the_checksum_of_long_data_is_that_of_its_single_bytes() -> None:
    data = bytes(number * number % 251 for number in range(600))
    for start in (0, 1, 2**63 - 1, 2**63, 2**64 - 113, 2**64 - 1):
        crc = start
        for end in range(1, len(data) + 1):
            crc = crc64(data[end - 1 : end], crc)
            assert crc64(data[:end], start) == crc


def rdb(body: bytes, version: int = 10) -> bytes:
    data = b"REDIS%04d" % version + body + b"\xff"
    return data + struct.pack("<Q", crc64(data)) if version >= 5 else data


@pytest.mark.parametrize(
    ("encoded", "text"),
    [
        (b"\x03abc", b"abc"),
        (b"\x40\x03abc", b"abc"),
        (b"\x80\x00\x00\x00\x03abc", b"abc"),
        (b"\x81" + bytes(7) + b"\x03abc", b"abc"),
        (b"\xc0\xff", b"-1"),
        (b"\xc1\x00\x80", b"-32768"),
        (b"\xc2\xff\xff\xff\x7f", b"2147483647"),
        (b"\xc3\x05\x0a\x00a\xe0\x00\x00", b"a" * 10),
    ],
)
def test_every_encoding_of_a_string(encoded: bytes, text: bytes) -> None:
    loaded, _ = load(io.BytesIO(rdb(b"\xfe\x00\x00\x01k" + encoded)).read)
    assert loaded.database(0).find_raw(b"k") == encode_string(text)


@pytest.mark.parametrize(
    ("prefix", "expires_at_ms"),
    [
        (b"\xfc" + struct.pack("<q", 1234567), 1234567),
        (b"\xfd" + struct.pack("<i", 1234), 1234000),
        (b"\xf8\x05", -1),
        (b"\xf9\x07", -1),
        (b"\xfc" + struct.pack("<q", 99) + b"\xf9\x07", 99),
    ],
)
def test_opcodes_before_a_key_are_read(prefix: bytes, expires_at_ms: int) -> None:
    loaded, _ = load(io.BytesIO(rdb(prefix + b"\x00\x01k\x01v")).read)
    assert loaded.database(0).find_raw(b"k") == b"v"
    assert loaded.database(0).expires_at_ms(b"k") == expires_at_ms


def test_old_versions_have_no_checksum() -> None:
    loaded, _ = load(io.BytesIO(rdb(b"\x00\x01k\x01v", version=3)).read)
    assert loaded.size() == 1


@pytest.mark.parametrize(
    ("data", "offset", "words"),
    [
        (b"", 0, "unexpected end of file"),
        (b"NOTREDIS0", 0, "not an RDB file"),
        (b"REDIS1006\xff", 5, "version 1006"),
        (rdb(b"\x07\x04list\x01x"), 15, "key 'list': data of the module type AAAAAAAAA cannot be loaded"),
        (b"REDIS0013\xf3\x01", 9, "a key with metadata of a module"),
        (b"VALKEY080\xf3\x01", 9, "an unfinished import of slots"),
        (rdb(b"\x63\x01k\x01v"), 12, "key 'k': unknown value type 99"),
        (rdb(b"\xfe\x10"), 9, "database 16"),
        (rdb(b"\x00\x01k\x01v\x00\x01k\x01v"), 14, "key 'k' is there twice"),
        (rdb(b"\xf7\x81" + bytes(8) + b"\x02\x01\x02\x07\x00"), 9, "module type AAAAAAAAA"),
        (rdb(b"\xfe\xc0\x00"), 10, "expected a length"),
        (rdb(b"\x00\x01k\xc4\x00"), 12, "unknown string encoding 4"),
        (rdb(b"\x00\x01k\x82"), 12, "unknown form of a length"),
        (rdb(b"\x00\x01k\xc3\x03\x09\x00ab"), 12, "compressed string is broken"),
        (rdb(b"\x00\x01k\x81\x7f" + b"\xff" * 7), 12, "a length of"),
        (rdb(b"\x00\x01k\x81\x00\x00\x7f" + b"\xff" * 5), 30, "unexpected end of file"),
        (rdb(b"\x00\x01k\x01v")[:-1], 22, "unexpected end of file"),
        (rdb(b"\x00\x01k\x01v")[:-8] + b"12345678", 15, "wrong checksum"),
    ],
)
def test_refusals_name_the_reason_and_the_offset(data: bytes, offset: int, words: str) -> None:
    for chunking in CHUNKINGS:
        with pytest.raises(RdbError) as caught:
            load(chunking(data))
        assert words in str(caught.value)
        assert caught.value.offset == offset


@pytest.mark.long
@pytest.mark.parametrize("seed", range(scaled(2)))
def test_broken_bytes_are_refused_or_load(seed: int) -> None:
    rng = random.Random(seed)
    # Without a checksum, the reader has to check every byte.
    intact = written(sample_keyspace(), checksum=False)[:3000]
    refused = 0
    for _ in range(100):
        data = bytearray(intact)
        for _ in range(rng.randint(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            load(io.BytesIO(bytes(data[: rng.randrange(len(data))])).read)
        except RdbError as error:
            assert 0 <= error.offset <= len(data)
            refused += 1
    assert refused > 75


def test_any_single_wrong_byte_is_noticed_by_the_checksum() -> None:
    keyspace = Keyspace(16)
    keyspace.database(0).put(b"key", b"value of some length")
    intact = written(keyspace)
    for index in range(len(intact)):
        data = bytearray(intact)
        data[index] ^= 0x01
        with pytest.raises(RdbError):
            load(io.BytesIO(bytes(data)).read)


@pytest.mark.parametrize("mode", [IDLE_TIME, FREQUENCY])
def test_when_and_how_often_keys_were_used_is_written_and_read(mode: int) -> None:
    keyspace = Keyspace(1)
    keyspace.now_ms = FAR_AWAY_MS
    keyspace.usage.mode = mode
    keyspace.database(0).put(b"key", b"value")
    keyspace.database(0).put(b"list", from_values([b"a"], -2))
    keyspace.database(0).restore_usage(b"key", 5_000, 77)
    options = WriterOptions(keeps_usage=True)
    data = b"".join(RdbWriter(keyspace, FACTS, EncodingLimits(), options).chunks())
    assert (b"\xf9\x4d\x00\x03key" in data) == (mode == FREQUENCY)
    assert (b"\xf8\x05\x00\x03key" in data) == (mode == IDLE_TIME)
    other = new_staging_keyspace(keyspace)
    reader = RdbReader(io.BytesIO(data).read, other, EncodingLimits())
    while reader.step(1):
        pass
    adopting = Keyspace(1)
    adopting.usage.mode = mode
    replace_databases(adopting, other)
    for name, idle_ms, frequency in ((b"key", 5_000, 77), (b"list", 0, 5)):
        if mode == IDLE_TIME:
            assert adopting.usage.idle_ms(adopting.database(0).usage_of(name), FAR_AWAY_MS) == idle_ms
        else:
            assert adopting.usage.frequency(adopting.database(0).usage_of(name), FAR_AWAY_MS) == frequency


def test_collections_without_elements_are_skipped() -> None:
    keyspace, reader = load(io.BytesIO(rdb(b"\x02\x05empty\x00\x00\x01k\x01v")).read)
    assert keyspace.size() == 1
    assert (reader.keys_loaded, reader.empty_keys_skipped) == (1, 1)


def test_a_library_of_a_release_candidate_gets_its_first_line() -> None:
    library = b"\xf6" + b"\x03lib" + b"\x03lua" + b"\x01" + b"\x04text" + b"\x06return"
    _, reader = load(io.BytesIO(b"REDIS0010" + library + b"\xff" + bytes(8)).read)
    assert [code for _, code in reader.libraries] == [b"#!lua name=lib\nreturn"]
