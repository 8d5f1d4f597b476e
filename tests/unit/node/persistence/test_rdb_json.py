"""JSON documents and other data of modules, as RedisJSON, valkey-json and RediSearch save them."""

import io
import json
import random

import pytest
from click.testing import CliRunner

from tests.support.json_payloads import json_payload, module_data
from tests.support.node import TestNode
from tests.support.snapshots import read_snapshot
from trivet_deploy.cli import files
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.persistence.dump import restore_value
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.values.encoding_limits import EncodingLimits


def restored(encoding, *items):
    return restore_value(json_payload(encoding, *items), EncodingLimits()).text().decode()


def snapshot(*auxiliary):
    """Return a file with one document after these auxiliary records."""
    records = b"".join(b"\xf7" + module_data(name, encoding, 1, *items) for name, encoding, *items in auxiliary)
    return b"REDIS0012" + records + b"\x07\x01k" + module_data("ReJSON-RL", 3, b"[1]") + b"\xff" + bytes(8)


def test_a_document_is_written_in_encoding_3():
    node = TestNode()
    node.call("JSON.SET", "k", "$", '{ "a" : 1.0 }')
    assert node.run("DUMP k")[:-8] == b'\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x09{"a":1.0}\x00\x0a\x00'


# An object with the members a (an array of all scalars) and é.
NODES = (32, 2, 128, b"a", 64, 6, 1, 2, b"12", 4, 0.5, 8, -7, 16, b"1", 16, b"0", 128, "é".encode(), 32, 0)


@pytest.mark.parametrize(
    ("encoding", "items", "text"),
    [
        (0, NODES, '{"a":[null,"12",0.5,-7,true,false],"é":{}}'),
        (2, (b"[1]", 0), "[1]"),
        (2, (b"[1]", 1, b"index", b"key"), "[1]"),
        # The file has this text as an integer.
        (3, (b"-12",), "-12"),
        # valkey-json keeps numbers as they were written.
        (3, (b'{"a":1.50,"b":1E2,"c":"\\u00e9\\/"}',), '{"a":1.5,"b":100.0,"c":"é/"}'),
    ],
)
def test_the_older_encodings_load(encoding, items, text):
    assert restored(encoding, *items) == text


# Those without a tag are examples of RFC 8949, appendix A.
CBOR = {
    "1bffffffffffffffff": "18446744073709551615",
    "3903e7": "-1000",
    "f93c00": "1.0",
    "fa47c35000": "100000.0",
    "fb3ff199999999999a": "1.1",
    "83f4f5f6": "[false,true,null]",
    "62c3bc": '"ü"',
    "a26161016162820203": '{"a":1,"b":[2,3]}',
    "d840 42 01ff": "[1,255]",
    "d848 42 01ff": "[1,-1]",
    "d845 42 01ff": "[65281]",
    "d84d 42 01ff": "[-255]",
    "d846 44 feffffff": "[4294967294]",
    "d84e 44 feffffff": "[-2]",
    "d847 48 feffffffffffffff": "[18446744073709551614]",
    "d84f 48 feffffffffffffff": "[-2]",
    "d854 46 cd34 003c ff7b": "[0.3,1.0,65504.0]",
    "d855 48 9a99993e 0100803f": "[0.3,1.0000001]",
    "d856 48 9a9999999999f13f": "[1.1]",
    "da00010000 46 9a3e 803f 8044": "[0.3,1.0,1024.0]",
}


@pytest.mark.parametrize(("data", "text"), CBOR.items())
def test_the_binary_encoding_loads(data, text):
    assert restored(4, bytes.fromhex(data)) == text


