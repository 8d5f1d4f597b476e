"""Snapshots and payloads of Redis 8.10, Valkey 9.2 and later versions are judged by what they contain."""

import io

import pytest

from tests.support.newer_snapshots import (
    COMPRESSED,
    REFERRING_KEYS,
    TEMPLATE,
    TEXT,
    VALUES_WITH_NAMES,
    WITH_TEMPLATES,
    pack,
    payload,
    snapshot,
    strings,
)
from tests.support.node import START_MS, TestNode
from tests.support.snapshots import read_snapshot, snapshot_of
from trivet_node.config.settings import Config
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.dump import dump_libraries, restore_value
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.values.encoding_limits import EncodingLimits

ADA = [b"age", b"42", b"name", b"Ada"]
EXPIRY = b"\xfc" + (START_MS + 5000).to_bytes(8, "little")
# With the type 22 of Valkey: one field, which does not expire.
HASH_OF_VALKEY = b"\x01" + strings(b"f", b"v") + b"\xff" * 8


def loaded(data, config=None):
    node = TestNode(config)
    read_snapshot(node.server, node.keyspace, data)
    return node


def refusal(data):
    with pytest.raises(RdbError) as caught:
        RdbReader(io.BytesIO(data).read, Keyspace(1), EncodingLimits()).step(100)
    return caught.value


@pytest.mark.parametrize("header", [b"REDIS0015", b"REDIS0017", b"REDIS0079", b"VALKEY081", b"VALKEY999"])
def test_known_types_load_in_any_version(header):
    assert loaded(snapshot(header, TEXT)).run("GET text") == b"plain"


def test_hashes_with_templates_become_plain_hashes():
    node = loaded(snapshot(b"REDIS0015", TEMPLATE, EXPIRY, *REFERRING_KEYS))
    assert [node.run("HGETALL packed"), node.run("HGETALL separate")] == [ADA, ADA]
    assert [node.run("PTTL packed"), node.run("PTTL separate")] == [5000, -1]
    assert node.run("HDEL packed age") == 1
    assert node.run("HGETALL separate") == ADA
    assert snapshot_of(node.server).startswith(b"REDIS0010")


@pytest.mark.parametrize("setting", [{"hash_max_listpack_entries": 1}, {"hash_max_listpack_value": 3}])
def test_hashes_with_templates_obey_the_limits_of_listpacks(setting):
    node = loaded(WITH_TEMPLATES, Config(**setting))
    assert [node.run("OBJECT ENCODING packed"), node.run("HGET packed name")] == [b"hashtable", b"Ada"]


@pytest.mark.parametrize(
    ("records", "reason"),
    [
        ([REFERRING_KEYS[0]], "key 'packed': the hash template 7 is missing"),
        ([REFERRING_KEYS[1]], "key 'separate': the hash template 7 is missing"),
        ([TEMPLATE, TEMPLATE], "the hash template 7 is there twice"),
        ([b"\xf2\x00\x00"], "a hash template has no fields"),
        ([b"\xf2\x00\x02" + strings(b"a", b"a")], "a hash template has a field twice"),
        ([b"\xf2\x00\x81\x3f" + b"\xff" * 7], "unknown string encoding 63"),
        ([TEMPLATE, b"\x1e\x01k" + pack(b"7", b"42")], "a hash has 1 values for the 2 fields of its template"),
        ([TEMPLATE, b"\x1e\x01k" + pack()], "does not begin with the number of its template"),
        ([TEMPLATE, b"\x1e\x01k" + pack(b"x", b"1", b"2")], "does not begin with the number of its template"),
        ([TEMPLATE, b"\x1e\x01k" + strings(b"no pack")], "a listpack is malformed"),
    ],
)
def test_damaged_templates_are_refused(records, reason):
    error = refusal(snapshot(b"REDIS0015", *records))
    assert reason in error.reason
    assert error.is_damage


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (snapshot(b"REDIS0017", TEXT, b"\x21\x01k\x00"), "key 'k': a compressed bitmap cannot be loaded"),
        (snapshot(b"REDIS0017", TEXT, b"\x22\x01k\x00"), "key 'k': a set with expiring members cannot be loaded"),
        (snapshot(b"REDIS0017", TEXT, b"\x23\x01k\x00"), "key 'k': a set with expiring members cannot be loaded"),
        (snapshot(b"REDIS0017", b"\xf1", TEXT), "a key that BLESS protects from eviction cannot be loaded"),
        (snapshot(b"REDIS0017", TEXT, b"\x30\x01k\x00"), "key 'k': unknown value type 48"),
        (snapshot(b"REDIS0017", b"\xf0", TEXT), "unknown opcode 240"),
        (snapshot(b"REDIS0015", b"\x65\x7f\xff", TEXT), "unknown opcode 101"),
        (snapshot(b"REDIS0016", b"\x00\x01k\xc4"), "uses a new encoding of RDB format version 16"),
        (snapshot(b"VALKEY081", b"\x17\x01k\x00"), "key 'k': a path hash cannot be loaded"),
        (COMPRESSED, "'rdbcompression yes'"),
        # The numbers of one server mean nothing in a file of the other.
        (snapshot(b"VALKEY081", b"\xf1", TEXT), "unknown opcode 241"),
        (snapshot(b"VALKEY081", TEMPLATE), "unknown opcode 242"),
        (snapshot(b"VALKEY082", REFERRING_KEYS[0]), "key 'packed': unknown value type 30"),
        (snapshot(b"VALKEY081", b"\x6b\x01k", TEXT), "key 'k': unknown value type 107"),
        (snapshot(b"REDIS0016", b"\x16\x01k" + HASH_OF_VALKEY), "key 'k': unknown value type 22"),
    ],
)
def test_what_is_unknown_is_named_and_is_no_damage(data, reason):
    error = refusal(data)
    assert reason in error.reason
    assert (error.is_unsupported, error.is_damage) == (True, False)


