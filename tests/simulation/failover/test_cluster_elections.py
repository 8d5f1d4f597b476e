"""Failovers in a cluster without sentinels."""

import pytest

from tests.simulation.operating import KEY, MESSAGES_MS, between, demand, logged_at, promoted_at
from trivet_deploy.internal.selftest.system import DOWN_AFTER_MS, Deployment
from trivet_wire.reply_parsing import as_dict

pytestmark = pytest.mark.long


def times_of_step(system, node, event):
    """Return when an event of the latest failover happened, according to a node."""
    failover = as_dict(system.call(node, "CLUSTER", "TIMELINE")[0])
    return [step[b"time"] for step in map(as_dict, failover[b"steps"]) if step[b"event"] == event]


def test_one_election_follows_the_node_timeout_and_the_voters_record_their_times(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async"))
    (old, new), *others = system.shards
    silent_ms = system.world.now_ms + DOWN_AFTER_MS
    old.kill()
    # The voters get no request meanwhile, because each request updates their clock.
    system.wait_until_whole(without={old})
    # A node looks for silent ones ten times a second.
    (failed_ms,) = logged_at(new, "marked FAIL")
    assert failed_ms == between(silent_ms, silent_ms + 100)
    assert promoted_at(new) == [between(failed_ms, failed_ms + DOWN_AFTER_MS / 5)]
    (requested_ms,) = times_of_step(system, new, b"votes-requested")
    for voter, _ in others:
        (voted_ms,) = times_of_step(system, voter, b"voted")
        assert 0 <= voted_ms - requested_ms <= 1


def test_a_takeover_heals_the_cluster_at_once_and_the_old_primary_returns(simulate):
    settings = {"cluster-replica-no-failover": "yes", "cluster-require-full-coverage": "yes"}
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", settings=settings))
    old, new, *_ = nodes = system.nodes
    demand(system, old, "SET", KEY, "before")
    shard_id = system.call(old, "CLUSTER", "MYSHARDID")
    old.kill()
    system.world.run(2 * DOWN_AFTER_MS)
    assert not any(node.state.healthy for node in nodes[1:])
    epoch = new.state.current_epoch
    assert str(system.call(new, "CLUSTER", "FAILOVER", "TAKEOVER", epoch)) == f"ERR stale epoch, current is {epoch}"
    demand(system, new, "CLUSTER", "FAILOVER", "TAKEOVER", epoch + 7)
    system.world.run(MESSAGES_MS)
    assert {(node.state.healthy, node.state.current_epoch) for node in nodes[1:]} == {(True, epoch + 7)}
    assert system.call(new, "SET", KEY, "after", "GET") == b"before"
    old.start()
    system.wait_until_whole()
    assert new.is_primary
    assert [system.call(node, "CLUSTER", "MYSHARDID") for node in (old, new)] == [shard_id] * 2


def test_a_manual_failover_in_a_shard_without_slots_does_not_flood_the_log(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async"))
    (primary, replica), (target, _) = system.shards
    demand(system, primary, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 8191, "NODE", target.state.myself.id)
    system.expect(lambda: not replica.state.shard_slots(), "the move")
    demand(system, replica, "CLUSTER", "FAILOVER")
    system.world.run(6000)
    assert len(logged_at(replica, "Manual failover timed out")) == 1
    assert len(logged_at(replica, "manual failover can start")) == 0
