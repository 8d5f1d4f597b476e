"""After a failed fsync, Linux has the bytes only in its cache, and no later fsync writes them."""

import errno

import pytest

from tests.support.scripted_node import ScriptedWorld, StartFailed
from trivet_deploy.internal.selftest.system import Deployment

KEYS = [f"later{number}" for number in range(10)]


@pytest.fixture
def node():
    world = ScriptedWorld()
    node = world.start()
    node.storage.forgets_after_error = True
    assert node.run("SET earlier 1") == b"OK"
    yield node
    world.close()


def fail_a_sync(node):
    node.storage.sync_error = errno.ENOSPC
    assert node.first.send_request("SET", "refused", 1) == b""
    assert not node.is_up


def check_that_later_writes_survive(node, stops_cleanly=False):
    node.storage.sync_error = 0
    node.restart()
    assert [node.run(f"SET {key} 1") for key in KEYS] == [b"OK"] * len(KEYS)
    if stops_cleanly:
        node.first.send_request("SHUTDOWN")
        assert node.world.run_until(lambda: not node.is_up, 10_000)
    node.lose_power(loses_all_unsynced=True)
    assert node.restart().call("EXISTS", "earlier", *KEYS) == 1 + len(KEYS)


@pytest.mark.parametrize("stops_cleanly", [False, True])
def test_the_writes_after_a_restart_survive_a_power_failure(node, stops_cleanly):
    fail_a_sync(node)
    check_that_later_writes_survive(node, stops_cleanly)


def test_a_node_does_not_start_until_the_disk_takes_its_file(node):
    fail_a_sync(node)
    with pytest.raises(StartFailed, match=r"Cannot write \S+\.incr\.aof to disk: No space left"):
        node.restart()
    check_that_later_writes_survive(node)


def test_a_hole_in_a_file_before_the_last_one_is_closed_too(node):
    node.restart(appendfsync="everysec", rdb_key_save_delay=10**8)
    node.storage.sync_error = errno.EIO
    assert node.run("SET unsynced 1") == b"OK"
    node.world.advance(1100)
    assert node.world.run_until(node.server.aof.has_gap, 10_000)
    node.storage.sync_error = 0
    node.world.advance(2000)
    # The rewrite that would close the gap has begun a new file, and never ends.
    assert node.world.run_until(lambda: node.last_file()[0].endswith(".2.incr.aof"), 10_000)
    check_that_later_writes_survive(node)


def test_a_start_after_a_clean_stop_writes_nothing_again(node):
    node.first.send_request("SHUTDOWN")
    assert node.world.run_until(lambda: not node.is_up, 10_000)
    assert not any("again, because" in line for line in node.restart().log())
    assert any("again, because" in line for line in node.restart().log())


@pytest.mark.long
def test_a_replica_that_exits_after_a_failed_fsync_names_no_offset_beyond_its_file(simulate):
    """It has applied a second write during that fsync, and notes the end of its link in the history while it exits."""
    system = simulate(Deployment(appendfsync="always", settings={"aof-history-seconds": 60}))
    primary, replica = system.nodes
    system.world.run(2000)
    replica.storage.sync_ms, replica.storage.sync_error = 20, errno.EIO
    for key in ("first", "second"):
        system.ask(primary, "SET", key, 1)
        system.world.run(5)
    system.expect(lambda: replica.exit_status == 1, "the exit")
    replica.storage.sync_ms = replica.storage.sync_error = 0
    replica.start()
    system.wait_until_whole()
    assert system.call(replica, "MGET", "first", "second") == [b"1", b"1"]
