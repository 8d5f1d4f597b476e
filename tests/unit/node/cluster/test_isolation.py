"""`cluster-isolation-timeout`: a primary without the majority refuses writes before any node counts as failed."""

import pytest

from tests.support.cluster_machines import MachineCluster, MachineNode

pytestmark = pytest.mark.long

NODE_TIMEOUT_MS = 5000
ISOLATION_TIMEOUT_MS = 1000
SLOW_MS = 400


@pytest.fixture
def cluster() -> MachineCluster:
    cluster = MachineCluster(3, 1)
    cluster.options.node_timeout_ms = NODE_TIMEOUT_MS
    cluster.options.isolation_timeout_ms = ISOLATION_TIMEOUT_MS
    cluster.run(2 * NODE_TIMEOUT_MS)
    return cluster


def failing_nodes(node: MachineNode) -> list[str]:
    return [other.host for other in node.state.other_nodes() if other.is_failing()]


def test_an_isolated_primary_refuses_writes_soon(cluster: MachineCluster) -> None:
    primary = cluster.nodes[0]
    cluster.isolate(primary)
    took_ms = cluster.run_until(lambda: not primary.write(), NODE_TIMEOUT_MS)
    assert ISOLATION_TIMEOUT_MS // 2 <= took_ms <= 1.6 * ISOLATION_TIMEOUT_MS + 2
    cluster.run(ISOLATION_TIMEOUT_MS)
    assert not any(map(failing_nodes, cluster.nodes))
    assert cluster.all_healthy(primary), "the others serve their slots"


def test_it_continues_as_soon_as_the_majority_confirms_its_slots(cluster: MachineCluster) -> None:
    primary = cluster.nodes[0]
    cluster.isolate(primary)
    cluster.run_until(lambda: not primary.write(), NODE_TIMEOUT_MS)
    cluster.heal()
    assert cluster.run_until(primary.write, 2 * ISOLATION_TIMEOUT_MS) <= ISOLATION_TIMEOUT_MS


def test_a_primary_with_the_majority_continues(cluster: MachineCluster) -> None:
    first, second, third = cluster.nodes[:3]
    cluster.isolate(third)
    for _ in range(NODE_TIMEOUT_MS // 2):
        cluster.run(1)
        assert first.write()
        assert second.write()


def test_a_primary_that_others_answer_late_continues(cluster: MachineCluster) -> None:
    """On a busy machine an answer can take almost the whole time."""
    primary = cluster.nodes[0]
    for _ in range(5):
        cluster.isolate(primary)
        for _ in range(ISOLATION_TIMEOUT_MS - 10):
            cluster.run(1)
            assert primary.write()
        cluster.heal()
        cluster.run(ISOLATION_TIMEOUT_MS)


def test_a_primary_behind_a_slow_link_continues(cluster: MachineCluster) -> None:
    """An answer takes most of the time for it."""
    cluster.delays_ms = (SLOW_MS, SLOW_MS)
    for _ in range(2 * NODE_TIMEOUT_MS):
        cluster.run(1)
        assert cluster.nodes[0].write()


def test_without_the_setting_the_node_timeout_holds(cluster: MachineCluster) -> None:
    cluster.options.isolation_timeout_ms = 0
    cluster.run(NODE_TIMEOUT_MS)
    primary = cluster.nodes[0]
    cluster.isolate(primary)
    assert cluster.run_until(lambda: not primary.write(), 2 * NODE_TIMEOUT_MS) >= NODE_TIMEOUT_MS // 2
