"""Work that a node puts off has a limit, even if cron runs rarely or never. server/memory/__init__.py lists it."""

import io
import tracemalloc

import pytest

from tests.support.clocks import TickingClock
from tests.support.node import TestNode
from trivet_node.config.settings import Config
from trivet_node.keyspace.databases import end_snapshot, replace_databases, start_snapshot
from trivet_node.keyspace.expiry import CYCLE_KEYS
from trivet_node.server.persistence.aof_loading import AofLoader
from trivet_wire.connection import encode_request

MIB = 2**20
# A collection of these has about a megabyte.
MEMBERS = [b"%010000d" % number for number in range(100)]
PUSH = encode_request(["RPUSH", "list", *MEMBERS])


def peak_bytes(work):
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def memory(node, field="used_memory"):
    return int(node.first.info("memory")[field])


@pytest.mark.long
@pytest.mark.parametrize("source", ["client", "script", "file"])
def test_a_result_that_is_stored_again_and_again_needs_bounded_memory(source):
    node = TestNode()
    node.call("ZADD", "source", *[word for number in range(300) for word in (number, b"%0200d" % number)])
    request = encode_request(["ZUNIONSTORE", "result", 1, "source"])
    waiting = []
    for _ in range(2):
        if source == "client":
            node.first.send(request * 20)
        elif source == "script":
            node.call("EVAL", "for i = 1, 20 do redis.call('ZUNIONSTORE', 'result', 1, 'source') end", 0)
        else:
            AofLoader(node.server, "test.aof", io.BytesIO(request * 20).read).step(1000)
        waiting.append(node.keyspace.lazyfree.waiting())
    assert node.run("ZCARD result") == 300
    assert 0 < waiting[1] <= waiting[0]
    assert node.keyspace.lazyfree.pending_bytes() < 1.2 * MIB


@pytest.mark.long
@pytest.mark.parametrize("deletion", ["DEL list", "FLUSHALL ASYNC", "RENAME list other", "PEXPIREAT list 1"])
@pytest.mark.parametrize("is_saving", [False, True])
def test_writes_free_what_was_deleted(deletion, is_saving):
    node = TestNode()
    node.run("SET key value")
    if is_saving:
        start_snapshot(node.keyspace)
    assert peak_bytes(lambda: [(node.first.send(PUSH), node.run(deletion)) for _ in range(20)]) < 7 * MIB


def test_a_load_keeps_no_replies():
    node = TestNode()
    node.call("RPUSH", "list", b"x" * 8000)
    commands = io.BytesIO(encode_request(["RPOPLPUSH", "list", "list"]) * 300)
    assert peak_bytes(lambda: AofLoader(node.server, "test.aof", commands.read).step(1000)) < MIB


@pytest.mark.parametrize("deletion", ["UNLINK", "FLUSHALL", "full synchronization"])
def test_deletions_alone_free_nothing_and_count_until_cron_has_run(deletion):
    node, other = TestNode(), TestNode()
    for each in (node, other):
        each.first.send(b"".join(b"SELECT %d\r\n" % index + PUSH * 2 for index in range(3)))
    before = memory(node)
    if deletion == "UNLINK":
        node.first.run_all("\n".join(f"SELECT {index}\nUNLINK list" for index in range(3)))
    elif deletion == "FLUSHALL":
        node.run("FLUSHALL ASYNC")
    else:
        replace_databases(node.keyspace, other.keyspace)
    assert memory(node) > 0.95 * before
    assert memory(node, "mem_not_counted_for_evict") == memory(node, "mem_lazyfree_pending") > 6_000_000
    while node.tick():
        pass
    assert memory(node, "mem_lazyfree_pending") == 0


def test_new_data_take_the_place_of_flushed_data_step_by_step():
    node = TestNode()
    node.first.send(PUSH * 8)
    before = memory(node)
    node.run("FLUSHALL ASYNC")
    for _ in range(6):
        node.first.send(PUSH)
        assert before <= memory(node) < before + 1.1 * MIB


def test_old_values_count_until_the_snapshot_has_read_them():
    node = TestNode()
    node.first.send(PUSH)
    node.call("SET", "string", b"x" * MIB)
    snapshot = start_snapshot(node.keyspace)
    node.run("DEL list string")
    node.tick()
    assert 1.9 * MIB < memory(node) < 2.2 * MIB
    while snapshot.databases[0].next_segment():
        pass
    assert memory(node, "mem_snapshot_copies") == 0
    end_snapshot(node.keyspace, snapshot)


def test_large_writes_do_not_outrun_the_eviction_of_small_keys():
    node = TestNode(Config(maxmemory=6 * MIB, maxmemory_policy="volatile-ttl"), clock=TickingClock(1000))
    node.first.send(b"".join(encode_request(["SET", key, b"x" * 3000, "EX", 9000]) for key in range(2000)))
    for key in range(10):
        node.call("SET", f"large:{key}", b"x" * (MIB // 2))
    assert memory(node) < 7.6 * MIB


@pytest.mark.long
@pytest.mark.parametrize("kind", ["keys", "fields"])
def test_writes_do_not_outrun_expiry(kind):
    node = TestNode()
    levels = []
    for burst in range(6):
        words = [word for number in range(2000) for word in (f"{burst}:{number}", b"x" * 1000)]
        if kind == "keys":
            assert node.call("MSETEX", 2000, *words, "PX", 1) == 1
        else:
            assert node.call("HSETEX", "hash", "PX", 1, "FIELDS", 2000, *words) == 1
        node.tick(100)
        levels.append(memory(node))
    assert max(levels) < levels[0] + 1.5 * MIB


def test_a_writable_replica_expires_its_own_keys_without_a_pause():
    node = TestNode(Config(replica_read_only=False))
    node.run("REPLICAOF 127.0.0.1 1")
    count = 3 * CYCLE_KEYS
    assert node.call("MSETEX", count, *[word for key in range(count) for word in (key, "x")], "PX", 50) == 1
    assert not node.tick()
    assert node.tick(100)
    while node.tick():
        pass
    assert node.keyspace.size() == 0


@pytest.mark.long
def test_scripts_do_not_outrun_the_packing_of_collections():
    node = TestNode()
    for turn in range(3):
        node.call("EVAL", "for i = 1, 5000 do redis.call('SADD', ARGV[1] .. ':' .. i, 1) end", 0, turn)
        assert len(node.keyspace.unpacked) < 1000


def test_reads_of_many_keys_do_not_outrun_the_limit_of_tracked_keys():
    node = TestNode(Config(tracking_table_max_keys=50))
    node.first.run_all("HELLO 3\nCLIENT TRACKING ON")
    node.send_request("MGET", *range(500))
    assert node.server.tracking.key_count() == 50
