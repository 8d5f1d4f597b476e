"""One container is a whole cluster, for clients on this machine and in other containers."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest

from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT, examples, run_block, with_ports
from tests.support.processes import HOST, call, free_ports, require_redis_server, wait_until

pytestmark = pytest.mark.long

START, WRITE_AND_KILL = examples("docs/containers.md", "sh", "A whole cluster in one container")


@pytest.fixture(scope="module")
def port() -> int:
    return free_ports(6)


@pytest.fixture(scope="module")
def container(port: int) -> Iterator[str]:
    """A running container that is healthy. Its six nodes have the same ports inside and outside."""
    require_redis_server()
    require_docker()
    command = with_ports(START.strip(), {7000: port, 7005: port + 5}).replace("--name trivet", f"--name trivet-{port}")
    with healthy(run_block(f"{command} --port {port}", ROOT).strip()) as name:
        yield name


def healthy_container(*arguments: str) -> AbstractContextManager[str]:
    """Run a container with these arguments of `docker run`. Provide its ID when it is healthy."""
    require_docker()
    return healthy(docker("run", "--detach", *arguments))


@contextmanager
def healthy(name: str) -> Iterator[str]:
    """Wait until a container is healthy, and remove it at the end."""
    try:
        wait_until(lambda: state_of(name)["Health"]["Status"] == "healthy", 120.0, "the container is healthy")
        yield name
    finally:
        docker("rm", "--force", "--volumes", name)


def state_of(container: str) -> dict[str, dict[str, str]]:
    return dict(json.loads(docker("inspect", container))[0]["State"])


def test_clients_on_this_machine_follow_redirections(container: str, port: int) -> None:
    assert {entry[2][0] for entry in call(port, "CLUSTER", "SLOTS")} == {HOST.encode()}
    for number in range(10):
        command = ["redis-cli", "-c", "-p", str(port + number % 6), "set", f"key:{number}", "1"]
        assert subprocess.run(command, capture_output=True, text=True, check=True, timeout=20).stdout == "OK\n"


def test_the_nodes_keep_acknowledged_writes_by_default(container: str, port: int) -> None:
    assert b"sync_members:2" in call(port, "INFO", "replication")
    assert call(port, "CONFIG", "GET", "appendfsync") == [b"appendfsync", b"always"]


def test_clients_in_other_containers_follow_redirections(container: str, port: int) -> None:
    address = docker("inspect", "--format", "{{.NetworkSettings.IPAddress}}", container)
    script = f"for n in 0 1 2 3 4 5; do redis-cli -c -h {address} -p {port} set inside:$n 1; done"
    assert docker("run", "--rm", "--entrypoint", "sh", IMAGE, "-c", script).split() == ["OK"] * 6


def test_a_primary_in_the_container_can_be_killed(container: str, port: int) -> None:
    """The key `b` is on the first node, which the health check asks first."""
    commands = with_ports(WRITE_AND_KILL, {7000: port}).replace("exec trivet", f"exec {container}")
    written, killed = run_block(commands.replace("greeting", "b"), ROOT).split("\n", 1)
    assert written == "OK"
    assert f"killed node-{port}" in killed
    wait_until(lambda: writes(container, "b"), 60.0, "a replica takes over")
    wait_until(lambda: passes_health_check(container), 60.0, "the healed cluster is healthy")
    assert "started again: node-" in docker("exec", container, "trivet", "up", "--port", str(port))
    assert docker("exec", container, "trivet", "status")


@pytest.mark.release
def test_a_container_with_a_password_becomes_healthy() -> None:
    with healthy_container(IMAGE, "up", "--no-cluster", "--sentinels", "0", "--password", "two 'words") as name:
        assert "NOAUTH" in docker("exec", name, "redis-cli", "-p", "7000", "get", "key")
        for node in ("7001", "7000"):
            docker("exec", name, "trivet", "pause", node)
        assert not passes_health_check(name)


@pytest.mark.release
def test_redis_cli_and_the_tools_know_the_password_of_the_container() -> None:
    shape = ("--primaries", "1", "--replicas", "0", "--sentinels", "0")
    with healthy_container("--env", "TRIVET_PASSWORD=two 'words", IMAGE, "up", *shape) as name:
        assert docker("exec", name, "redis-cli", "-p", "7000", "set", "key", "1") == "OK"
        assert "NOAUTH" in docker("exec", "--env", "TRIVET_PASSWORD=", name, "redis-cli", "-p", "7000", "get", "key")
        assert "16384 of 16384 slots served" in docker("exec", name, "trivet", "top", "--once", "127.0.0.1:7000")


def passes_health_check(container: str) -> bool:
    return subprocess.run(["docker", "exec", container, "trivet-health"], check=False, timeout=60).returncode == 0


def writes(container: str, key: str) -> bool:
    command = ["docker", "exec", container, "trivet", "cli", "set", key, "2"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    return done.stdout == "OK\n"
