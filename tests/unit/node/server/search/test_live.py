"""A search sees every earlier write and no expired data, however a key has changed."""

import random

import pytest

from tests.support.cluster_node import TestClusterNode
from tests.support.indexed_node import COUNT, CREATE, fill, found, settle
from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from tests.support.work import assert_constant
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.keyspace.changed_keys import WAITING_KEYS_MAX
from trivet_node.keyspace.databases import new_staging_keyspace
from trivet_node.keyspace.slot_migration import adopt_slots, drop_slots
from trivet_node.server.search import upkeep
from trivet_node.server.synchronous import output_commit
from trivet_wire.slots import SLOT_COUNT, key_slot

KEYS = [*(f"doc:{number}" for number in range(8)), "outside"]
CHANGES = [
    *["HSET {a} tag {tag} n 1", "HSET {a} tag {tag}", "HMSET {a} tag {tag} other x"] * 2,
    *("HSETNX {a} tag {tag}", "HDEL {a} tag", "HDEL {a} tag n other", "HINCRBY {a} n 1", "HINCRBYFLOAT {a} n 1.5"),
    *("HGETDEL {a} FIELDS 1 tag", "HSETEX {a} PX {ms} FIELDS 1 tag {tag}", "HGETEX {a} PX {ms} FIELDS 1 tag"),
    *("HPEXPIRE {a} {ms} FIELDS 1 tag", "HPEXPIRE {a} {ms} FIELDS 2 n other", "HPERSIST {a} FIELDS 1 tag"),
    *("HGETEX {a} PERSIST FIELDS 1 tag", "HPEXPIREAT {a} 1 FIELDS 1 tag", "HSETEX {a} KEEPTTL FIELDS 1 tag {tag}"),
    *("PEXPIRE {a} {ms}", "PEXPIRE {a} {ms}", "PERSIST {a}", "PEXPIREAT {a} 1", "EXPIREAT {a} 9000000000000"),
    *("DEL {a}", "UNLINK {a} {b}", "SET {a} text", "RENAME {a} {b}", "RENAMENX {a} {b}", "COPY {a} {b} REPLACE"),
    *("MOVE {a} 1", "SELECT 1\r\nMOVE {a} 0\r\nSELECT 0", "SWAPDB 0 1", "SUNIONSTORE {a} none", "SORT none STORE {a}"),
    "EVAL \"local d = redis.call('DUMP', '{a}') return d and redis.call('RESTORE', '{b}', {ms}, d, 'REPLACE')\" 0",
]


def scanned(node, tag):
    return sorted(key for key in KEYS[:-1] if node.call("HGET", key, "tag") == tag.encode())


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_a_search_equals_a_scan_on_primary_and_replica(seed):
    rng = random.Random(seed)
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    link.primary.run(CREATE)
    hits = 0
    for _ in range(400):
        a, b = rng.sample(KEYS, 2)
        link.primary.first.run_all(
            rng.choice(CHANGES).format(a=a, b=b, tag=rng.choice(["red", "blue"]), ms=rng.randrange(1, 60))
        )
        link.pump()
        link.primary.advance(rng.randrange(5))
        # The replica's clock is ahead or behind, and is sometimes set back.
        link.replica.server.set_time(link.primary.keyspace.now_ms + rng.randrange(-20, 40))
        if rng.random() < 0.1:
            link.primary.tick()
        for node in rng.sample([link.replica, link.primary], rng.randrange(3)):
            result = found(node)
            assert result == scanned(node, "red")
            hits += len(result)
    assert hits > 100


def test_transactions_and_scripts_find_their_own_writes():
    node = TestNode()
    lines = f"MULTI\r\n{CREATE}\r\nHSET doc:1 tag red\r\n{COUNT}\r\nDEL doc:1\r\n{COUNT}\r\nEXEC"
    assert node.first.run_all(lines)[-1] == [b"OK", 1, [1], 1, [0]]
    script = "redis.call('HSET', 'doc:2', 'tag', 'red') return redis.call('FT.SEARCH', 'docs', '*', 'NOCONTENT')"
    assert node.call("EVAL", script, 0) == [1, b"doc:2"]


def test_json_documents_are_followed():
    node = TestNode()
    node.run("FT.CREATE docs ON JSON PREFIX 1 doc: SCHEMA $.tags[*] AS tag TAG")
    node.call("JSON.SET", "doc:1", "$", '{"tags":["blue"]}')
    node.run("HSET doc:2 tag red")
    assert found(node) == []
    node.call("JSON.ARRAPPEND", "doc:1", "$.tags", '"red"')
    assert found(node) == ["doc:1"]
    node.run("JSON.CLEAR doc:1 $.tags")
    assert found(node) == []


