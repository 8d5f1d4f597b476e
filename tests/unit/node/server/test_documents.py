"""JSON documents in the features that work on keys of any type."""

import gc
import io
import json
import random
import sys
import tracemalloc
from typing import get_args

import pytest

from tests.support.amount import scaled
from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from tests.support.value_samples import ALL_MAKERS, QUESTIONS, document, document_change
from trivet_node.commands.debug.digest import keyspace_digest
from trivet_node.config.settings import Config
from trivet_node.replication.digest import CHANGED, UNCHANGED, Digest
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_node.values import types
from trivet_node.values.sizes import memory_bytes
from trivet_node.values.value import TypeName
from trivet_wire.connection import encode_request


def records(count):
    return [{"id": 1000 + each, "name": f"name {each}", "tags": [f"t{each}", 0.5]} for each in range(count)]


@pytest.fixture(params=[1, 300], ids=["text", "tree"])
def node(request):
    """A node with the document `k`, whose number `n` is 1."""
    made = TestNode(Config(enable_debug_command="yes"))
    assert made.call("JSON.SET", "k", "$", json.dumps({"n": 1, "records": records(request.param)})) == b"OK"
    return made


def test_each_type_has_samples():
    node = TestNode()
    for make in ALL_MAKERS:
        node.call(*make(random.Random(1), make.__name__.encode())[0])
    assert {node.call("TYPE", key) for key in node.run("KEYS *")} == {b"string", *get_args(TypeName)} == set(QUESTIONS)


@pytest.mark.parametrize(
    "operation",
    [types.type_name, types.encoding_name, types.copy_value, types.part_lists, types.value_length, memory_bytes],
)
def test_no_operation_accepts_an_unknown_type(operation):
    with pytest.raises(TypeError, match="no value of a key"):
        operation({})


def test_type_and_scan(node):
    node.run("SET other 1")
    assert (node.run("TYPE k"), node.run("OBJECT ENCODING k")) == (b"ReJSON-RL", b"raw")
    found = [node.run(f"SCAN 0 COUNT 100 TYPE {name}")[1] for name in ("ReJSON-RL", "rejson-rl", "STRING", "json")]
    assert found == [[b"k"], [b"k"], [b"other"], []]
    assert b"encoding:raw serializedlength:" in node.run("DEBUG OBJECT k")


@pytest.mark.parametrize("line", ["GET k", "APPEND k x", "HGET k f", "LPUSH k x", "SORT k", "XLEN k", "PFCOUNT k"])
def test_commands_of_other_types_refuse_a_document(node, line):
    assert node.first.send(line + "\r\n").startswith(b"-WRONGTYPE")


def test_copies_are_equal_and_independent(node):
    text = node.run("JSON.GET k")
    node.run("COPY k copy")
    node.call("RESTORE", "restored", 0, node.run("DUMP k"))
    assert len(set(node.run("DEBUG DIGEST-VALUE k copy restored"))) == 1
    node.first.run_all("JSON.NUMINCRBY k $.n 1\nJSON.SET copy $.records[0].tags[0] null")
    assert len(set(node.run("DEBUG DIGEST-VALUE k copy restored"))) == 3
    assert node.run("JSON.GET k $.records[0].tags[0]") == b'["t0"]'
    assert (node.run("JSON.GET copy $.n"), node.run("JSON.GET restored")) == (b"[1]", text)
    node.keyspace.check_invariants()


def test_the_expiry_time_stays_through_changes_and_moves(node):
    node.first.run_all("PEXPIRE k 500\nJSON.NUMINCRBY k $.n 1\nRENAME k new\nMOVE new 2\nSELECT 2")
    assert (node.run("JSON.GET new $.n"), node.run("PTTL new")) == (b"[2]", 500)
    node.run("JSON.SET new $ []")
    assert node.run("PTTL new") == 500
    node.tick(1000)
    node.tick(1000)
    assert (node.run("DBSIZE"), node.run("JSON.GET new")) == (0, None)


