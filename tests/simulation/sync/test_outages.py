"""For how long clients wait after a stop or a crash, and how a primary asks its members while it is busy or idle."""

import pytest

from tests.simulation.sync.stage import LEASE_MS, REACTION_MS, REPLY_MS, SLOT, WITH_LEASES, Stage, leads
from tests.simulation.sync.timing import Caller
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_node.server.drivers import CronControl

pytestmark = pytest.mark.long

ENDLESS_SCRIPT = "while true do end"


def count(stage: Stage, text: str) -> int:
    return sum(text in line.text for line in stage.system.world.timeline)


def hand_over(stage: Stage) -> None:
    if stage.system.shape.shards:
        stage.ask(stage.replica, "CLUSTER", "FAILOVER")
    else:
        stage.ask(stage.primary, "FAILOVER")


def begin_script(stage: Stage) -> None:
    stage.replica.script_ms = 2
    stage.ask(stage.replica, "EVAL_RO", ENDLESS_SCRIPT, 0, limit_ms=10 * DOWN_AFTER_MS)


FAULTS = {
    "crash of the replica": lambda stage: stage.replica.kill(),
    "stop of the replica": lambda stage: stage.replica.terminate(),
    "stop of the primary": lambda stage: stage.primary.terminate(),
    "handover": hand_over,
}


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
@pytest.mark.parametrize("fault", FAULTS)
def test_writes_go_on_at_once(simulate, fault: str, shards: int) -> None:
    stage = Stage(simulate(Deployment(shards, settings={"shutdown-on-sigterm": "failover"})))
    stage.run(DOWN_AFTER_MS)
    writer = Caller(stage, "SET", "b", "1")
    additions = count(stage, "has added a member")
    FAULTS[fault](stage)
    stage.run(DOWN_AFTER_MS)
    assert leads(stage.primary if "replica" in fault else stage.replica)
    assert max(writer.gaps_ms()) < 70
    assert count(stage, "has added a member") - additions == (fault == "handover")


