"""A start judges a node by the content of its files, and by what the voters and the other members know."""

import errno
import re

import attrs
import pytest

from tests.simulation.operating import demand, logged_at, run_until_info
from tests.simulation.persistence.stored_files import (
    SHAPES,
    check_copies,
    check_unserved,
    primary_of,
    run_tool,
    start,
    stop,
    voters_know,
    write,
)
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_FILE, SENTINEL_FILE

pytestmark = pytest.mark.long

DURABLE = Deployment(appendfsync="always")
LAYOUTS = pytest.mark.parametrize("shape", [DURABLE, attrs.evolve(DURABLE, shards=1)], ids=["sentinels", "cluster"])
STATE_FILE = "appendonlydir-appendonly.aof.in-sync"
WATERMARKS = f"{SENTINEL_FILE}.watermarks"
# A write is on the disks of the voters after this time.
SAVED_MS = 1200


def identity(node):
    return node.server.synchronous.in_sync.myself


def copy_files(source, target):
    """Do what `cp -a` does: the contents stay, and all else is new."""
    files = source.storage.files()
    target.storage.wipe()
    for path, data in files.items():
        target.storage.put(path, data)


def with_snapshot(system, node):
    """Write one key before a snapshot of the node's disk, and one after it. Return the rollback."""
    write(system, "SET {b}old 1")
    roll_back = node.storage.snapshot()
    write(system, "SET {b}new 2")
    system.world.run(SAVED_MS)
    return roll_back


def serves(system, node):
    system.expect(lambda: node.is_ready and system.call(node, "SET", "{b}probe", 1, limit_ms=500) == b"OK", "a write")
    return system.call(node, "MGET", "{b}old", "{b}new")


@LAYOUTS
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_a_node_whose_volume_was_restored_waits_for_the_member(simulate, shape, index):
    system = simulate(shape)
    restored = system.nodes[index]
    roll_back = with_snapshot(system, restored)
    for server in system.servers:
        server.lose_power(loses_all_unsynced=True)
    roll_back()
    check_unserved(system, without=system.nodes[1 - index])
    assert len(logged_at(restored, "lack writes that the shard has acknowledged")) == 1
    start(system)
    check_copies(system, b"1", b"2")


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_the_only_member_waits_for_an_operator_after_a_restore_also_if_it_restarts_twice(simulate, appendfsync):
    system = simulate(Deployment(replicas=0, appendfsync=appendfsync))
    (node,) = system.nodes
    roll_back = with_snapshot(system, node)
    stop(system, "lose_power")
    roll_back()
    node.start()
    system.world.run(1000)
    node.kill()
    check_unserved(system, without=None)
    demand(system, node, "FAILOVER", "ACCEPT-LOSS")
    check_copies(system, b"1", None)


def test_an_accepted_loss_outlasts_a_crash_before_the_node_has_saved_its_version(simulate):
    system = simulate(attrs.evolve(DURABLE, replicas=0))
    (node,) = system.nodes
    roll_back = with_snapshot(system, node)
    node.lose_power()
    roll_back()
    check_unserved(system, without=None)
    node.storage.write_error = errno.EIO
    demand(system, node, "FAILOVER", "ACCEPT-LOSS")
    system.world.run(10)
    assert node.server.synchronous.save_error
    node.kill()
    node.storage.write_error = 0
    node.start()
    assert serves(system, node) == [b"1", None]


def test_a_stop_reports_the_last_write(simulate):
    system = simulate(attrs.evolve(DURABLE, replicas=0))
    (node,) = system.nodes
    write(system, "SET {b}old 1")
    roll_back = node.storage.snapshot()
    demand(system, node, "SET", "{b}new", 2)
    assert not voters_know(system, node)
    system.ask(node, "SHUTDOWN")
    system.expect(lambda: not node.is_up, "the end")
    system.world.run(10)
    stop(system)
    roll_back()
    check_unserved(system, without=None)


def test_a_restored_replica_learns_from_its_primary_that_it_is_behind(simulate):
    system = simulate(DURABLE)
    replica = system.nodes[1]
    for sentinel in system.sentinels:
        sentinel.kill()
    roll_back, before = with_snapshot(system, replica), identity(replica)
    replica.lose_power()
    roll_back()
    replica.start()
    system.expect(lambda: replica.is_ready and replica.server.synchronous.in_sync.has_source(), "the handshake")
    assert identity(replica).node != before.node