def test_a_change_breaks_a_watch_and_nothing_else_does(node):
    watcher = node.connect()
    for line, is_change in (
        *(("JSON.GET k", False), ("JSON.DEL k $.missing", False), ("JSON.SET k $.n 5 NX", False)),
        *(("JSON.NUMINCRBY k $.n 1", True), ("JSON.SET k $ 1", True), ("JSON.DEL k", True)),
    ):
        watcher.run("WATCH k")
        node.run(line)
        assert watcher.run_all("MULTI\nPING\nEXEC")[-1] == (None if is_change else [b"PONG"]), line


def test_transactions_and_scripts_propagate_their_changes(node):
    node.record_stream()
    assert node.first.run_all("MULTI\nJSON.NUMINCRBY k $.n 1\nJSON.GET k $.n\nEXEC")[-1] == [b"[2]", b"[2]"]
    script = "redis.call('JSON.SET', KEYS[1], '$.n', 7) return cjson.decode(redis.call('JSON.GET', KEYS[1])).n"
    assert node.call("EVAL", script, 1, "k") == 7
    assert b"read-only scripts" in node.send_request("EVAL_RO", script, 1, "k")
    assert node.take_stream()[-2:] == [[b"JSON.NUMINCRBY", b"k", b"$.n", b"1"], [b"JSON.SET", b"k", b"$.n", b"7"]]


def test_a_change_invalidates_a_cached_read(node):
    reader = node.connect()
    reader.send("HELLO 3\r\nCLIENT TRACKING ON\r\nJSON.GET k $.n\r\n")
    node.run("JSON.DEL k $.missing")
    assert reader.read_bytes() == b""
    node.run("JSON.NUMINCRBY k $.n 1")
    assert reader.read_bytes() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"


@pytest.mark.parametrize(("classes", "events"), [("Kd", [b"json.numincrby", b"json.del"]), ("Kg$", [b"expire"])])
def test_events_belong_to_the_class_of_modules(node, classes, events):
    node.call("CONFIG", "SET", "notify-keyspace-events", classes)
    listener = node.connect()
    listener.run("SUBSCRIBE __keyspace@0__:k")
    node.first.run_all("JSON.NUMINCRBY k $.n 1\nJSON.DEL k $.missing\nEXPIRE k 5\nJSON.DEL k")
    assert [message[2] for message in listener.read()] == events


@pytest.mark.long
@pytest.mark.parametrize("count", [2, 3000])
def test_the_memory_of_a_document_is_what_it_allocates(count):
    node, text, keys = TestNode(), json.dumps(records(count)), 200 if count == 2 else 2
    node.call("JSON.SET", "first", "$", text)
    gc.collect()
    tracemalloc.start()
    try:
        for number in range(keys):
            node.call("JSON.SET", f"k{number}", "$", text)
        node.run("PING")
        gc.collect()
        allocated = tracemalloc.get_traced_memory()[0] / keys
    finally:
        tracemalloc.stop()
    assert node.run("MEMORY USAGE k0") == pytest.approx(allocated, rel=0.2)


def test_a_growing_document_evicts_other_keys_or_is_refused(node):
    node.run("CONFIG SET maxmemory 400000 maxmemory-policy volatile-lru")
    node.run("JSON.SET victim $ {}")
    node.run("EXPIRE victim 100")
    replies = [node.send_request("JSON.ARRAPPEND", "k", "$.records", f'"{"x" * 20_000}"') for _ in range(30)]
    assert [reply[:4] for reply in (replies[0], replies[-1])] == [b"*1\r\n", b"-OOM"]
    assert node.run("EXISTS victim") == 0
    assert node.run("JSON.DEL k $.records") == 1
    assert node.run("JSON.SET victim $ {}") == b"OK"


@pytest.mark.release
@pytest.mark.parametrize("line", ["UNLINK k", "FLUSHALL ASYNC", "JSON.DEL k", "JSON.SET k $ 1"])
@pytest.mark.parametrize("shape", [lambda items: {"a": [{"b": items}]}, lambda items: {x["name"]: x for x in items}])
def test_a_large_tree_is_freed_in_steps(line, shape):
    node = TestNode()
    node.run("CONFIG SET lazyfree-lazy-server-del yes lazyfree-lazy-user-del yes")
    node.call("JSON.SET", "k", "$", json.dumps(shape(records(4000))))
    gc.collect()
    blocks = [sys.getallocatedblocks()]
    node.run(line)
    blocks.append(sys.getallocatedblocks())
    while node.keyspace.lazyfree.free_some(1000):
        blocks.append(sys.getallocatedblocks())
    blocks.append(sys.getallocatedblocks())
    assert blocks[0] - blocks[-1] > 25_000
    assert max(blocks[index] - blocks[index + 1] for index in range(len(blocks) - 1)) < 2000
    assert node.keyspace.lazyfree.pending_bytes() == 0


