"""`trivet cluster check` with real faults, on Trivet and on Redis."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests.support.clusters import RunningCluster, kit_cluster
from tests.support.processes import (
    HOST,
    ServerProcess,
    call,
    free_port,
    start_redis_sentinel,
    wait_until,
)
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.cli.cluster import cluster as cluster_command
from trivet_deploy.cli.top import top


def check(port: int, *arguments: str) -> Result:
    return CliRunner().invoke(cluster_command, ["check", f"{HOST}:{port}", *arguments], catch_exceptions=False)


def wait_for(port: int, status: int, *rules: str) -> None:
    """Wait until the check finds exactly these rules, apart from those that hold for all servers of tests."""

    def is_found() -> bool:
        result = check(port, "--json", "--ignore", "one-host", "--ignore", "no-persistence")
        found = {finding["rule"] for finding in json.loads(result.stdout)["findings"]}
        return (result.exit_code, found) == (status, set(rules))

    wait_until(is_found, 40, f"the check finds {rules}")


@pytest.fixture(params=["trivet", pytest.param("redis", marks=pytest.mark.release)])
def cluster(request: pytest.FixtureRequest) -> Iterator[RunningCluster]:
    if request.param == "redis":
        with kit_cluster("redis", 10_000) as running:
            yield running
    else:
        with LocalCluster(down_after_ms=10_000) as local:
            running = RunningCluster("trivet", [node.port for node in local.nodes], local)
            wait_until(running.is_whole, 40, "the cluster is whole")
            yield running


@pytest.mark.long
def test_faults_of_a_cluster(cluster: RunningCluster) -> None:
    primary, replica, other = cluster.primary_port(b"a"), cluster.replica_port(b"a"), cluster.primary_port(b"b")
    wait_for(replica, 0)
    call(primary, "CLUSTER", "SETSLOT", call(primary, "CLUSTER", "KEYSLOT", "a"), "MIGRATING", cluster.node_id(other))
    call(primary, "CONFIG", "SET", "maxmemory", 1)
    wait_for(other, 1, "open-slots", "memory", "settings")
    cluster.kill(replica)
    wait_for(other, 1, "open-slots", "memory", "server-down", "no-replica")
    assert (
        f"warning no-replica: primary {HOST}:{primary} has no replica that is in sync\n  Start" in check(other).stdout
    )
    # No file can replace a directory.
    snapshot = Path(*(call(primary, "CONFIG", "GET", name)[1].decode() for name in ("dir", "dbfilename")))
    snapshot.unlink(missing_ok=True)
    snapshot.mkdir()
    call(primary, "BGSAVE", "SCHEDULE")
    wait_for(other, 2, "open-slots", "memory", "server-down", "no-replica", "disk")
    cluster.kill(primary)
    assert "critical no-primary: no primary serves the slots" in check(other).stdout


@pytest.mark.long
def test_sentinels_report_a_failover_and_lose_their_quorum() -> None:
    with LocalSentinels(replicas=1, sentinels=3, down_after_ms=10_000) as servers:
        first, *others = (port for _, port in servers.sentinels)
        wait_for(first, 0)
        old = servers.primary
        new = servers.failover()
        row = f"UTC {HOST}:{old.port} {HOST}:{new.port}"
        wait_until(lambda: row in CliRunner().invoke(top, [f"{HOST}:{first}"]).stdout, 40, "top shows the failover")
        for port in others:
            servers.kill(port)
        result = check(first)
        assert result.exit_code == 2
        assert "needs the votes of 2 sentinels, and can get 1" in result.stdout


def test_a_sentinel_of_redis_and_a_user_without_config(own_redis_server: ServerProcess, tmp_path: Path) -> None:
    own_redis_server.call("ACL", "SETUSER", "default", "-config")
    with start_redis_sentinel(tmp_path, f"sentinel monitor main {HOST} {own_redis_server.port} 2") as sentinel:
        wait_for(sentinel.port, 2, "no-quorum", "no-replica", "unchecked")


def test_without_a_server_the_status_is_unknown() -> None:
    result = check(free_port(), "--json")
    assert (result.exit_code, json.loads(result.stdout)["status"]) == (3, "unknown")
    assert "nothing was checked" in result.stderr


def test_a_node_that_requires_no_secret_has_an_open_bus() -> None:
    with LocalCluster(primaries=1, replicas=0, password="hidden") as local:
        (server,) = local.servers
        for secret, required, is_open in (("", "yes", False), ("", "no", True), ("hidden", "no", True)):
            server.call("CONFIG", "SET", "cluster-secret", secret, "cluster-secret-required", required)
            output = check(server.address.port, "--password", "hidden").output
            assert ("warning open-bus" in output) == is_open
            assert "hidden" not in output
