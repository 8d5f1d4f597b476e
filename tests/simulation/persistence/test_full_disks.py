"""With the defaults, a full disk stops writes, but neither the node nor reads. No client sees an unsaved write."""

import errno

import pytest

from tests.simulation.operating import demand
from tests.support.scripted_node import ScriptedWorld
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_deploy.servers.simulated_host.disk import HOME
from trivet_wire.slots import key_slot

FULL = "MISCONF Errors writing to the AOF file: No space left on device"
# Longer than any rest of a block.
VALUE = "v" * 200


@pytest.fixture
def node():
    world = ScriptedWorld()
    node = world.start()
    node.run("MSET kept 1 changed 1")
    node.storage.write_error = errno.ENOSPC
    yield node
    world.close()


def test_a_node_serves_the_keys_that_its_file_has(node):
    writer = node.connect()
    assert writer.send_request("SET", "changed", VALUE) == b""
    assert node.run("GET kept") == b"1"
    assert [node.run(line) for line in ("SET kept 2", "GET changed", "MGET kept changed")] == [FULL] * 3
    assert node.first.run_all("MULTI\r\nGET changed\r\nEXEC")[1] == FULL
    # The node starts on the full disk, too.
    assert node.restart().run("MGET kept changed") == [b"1", b"1"]


def test_a_script_cannot_read_an_unsaved_key_that_it_has_not_declared(node):
    node.connect().send_request("SET", "changed", VALUE)
    script = "return redis.pcall('GET', ARGV[1])"
    assert [node.call("EVAL", script, 0, key) for key in ("kept", "changed")] == [b"1", FULL]


@pytest.mark.parametrize("read", ["SCAN 0", "KEYS *", "DBSIZE", "RANDOMKEY", "SORT_RO list GET *", "FT.SEARCH index *"])
def test_a_read_that_finds_its_own_keys_waits_for_the_disk(node, read):
    node.storage.write_error = 0
    node.run("FT.CREATE index SCHEMA field TAG")
    queuer = node.connect()
    assert queuer.run_all(f"MULTI\r\n{read}") == [b"OK", b"QUEUED"]
    node.storage.write_error = errno.ENOSPC
    node.connect().send_request("HSET", "new", "field", VALUE)
    assert node.run(read) == FULL
    assert FULL in str(queuer.run("EXEC"))
    node.storage.write_error = 0
    node.world.run(1500)
    assert node.run(read) != FULL


def test_writes_go_on_when_the_disk_has_room(node):
    node.connect().send_request("SET", "changed", VALUE)
    node.storage.write_error = 0
    node.world.run(1500)
    assert [node.run("SET kept 2"), node.run("GET changed")] == [b"OK", VALUE.encode()]
    node.lose_power(loses_all_unsynced=True)
    assert node.restart().run("MGET kept changed") == [b"2", VALUE.encode()]


def test_an_unsaved_flushall_hides_all_keys(node):
    assert node.connect().send(f"SET other {VALUE}\r\nflushAll\r\n") == b""
    assert node.run("GET kept") == FULL


def test_the_receipt_of_an_unsaved_write_waits_for_the_disk(node):
    node.storage.write_error = 0
    writer = node.connect()
    session = writer.run("RECEIPTS OPEN")
    node.storage.write_error = errno.ENOSPC
    assert writer.send_request("SET", "changed", VALUE) == b""
    assert node.call("RECEIPTS", "RESUME", session, 0, 1) == FULL
    node.storage.write_error = 0
    node.world.run(1500)
    assert node.call("RECEIPTS", "RESUME", session, 0, 1) == [1, [b"+OK\r\n"]]


def test_no_session_begins_that_a_restart_would_forget(node):
    assert node.connect().send_request("SET", "changed", VALUE) == b""
    assert node.connect().run("RECEIPTS OPEN") == FULL
    # The proxy then reads without a session.
    assert node.connect().run("RECEIPTS OPEN NOWAIT") is None
    node.storage.write_error = 0
    node.world.run(1500)
    session = node.connect().run("RECEIPTS OPEN")
    assert node.restart().call("RECEIPTS", "RESUME", session, 0, 1) == [0, []]


def fill(servers, error=errno.ENOSPC):
    for server in servers:
        server.storage.write_error = error