def test_a_replica_that_returns_with_new_ids_takes_the_place_of_its_former_self(simulate):
    system = simulate(DURABLE)
    primary, replica = system.nodes
    roll_back = with_snapshot(system, replica)
    stop(system)
    roll_back()
    sizes = set()
    primary.watchers.append(lambda: sizes.add(len(primary.server.synchronous.in_sync.members())))
    start(system)
    assert max(sizes) == 2


def test_a_sentinel_gives_up_the_promotion_of_a_replica_that_returns_restored(simulate):
    system = simulate(DURABLE)
    primary, replica = system.nodes
    roll_back = with_snapshot(system, replica)
    replica.pause()
    primary.kill()
    system.expect(lambda: any(logged_at(each, "+selected-slave") for each in system.sentinels), "a selection")
    system.expect(lambda: any(logged_at(each, "+elected-leader") for each in system.sentinels), "an election")
    replica.kill()
    roll_back()
    start(system)
    system.world.run(3000)
    assert primary_of(system) is primary


def test_a_replica_that_is_restored_to_before_a_declared_edit_does_not_undo_it(simulate):
    """Its offset is the greater one, because the edited data count from 0."""
    system = simulate(DURABLE)
    primary, replica = system.nodes
    roll_back = with_snapshot(system, primary)
    stop(system)
    roll_back()
    run_tool(primary, "--accept-edit")
    roll_back = replica.storage.snapshot()
    start(system)
    check_copies(system, b"1", None)
    stop(system)
    roll_back()
    check_unserved(system, without=primary)
    start(system)
    check_copies(system, b"1", None)


def test_a_declared_rollback_outlasts_a_crash_before_the_primary_serves(simulate):
    system = simulate(DURABLE)
    primary = system.nodes[0]
    roll_back = with_snapshot(system, primary)
    stop(system)
    roll_back()
    run_tool(primary, "--accept-edit")
    primary.start()
    system.expect(lambda: primary.is_ready, "the start")
    primary.kill()
    start(system)
    check_copies(system, b"1", None)


@LAYOUTS
@pytest.mark.parametrize("index", [0, 1], ids=["primary", "replica"])
def test_the_survivor_of_a_power_failure_serves_although_its_files_were_touched(simulate, shape, index):
    """`chmod -R` on running nodes changes no content."""
    system = simulate(shape)
    write(system, "SET {b}old 1", "SET {b}new 2")
    stop(system, "lose_power")
    survivor = system.nodes[index]
    for path, data in survivor.storage.files().items():
        survivor.storage.put(path, data)
    for server in (survivor, *system.sentinels):
        server.start()
    assert serves(system, survivor) == [b"1", b"2"]


@pytest.mark.parametrize("shape", ["sync", "sync cluster"])
def test_copies_of_all_directories_keep_their_places(simulate, shape):
    system = simulate(SHAPES[shape])
    write(system, "SET {b}old 1")
    members = [identity(node) for node in system.nodes]
    stop(system)
    for server in system.servers:
        copy_files(server, server)
    start(system)
    check_copies(system, b"1", None)
    assert [identity(node) for node in system.nodes] == members


def test_an_older_snapshot_that_lacks_no_write_keeps_its_place(simulate):
    system = simulate(attrs.evolve(DURABLE, replicas=0))
    (node,) = system.nodes
    write(system, "SET {b}old 1")
    roll_back = node.storage.snapshot()
    for _ in range(2):
        stop(system)
        start(system)
        system.world.run(SAVED_MS)
    stop(system)
    roll_back()
    start(system)
    check_copies(system, b"1", None)


