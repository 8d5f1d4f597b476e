"""In a synchronous shard, a node that has closed its links and its port is down at once (P8). Nothing else is."""

import pytest

from tests.simulation.sync.stage import REACTION_MS, REPLY_MS, Stage, leads
from tests.simulation.sync.timing import is_named_by_all, ms_until
from trivet_deploy.internal.selftest.rules import watch_rules
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule
from trivet_sentinel.machine import links
from trivet_sentinel.machine.links import PROBE_PATIENCE_MS
from trivet_sentinel.machine.selection import INFO_VALID_MS
from trivet_sentinel.machine.state import Port

pytestmark = pytest.mark.long

# Shorter than down-after-milliseconds, and longer than a probe and a vote together.
BRIEFLY_MS = DOWN_AFTER_MS * 3 // 4
DECIDED = "sync: a node knows a new configuration"


@pytest.fixture
def stage(simulate) -> Stage:
    stage = Stage(simulate(Deployment()))
    watch_rules(stage.system)
    stage.system.world.timeline.clear()
    return stage


def reset_links(stage, sentinels=None) -> None:
    addresses = [each.address for each in sentinels or stage.sentinels]
    for connection in stage.primary.interface.connections():
        if connection.getpeername()[0] in addresses:
            connection.reset()


def refuse(stage, sentinels):
    pairs = [(each.address, stage.primary.address) for each in sentinels]
    return stage.system.world.network.refuse(pairs, stage.primary.port)


def assert_unsuspected(stage) -> None:
    stage.run(REACTION_MS)
    assert not stage.has_logged("+sdown")
    assert leads(stage.primary)


@pytest.mark.parametrize("shards", [0, 1])
def test_no_timer_of_a_sentinel_delays_the_successor_of_a_killed_primary(simulate, shards) -> None:
    stage = Stage(simulate(Deployment(shards)))
    world = stage.system.world
    views = [(x.state, node) for x in stage.sentinels for g in x.state.groups.values() for node in g.replicas.values()]
    stage.expect(lambda: all(state.now_ms - node.info_received_ms > INFO_VALID_MS for state, node in views), "old INFO")
    world.timeline.clear()
    stage.primary.kill()
    assert ms_until(stage, lambda: stage.has_logged(DECIDED)) < REPLY_MS
    ms_until(stage, lambda: leads(stage.replica))
    assert ms_until(stage, lambda: is_named_by_all(stage, stage.replica)) < 5
    stage.check()


def test_a_primary_whose_address_falls_silent_after_its_end_is_replaced_after_one_probe(stage) -> None:
    stage.primary.kill()
    stage.cut(stage.system.servers, [stage.primary], both_ways=False)
    assert 0 <= ms_until(stage, lambda: stage.has_logged(DECIDED)) - PROBE_PATIENCE_MS < REPLY_MS
    stage.check()


def test_a_sentinel_that_agrees_late_is_asked_again_at_once(stage) -> None:
    first, late, absent = stage.sentinels
    absent.kill()
    end_delay = stage.cut([stage.primary], [late], both_ways=False)
    stage.primary.kill()
    stage.run(REPLY_MS)
    end_delay()
    ms_until(stage, lambda: any(line.startswith("+sdown master") for line in late.log()))
    assert ms_until(stage, lambda: any(line.startswith("+odown") for line in first.log())) < 5


def test_a_port_that_closes_just_after_the_links_is_noticed(stage) -> None:
    """The kernel closes the sockets of a killed process one by one."""
    stage.primary.pause()
    reset_links(stage)
    stage.run(REPLY_MS)
    stage.primary.kill()
    assert ms_until(stage, lambda: stage.has_logged(DECIDED)) < REPLY_MS


@pytest.mark.parametrize("fault", ["pause", "lose_power"])
def test_a_silent_primary_has_all_of_down_after(stage, fault) -> None:
    getattr(stage.primary, fault)()
    assert ms_until(stage, lambda: stage.has_logged("+sdown")) >= DOWN_AFTER_MS - REPLY_MS


def test_a_killed_asynchronous_primary_has_all_of_down_after(simulate) -> None:
    stage = Stage(simulate(Deployment(mode="async")))
    stage.primary.kill()
    assert ms_until(stage, lambda: stage.has_logged("+sdown")) >= DOWN_AFTER_MS - REPLY_MS


def test_sentinels_that_start_before_the_primary_wait_for_it(stage) -> None:
    for server in (*stage.sentinels, *stage.system.nodes):
        server.kill()
    for server in (stage.replica, *stage.sentinels):
        server.start()
    stage.run(BRIEFLY_MS)
    stage.primary.start()
    assert_unsuspected(stage)


def test_client_kill_causes_no_suspicion(stage) -> None:
    for kind in ("pubsub", "normal", "pubsub", "normal"):
        stage.ask(stage.primary, "CLIENT", "KILL", "TYPE", kind)
    assert_unsuspected(stage)