def test_a_replica_returns_no_expired_field_and_deletes_nothing():
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    link.primary.first.run_all(f"{CREATE}\r\nHSET doc:1 tag red secret s\r\nHPEXPIRE doc:1 10 FIELDS 1 secret")
    link.primary.run("PEXPIRE doc:1 20")
    link.pump()
    link.replica.advance(11)
    assert link.replica.run("FT.SEARCH docs *") == [1, b"doc:1", [b"tag", b"red"]]
    link.replica.advance(10)
    assert (found(link.replica), link.replica.run("DBSIZE")) == ([], 1)
    link.primary.run("PERSIST doc:1")
    link.pump()
    assert found(link.replica) == ["doc:1"]


def test_a_primary_propagates_the_deletion_of_what_it_leaves_out():
    node = TestNode()
    node.first.run_all(f"{CREATE}\r\nHSET doc:1 tag red\r\nPEXPIRE doc:1 5\r\nHSETEX doc:2 PX 6 FIELDS 1 tag red")
    node.record_stream()
    node.advance(10)
    assert found(node) == []
    assert node.take_stream()[1:] == [[b"MULTI"], [b"DEL", b"doc:1"], [b"HDEL", b"doc:2", b"tag"], [b"EXEC"]]


@pytest.mark.parametrize("is_synchronous", [False, True])
def test_a_paused_primary_hides_expired_keys_unless_that_would_be_a_write(is_synchronous):
    node = TestNode()
    node.run(CREATE)
    fill(node, 1, ttl_ms=5)
    if is_synchronous:
        output_commit.serve(node.server, [], 3000)
    node.run("CLIENT PAUSE 1000 WRITE")
    node.advance(10)
    client = node.connect()
    assert (client.run_all(COUNT), node.keyspace.size()) == ([] if is_synchronous else [[0]], 1)
    node.run("CLIENT UNPAUSE")
    assert client.run_all(COUNT) == [[0]] * (1 + is_synchronous)
    assert node.keyspace.size() == 0


def test_indexes_follow_the_slots_that_come_and_go():
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    server = node.server
    fill(node, 50)
    staged = new_staging_keyspace(node.keyspace)
    for key, value in node.database.table.items():
        staged.database(0).put(key, value.copy())
    server.search.catalog.replace(created_entries())
    live = upkeep.open_index(server, server.search.catalog.resolve(b"docs"))
    slots = bytes(slot % 2 for slot in range(SLOT_COUNT))
    keys = sorted(b"doc:%d" % number for number in range(50))
    assert upkeep.catch_up(server, live)
    drop_slots(node.keyspace, slots)
    assert upkeep.catch_up(server, live)
    assert sorted(live.index.keys()) == [key for key in keys if key_slot(key) % 2 == 0]
    adopt_slots(node.keyspace, staged, slots)
    assert upkeep.catch_up(server, live)
    assert sorted(live.index.keys()) == keys


def test_a_slot_that_leaves_during_the_build_takes_its_written_keys_along():
    node = TestClusterNode()
    node.assign_slots(ALL_SLOTS, 0)
    server = node.server
    server.search.catalog.replace(created_entries())
    live = upkeep.open_index(server, server.search.catalog.resolve(b"docs"))
    fill(node, 50)
    server.search.indexes.take_changes()
    assert (len(live.index), live.is_built()) == (50, False)
    drop_slots(node.keyspace, bytes([1]) * SLOT_COUNT)
    assert upkeep.catch_up(server, live)
    assert len(live.index) == 0


def created_entries():
    node = TestNode()
    node.run(CREATE)
    return node.server.search.catalog.entries()


def test_a_long_script_leaves_few_keys_to_index():
    node = TestNode()
    node.run(CREATE)
    settle(node)
    node.call("EVAL", "for i = 1, 600 do redis.call('HSET', 'doc:' .. i, 'tag', 'red') end", 0)
    assert 600 - WAITING_KEYS_MAX <= len(node.server.search.indexes.live[b"docs"].index) < 600
    assert node.run(COUNT) == [600]


@pytest.mark.interpreted
def test_a_selective_search_does_not_read_the_expiry_times_of_other_keys():
    def prepare(count):
        node = TestNode()
        node.run(CREATE)
        fill(node, count, ttl_ms=100_000)
        node.run("HSET doc:0 tag blue")
        assert found(node, "blue") == ["doc:0"]
        return lambda: found(node, "blue")

    assert_constant(prepare, 20, 400)


@pytest.mark.interpreted
def test_a_new_expiry_time_does_not_index_the_document_again():
    def prepare(words):
        node = TestNode()
        node.run("FT.CREATE docs SCHEMA tag TAG text TEXT")
        node.call("HSET", "doc:0", "text", " ".join(f"word{number}" for number in range(words)))
        found(node)
        return lambda: (node.run("EXPIRE doc:0 100"), found(node))

    assert_constant(prepare, 1, 300)