@pytest.mark.parametrize(
    ("encoding", "items", "reason"),
    [
        (5, (b"1",), "a JSON document in the encoding 5 cannot be loaded"),
        (3, (b"{",), "a JSON document is malformed"),
        (3, (b"1", b"2"), "not one string"),
        (3, (b"[" * 300 + b"]" * 300,), "recursion limit"),
        (0, (64, 2**60), "an item is missing"),
        (0, (64, 1) * 300, "more than 256 levels"),
        (4, (b"\x81" * 300,), "more than 256 levels"),
        (4, (b"\x9b" + b"\xff" * 8,), "ends too early"),
        (4, (b"\x01\x01",), "data follows"),
        (4, (b"\xf9\x7c\x00",), "not finite"),
        (4, (b"\xd8\x55\x41\x00",), "tag 85"),
        (4, (b"\xa1\x01\x01",), "a string is missing"),
    ],
)
def test_malformed_documents_are_refused(encoding, items, reason):
    with pytest.raises(RdbError, match=reason):
        restored(encoding, *items)


def test_any_damage_gives_a_valid_document_or_an_error():
    rng = random.Random(1)
    whole = bytes([0x80 + len(CBOR)]) + bytes.fromhex("".join(CBOR))
    outcomes = []
    for _ in range(500):
        data, items = bytearray(whole), list(NODES)
        data[rng.randrange(len(data))] = rng.randrange(256)
        items[rng.randrange(len(items))] = rng.choice((*NODES, b"\xff", float("nan"), 2**63))
        for arguments in ((4, bytes(data)), (0, *items)):
            try:
                text = restored(*arguments)
            except RdbError:
                outcomes.append(False)
            else:
                outcomes.append(True)
                assert restored(3, text.encode()) == text
    assert 100 < sum(outcomes) < 900


@pytest.mark.parametrize("depth", [128, 129, 256])
def test_a_document_deeper_than_commands_allow_survives_a_rewrite_as_commands(depth):
    node, other, text = TestNode(), TestNode(), b"[" * depth + b"]" * depth
    assert node.call("RESTORE", "k", 5000, json_payload(4, b"\x81" * (depth - 1) + b"\x80")) == b"OK"
    loader = AofLoader(other.server, "base.aof", io.BytesIO(b"".join(AofWriter(node.keyspace).chunks())).read)
    while loader.step(100):
        pass
    assert (other.run("JSON.GET k"), other.run("PTTL k")) == (text, 5000)


def index(name):
    """Return the items of an index of RediSearch with one field, stop words and an alias."""
    field = (b"title\0", 1, b"$.title\0", 1, 0, -1, 0, 1.0)
    return (name + b"\0", 0x3B, 1, *field, b"JSON\0", 1, b"doc:\0", 0, 0, 0, 0, 1.0, 0, 1, b"the", 0, 1, b"alias\0")


@pytest.mark.parametrize(
    ("records", "words"),
    [
        ([("ft_index0", 23, 0), ("scdtype00", 2), ("scdtype00", 2, 0), ("graphdata", 11, 0)], None),
        ([("ft_index0", 23, 2, *index(b"books"), *index(b"films"))], "not loaded: 'books', 'films'. Run FT.CREATE"),
        ([("ft_index0", 99, 1, b"another layout")], "not loaded. Run FT.CREATE"),
        ([("Vk-Search", 1, 65536, 1, b"section")], "indexes of valkey-search are not loaded"),
        ([("scdtype00", 2, 1, b"words\0", 0)], "dictionaries of RediSearch"),
    ],
)
def test_the_keys_load_beside_the_auxiliary_data_of_search_modules(records, words):
    node = TestNode()
    reader = read_snapshot(node.server, node.keyspace, snapshot(*records))
    assert node.run("JSON.GET k") == b"[1]"
    assert [words in warning for warning in reader.warnings] == ([] if words is None else [True])


def test_the_auxiliary_data_of_another_module_is_not_dropped():
    node = TestNode()
    with pytest.raises(RdbError, match="module type GearsType cannot be loaded"):
        read_snapshot(node.server, node.keyspace, snapshot(("GearsType", 1, 1, b"library")))


def test_the_tool_counts_documents_and_warns_of_indexes(tmp_path):
    (tmp_path / "dump.rdb").write_bytes(snapshot(("ft_index0", 23, 1, *index(b"books"))))
    result = CliRunner().invoke(files.rdb, ["--json", str(tmp_path / "dump.rdb")])
    assert (result.exit_code, json.loads(result.stdout)["types"]["ReJSON-RL"]["keys"]) == (0, 1)
    assert "'books'" in result.stderr
