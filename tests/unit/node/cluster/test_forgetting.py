"""`cluster-forget-failed-after`: nodes that have been failed for long are forgotten."""

import pytest

from tests.support.cluster_machines import NODE_TIMEOUT_MS, MachineCluster, MachineNode

AFTER_MS = 20_000


@pytest.fixture
def cluster() -> MachineCluster:
    """Three primaries with one replica each, which forget failed nodes after 20 seconds."""
    cluster = MachineCluster(3, 1, no_failover=False)
    cluster.options.forget_failed_after_ms = AFTER_MS
    return cluster


def knows(cluster: MachineCluster, node: MachineNode) -> list[bool]:
    """Return whether each of the other nodes that run knows `node`."""
    return [node.state.myself.id in other.state.nodes for other in cluster.nodes if other is not node and other.is_up]


@pytest.mark.long
def test_a_failed_replica_is_forgotten_everywhere(cluster: MachineCluster) -> None:
    replica = cluster.nodes[3]
    replica.crash()
    cluster.run(AFTER_MS)
    assert all(knows(cluster, replica))
    cluster.run(3 * NODE_TIMEOUT_MS)
    assert not any(knows(cluster, replica))
    cluster.run(60_000 + AFTER_MS)
    assert not any(knows(cluster, replica))
    assert {len(node.state.nodes) for node in cluster.nodes if node.is_up} == {5}


def test_a_failed_primary_with_slots_is_kept(cluster: MachineCluster) -> None:
    primary, replica = cluster.nodes[0], cluster.nodes[3]
    replica.crash()
    primary.crash()
    cluster.run(2 * AFTER_MS)
    assert all(knows(cluster, primary))


@pytest.mark.long
def test_a_forgotten_primary_that_returns_follows_its_successor(
    cluster: MachineCluster,
) -> None:
    old, new = cluster.nodes[0], cluster.nodes[3]
    old.crash()
    cluster.run(AFTER_MS + 5 * NODE_TIMEOUT_MS)
    assert new.is_serving
    assert not any(knows(cluster, old))
    old.restart()
    cluster.run_until(lambda: old.followed == new.host, 10 * NODE_TIMEOUT_MS)
    cluster.run(60_000)
    assert not any(knows(cluster, old))
    cluster.meet(new, old)
    cluster.run_until(lambda: all(knows(cluster, old)), 1000)


@pytest.mark.long
def test_nodes_are_kept_by_default() -> None:
    cluster = MachineCluster(3, 1)
    cluster.nodes[3].crash()
    cluster.run(5 * AFTER_MS)
    assert all(knows(cluster, cluster.nodes[3]))
