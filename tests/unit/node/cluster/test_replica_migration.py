"""Replica migration: orphaned primaries get a replica of a primary that has several."""

from functools import partial

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode, cluster_options
from trivet_node.cluster import administration
from trivet_wire.places import HOST_ID, ZONE

pytestmark = pytest.mark.long

# The delay of five seconds, and the time until a failure is noticed.
MIGRATES_MS = 5000 + 3 * NODE_TIMEOUT_MS


@pytest.fixture
def cluster() -> MachineCluster:
    """Three primaries with two replicas each."""
    return MachineCluster(3, 2, no_failover=False)


def replicas_of(cluster: MachineCluster, primary: MachineNode) -> list[MachineNode]:
    return [node for node in cluster.nodes if node.is_running and node.followed == primary.host]


def test_an_orphaned_primary_gets_one_replica(cluster: MachineCluster) -> None:
    orphan = cluster.nodes[0]
    for replica in replicas_of(cluster, orphan):
        replica.crash()
    cluster.run(4000)
    assert replicas_of(cluster, orphan) == []
    cluster.run_until(lambda: len(replicas_of(cluster, orphan)) == 1, MIGRATES_MS)
    cluster.run(3 * MIGRATES_MS)
    assert sorted(len(replicas_of(cluster, node)) for node in cluster.nodes[:3]) == [1, 1, 2]


def test_a_promoted_replica_without_replicas_gets_one(cluster: MachineCluster) -> None:
    primary, heir, other = cluster.nodes[0], cluster.nodes[3], cluster.nodes[6]
    other.crash()
    cluster.run(2 * NODE_TIMEOUT_MS)
    primary.crash()
    cluster.run_until(lambda: heir.is_serving, 10_000)
    cluster.run_until(lambda: len(replicas_of(cluster, heir)) == 1, MIGRATES_MS)


@pytest.mark.parametrize(("allowed", "barrier"), [(False, 1), (True, 2)])
def test_settings_keep_the_replicas(cluster: MachineCluster, allowed: bool, barrier: int) -> None:
    cluster.options.allow_replica_migration = allowed
    cluster.options.migration_barrier = barrier
    orphan = cluster.nodes[0]
    for replica in replicas_of(cluster, orphan):
        replica.crash()
    cluster.run(3 * MIGRATES_MS)
    assert replicas_of(cluster, orphan) == []


def test_a_primary_stays_alone_if_the_operator_takes_its_replicas_away(cluster: MachineCluster) -> None:
    lonely, other = cluster.nodes[:2]
    for replica in replicas_of(cluster, lonely):
        replica.command(lambda state: administration.replicate(state, other.state.myself.id, False))
    cluster.run(3 * MIGRATES_MS)
    assert replicas_of(cluster, lonely) == []
    assert len(replicas_of(cluster, other)) == 4


@pytest.mark.parametrize("field", [HOST_ID, ZONE])
@pytest.mark.parametrize("apart", [4, 5, 7, 8])
def test_the_replica_that_moves_is_apart_from_the_orphan(cluster: MachineCluster, field: str, apart: int) -> None:
    orphan = cluster.nodes[0]
    # The other two primaries are apart from all replicas.
    for number, node in enumerate(cluster.nodes):
        node.options = cluster_options(NODE_TIMEOUT_MS, replica_no_failover=False)
        node.options.metadata[field] = str(number) if number in (1, 2, apart) else "with-the-orphan"
        node.command(partial(administration.apply_options, options=node.options))
    for replica in replicas_of(cluster, orphan):
        replica.crash()
    cluster.run(3 * MIGRATES_MS)
    assert replicas_of(cluster, orphan) == [cluster.nodes[apart]]