@pytest.mark.parametrize("index", [0, 1], ids=["of the primary", "of the replica"])
def test_a_copy_of_a_running_member_becomes_another_member(simulate, index):
    system = simulate(DURABLE)
    write(system, "SET {b}old 1")
    members = [identity(node) for node in system.nodes]
    clone = system.add_node(system.shards[0])
    copy_files(system.nodes[index], clone)
    clone.storage.remove(NODE_FILE)
    clone.start()
    run_until_info(system, system.nodes[0], sync_members="3")
    assert [identity(node) for node in system.nodes[:2]] == members


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_a_copy_of_the_primary_in_the_place_of_its_replica_is_no_second_primary(simulate, is_cut_off):
    """The sentinels know that address, so the copy could get their votes."""
    system = simulate(DURABLE)
    primary, clone = system.nodes
    write(system, "SET {b}old 1")
    clone.kill()
    run_until_info(system, primary, sync_members="1")
    copy_files(primary, clone)
    clone.storage.remove(NODE_FILE)
    heal = system.world.cut([primary], [clone, *(system.sentinels if is_cut_off else ())])
    clone.start()
    system.world.run(5000)
    assert clone.is_primary == is_cut_off
    heal()
    check_copies(system, b"1", None)
    assert primary_of(system) is (clone if is_cut_off else primary)


def test_sentinels_with_slow_disks_save_watermarks_and_go_on_answering(simulate):
    system = simulate(DURABLE)
    system.world.run(5000)
    for sentinel in system.sentinels:
        sentinel.storage.sync_ms = 800
    saved, told = set(), [len(each.log()) for each in system.sentinels]
    for number in range(50):
        demand(system, system.nodes[0], "SET", "{b}old", number)
        system.expect(lambda: voters_know(system, system.nodes[0]), "the report", 200)
        assert [system.call(each, "PING", limit_ms=20) for each in system.sentinels] == [b"PONG"] * 3
        saved.add(system.sentinels[0].storage.files()[WATERMARKS])
    assert len(saved) > 2
    assert [len(each.log()) for each in system.sentinels] == told


def change_digit(server, path, before):
    """Change the digit that follows the text `before`."""
    data = server.storage.files()[path]
    server.storage.put(path, re.sub(rb"(%s[^\d]{1,4})(\d)" % before, lambda m: m[1] + b"12"[m[2] == b"1" :][:1], data))
    assert server.storage.files()[path] != data


def test_a_node_refuses_a_changed_state_file_and_rejoins_without_it(simulate):
    system = simulate(DURABLE)
    primary = system.nodes[0]
    write(system, "SET {b}old 1")
    stop(system)
    change_digit(primary, STATE_FILE, b"version")
    primary.start()
    system.expect(lambda: primary.exit_status == 1, "the refusal")
    assert "its checksum is wrong. If you delete it" in primary.log()[-1]
    primary.storage.remove(STATE_FILE)
    start(system)
    check_copies(system, b"1", None)


def test_damaged_watermarks_come_back_from_the_nodes(simulate):
    system = simulate(DURABLE)
    sentinel = system.sentinels[0]
    write(system, "SET {b}old 1")
    system.world.run(SAVED_MS)
    intact = sentinel.storage.files()[WATERMARKS]
    sentinel.kill()
    change_digit(sentinel, WATERMARKS, b'":')
    sentinel.start()
    system.expect(lambda: sentinel.storage.files()[WATERMARKS] == intact, "the repair", 2000)
    assert len(logged_at(sentinel, "its checksum is wrong")) == 1


UNUSUAL_WRITES = {
    "an index": ["FT.CREATE", "index", "SCHEMA", "name", "TEXT"],
    "a flush": ["FLUSHALL"],
    "a library": ["FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('one', function() return 1 end)"],
    "only for replicas": ["EVAL", "redis.set_repl(redis.REPL_REPLICA) redis.call('SET', KEYS[1], 1)", 1, "{b}key"],
    "only for the file": ["EVAL", "redis.set_repl(redis.REPL_AOF) redis.call('SET', KEYS[1], 1)", 1, "{b}key"],
    "an expiry": ["PEXPIRE", "{b}old", 1],
    "a message": ["PUBLISH", "channel", "text"],
}


@pytest.mark.release
@pytest.mark.parametrize("name", UNUSUAL_WRITES)
def test_the_files_of_all_members_reach_the_watermark(simulate, name):
    system = simulate(attrs.evolve(DURABLE, shards=1, settings={"notify-keyspace-events": "KEA"}))
    write(system, "SET {b}old 1")
    members = [identity(node) for node in system.nodes]
    assert not isinstance(system.call(system.nodes[0], *UNUSUAL_WRITES[name]), Exception)
    system.world.run(10)
    system.expect(lambda: voters_know(system, system.nodes[0]), "the report", 200)
    for node in system.nodes:
        node.lose_power(loses_all_unsynced=True)
    start(system)
    assert [identity(node) for node in system.nodes] == members
