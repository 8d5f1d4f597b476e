"""Nodes return after a power failure. What was not synced to disk is lost, but replicas have it."""

import pytest

from tests.simulation.failover_rules import NODE_TIMEOUT_MS, Witness, voting_cluster

pytestmark = pytest.mark.long


def with_unsynced_writes(simulate, appendfsync="no", **settings):
    """Return a system and its witness. The disks have only the older half of the writes; without a log, none."""
    system = simulate(voting_cluster(3, 2, appendfsync, save="", **settings))
    witness = Witness(system)
    system.world.run(500)
    for node in system.nodes:
        node.storage.sync_all()
    system.world.run(500)
    return system, witness


def return_after_power_failure(system, primary):
    """Start a primary again before the others regard it as failed."""
    primary.lose_power(loses_all_unsynced=True)
    system.world.run(20)
    primary.start()


@pytest.mark.parametrize(("appendfsync", "no_failover"), [("no", "no"), ("no", "yes"), ("", "no")])
def test_a_replica_with_newer_data_takes_over(simulate, appendfsync, no_failover):
    system, witness = with_unsynced_writes(simulate, appendfsync, **{"cluster-replica-no-failover": no_failover})
    primary = system.nodes[0]
    return_after_power_failure(system, primary)
    witness.settle()
    assert not primary.is_primary


def test_a_new_node_keeps_its_id(simulate):
    system = simulate(voting_cluster(), is_formed=False)
    node, ids = system.nodes[0], set()
    for _ in range(2):
        node.start()
        ids.add(system.call(node, "CLUSTER", "MYID").decode())
        node.lose_power(loses_all_unsynced=True)
    assert len(ids) == 1


def test_a_former_primary_takes_over_again_when_its_successor_loses_its_data(simulate):
    system, witness = with_unsynced_writes(simulate)
    former, successor = system.shards[1]
    assert system.call(successor, "CLUSTER", "FAILOVER") == b"OK"
    system.expect(lambda: not former.is_primary, "the manual failover", 1000)
    return_after_power_failure(system, successor)
    witness.settle()
    assert former.is_primary


@pytest.mark.release
@pytest.mark.parametrize("has_same_history", [True, False])
def test_a_replica_that_has_restarted_takes_over_if_its_data_continue(simulate, has_same_history):
    system, witness = with_unsynced_writes(simulate)
    primary, *replicas = system.shards[0]
    primary.lose_power(loses_all_unsynced=True)
    system.world.run(10)
    for replica in replicas:
        replica.kill()
        replica.start()
    system.world.run(NODE_TIMEOUT_MS)
    for replica in replicas:
        assert not replica.state.myself.is_synced
        if not has_same_history:
            replica.server.replication.history.start_new(b"f" * 40)
    primary.start()
    witness.settle(may_lose=lambda write: write.node is primary and not has_same_history)
    assert primary.is_primary != has_same_history
