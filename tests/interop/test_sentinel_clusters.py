"""Sentinels that monitor a whole cluster of redis-server."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clusters import RunningCluster, steady_cluster
from tests.support.processes import (
    HOST,
    ServerProcess,
    call,
    free_port,
    require_redis_server,
    start_sentinel,
    wait_until,
)

pytestmark = [pytest.mark.long, pytest.mark.interpreted]

DOWN_AFTER_MS = 1000


@contextlib.contextmanager
def watched(
    directory: Path, cluster: RunningCluster, down_after_ms: int = DOWN_AFTER_MS
) -> Iterator[list[ServerProcess]]:
    """Run three sentinels for `cluster`. Wait until each knows all shards, replicas and sentinels."""
    lines = [f"sentinel monitor-cluster c {HOST} {cluster.ports[-1]} 2"]
    lines.append(f"sentinel down-after-milliseconds c {down_after_ms}")
    with contextlib.ExitStack() as stack:
        sentinels = [stack.enter_context(start_sentinel(directory, *lines)) for _ in range(3)]
        for sentinel in sentinels:
            wait_until(lambda s=sentinel: knows_everything(s), 20, "the sentinels know everything")
        yield sentinels


def masters(sentinel: ServerProcess) -> dict[str, dict[str, str]]:
    """Return SENTINEL MASTERS by name."""
    shards = [[part.decode() for part in flat] for flat in sentinel.call("SENTINEL", "MASTERS")]
    return {flat[1]: dict(zip(flat[::2], flat[1::2], strict=True)) for flat in shards}


def knows_everything(sentinel: ServerProcess) -> bool:
    shards = masters(sentinel).values()
    counts = {(shard["num-slaves"], shard["num-other-sentinels"], shard["role-reported"]) for shard in shards}
    return len(shards) == 3 and counts == {("1", "2", "master")}


def ports(sentinel: ServerProcess) -> dict[str, int]:
    """Return the port of each shard's primary."""
    return {name: int(fields["port"]) for name, fields in masters(sentinel).items()}


def count_primaries(among: list[int]) -> int:
    """Return how many nodes at these ports are primaries, according to themselves."""
    return sum(call(port, "ROLE")[0] == b"master" for port in among)


@pytest.fixture
def cluster() -> Iterator[RunningCluster]:
    """A real redis-server cluster that leaves failovers to the sentinels."""
    require_redis_server()
    with steady_cluster("redis") as running:
        yield running


def test_every_shard_of_a_redis_cluster_is_monitored_and_failed_over(cluster, tmp_path, time_limit) -> None:
    with watched(tmp_path, cluster, down_after_ms=60_000) as sentinels:
        before = ports(sentinels[0])
        assert sorted(before) == ["c-00000000", "c-00001555", "c-00002aaa"]
        assert sorted(before.values()) == cluster.primary_ports()
        victim = before["c-00001555"]
        # The other shards must keep their primaries, also if these stall on a busy machine.
        for sentinel in sentinels:
            assert sentinel.call("SENTINEL", "SET", "c-00001555", "down-after-milliseconds", DOWN_AFTER_MS) == b"OK"
        survivors = [port for port in cluster.ports if port != victim]
        with time_limit(10):
            cluster.kill(victim)
            wait_until(lambda: count_primaries(survivors) == 3, 20, "a replica took over")
        for sentinel in sentinels:
            wait_until(lambda s=sentinel: ports(s)["c-00001555"] != victim, 10, "all sentinels know it")
        after = ports(sentinels[0])
        assert {name: after[name] for name in after if name != "c-00001555"} == {
            name: before[name] for name in before if name != "c-00001555"
        }
        assert any("refuses epoch" in sentinel.log() for sentinel in sentinels), "Redis knows no epoch in TAKEOVER"


@pytest.mark.release
def test_all_shards_fail_over_at_once(cluster: RunningCluster, tmp_path: Path) -> None:
    with watched(tmp_path, cluster) as sentinels:
        before = ports(sentinels[0])
        for port in before.values():
            cluster.kill(port)
        survivors = [port for port in cluster.ports if port not in before.values()]
        wait_until(lambda: count_primaries(survivors) == 3, 20, "a replica of each shard took over")
        for sentinel in sentinels:
            wait_until(lambda s=sentinel: set(ports(s).values()) == set(survivors), 20, "all sentinels know them")


@pytest.mark.release
def test_a_failover_by_an_operator_is_followed(cluster: RunningCluster, tmp_path: Path) -> None:
    with watched(tmp_path, cluster, down_after_ms=5000) as sentinels:
        name, old = sorted(ports(sentinels[0]).items())[0]
        new = cluster.replica_port(cluster.key_of(old))
        assert call(new, "CLUSTER", "FAILOVER") == b"OK"
        for sentinel in sentinels:
            wait_until(lambda s=sentinel: ports(s)[name] == new, 20, "the sentinels follow")
            assert "+try-failover" not in sentinel.log()


@pytest.mark.release
def test_a_restarted_sentinel_remembers_the_shards_and_needs_no_seed(cluster: RunningCluster, tmp_path: Path) -> None:
    seed = cluster.ports[-1]
    with watched(tmp_path, cluster) as sentinels:
        before = ports(sentinels[0])
        name, victim = next(
            (name, port) for name, port in before.items() if cluster.replica_port(cluster.key_of(port)) != seed
        )
        sentinels[0].kill()
        cluster.kill(seed)
        sentinels[0].start()
        assert ports(sentinels[0]) == before
        cluster.kill(victim)
        wait_until(lambda: ports(sentinels[0])[name] != victim, 20, "it takes part in the failover")


def test_an_unreachable_seed_does_no_harm(tmp_path: Path) -> None:
    with start_sentinel(tmp_path, f"sentinel monitor-cluster c {HOST} {free_port()} 1") as sentinel:
        assert sentinel.call("SENTINEL", "MASTERS") == []
        assert b"sentinel_clusters:c" in sentinel.call("INFO", "sentinel")
        assert sentinel.stop() == 0