@pytest.mark.parametrize("header", [b"REDIS0016", b"VALKEY082"])
def test_a_cut_or_changed_file_of_an_unknown_version_is_damaged(header):
    data = snapshot(header, TEXT)
    assert all(refusal(data[:size]).is_damage for size in range(len(data)))
    assert refusal(data.replace(b"plain", b"plane")).is_damage


def test_the_notes_of_redis_enterprise_are_skipped():
    node = loaded(snapshot(b"REDIS0012", b"\x79\x7f\xff", EXPIRY, b"\x6b\x40\x43", TEXT))
    assert [node.run("DBSIZE"), node.run("PTTL text")] == [1, 5000]


@pytest.mark.parametrize("body", VALUES_WITH_NAMES)
def test_payloads_with_templates(body):
    node = TestNode()
    assert node.call("RESTORE", "h", 0, payload(body, 15)) == b"OK"
    assert node.run("HGETALL h") == ADA
    refused = node.call("RESTORE", "other", 0, payload(body, 81))
    assert refused == f"ERR Bad data format: unknown value type {body[0]}"
    for size in range(len(body)):
        with pytest.raises(RdbError):
            restore_value(payload(body[:size], 15), EncodingLimits())


@pytest.mark.parametrize(
    ("body", "version", "reply"),
    [
        (b"\x00\x01v", 17, b"OK"),
        (b"\x21\x00", 17, "ERR Bad data format: a compressed bitmap cannot be loaded"),
        (b"\x16" + HASH_OF_VALKEY, 81, b"OK"),
        (b"\x16" + HASH_OF_VALKEY, 16, "ERR Bad data format: unknown value type 22"),
        (b"\x1d\x02", 15, "ERR Bad data format: a hash template of the unknown form 2 cannot be loaded"),
        (b"\x1e" + pack(b"0", b"v"), 15, "ERR Bad data format: unknown value type 30"),
        (b"\x1f\x01\x00", 15, "ERR Bad data format"),
        (
            b"\x00\x01vx",
            16,
            "ERR Bad data format: further data follows the value "
            "(the data is damaged, or uses a new encoding of RDB format version 16)",
        ),
    ],
)
def test_payloads_are_judged_by_their_type(body, version, reply):
    node = TestNode()
    assert node.call("RESTORE", "k", 0, payload(body, version)) == reply
    assert node.run("EXISTS k") == (reply == b"OK")


def test_only_payloads_of_redis_8_10_and_later_may_lack_their_checksum():
    node = TestNode()
    wrong = "ERR DUMP payload version or checksum are wrong"
    for version, reply in ((10, wrong), (14, wrong), (81, wrong), (15, b"OK")):
        assert node.call("RESTORE", "h", 0, payload(VALUES_WITH_NAMES[0], version)[:-8] + bytes(8)) == reply
    assert node.call("RESTORE", "k", 0, payload(VALUES_WITH_NAMES[0], 15)[:-8] + b"12345678") == wrong


def test_libraries_of_a_newer_server():
    code = b"#!lua name=l\nredis.register_function('f', function() return 1 end)"
    assert TestNode().call("FUNCTION", "RESTORE", payload(dump_libraries([code], False)[:-10], 15)) == b"OK"
