"""A primary whose replica may have newer data gives no slot away."""

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.system import Deployment
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.long


def test_a_restarted_primary_does_not_give_away_a_slot_whose_keys_only_its_replica_has(simulate):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async", appendfsync=""))
    (source, replica), (target, _) = system.shards
    migrating = ("CLUSTER", "SETSLOT", key_slot(KEY.encode()), "MIGRATING", target.state.myself.id)
    demand(system, source, "SET", KEY, "kept")
    system.world.run(10)
    replica.pause()
    source.kill()
    source.start()
    system.expect(lambda: source.is_ready, "the start")
    assert system.call(source, "DBSIZE") == 0
    assert str(system.call(source, *migrating)) == "CLUSTERDOWN The cluster is down"
    replica.resume()
    system.expect(lambda: system.call(replica, "GET", KEY) == b"kept", "the handover")
    demand(system, replica, *migrating)


@pytest.mark.parametrize("has_saved", [False, True])
def test_an_atomic_move_waits_until_a_restarted_source_knows_that_it_has_all_keys(simulate, has_saved):
    system = simulate(Deployment(shards=2, sentinels=0, mode="async", appendfsync=""))
    (source, replica), (target, _) = system.shards
    slot = key_slot(KEY.encode())
    demand(system, source, "SET", KEY, "kept")
    if has_saved:
        demand(system, source, "SAVE")
    system.world.run(10)
    replica.pause()
    source.kill()
    source.start()
    system.expect(lambda: source.is_ready, "the start")
    demand(system, source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target.state.myself.id)
    system.world.run(300)
    replica.resume()
    system.world.run(1000)
    assert system.call(target if has_saved else replica, "GET", KEY) == b"kept"
    assert not source.server.slot_exports
