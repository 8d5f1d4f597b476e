"""Outside a cluster, a replaced primary neither keeps its role nor spreads its old data."""

import pytest

from tests.simulation.operating import KEY, demand, pipeline
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def test_it_is_demoted_while_its_own_failover_waits(simulate):
    system = simulate(Deployment(mode="async"))
    system.world.run(500)
    old, new = system.shards[0]
    system.world.cut([old], [new, *system.sentinels])
    demand(system, old, "SET", KEY, "unsent")
    demand(system, old, "FAILOVER")
    system.expect(lambda: new.is_primary, "a failover")
    system.heal()
    system.expect(lambda: old.server.role.is_replica, "the demotion", 5000)


@pytest.mark.release
def test_its_data_do_not_spread_through_a_successor_that_has_lost_its_disk(simulate):
    system = simulate(Deployment(replicas=2, mode="async"))
    system.world.run(500)
    old, *replicas = system.shards[0]
    old.kill()
    system.expect(lambda: any(node.is_primary for node in replicas), "a failover")
    other, new = sorted(replicas, key=lambda node: node.is_primary)
    system.world.run(2000)
    assert pipeline(system, new, ("SET", KEY, "value"), ("WAIT", 1, 0)) == [b"OK", 1]
    new.kill()
    new.storage.wipe()
    new.start()
    system.world.run(500)
    old.start()
    system.wait_until_whole()
    assert [system.call(node, "GET", KEY) for node in (old, new, other)] == [b"value"] * 3


@pytest.mark.release
@pytest.mark.parametrize("replicas", [1, 2])
def test_an_emptied_successor_takes_its_data_until_a_replica_brings_newer_ones(simulate, replicas):
    system = simulate(Deployment(replicas=replicas, mode="async"))
    old, *rest = system.nodes
    demand(system, old, "SET", KEY, "first")
    system.world.run(500)
    system.world.cut([old], system.others(old))
    # So the former primary has the greatest offset.
    demand(system, old, "SET", "unsent", "x" * 10_000)
    system.expect(lambda: any(node.is_primary for node in rest), "a failover")
    *others, new = sorted(rest, key=lambda node: node.is_primary)
    old.lose_power()
    demand(system, new, "SET", KEY, "second")
    system.world.run(2000)
    for node in rest:
        node.kill()
    new.storage.wipe()
    new.lines.remove(f"replicaof {old.address} {old.port}")
    system.heal(without=frozenset(others))
    system.world.run(5000)
    assert [system.call(node, "GET", KEY) for node in (old, new)] == [b"first"] * 2
    demand(system, new, "SET", "early", "write")
    system.heal()
    system.world.run(5000)
    system.wait_until_whole()
    assert {system.call(node, "GET", KEY) for node in system.nodes} == {b"second" if others else b"first"}


def test_it_is_fenced_if_it_restarts_after_a_handover_while_its_successor_is_down(simulate):
    system = simulate(Deployment(mode="async", appendfsync="always"))
    old, new = system.nodes
    demand(system, old, "SET", KEY, "first")
    system.world.run(2000)
    demand(system, old, "FAILOVER")
    groups = [sentinel.state.groups["group"] for sentinel in system.sentinels]
    system.expect(lambda: all(group.primary.role == "slave" for group in groups), "the sentinels to see the handover")
    old.kill()
    system.expect(lambda: all(group.primary.address.host == new.address for group in groups), "the switch")
    demand(system, new, "SET", KEY, "second")
    system.world.run(3000)
    new.kill()
    system.world.run(2000)
    old.start()
    system.expect(lambda: old.is_primary, "the start as a primary")
    assert system.call(old, "SET", KEY, "doomed", limit_ms=5000) != b"OK"
    assert not old.is_primary
    system.heal()
    system.wait_until_whole()
    assert [system.call(node, "GET", KEY) for node in system.nodes] == [b"second"] * 2
