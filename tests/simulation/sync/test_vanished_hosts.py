"""With derived limits, a primary whose host is silent is down in a quarter of a second (P8). A slow process is not."""

import attrs
import pytest

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, leads
from tests.simulation.sync.timing import CLUSTER, PAIR, PROXY, Caller, begin, block, is_named_by_all, ms_until
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, GROUP, Deployment
from trivet_sentinel.machine import record
from trivet_sentinel.machine.events import Received
from trivet_wire.record.messages import PUSH, Request, encode
from trivet_wire.silence import FLOOR_MS

pytestmark = pytest.mark.long

CAP_MS = 2000
PING_PERIOD_MS = CAP_MS // 4
DOWN = "+sdown master"


def vanish(stage: Stage):
    """A sentinel shares the primary's host."""
    gone = [stage.primary, stage.sentinels[0]]
    return stage.cut(gone, stage.system.others(*gone))


def ms_until_down(stage: Stage) -> float:
    world = stage.system.world
    start_ms = world.now_ms
    assert world.run_until(lambda: stage.has_logged(DOWN), 2 * CAP_MS, every_ms=5)
    return world.now_ms - start_ms


def primary_links(stage: Stage) -> list:
    return [group.primary.link for each in stage.sentinels for group in each.state.groups.values()]


def alert(stage: Stage) -> None:
    """Let all sentinels get the member's alert now."""

    async def push(sentinel) -> None:
        group = sentinel.state.groups[GROUP]
        [member] = group.replicas.values()
        request = encode(Request(record.decided(sentinel.state, group), misses_primary=True))
        sentinel._driver.deliver(Received(member.link.id, [PUSH, GROUP.encode(), request.encode()]))

    for each in stage.sentinels:
        each.host.start_task(push(each))


@pytest.mark.parametrize("shape", [CLUSTER, PAIR, PROXY], ids=["cluster", "pair", "proxy"])
def test_an_idle_primary_that_vanishes_is_replaced_after_one_ping_and_the_limit(simulate, shape) -> None:
    stage = begin(simulate, shape)
    vanish(stage)
    stage.sentinels = stage.sentinels[1:]
    assert FLOOR_MS <= ms_until(stage, lambda: is_named_by_all(stage, stage.replica)) < PING_PERIOD_MS + FLOOR_MS + 100
    stage.check()


@pytest.mark.parametrize("shape", [CLUSTER, PROXY], ids=["cluster", "proxy"])
def test_writes_resume_within_half_a_second_after_the_host_has_vanished(simulate, shape) -> None:
    stage = begin(simulate, shape)
    Caller(stage, "SET", "b", "1")
    link = next(link for link in primary_links(stage)[::-1] if link.address.host == stage.primary.address)
    # The next regular PING is far away.
    ms_until(stage, lambda: stage.sentinels[-1].host.monotonic_ms() - link.ping_sent_ms == 10)
    vanish(stage)
    assert ms_until(stage, lambda: leads(stage.replica)) < 450
    assert stage.append(stage.replica).succeeded


def test_an_alert_lets_the_limit_begin(simulate) -> None:
    stage = begin(simulate)
    links = primary_links(stage)
    ms_until(stage, lambda: stage.sentinels[1].host.monotonic_ms() - links[1].ping_sent_ms == 10)
    vanish(stage)
    alert(stage)
    assert ms_until(stage, lambda: stage.has_logged("+odown")) < FLOOR_MS + 2 * REPLY_MS


def test_alerts_alone_decide_nothing(simulate) -> None:
    stage = begin(simulate)
    for _ in range(20):
        alert(stage)
        stage.run(100)
    assert not stage.has_logged("+sdown")


@pytest.mark.parametrize("choice", ["file", "command", "restart", "async"])
def test_a_chosen_time_and_an_asynchronous_shard_keep_all_of_down_after(simulate, choice) -> None:
    shapes = {
        "file": attrs.evolve(PAIR, sentinel_lines=(f"sentinel down-after-milliseconds {GROUP} {CAP_MS}",)),
        "async": Deployment(mode="async", shipped="trivet up --no-cluster --no-sync"),
    }
    stage = begin(simulate, shapes.get(choice, PAIR))
    if choice not in shapes:
        for each in stage.sentinels:
            stage.call(each, "SENTINEL", "SET", GROUP, "down-after-milliseconds", CAP_MS)
        stage.restart(*(stage.sentinels if choice == "restart" else ()))
        stage.run(REACTION_MS)
    reports = stage.primary.server.synchronous.voting.reports()
    assert choice == "async" or [report.derives_limits for report in reports] == [False] * 3
    vanish(stage)
    assert ms_until_down(stage) >= CAP_MS - REPLY_MS