def test_a_full_backlog_after_client_kill_causes_no_suspicion(stage) -> None:
    """The kernel drops new connections then. The sentinels' subscriptions are still open."""
    end = refuse(stage, stage.sentinels)
    stage.call(stage.primary, "CLIENT", "KILL", "TYPE", "normal")
    stage.run(BRIEFLY_MS)
    end()
    assert_unsuspected(stage)


@pytest.mark.parametrize(("name", "closed"), [("maxclients", 1), ("requirepass", "secret")])
def test_a_primary_that_turns_the_sentinels_away_has_all_of_down_after(stage, name, closed) -> None:
    stage.call(stage.primary, "CONFIG", "SET", name, closed)
    reset_links(stage)
    stage.run(BRIEFLY_MS)
    assert all(group.primary.link.port is not Port.IN_USE for x in stage.sentinels for group in x.state.groups.values())
    assert not stage.has_logged("+sdown")


def test_a_primary_stays_if_clients_have_taken_the_places_of_the_sentinels(stage) -> None:
    stage.primary.server.config.maxclients = 0
    reset_links(stage)
    assert_unsuspected(stage)
    stage.primary.pause()
    assert ms_until(stage, lambda: leads(stage.replica)) > BRIEFLY_MS


def test_a_primary_that_gets_no_cpu_after_its_links_were_reset_is_not_suspected(stage) -> None:
    stage.primary.pause()
    reset_links(stage)
    stage.run(BRIEFLY_MS)
    stage.primary.resume()
    assert_unsuspected(stage)


def test_sentinels_that_get_no_cpu_during_their_probes_suspect_nobody(stage) -> None:
    """When they run again, the time for the probe has passed, and its connection is still under way."""
    end = stage.cut(stage.sentinels, [stage.primary], both_ways=False)
    reset_links(stage)
    stage.run(REPLY_MS)
    for each in stage.sentinels:
        each.pause()
    stage.run(2 * PROBE_PATIENCE_MS)
    for each in stage.sentinels:
        each.resume()
    stage.run(REPLY_MS)
    assert all(group.primary.link.port is Port.PROBING for x in stage.sentinels for group in x.state.groups.values())
    assert not stage.has_logged("+sdown")
    end()


def test_a_distant_primary_gets_more_time_for_the_probe(stage) -> None:
    network = stage.system.world.network
    for delay_ms in (60, 100):
        network.delay(stage.primary.address, delay_ms)
        reset_links(stage)
        assert_unsuspected(stage)


def test_a_primary_that_listens_again_before_the_probe_keeps_its_role(stage) -> None:
    stage.restart(stage.primary)
    assert_unsuspected(stage)


def test_suspicions_of_single_sentinels_do_not_add_up_over_time(stage) -> None:
    first, second, _ = stage.sentinels
    stage.replica.pause()
    ends = [refuse(stage, [first]), refuse(stage, [second])]
    reset_links(stage, [first, second])
    ms_until(stage, lambda: any(line.startswith("+odown") for line in first.log()))
    for end, sentinel in zip(ends, (first, second), strict=True):
        end()
        ms_until(stage, lambda log=sentinel.log: any(line.startswith("-sdown master") for line in log()))
    stage.system.world.timeline.clear()
    refuse(stage, [first])
    reset_links(stage, [first])
    stage.run(REPLY_MS)
    assert stage.has_logged("+sdown master")
    assert not stage.has_logged("+odown")


def test_a_filter_in_front_of_a_working_primary_costs_a_failover_but_no_write(stage) -> None:
    stage.load.start()
    refuse(stage, stage.sentinels)
    reset_links(stage)
    assert ms_until(stage, lambda: leads(stage.replica)) < BRIEFLY_MS
    stage.run(BRIEFLY_MS)
    stage.load.stop()
    stage.check()


@pytest.mark.release
@pytest.mark.parametrize("shards", [0, 1])
@pytest.mark.parametrize(("up_ms", "down_ms"), [(30, 30), (300, 100)])
def test_a_node_that_crashes_again_and_again_leaves_its_shard_working(simulate, shards, up_ms, down_ms) -> None:
    """It is never silent for down-after-milliseconds."""
    stage = Stage(simulate(Deployment(shards)))
    world, crashing = stage.system.world, stage.primary

    def crash() -> None:
        crashing.kill()
        world.after(down_ms, crashing.start)
        timers.append(world.after(down_ms + up_ms, crash))

    timers = [world.after(0, crash)]
    assert ms_until(stage, lambda: leads(stage.replica)) < BRIEFLY_MS
    for _ in range(20):
        write = stage.append(stage.replica)
        assert ms_until(stage, lambda write=write: write.succeeded) < BRIEFLY_MS
        stage.run(100)
    timers[-1].cancel()
    stage.check()


@pytest.mark.interpreted
def test_the_checker_refuses_a_sentinel_that_takes_a_working_node_for_ended(stage, monkeypatch) -> None:
    monkeypatch.setattr(links, "PROBE_PATIENCE_MS", 10)
    stage.system.world.network.least_latency_us = 20_000
    reset_links(stage)
    with pytest.raises(BrokenRule, match="needless suspicion"):
        stage.run(BRIEFLY_MS)
