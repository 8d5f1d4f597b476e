"""A primary works on while its disk and its members store a write, and shows that write to nobody until they have."""

import statistics

import attrs
import pytest

from tests.simulation.mends import returning
from tests.simulation.operating import pipeline
from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, leads
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.internal.selftest.load.history import check_register
from trivet_deploy.internal.selftest.system import Deployment
from trivet_node.command import Command
from trivet_node.replication.recent_writes import RecentWrites
from trivet_node.server.synchronous.machine.held_replies import HeldReplies
from trivet_wire.connection import ErrorReply

pytestmark = pytest.mark.long

DURABLE = Deployment(appendfsync="always")
TTL_MS = 60_000
SYNC_MS = 30


@attrs.frozen
class Case:
    """`removal` takes the hash `k` away on the primary; None if it expires. `read` shows whether it has its value."""

    removal: tuple | None
    read: tuple = ("HGET", "k", "f")


CASES = {
    "deleted": Case(("DEL", "k")),
    "renamed": Case(("RENAME", "k", "elsewhere")),
    "flushed": Case(("FLUSHDB",)),
    "expired": Case(None),
    "evicted": Case(("CONFIG", "SET", "maxmemory-policy", "volatile-ttl", "maxmemory", 1)),
    "deleted by a script": Case(("EVAL", "redis.call('DEL', 'k')", 1, "other")),
    "read by a script": Case(("DEL", "k"), ("EVAL_RO", "return redis.call('HGET', 'k', 'f')", 1, "other")),
    "found by a search": Case(("DEL", "k"), ("FT.SEARCH", "index", "value")),
}


def show_a_removal_that_the_replica_lacks(stage, case):
    """Return the history of the key, in which the primary and then its successor read it."""
    world, primary, history = stage.system.world, stage.primary, []

    def record(kind, node, request, argument=None):
        operation = Operation("client", kind, "k", 0, argument, world.now_ms)
        history.append(operation)
        activity = stage.ask(node, *request)
        stage.run(REPLY_MS)
        if activity.is_done and not isinstance(activity.value, ErrorReply):
            operation.ended_s = world.now_ms - 1
            operation.result = "value" if "value" in repr(activity.value) else None

    stage.call(primary, "FT.CREATE", "index", "PREFIX", 1, "k", "SCHEMA", "f", "TEXT")
    record(Kind.REGISTER_WRITE, primary, ("HSET", "k", "f", "value"), "value")
    stage.call(primary, "PEXPIRE", "k", TTL_MS)
    stage.call(primary, "SET", "other", "kept")
    fail = stage.stall_replica_disk()
    # The read itself can be the first command that finds the key expired, or the memory full.
    stage.append(primary)
    history.append(Operation("remover", Kind.REGISTER_WRITE, "k", 0, None, world.now_ms))
    if case.removal is None:
        primary.clock.offset_ms += TTL_MS
    else:
        stage.ask(primary, *case.removal)
    stage.run(REPLY_MS)
    record(Kind.REGISTER_READ, primary, case.read)
    if case.removal != ("FLUSHDB",):
        assert stage.call(primary, "GET", "other", limit_ms=REPLY_MS) == b"kept"
    fail()
    stage.promote(stage.replica)
    record(Kind.REGISTER_READ, stage.replica, case.read)
    assert history[-1].result == "value"
    return history


@pytest.mark.parametrize("name", CASES)
def test_a_read_shows_no_removal_that_a_failover_takes_back(simulate, name):
    check_register(show_a_removal_that_the_replica_lacks(Stage(simulate(DURABLE)), CASES[name]))


