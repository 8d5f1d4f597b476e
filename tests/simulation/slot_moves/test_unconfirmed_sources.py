"""A primary whose replica may have newer data begins no move of a slot."""

from tests.simulation.operating import KEY, demand
from trivet_deploy.selftest.system import Deployment
from trivet_wire.slots import key_slot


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