@pytest.mark.long
@pytest.mark.parametrize("shards", [0, 3])
@pytest.mark.parametrize(("mode", "first"), [("async", "primary"), ("sync", "primary"), ("sync", "replica")])
def test_a_shard_on_one_full_disk_serves_reads(simulate, shards, mode, first):
    system = simulate(Deployment(shards, mode=mode, appendfsync="always"))
    primary = system.nodes[0]
    demand(system, primary, "MSET", "{b}kept", 1, "{b}changed", 1)
    system.world.run(DOWN_AFTER_MS)
    fill(each for each in system.servers if each is not primary or first == "primary")
    write = system.ask(primary, "SET", "{b}changed", VALUE)
    # If the replica is the first, the primary's file has had room for this write.
    system.world.run(2)
    fill([primary])
    system.world.run(1000)
    for _ in range(4):
        assert system.call(primary, "GET", "{b}kept") == b"1"
        assert str(system.call(primary, "SET", "{b}kept", 2)) == str(system.call(primary, "GET", "{b}changed")) == FULL
        system.world.run(4 * DOWN_AFTER_MS)
    assert write.value != b"OK"
    assert all(server.is_up for server in system.servers)
    fill(system.servers, 0)
    system.world.run(2000)
    system.wait_until_whole()
    (primary,) = [each for each in system.shards[0] if each.is_primary]
    assert system.call(primary, "INCR", "{b}kept") == 2


@pytest.mark.long
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_a_redirection_shows_no_unsaved_deletion_of_a_moved_key(simulate, mode):
    """A client would change the target's copy. After a failover, the source has the key again, and replaces that."""
    system = simulate(Deployment(2, mode=mode, appendfsync="always"))
    source, target = system.shards[0][0], system.shards[1][0]
    key, slot = "{b}" + VALUE, int(key_slot(b"b"))
    demand(system, source, "MSET", key, 1, "{b}kept", 1)
    demand(system, target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.state.myself.id)
    demand(system, source, "CLUSTER", "SETSLOT", slot, "MIGRATING", target.state.myself.id)
    system.world.step_watchers.append(lambda _, step: "MIGRATE has deleted keys" in step and fill([source]))
    system.ask(source, "MIGRATE", target.address, target.port, key, 0, 1000)
    system.world.run(100)
    for request in (("GET", key), ("INCR", key), ("MGET", key, "{b}kept")):
        assert str(system.call(source, *request)) == FULL
    assert str(system.call(source, "GET", "{b}missing")).startswith("ASK ")


@pytest.mark.long
def test_a_search_on_another_shard_shows_no_unsaved_write(simulate):
    system = simulate(Deployment(shards=3, replicas=0, sentinels=0, mode="async", appendfsync="always"))
    full, other = system.shards[0][0], system.shards[1][0]
    demand(system, other, "FT.CREATE", "index", "SCHEMA", "field", "TAG")
    system.world.run(1000)
    fill([full])
    system.ask(full, "HSET", "{b}new", "field", VALUE)
    system.world.run(100)
    search = "FT.SEARCH", "index", "*", "NOCONTENT"
    assert "MISCONF" in str(system.call(other, *search, limit_ms=60_000))
    fill([full], 0)
    system.world.run(2000)
    assert system.call(other, *search) == [1, b"{b}new"]


@pytest.mark.long
def test_a_replica_with_a_full_disk_of_its_own_is_removed(simulate):
    system = simulate(Deployment(appendfsync="always"))
    primary, replica = system.nodes
    fill([replica])
    assert system.call(primary, "SET", "k", VALUE, limit_ms=5 * DOWN_AFTER_MS) == b"OK"
    assert replica.is_up


@pytest.mark.long
@pytest.mark.parametrize("fills_block", [True, False], ids=["own file", "file of an earlier release"])
def test_a_node_of_a_cluster_saves_its_file_on_a_full_disk(simulate, fills_block):
    system = simulate(Deployment(3, sentinels=0, mode="async", appendfsync="always"))
    primary = system.nodes[0]
    demand(system, primary, "SET", "b", 1)
    if not fills_block:
        # A real file can grow within its block.
        file = primary.storage.find(HOME / "nodes.conf")
        file.data[:] = file.data.rstrip() + b"\n" * 100
    fill([primary])
    demand(system, primary, "CLUSTER", "DELSLOTS", 0)
    demand(system, primary, "CLUSTER", "SAVECONFIG")
    primary.lose_power(loses_all_unsynced=True)
    assert b" connected 1-" in primary.storage.files()["nodes.conf"]


@pytest.mark.long
def test_a_primary_without_changes_returns_to_its_shard_after_a_failed_snapshot(simulate):
    """It answers PING with MISCONF, so the sentinels replace it, and do not make it a replica while that lasts."""
    system = simulate(Deployment(mode="async", appendfsync="", settings={"save": "2 1"}))
    primary, replica = system.nodes
    assert system.call(primary, "SAVE") == b"OK"
    primary.storage.write_error = errno.ENOSPC
    system.call(primary, "BGSAVE")
    system.expect(lambda: replica.is_primary, "the failover")
    primary.storage.write_error = 0
    system.wait_until_whole()