def test_freeing_does_not_change_a_tree_that_is_still_in_use():
    node = TestNode()
    node.call("JSON.SET", "k", "$", json.dumps(records(1000)))
    kept = node.database.find_raw(b"k")
    node.run("UNLINK k")
    assert node.keyspace.lazyfree.waiting() > 10
    node.keyspace.lazyfree.free_some(10**9)
    assert kept.root() == records(1000)


@pytest.mark.parametrize("seed", range(scaled(1)))
def test_a_replica_follows_from_a_snapshot_and_the_stream(seed):
    rng, primary, keys = random.Random(seed), ReplicationNode("a"), [b"k%d" % number for number in range(8)]
    for key in keys:
        for request in document(rng, key):
            primary.call(*request)
    link = synchronized(ReplicationNode("b"), primary)
    for _ in range(200):
        primary.call(*document_change(rng, rng.choice(keys)))
        link.pump()
    assert keyspace_digest(link.replica.keyspace) == keyspace_digest(primary.keyspace)
    assert link.replica.server.replication.divergence == ""
    assert link.replica.send_request("JSON.DEL", "k0").startswith(b"-READONLY")
    link.replica.keyspace.check_invariants()


def test_a_watch_that_continues_elsewhere_learns_which_documents_have_changed(node):
    node.record_stream()
    node.first.run_all("JSON.MSET a $ 1 b $ 2\nJSON.GET k")
    digest = Digest(0, 0, True)
    assert digest.extend(node.take_stream_bytes(), node.server.propagated_commands)
    assert [digest.change_of(0, key, True, 0) for key in (b"a", b"b", b"k", b"$")] == [CHANGED] * 2 + [UNCHANGED] * 2


def deep_writes(depth):
    """Return requests that each give their key a document of this depth."""
    whole, inner = ('{"a":' * levels + "1" + "}" * levels for levels in (depth, depth - 2))
    starts = [("JSON.SET", key, "$", '{"l":[]}') for key in "defgh"]
    return starts, [
        ("JSON.SET", "a", "$", whole),
        ("JSON.MSET", "b", "$", whole),
        ("JSON.MERGE", "c", "$", whole),
        ("JSON.SET", "d", "$.new", f"[{inner}]"),
        ("JSON.MSET", "e", "$.l", f"[{inner}]"),
        ("JSON.MERGE", "f", "$.l", f"[{inner}]"),
        ("JSON.ARRAPPEND", "g", "$.l", inner),
        ("JSON.ARRINSERT", "h", "$.l", 0, inner),
    ]


def test_128_levels_reach_a_replica_by_the_stream_and_by_a_snapshot_and_129_are_refused():
    primary, (starts, writes) = ReplicationNode("a"), deep_writes(128)
    link = synchronized(ReplicationNode("b"), primary)
    for request in starts:
        primary.call(*request)
    for request in deep_writes(129)[1]:
        assert b"recursion limit exceeded" in primary.send_request(*request), request[:3]
    for request in writes:
        assert primary.call(*request) in (b"OK", [1]), request[:3]
    link.pump()
    for replica in (link.replica, synchronized(ReplicationNode("c"), primary).replica):
        assert keyspace_digest(replica.keyspace) == keyspace_digest(primary.keyspace)


def test_the_commands_of_a_server_that_allows_more_levels_load():
    node, (starts, writes) = TestNode(), deep_writes(256)
    loader = AofLoader(node.server, "test.aof", io.BytesIO(b"".join(map(encode_request, starts + writes))).read)
    while loader.step(100):
        pass
    texts = [node.call("JSON.GET", key) for key in "abcdefgh"]
    assert [text.count(b"{") + text.count(b"[") - text.count(b"[]") for text in texts] == [256] * 8