@pytest.mark.interpreted
@pytest.mark.parametrize("name", CASES)
def test_the_check_fails_if_such_a_read_does_not_wait(simulate, monkeypatch, name):
    stage, case = Stage(simulate(DURABLE)), CASES[name]
    command = stage.primary.server.command_table[case.read[0].lower().encode()]
    if command.reads_named_keys:
        monkeypatch.setattr(RecentWrites, "may_have_changed", returning(False))
    else:
        command.reads_named_keys = True
        quick_keys = Command.quick_keys
        monkeypatch.setattr(Command, "quick_keys", lambda *arguments: quick_keys(*arguments) or [b"index"])
    history = show_a_removal_that_the_replica_lacks(stage, case)
    with pytest.raises(AssertionError, match="not linearizable"):
        check_register(history)


def test_a_write_waits_for_both_disks_at_once_and_a_read_for_none(simulate):
    stage = Stage(simulate(DURABLE))
    stage.primary.storage.sync_ms = stage.replica.storage.sync_ms = 3 * REPLY_MS
    write = stage.append(stage.primary)
    assert stage.call(stage.primary, "EXISTS", "other", limit_ms=REPLY_MS) == 0
    assert not write.succeeded
    stage.run(3 * REPLY_MS)
    assert write.succeeded


def test_many_ticks_cause_few_watermarks(simulate):
    """A shared fsync asks for a tick in each round of its writers, and each watermark costs all sentinels work."""
    stage, watermarks = Stage(simulate(DURABLE)), set()
    server = stage.primary.server
    for _ in range(50):
        stage.append(stage.primary)
        server.tick_soon()
        watermarks.add(server.synchronous.voting.watermark)
    assert 5 <= len(watermarks) <= 14


def write_in_loops(stage, counts, pause_ms=0):
    """Let a client write for each of `counts`, on slow disks. Return the times that the writes of each have taken."""
    system, times_ms = stage.system, [[] for _ in counts]
    stage.primary.storage.sync_ms = stage.replica.storage.sync_ms = SYNC_MS

    async def write(number):
        await system.operator.sleep(7 * number)
        async with system.operator.connection(stage.primary) as connection:
            for _ in range(counts[number]):
                began_ms = system.world.now_ms
                await connection.call("INCR", f"counter:{number}")
                times_ms[number].append(system.world.now_ms - began_ms)
                await system.operator.sleep(pause_ms)

    writers = [system.operator.begin(write(number)) for number in range(len(counts))]
    stage.expect(lambda: all(writer.is_done for writer in writers), "the writes")
    return times_ms


@pytest.mark.parametrize("clients", [1, 5])
def test_clients_that_write_in_a_loop_wait_for_one_fsync(simulate, clients):
    for times_ms in write_in_loops(Stage(simulate(DURABLE)), [20] * clients):
        assert statistics.median(times_ms) < SYNC_MS + 4


def test_a_write_waits_only_briefly_for_a_client_that_has_stopped_writing(simulate):
    times_ms, _ = write_in_loops(Stage(simulate(DURABLE)), [20, 10])
    assert SYNC_MS + 3 < max(times_ms[8:13]) < SYNC_MS + 8


def test_the_disk_does_not_wait_for_clients_that_pause(simulate):
    stage = Stage(simulate(DURABLE))
    for times_ms in write_in_loops(stage, [20] * 5, pause_ms=10):
        assert statistics.median(times_ms) + 10 < 2 * SYNC_MS + 2


def test_the_latency_monitor_shows_a_slow_sync(simulate):
    stage = Stage(simulate(DURABLE))
    stage.call(stage.primary, "CONFIG", "SET", "latency-monitor-threshold", 100)
    stage.primary.storage.sync_ms = 500
    write = stage.append(stage.primary)
    stage.primary.storage.sync_ms = 0
    stage.expect(lambda: write.succeeded, "the reply")
    assert b"aof-fsync-always" in [event[0] for event in stage.call(stage.primary, "LATENCY", "LATEST")]


def lose_power_while_only_the_replica_has_synced(stage):
    stage.primary.storage.sync_ms = 3 * REPLY_MS
    stage.append(stage.primary)
    stage.read(stage.primary)
    stage.primary.lose_power(loses_all_unsynced=True)
    stage.primary.storage.sync_ms = 0


