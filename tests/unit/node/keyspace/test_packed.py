"""Small collections are stored packed with their keys, and no change of them is lost."""

import io

import pytest

from tests.support.node import TestNode, parse_replies
from tests.support.snapshots import snapshot_of
from trivet_node.keyspace.entries import is_packed_collection
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_wire.connection import encode_request

# How to add an element, and to count them.
KINDS = [
    ("SADD {} 1000000{}", "SCARD"),
    ("SADD {} m{}", "SCARD"),
    ("RPUSH {} {}", "LLEN"),
    ("HSET {} {} v", "HLEN"),
    ("ZADD {} 0.5 {}", "ZCARD"),
]


def is_packed(node, key):
    table = node.keyspace.database(0).table
    return table.seek(key.encode()) and is_packed_collection(table.entry())


@pytest.mark.long
@pytest.mark.parametrize(("add", "count"), KINDS)
@pytest.mark.parametrize("key", ["k", "k" * 127, "k" * 128])
def test_a_collection_is_packed_while_it_is_small(add, count, key):
    node = TestNode()
    for number in range(300):
        node.run(add.format(key, number))
        if number == 0:
            node.call("PEXPIRE", key, 5000)
        assert node.call(count, key) == number + 1
        assert number > 8 or is_packed(node, key) == (len(key) < 128)
    assert not is_packed(node, key)
    assert node.call("PTTL", key) == 5000
    node.keyspace.check_invariants()


def test_eight_integers_need_little_more_than_a_string():
    node = TestNode()
    node.call("SADD", "a", *range(10**7, 10**7 + 8))
    node.call("SET", "b", "x" * 41)
    assert node.call("MEMORY", "USAGE", "a") == node.call("MEMORY", "USAGE", "b")


def test_the_commands_of_a_pipeline_see_their_changes():
    node = TestNode()
    node.run("RPUSH l a b c")
    lines = ["LMOVE l l LEFT RIGHT", "MEMORY USAGE l", "RPUSH l d", "RENAME l m", "LPOP m", "LRANGE m 0 -1"]
    replies = parse_replies(node.first.send(b"".join(encode_request(line.split()) for line in lines)))
    assert replies[-1] == node.run("LRANGE m 0 -1") == [b"c", b"a", b"d"]
    assert is_packed(node, "m")


def test_a_blocked_client_pops_from_a_packed_list():
    node = TestNode()
    node.run("RPUSH l a b")
    waiting = node.connect()
    waiting.call("SELECT", 1)
    assert waiting.send_request("BLPOP", "l", 0) == b""
    node.run("SWAPDB 0 1")
    assert parse_replies(waiting.read_bytes()) == [[b"l", b"a"]]
    assert waiting.call("LRANGE", "l", 0, -1) == [b"b"]


def test_sort_changes_the_encoding_of_a_packed_sorted_set():
    node = TestNode()
    node.run("ZADD z 1 1")
    node.run("SORT z")
    assert node.run("OBJECT ENCODING z") == b"skiplist"


def test_a_snapshot_is_loaded_packed():
    node, other = TestNode(), TestNode()
    node.run("HSET h f v")
    reader = RdbReader(io.BytesIO(snapshot_of(node.server)).read, other.keyspace, EncodingLimits())
    while reader.step(1 << 20):
        pass
    assert is_packed(other, "h")
    assert other.run("HGET h f") == b"v"
