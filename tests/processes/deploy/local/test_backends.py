"""The local servers and their faults work with Redis and Valkey as with Trivet."""

from pathlib import Path

import pytest
import redis

from tests.support.processes import call, require_redis_server, wait_until
from tests.support.tools import newer_server
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.servers.supervisor.programs import COMMAND, Program

pytestmark = pytest.mark.long

ALL = ["redis-server", "redis-8", "valkey"]


def program(name: str) -> str | Path:
    require_redis_server()
    return name if name in ("trivet", "redis-server") else newer_server(name)


@pytest.mark.parametrize("name", ALL)
def test_a_server_keeps_its_data_over_a_crash(name: str) -> None:
    with LocalServer(server=program(name), password="a b") as server:
        with redis.Redis.from_url(server.url) as client:
            assert "trivet_build" not in client.info()
            client.set("cart", "tea")
        with server.killed(server.port):
            assert server.nodes[0].state == "dead"
        with redis.Redis.from_url(server.url) as client:
            assert client.get("cart") == b"tea"


@pytest.mark.parametrize("name", ["valkey", pytest.param("redis-8", marks=pytest.mark.release)])
def test_a_cluster_replaces_a_killed_primary(name: str) -> None:
    with LocalCluster(server=program(name)) as cluster:
        with cluster.primary_killed("cart") as old:
            wait_until(lambda: cluster.primary_of("cart").port != old.port, 60, "there is a new primary")
        assert [node.port for node in cluster.replicas_of("cart")] == [old.port]
        assert cluster.failover("cart").port == old.port


@pytest.mark.release
@pytest.mark.parametrize("name", ["valkey", "redis-8"])
def test_a_sentinel_replaces_a_killed_primary(name: str) -> None:
    with LocalSentinels(sentinels=1, server=program(name)) as servers:
        with servers.primary_killed() as old:
            wait_until(lambda: servers.primary.port != old.port, 60, "there is a new primary")
        assert call(old.port, "ROLE")[0] == b"slave"


@pytest.mark.parametrize("name", ["trivet", "redis-server"])
@pytest.mark.linux("a full disk")
def test_restore_ends_a_full_disk(name: str) -> None:
    with LocalServer(server=program(name)) as server:
        server.fill_disk(server.port)
        assert call(server.port, "SAVE") != b"OK"
        server.restore()
        assert call(server.port, "SAVE") == b"OK"


@pytest.mark.parametrize(
    ("version", "message"), [("Redis server v=6.2.1", "install 7.0 or later"), ("tea", "neither redis-server nor")]
)
def test_other_programs_are_refused(version: str, message: str, tmp_path: Path) -> None:
    path = tmp_path / "server"
    with pytest.raises(LocalServerError, match="is not installed"):
        LocalServer(server=path)
    path.write_text(f"#!/bin/sh\necho {version}\n")
    path.chmod(0o755)
    with pytest.raises(LocalServerError, match=message):
        LocalServer(server=path)


def test_only_the_sentinels_of_trivet_watch_a_cluster() -> None:
    with pytest.raises(LocalServerError, match="use sentinels=0"):
        LocalCluster(sentinels=3, server=program("redis-server"))


def test_the_supervisor_runs_commands_and_keeps_their_exit_status(tmp_path: Path) -> None:
    log = tmp_path / "log"
    shell = Program("shell", COMMAND, ("sh", "-c", "echo $DRINK > cup; exit 7"), log, tmp_path, {"DRINK": "tea"})
    child = supervisor().spawn(shell)
    assert supervisor().spawn(Program("missing", COMMAND, (str(tmp_path / "missing"),), log)).wait(30) == 1
    assert "cannot run" in log.read_text()
    assert child.wait(30) == 7
    assert (tmp_path / "cup").read_text() == "tea\n"