@pytest.mark.release
@pytest.mark.parametrize("replica_returns", [True, False])
def test_a_power_failure_of_the_primary_during_its_sync_loses_nothing(simulate, replica_returns):
    stage = Stage(simulate(DURABLE))
    lose_power_while_only_the_replica_has_synced(stage)
    if not replica_returns:
        stage.replica.kill()
    stage.primary.start()
    stage.run(REACTION_MS)
    stage.read(stage.primary)
    stage.check()


@pytest.mark.release
@pytest.mark.xfail(strict=True, reason="after its restart, no node knows that the write was never acknowledged")
def test_a_power_failure_of_both_nodes_during_a_sync_causes_no_warning(simulate):
    stage = Stage(simulate(DURABLE))
    lose_power_while_only_the_replica_has_synced(stage)
    stage.replica.lose_power(loses_all_unsynced=True)
    stage.primary.start()
    stage.replica.start()
    stage.run(2 * REACTION_MS)
    assert not stage.has_logged("Its old data is kept")


@pytest.mark.interpreted
def test_the_checks_fail_if_replies_do_not_wait_for_the_sync_of_the_primary(simulate, monkeypatch):
    stage = Stage(simulate(DURABLE))
    advance = HeldReplies.advance
    monkeypatch.setattr(
        HeldReplies, "advance", lambda held, write, offset, _, *rest: advance(held, write, offset, write, *rest)
    )
    # The voters would tell the primary that it lacks the write.
    monkeypatch.setattr("trivet_node.server.synchronous.machine.identity._is_behind", lambda *_: False)
    lose_power_while_only_the_replica_has_synced(stage)
    stage.replica.kill()
    stage.primary.start()
    stage.run(REACTION_MS)
    stage.read(stage.primary)
    with pytest.raises(AssertionError, match="lost write"):
        stage.check()


@pytest.mark.release
@pytest.mark.parametrize("replica", ["has priority 0", "restarts too", "restarts after its removal"])
def test_a_kill_during_the_sync_sets_no_data_aside(simulate, replica):
    stage = Stage(simulate(DURABLE))
    if replica == "has priority 0":
        stage.call(stage.replica, "CONFIG", "SET", "replica-priority", 0)
    stage.primary.storage.sync_ms = 4 * REPLY_MS
    stage.append(stage.primary)
    # This write arrives during the sync of the first one.
    stage.append(stage.primary)
    stage.primary.storage.sync_ms = 0
    stage.primary.kill()
    if replica != "has priority 0":
        stage.replica.kill()
    stage.primary.start()
    if replica == "restarts too":
        stage.replica.start()
    stage.run(2 * REACTION_MS)
    stage.check()
    assert not stage.has_logged("Its old data is kept")


def test_a_write_that_arrives_during_a_sync_waits_for_both_disks_at_once(simulate):
    stage = Stage(simulate(DURABLE))
    stage.primary.storage.sync_ms = stage.replica.storage.sync_ms = 3 * REPLY_MS
    stage.append(stage.primary)
    write = stage.append(stage.primary)
    stage.run(5 * REPLY_MS)
    assert write.succeeded


def test_a_promotion_that_takes_longer_than_the_age_of_receipts_keeps_them(simulate):
    stage = Stage(simulate(Deployment(settings={"receipts-max-age": 2})))
    session, _ = pipeline(stage.system, stage.primary, ("RECEIPTS", "OPEN"), ("INCR", "n"))
    stage.isolate(stage.primary)
    stage.ask(stage.replica, "REPLICAOF", "NO", "ONE")
    stage.reach(stage.replica, "sync: a node asks a sentinel to accept its proposal")
    stage.replica.storage.sync_ms = 2500
    stage.expect(lambda: leads(stage.replica), "the promotion")
    stage.replica.storage.sync_ms = 0
    stage.call(stage.replica, "PING", limit_ms=60_000)
    stage.run(500)
    assert stage.call(stage.replica, "RECEIPTS", "RESUME", session, 0, 1) == [1, [b":1\r\n"]]
