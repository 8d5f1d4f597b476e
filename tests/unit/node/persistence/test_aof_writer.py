"""A keyspace that is written as commands, and created again by them."""

import io
import random

import pytest

from tests.support.node import TestNode
from tests.support.value_samples import ALL_MAKERS, without_negative_zero
from trivet_node.config.settings import Config
from trivet_node.persistence.aof_writer import AofWriter
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_wire.replies import encode_command


def reloaded(node: TestNode) -> TestNode:
    """Return a new node with the data of `node`."""
    writer = AofWriter(node.keyspace, node.server.scripts.libraries.codes(), b"#TS:1\r\n")
    file = io.BytesIO(b"".join(writer.chunks()))
    other = TestNode(Config(enable_debug_command="yes"))
    loader = AofLoader(other.server, "base.aof", file.read)
    while loader.step(100):
        pass
    assert not loader.is_cut_off()
    assert writer.keys_written == other.keyspace.size()
    return other


@pytest.mark.long
@pytest.mark.parametrize("maker", ALL_MAKERS)
def test_values_of_each_type(maker: object) -> None:
    assert callable(maker)
    node = TestNode(Config(enable_debug_command="yes"))
    client = node.connect()
    rng = random.Random(8)
    for number in range(30):
        client.call("SELECT", number % 3)
        key = b"key:%d" % number
        for request in maker(rng, key):
            client.call(*without_negative_zero(request))
        if number % 4 == 0:
            client.call("PEXPIRE", key, 5000)
    other = reloaded(node).connect()
    assert other.run("DEBUG DIGEST") == client.run("DEBUG DIGEST")
    for number in range(0, 30, 4):
        for each in (client, other):
            each.call("SELECT", number % 3)
        key = b"key:%d" % number
        assert other.call("PEXPIRETIME", key) == client.call("PEXPIRETIME", key)


def test_consumer_groups() -> None:
    node = TestNode()
    client = node.connect()
    client.run_all(
        "XADD s 1-1 f v\nXADD s 2-1 f v\nXADD s 3-1 f v\nXDEL s 2-1\nXGROUP CREATE s g 0\nXGROUP CREATE s h $"
    )
    client.run_all(
        "XREADGROUP GROUP g alice COUNT 1 STREAMS s >\nXGROUP CREATECONSUMER s g bob\nXADD e 5-5 f v\nXDEL e 5-5"
    )
    other = reloaded(node).connect()
    for key in ("s", "e"):
        assert other.run(f"XINFO STREAM {key} FULL") == client.run(f"XINFO STREAM {key} FULL")


def test_fields_that_expire_and_functions() -> None:
    node = TestNode()
    client = node.connect()
    client.run("HSET h a 1 b 2")
    client.run("HPEXPIRE h 5000 FIELDS 1 b")
    code = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
    client.call("FUNCTION", "LOAD", code)
    other = reloaded(node).connect()
    assert other.run("HPEXPIRETIME h FIELDS 2 a b") == client.run("HPEXPIRETIME h FIELDS 2 a b")
    assert other.run("FCALL f 0") == 7


def test_fields_may_expire_at_another_time_while_their_hash_is_written() -> None:
    node = TestNode()
    node.call("HSET", "h", *[word for number in range(5000) for word in (b"f%d" % number, b"value")])
    node.call("HPEXPIREAT", "h", 2**45, "FIELDS", 1, "f7")
    chunks = AofWriter(node.keyspace).chunks()
    written = next(chunks)
    node.call("HPERSIST", "h", "FIELDS", 1, "f7")
    written += b"".join(chunks)
    assert encode_command([b"HPEXPIREAT", b"h", b"%d" % 2**45, b"FIELDS", b"1", b"f7"]) in written
