"""With derived limits, clients wait only briefly for a silent member (P2), and a member watches its primary."""

import pytest

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, SLOT, Stage, leads
from tests.simulation.sync.timing import CLUSTER, PAIR, Caller, begin, block, ms_until
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_node.server.synchronous.machine.voting import Voting
from trivet_wire.silence import FLOOR_MS

pytestmark = pytest.mark.long

HEARTBEAT_MS = 50
REMOVED = "has removed a member"
REQUESTS = {"write": ("SET", "b", "1"), "read": ("GET", "b")}


def use(stage: Stage, kind: str = "write") -> Caller:
    stage.call(stage.primary, "SET", "b", "1")
    return Caller(stage, *REQUESTS[kind])


@pytest.mark.parametrize(("shape", "kind"), [(CLUSTER, "write"), (PAIR, "read")])
def test_clients_wait_for_a_vanished_member_only_until_its_limit(simulate, shape, kind) -> None:
    stage = begin(simulate, shape)
    caller = use(stage, kind)
    stage.isolate(stage.replica)
    stage.run(DOWN_AFTER_MS)
    assert FLOOR_MS <= max(caller.gaps_ms()) < FLOOR_MS + HEARTBEAT_MS + 2 * REPLY_MS


def test_a_chosen_time_holds_for_a_member(simulate) -> None:
    stage = begin(simulate, Deployment())
    use(stage)
    stage.isolate(stage.replica)
    assert ms_until(stage, lambda: stage.has_logged(REMOVED)) >= DOWN_AFTER_MS


def test_a_member_stays_through_a_cut_that_delays_no_client(simulate) -> None:
    stage = begin(simulate)
    end = stage.cut([stage.primary], [stage.replica])
    ms_until(stage, lambda: stage.primary.server.held_replies.longest_late_ms() > 3 * FLOOR_MS)
    end()
    stage.run(REACTION_MS)
    assert not stage.has_logged(REMOVED)


def test_a_member_that_cannot_be_spared_gets_all_of_down_after(simulate) -> None:
    stage = begin(simulate)
    stage.call(stage.primary, "CONFIG", "SET", "min-replicas-to-write", 1)
    use(stage)
    stage.isolate(stage.replica)
    stage.run(1500)
    assert not stage.has_logged(REMOVED)
    stage.expect(lambda: stage.has_logged(REMOVED), "the removal", DOWN_AFTER_MS)


def test_a_distant_member_gets_a_longer_limit(simulate) -> None:
    stage = begin(simulate)
    use(stage, "read")
    stage.system.world.network.delay(stage.replica.address, 40)
    stage.run(DOWN_AFTER_MS)
    stage.isolate(stage.replica)
    assert FLOOR_MS + 3 * 80 - HEARTBEAT_MS < ms_until(stage, lambda: stage.has_logged(REMOVED)) < DOWN_AFTER_MS


def test_a_busy_member_and_one_with_a_slow_disk_stay(simulate) -> None:
    stage = begin(simulate)
    use(stage)
    stage.call(stage.replica, "CONFIG", "SET", "busy-reply-threshold", 1000)
    stage.replica.script_ms = 2
    stage.ask(stage.replica, "EVAL_RO", "while true do end", 0)
    stage.run(1200)
    stage.call(stage.replica, "SCRIPT", "KILL")
    stage.replica.storage.sync_ms = 2000
    stage.run(3 * REACTION_MS)
    assert not stage.has_logged(REMOVED)


@pytest.mark.parametrize(("blocked_ms", "is_removed"), [(1500, False), (2500, True)])
def test_a_blocked_member_whose_host_answers_gets_all_of_down_after(simulate, blocked_ms, is_removed) -> None:
    stage = begin(simulate)
    use(stage)
    block(stage.replica, blocked_ms)
    stage.run(blocked_ms + 100)
    assert stage.has_logged(REMOVED) == is_removed


def test_the_probe_of_a_blocked_member_needs_no_name_server(simulate) -> None:
    stage = begin(simulate)
    use(stage)
    [link] = stage.primary.server.replication.replicas.connected
    link.announced_host = "unknown.invalid"
    block(stage.replica, 1000)
    stage.run(1100)
    assert not stage.has_logged(REMOVED)


def test_a_member_that_saves_a_ledger_on_a_slow_disk_stays(simulate) -> None:
    stage = begin(simulate, CLUSTER)
    use(stage)
    stage.replica.storage.sync_ms = 2000
    stage.run(500)
    for step in (("MIGRATING", stage.system.shards[1][0].state.myself.id), ("STABLE",)):
        stage.ask(stage.primary, "CLUSTER", "SETSLOT", SLOT + 1, *step)
        stage.run(8000)
    assert not stage.has_logged(REMOVED)


@pytest.mark.parametrize("sleep_ms", [400, 60_000])
def test_a_member_that_sleeps_with_its_primary_stays(simulate, sleep_ms) -> None:
    """The member falls asleep first, and wakes up last."""
    stage = begin(simulate)
    use(stage, "read")
    block(stage.replica, sleep_ms + 300)
    stage.run(150)
    for each in stage.system.others(stage.replica):
        block(each, sleep_ms)
    stage.run(sleep_ms + REACTION_MS)
    assert not stage.has_logged(REMOVED)


@pytest.mark.parametrize("kind", REQUESTS)
def test_the_member_of_a_shard_in_use_has_a_vanished_primary_replaced_at_once(simulate, kind) -> None:
    stage = begin(simulate)
    use(stage, kind)
    # Without an alert, the limit would begin only with the next regular PING.
    [group] = stage.sentinels[1].state.groups.values()
    ms_until(stage, lambda: stage.sentinels[1].host.monotonic_ms() - group.primary.link.ping_sent_ms == 10)
    stage.isolate(stage.primary)
    assert ms_until(stage, lambda: leads(stage.replica)) < 2 * HEARTBEAT_MS + FLOOR_MS + 3 * REPLY_MS


@pytest.mark.interpreted
def test_a_member_raises_no_alert_while_its_shard_goes_idle_and_back(simulate, monkeypatch) -> None:
    stage, alerts = begin(simulate), []
    monkeypatch.setattr(Voting, "alert", lambda _: alerts.append(stage.system.world.now_ms))
    for pause_ms in (30, 700, 1020, 1100, 3500):
        stage.append(stage.primary)
        stage.run(pause_ms)
        stage.read(stage.primary)
        stage.run(pause_ms)
    assert not alerts
    stage.cut([stage.primary], [stage.replica])
    stage.expect(lambda: bool(alerts), "an alert")
