"""Links between the nodes of a local cluster can be cut and slowed down. Clients still reach all nodes."""

import time
from types import SimpleNamespace

import pytest
import redis

from tests.support.forms import IN_PROCESS, always_on_processes, only_in_process
from tests.support.processes import wait_until
from trivet_deploy import LocalCluster, LocalSentinels, Node
from trivet_deploy.faults import links

pytestmark = pytest.mark.long


@pytest.fixture
def cluster(clean_group, form) -> LocalCluster:
    return clean_group(LocalCluster, server=form)


def direct_client(node: Node) -> redis.Redis:
    """Return a client with one connection to a node. It does not follow redirections."""
    return redis.Redis(port=node.port, single_connection_client=True)


def is_up(node: Node) -> bool:
    with direct_client(node) as client:
        return client.cluster("INFO")["cluster_state"] == "ok"


def test_a_primary_without_majority_is_replaced(cluster: LocalCluster) -> None:
    old = cluster.primary_of("cart:1")
    with direct_client(old) as minority:
        minority.set("cart:1", "tea")
        assert minority.wait(1, 20_000) == 1
        with cluster.partitioned(old):
            wait_until(lambda: cluster.primary_of("cart:1").port != old.port, 20.0, "there is a new primary")
            wait_until(lambda: not is_up(old) and is_up(cluster.primary_of("cart:1")), 20.0, "both sides have noticed")
            with pytest.raises(redis.ResponseError, match="The cluster is down"):
                minority.set("cart:1", "lost")
            with direct_client(cluster.primary_of("cart:1")) as majority:
                majority.append("cart:1", ", milk")
    assert [node.port for node in cluster.replicas_of("cart:1")] == [old.port]
    with direct_client(cluster.primary_of("cart:1")) as client:
        assert client.get("cart:1") == b"tea, milk"


@always_on_processes
def test_a_replica_catches_up_after_a_partition(cluster: LocalCluster) -> None:
    primary, replica = cluster.primary_of("cart:1"), cluster.replicas_of("cart:1")[0]
    with direct_client(primary) as client:
        cluster.partition([replica], from_nodes=[primary.port])
        client.set("cart:1", "tea")
        assert client.wait(1, 200) == 0
        cluster.heal()
        assert client.wait(1, 20_000) == 1


def test_a_slow_link_delays_both_directions(cluster: LocalCluster) -> None:
    with direct_client(cluster.primary_of("cart:1")) as client:
        cluster.slow_down(cluster.replicas_of("cart:1"), 100)
        start = time.monotonic()
        client.set("cart:1", "tea")
        assert client.wait(1, 20_000) == 1
        assert time.monotonic() - start >= 0.19
    cluster.restore()


def test_a_restarted_node_can_be_cut_off_again(cluster: LocalCluster) -> None:
    node = cluster.primary_of("cart:1")
    cluster.restart(node)
    cluster.wait_healthy()
    with cluster.partitioned(node):
        wait_until(lambda: cluster.primary_of("cart:1").port != node.port, 20.0, "there is a new primary")


@only_in_process
def test_sentinels_replace_a_separated_primary_of_a_cluster(form) -> None:
    with LocalCluster(server=form, sentinels=3) as watched:
        old = watched.primary_of("cart:1")
        with watched.partitioned(old):
            wait_until(lambda: watched.primary_of("cart:1").port != old.port, 30.0, "there is a new primary")
        assert [node.port for node in watched.replicas_of("cart:1")] == [old.port]


@pytest.mark.parametrize(
    "server",
    [*IN_PROCESS, pytest.param("redis-server", marks=[pytest.mark.release, pytest.mark.needs("redis-server")])],
)
def test_writes_to_a_primary_that_sentinels_cannot_reach_are_lost(server: str) -> None:
    with LocalSentinels(server=server) as group:
        old = group.primary
        with direct_client(old) as minority, group.partitioned(old):
            # Each split vote costs the sentinels of Redis 20 seconds.
            wait_until(lambda: group.primary.port != old.port, 80.0, "there is a new primary")
            assert minority.set("cart:1", "lost")
        with direct_client(old) as client:
            assert client.get("cart:1") is None


def test_links_are_told_apart_on_a_system_with_one_loopback_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(links, "linux", SimpleNamespace(IS_PORTABLE=True))
    if not links.is_available():
        pytest.skip("needs ::1")
    with LocalCluster(primaries=1, down_after_ms=20_000) as small:
        test_a_replica_catches_up_after_a_partition(small)