def test_derived_limits_outlast_a_restart_and_reach_the_nodes(simulate) -> None:
    stage = begin(simulate, CLUSTER)
    stage.restart(*stage.sentinels)
    stage.run(REACTION_MS)
    reports = stage.primary.server.synchronous.voting.reports()
    assert [(report.derives_limits, report.down_after_ms) for report in reports] == [(True, CAP_MS)] * 3


@pytest.mark.parametrize("duration_ms", [300, 800, 1500])
def test_a_blocked_primary_keeps_its_role(simulate, duration_ms) -> None:
    """A large value, SAVE or a garbage collection looks the same as this."""
    stage = begin(simulate)
    Caller(stage, "SET", "b", "1")
    for _ in range(3):
        block(stage.primary, duration_ms)
        stage.run(100)
        alert(stage)
        stage.run(duration_ms + 150)
    assert not stage.has_logged("+sdown")
    assert leads(stage.primary)
    # The link has not become slower, so the limit is as short as before.
    vanish(stage)
    assert ms_until_down(stage) < PING_PERIOD_MS + FLOOR_MS + REPLY_MS


def test_slow_answers_of_the_process_do_not_lengthen_the_limit(simulate) -> None:
    stage = begin(simulate)
    for _ in range(5):
        ms_until(stage, lambda: stage.sentinels[1].host.monotonic_ms() - primary_links(stage)[1].ping_sent_ms == 440)
        block(stage.primary, 140)
        stage.run(2 * PING_PERIOD_MS)
    assert all(link.silence.limit_ms(CAP_MS) < FLOOR_MS + REPLY_MS for link in primary_links(stage))


@pytest.mark.parametrize("fault", ["kill", "lose_power"])
def test_no_election_competes_with_the_member_for_the_disks(simulate, fault) -> None:
    stage = begin(simulate)
    for each in stage.system.servers:
        each.storage.sync_ms = 15
    getattr(stage.primary, fault)()
    ms_until(stage, lambda: is_named_by_all(stage, stage.replica))
    assert not stage.has_logged("+try-failover")


def test_a_primary_that_stays_blocked_is_replaced_after_down_after(simulate) -> None:
    stage = begin(simulate)
    stage.primary.pause()
    assert CAP_MS - REPLY_MS <= ms_until_down(stage) <= CAP_MS + PING_PERIOD_MS
    stage.expect(lambda: leads(stage.replica), "the failover", PING_PERIOD_MS + 100)
    stage.check()


@pytest.mark.parametrize("delay_ms", [20, 40, 100])
def test_a_distant_primary_gets_a_longer_limit_which_ends_too(simulate, delay_ms) -> None:
    stage = begin(simulate)
    Caller(stage, "SET", "b", "1")
    stage.system.world.network.delay(stage.primary.address, delay_ms)
    stage.run(10_000)
    assert not stage.has_logged("+sdown")
    stage.isolate(stage.primary)
    limit_ms = FLOOR_MS + 6 * delay_ms
    assert limit_ms - 2 * delay_ms <= ms_until_down(stage) < limit_ms + PING_PERIOD_MS + 4 * delay_ms


def test_a_cut_below_the_floor_causes_no_suspicion(simulate) -> None:
    stage = begin(simulate)
    for _ in range(10):
        end = vanish(stage)
        alert(stage)
        stage.run(100)
        end()
        stage.run(700)
    assert not stage.has_logged("+sdown")


@pytest.mark.parametrize("sleep_ms", [400, 1500, 2200, 60_000])
def test_servers_that_sleep_together_suspect_nobody(simulate, sleep_ms) -> None:
    """The sentinels fall asleep with a PING under way, and wake up first."""
    stage = begin(simulate, PROXY)
    stage.primary.pause()
    ms_until(stage, lambda: all(link.waiting_since_ms is not None for link in primary_links(stage)))
    for each in (stage.replica, *stage.sentinels):
        each.pause()
    stage.run(sleep_ms)
    for each in (*stage.sentinels, *stage.system.nodes):
        each.resume()
        stage.run(REPLY_MS)
    stage.run(REACTION_MS)
    assert not stage.has_logged("+sdown")
    stage.expect(lambda: not any(each.state.in_tilt for each in stage.sentinels), "the end of TILT")
    vanish(stage)
    assert ms_until_down(stage) < DOWN_AFTER_MS * 3 // 4


def test_sentinels_that_seldom_get_a_cpu_still_replace_a_vanished_primary(simulate) -> None:
    stage = begin(simulate)
    vanish(stage)
    for _ in range(20):
        for each in stage.sentinels:
            block(each, 100)
        stage.run(200)
    assert leads(stage.replica)


def test_slow_fsyncs_of_all_servers_cause_no_failover(simulate) -> None:
    stage = begin(simulate, CLUSTER)
    for each in stage.system.servers:
        each.storage.sync_ms = 2000
    for _ in range(20):
        stage.ask(stage.primary, "SET", "b", "1", limit_ms=10_000)
        stage.run(500)
    assert not stage.has_logged("+sdown")