@pytest.mark.release
def test_a_replica_leaves_before_its_final_snapshot(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    writer = Caller(stage, "SET", "b", "1")
    stage.replica.storage.sync_ms = 200
    stage.ask(stage.replica, "SHUTDOWN", "SAVE")
    stage.expect(lambda: not stage.replica.is_running, "the end of the replica")
    assert max(writer.gaps_ms()) < 300


def test_a_successor_has_no_lease_to_wait_for(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    stage.run(DOWN_AFTER_MS)
    stage.read(stage.primary)
    stage.isolate(stage.primary)
    began_ms = stage.system.world.now_ms
    stage.promote(stage.replica)
    assert stage.system.world.now_ms - began_ms < 2 * REPLY_MS


@pytest.mark.parametrize("shards", [0, 1])
def test_a_handover_closes_no_client_for_an_unconfirmed_read(simulate, shards: int) -> None:
    stage = Stage(simulate(Deployment(shards)))
    stage.call(stage.primary, "SET", "b", "1")
    stage.system.world.network.delay(stage.replica.address, 10)
    readers = [Caller(stage, "GET", "b") for _ in range(7)]
    hand_over(stage)
    stage.run(DOWN_AFTER_MS)
    assert leads(stage.replica)
    assert stage.info(stage.primary)["sync_closed_clients"] == "0"
    assert max(max(reader.gaps_ms()) for reader in readers) < DOWN_AFTER_MS / 2


def test_a_successor_serves_at_the_end_of_its_lease(simulate) -> None:
    stage = Stage(simulate(WITH_LEASES))
    stage.run(DOWN_AFTER_MS)
    stage.read(stage.primary)
    stage.isolate(stage.primary)
    clock, end_ms = stage.replica.server.stopwatch.clock, stage.replica.server.local_member.granted_until_ms
    assert LEASE_MS / 2 < end_ms - clock.monotonic_ms() < LEASE_MS
    stage.promote(stage.replica)
    assert 0 <= clock.monotonic_ms() - end_ms < 10


def test_a_primary_that_ends_gives_up_its_leases(simulate) -> None:
    stage = Stage(simulate(WITH_LEASES))
    stage.run(DOWN_AFTER_MS)
    stage.read(stage.primary)
    began_ms = stage.system.world.now_ms
    stage.call(stage.primary, "SHUTDOWN")
    stage.promote(stage.replica)
    assert stage.system.world.now_ms - began_ms < LEASE_MS / 2
    stage.check()


@pytest.mark.release
@pytest.mark.parametrize("min_replicas", [0, 1])
def test_a_member_may_restart_if_its_removal_would_help_no_client(simulate, min_replicas: int) -> None:
    stage = Stage(simulate(Deployment(settings={"min-replicas-to-write": min_replicas})))
    stage.replica.kill()
    write = stage.append(stage.primary) if min_replicas else None
    stage.run(10 * REPLY_MS)
    stage.replica.start()
    stage.run(REACTION_MS)
    assert not stage.has_logged("has removed a member")
    assert write is None or write.succeeded


def test_two_members_may_restart_if_only_one_can_be_spared(simulate) -> None:
    stage = Stage(simulate(Deployment(replicas=2, settings={"min-replicas-to-write": 1})))
    replicas = stage.system.nodes[1:]
    for replica in replicas:
        replica.kill()
    stage.run(REPLY_MS)
    write = stage.append(stage.primary)
    stage.run(10 * REPLY_MS)
    assert not stage.has_logged("has removed a member")
    replicas[0].start()
    stage.expect(lambda: write.succeeded, "the reply", 10 * REPLY_MS)


@pytest.mark.release
def test_a_member_that_crashes_again_and_again_seldom_delays_writes(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    writer = Caller(stage, "SET", "b", "1")
    for _ in range(15):
        stage.replica.kill()
        stage.run(50)
        stage.replica.start()
        stage.run(150)
    assert sum(gap for gap in writer.gaps_ms() if gap > REPLY_MS) < 150
    stage.expect(lambda: stage.info(stage.primary)["sync_members"] == "2", "the member", 2 * REACTION_MS)


@pytest.mark.release
@pytest.mark.parametrize("has_write", [False, True])
@pytest.mark.parametrize("shards", [0, 1])
def test_a_busy_replica_answers_questions(simulate, shards: int, has_write: bool) -> None:
    stage = Stage(simulate(Deployment(shards, settings={"busy-reply-threshold": 300})))
    stage.call(stage.primary, "SET", "other", "1")
    reader = Caller(stage, "GET", "other")
    begin_script(stage)
    stage.run(REPLY_MS)
    write = stage.append(stage.primary) if has_write else None
    stage.run(DOWN_AFTER_MS * 2 // 3)
    assert max(reader.gaps_ms()) < 50 + REPLY_MS
    assert write is None or not write.succeeded
    assert stage.call(stage.replica, "SCRIPT", "KILL") == b"OK"
    stage.run(REPLY_MS)
    assert write is None or write.succeeded
    assert not stage.has_logged("has removed a member")
    stage.read_after_failover()
    stage.check()


def test_a_replica_that_stays_busy_is_removed(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    begin_script(stage)
    stage.run(REPLY_MS)
    write = stage.append(stage.primary)
    stage.run(DOWN_AFTER_MS + 300)
    assert write.succeeded
    assert stage.info(stage.primary)["sync_members"] == "1"


def test_a_busy_replica_keeps_the_last_writes_of_a_primary_that_ends(simulate) -> None:
    stage = Stage(simulate(Deployment(settings={"busy-reply-threshold": 300, **WITH_LEASES.settings})))
    # After the script, a burst can find the end of the connection before the next tick.
    drivers = stage.replica.server.drivers
    drivers.cron.duty.schedule(10.0)
    drivers.cron = CronControl()
    begin_script(stage)
    stage.run(REPLY_MS)
    stage.ask(stage.primary, "SET", "b", "last")
    stage.run(15 * REPLY_MS)
    stage.ask(stage.primary, "SHUTDOWN", "NOW")
    stage.run(REPLY_MS)
    member, clock = stage.replica.server.local_member, stage.replica.server.stopwatch.clock
    assert member.granted_until_ms - clock.monotonic_ms() < LEASE_MS + REPLY_MS
    assert stage.call(stage.replica, "SCRIPT", "KILL") == b"OK"
    stage.run(REPLY_MS)
    assert stage.call(stage.replica, "GET", "b") == b"last"
    assert member.granted_until_ms == 0


def test_a_busy_replica_counts_what_it_reads_ahead_as_contact(simulate) -> None:
    settings = {"busy-reply-threshold": 2900, "repl-timeout": 2, "repl-ping-replica-period": 1}
    stage = Stage(simulate(Deployment(settings=settings)))
    link = stage.replica.server.role.link.client
    begin_script(stage)
    stage.run(3000)
    assert stage.call(stage.replica, "SCRIPT", "KILL") == b"OK"
    stage.run(5 * REPLY_MS)
    assert stage.replica.server.role.link.client is link


def test_a_later_request_for_a_tick_does_not_postpone_an_earlier_one(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    cron, clock = stage.replica.server.drivers.cron, stage.replica.server.stopwatch.clock
    cron.duty.schedule(1.0)
    cron.tick_by(clock.monotonic_ms() + 10)
    # A real clock advances between two readings.
    cron.duty.due_s += 1e-6
    cron.tick_by(clock.monotonic_ms() + 200)
    assert cron.duty.delay_s < 0.011


def test_a_busy_replica_confirms_no_new_ledger(simulate) -> None:
    stage = Stage(simulate(Deployment(2)))
    stage.call(stage.primary, "SET", "{b}other", "1")
    reader = Caller(stage, "GET", "{b}other")
    begin_script(stage)
    stage.run(REPLY_MS)
    stage.ask(stage.primary, "CLUSTER", "SETSLOT", SLOT + 1, "MIGRATING", stage.system.shards[1][0].state.myself.id)
    stage.run(DOWN_AFTER_MS // 2)
    assert stage.primary.state.table.ledger != stage.replica.state.table.ledger
    assert max(reader.gaps_ms()) > DOWN_AFTER_MS // 3


@pytest.mark.parametrize(("lease_ms", "wait_ms"), [(0, 140), (250, 0)])
def test_leases_spare_readers_the_way_to_a_distant_member(simulate, lease_ms: int, wait_ms: int) -> None:
    stage = Stage(simulate(Deployment(settings={"replica-lease-milliseconds": lease_ms})))
    stage.call(stage.primary, "SET", "b", "1")
    stage.system.world.network.delay(stage.replica.address, 70)
    reader = Caller(stage, "GET", "b")
    stage.run(2 * DOWN_AFTER_MS)
    assert all(wait_ms <= gap_ms < wait_ms + REPLY_MS for gap_ms in reader.gaps_ms()[-6:-1])


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
def test_an_idle_primary_asks_once_a_second(simulate, shards: int) -> None:
    stage = Stage(simulate(Deployment(shards)))
    stage.run(REACTION_MS)
    questions = set()
    for _ in range(100):
        stage.run(50)
        questions.add(stage.primary.server.held_replies.acknowledgements.asked)
    assert 4 <= len(questions) <= 6
    for request in [("DBSIZE",), ("GET", "b")] * 3:
        stage.run(1300)
        began_ms = stage.system.world.now_ms
        stage.call(stage.primary, *request)
        assert stage.system.world.now_ms - began_ms < REPLY_MS


def test_an_idle_primary_removes_a_silent_member(simulate) -> None:
    stage = Stage(simulate(Deployment()))
    stage.run(REACTION_MS)
    stage.replica.pause()
    stage.run(DOWN_AFTER_MS + 1500)
    assert stage.info(stage.primary)["sync_members"] == "1"


@pytest.mark.release
@pytest.mark.parametrize("sync_ms", [95, 150])
def test_a_slow_disk_of_the_primary_is_not_blamed_on_a_member(simulate, sync_ms: int) -> None:
    stage = Stage(simulate(Deployment(appendfsync="always")))
    stage.primary.storage.sync_ms = sync_ms
    Caller(stage, "GET", "other")
    for _ in range(600):
        stage.ask(stage.primary, "SET", "b", "1")
        stage.run(10)
    assert stage.info(stage.primary)["sync_slow_members"] == ""
    assert not stage.has_logged("has removed a member")
