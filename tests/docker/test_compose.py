"""docker-compose.yml: six nodes and three sentinels on their published ports, with failures and recovery.

The commands of docs/containers.md run in a directory with a copy of the file. Its Dockerfile only labels the tests'
image: test_compose_build.py runs the real one.
Most requests come from redis-cli, on this machine and in containers of the network.
"""

import json
import re
import select
import shlex
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.amount import scaled
from tests.support.containers import IMAGE, docker, require_docker
from tests.support.manual import ROOT, examples, run_block
from tests.support.processes import HOST, call, read_replies, require_redis_server, wait_until
from tests.support.undo import compose_commands, with_last_entry
from trivet_client import ConnectionLost
from trivet_client.sync import ClusterClient
from trivet_deploy.model.info import pairs
from trivet_deploy.servers.backends.compose import compose_command
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

PROJECT = "trivet-test"
OWN_IMAGE = "trivet-test:compose"
NODE_PORTS = range(7001, 7007)
SENTINEL_PORTS = range(26379, 26382)
MORE = ("--profile", "more")


class Clone:
    """The directory in which a reader runs Compose. Its name is that of the project."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._compose = shlex.join(compose_command())
        (directory / "deploy/image").mkdir(parents=True)
        shutil.copy(ROOT / "docker-compose.yml", directory)
        self.set_version("first")

    def set_version(self, version: str) -> None:
        (self.directory / "deploy/image/Dockerfile").write_text(f"FROM {IMAGE}\nLABEL version={version}\n")

    def run(self, commands: str, *, check: bool = True) -> str:
        """Run a block of the page, and return its output."""
        commands = commands.replace("docker compose ", f"{self._compose} ")
        # This builder needs no plugin.
        return run_block(commands, self.directory, check=check, DOCKER_BUILDKIT=0, TRIVET_IMAGE=OWN_IMAGE)

    def compose(self, *arguments: str) -> str:
        return self.run(shlex.join(["docker", "compose", *arguments]))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clone]:
    require_docker()
    require_redis_server()
    clone = Clone(tmp_path_factory.mktemp("compose") / PROJECT)
    build, start = examples("docs/containers.md", "sh", "The image", "Start a cluster with Compose")
    [remove] = examples("docs/containers.md", "sh", "Remove the cluster")
    clear = (*MORE, "down", "--volumes", "--remove-orphans", "--timeout", "2")
    clone.compose(*clear)
    docker("rmi", "--force", OWN_IMAGE)
    try:
        output = clone.run(start)
        assert (output.count("LABEL version"), "Pulling" in output) == (1, False), output
        clone.run(build)
        assert "a cluster of 6 nodes, 3 of them primaries, is ready" in clone.compose("logs", "form")
        assert from_host("-c", "-p", "7001", "get", "greeting") == "hello"
        wait_until(is_whole, 60.0, "the cluster is whole")
        yield clone
    finally:
        # pytest prints this if the test fails.
        sys.stdout.write(clone.compose("logs", "--tail", "20"))
        # Otherwise primaries would wait for replicas that have stopped.
        clone.compose(*MORE, "stop", "--timeout", "2")
        clone.run(remove, check=False)
        left = docker("volume", "ls", "--quiet", f"--filter=label=com.docker.compose.project={PROJECT}")
        clone.compose(*clear)
        subprocess.run(["docker", "rmi", OWN_IMAGE], capture_output=True, check=False)
    assert left == ""


def is_ready(port: int) -> bool:
    try:
        return b"cluster_state:ok" in call(port, "CLUSTER", "INFO")
    except (OSError, TypeError):
        return False


def watches_all(port: int) -> bool:
    try:
        masters = [dict(zip(each[::2], each[1::2], strict=True)) for each in call(port, "SENTINEL", "MASTERS")]
    except OSError:
        return False
    return len(masters) == 3 and all(
        (each[b"num-slaves"], each[b"num-other-sentinels"]) == (b"1", b"2") for each in masters
    )


def from_host(*arguments: str) -> str:
    done = subprocess.run(["redis-cli", *arguments], capture_output=True, text=True, check=True, timeout=20)
    return done.stdout.strip()


def from_inside(*arguments: str) -> str:
    """Run redis-cli in another container of the network."""
    network = ["--network", f"{PROJECT}_default", "--entrypoint", "redis-cli"]
    command = ["docker", "run", "--rm", *network, IMAGE, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.strip()


def test_all_containers_become_healthy(cluster: Clone) -> None:
    containers = ["docker", "ps", "--filter", f"label=com.docker.compose.project={PROJECT}", "--format", "{{.Status}}"]

    def are_healthy() -> bool:
        states = subprocess.run(containers, capture_output=True, text=True, check=True).stdout.splitlines()
        return len(states) == len(NODE_PORTS) + len(SENTINEL_PORTS) + 1 and all(
            "(healthy)" in state for state in states
        )

    wait_until(are_healthy, 60.0, "all containers are healthy")


def test_the_nodes_keep_acknowledged_writes_by_default(cluster: Clone) -> None:
    for port in NODE_PORTS:
        assert b"sync_is_member:1" in call(port, "INFO", "replication")
        assert call(port, "CONFIG", "GET", "appendfsync") == [b"appendfsync", b"always"]


def test_clients_on_this_machine_follow_redirections(cluster: Clone) -> None:
    for number in range(30):
        port = str(NODE_PORTS[number % 6])
        assert from_host("-c", "-p", port, "set", f"host:{number}", str(number)) == "OK"
    for port in NODE_PORTS:
        assert [from_host("-c", "-p", str(port), "get", f"host:{number}") for number in range(5)] == list("01234")


def test_clients_in_the_network_follow_redirections(cluster: Clone) -> None:
    for number in range(6):
        host = f"node-{1 + number}"
        assert from_inside("-c", "-h", host, "set", f"inside:{number}", str(number)) == "OK"
        assert from_host("-c", "-p", "7001", "get", f"inside:{number}") == str(number)


def test_sentinels_name_primaries_that_their_client_can_reach(cluster: Clone) -> None:
    names = [each[1].decode() for each in call(SENTINEL_PORTS[0], "SENTINEL", "MASTERS")]
    for name in names:
        for port in SENTINEL_PORTS:
            host, told_port = from_host("-p", str(port), "sentinel", "get-master-addr-by-name", name).split()
            assert host == HOST
            assert from_host("-p", told_port, "role").startswith("master")
        inside = from_inside("-h", "sentinel-2", "-p", "26379", "sentinel", "get-master-addr-by-name", name)
        assert from_inside("-h", *_host_and_port(inside), "role").startswith("master")


def _host_and_port(text: str) -> tuple[str, str, str]:
    host, port = text.split()
    return host, "-p", port


def trivet(*arguments: str | Path) -> str:
    """Run a tool on this machine. It must succeed, and reach the sentinels."""
    command = [sys.executable, "-m", "trivet_deploy.cli", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "may not watch" not in done.stdout + done.stderr
    return done.stdout


@pytest.mark.release
def test_the_tools_work_from_this_machine_as_from_inside(cluster: Clone, tmp_path: Path) -> None:
    check = ("cluster", "check", "--ignore", "one-host")
    healthy = "no problems (nodes: 6, sentinels: 3)\nhistory ("
    assert cluster.compose("exec", "-T", "node-1", "trivet", *check, "node-1:6379").startswith(healthy)
    assert trivet(*check, "127.0.0.1:7001").startswith(healthy)
    assert trivet(*check, "127.0.0.1:26379").startswith(healthy)
    assert "no answer" not in trivet("top", "--once", "127.0.0.1:7001")
    assert from_host("-c", "-p", "7001", "set", "saved", "before") == "OK"
    trivet("backup", "127.0.0.1:7001", tmp_path / "backup")
    assert from_host("-c", "-p", "7001", "set", "saved", "after") == "OK"
    trivet("restore", "--replace", tmp_path / "backup", "127.0.0.1:7002")
    assert from_host("-c", "-p", "7001", "get", "saved") == "before"


def test_a_flush_is_undone_in_two_commands(cluster: Clone) -> None:
    find, undo = compose_commands()
    with ClusterClient([(HOST, NODE_PORTS[0])], retry_timeout_s=60) as client:
        client.mset_nonatomic(dict.fromkeys("abc", "before"))
        for port in [each for each in NODE_PORTS if role(each).startswith("master")]:
            assert call(port, "FLUSHALL") == b"OK"
        client.set("a", "after")
        assert client.mget(*"abc") == [b"after", None, None]
        cluster.run(with_last_entry(undo, cluster.run(find)))
        assert client.mget(*"abc") == [b"after", b"before", b"before"]


def test_a_primary_whose_container_is_killed_is_replaced(cluster: Clone) -> None:
    key = "the key whose primary dies"
    assert from_host("-c", "-p", "7001", "set", key, "before") == "OK"
    assert from_host("-c", "-p", "7001", "wait", "0", "100") is not None
    service, survivor = primary_of(key)
    cluster.compose("kill", "-s", "SIGKILL", service)
    try:
        wait_until(lambda: try_set(survivor, key, "after"), 60.0, "the slot takes writes again")
        live = [port for port in NODE_PORTS if port != 7000 + int(service[-1])]
        wait_until(
            lambda: all(b"cluster_slots_ok:16384" in call(port, "CLUSTER", "INFO") for port in live),
            60.0,
            "the other nodes know the successor",
        )
        assert from_inside("-c", "-h", f"node-{survivor - 7000}", "get", key) == "after"
    finally:
        cluster.compose("start", service)
    # It returns as a replica, perhaps with another IP address, and the cluster is complete again.
    wait_until(lambda: "slave" in role(7000 + int(service[-1])), 60.0, f"{service} follows its successor")
    wait_until(is_whole, 120.0, "the cluster is whole")


def primary_of(key: str) -> tuple[str, int]:
    """Return the service that serves `key`, and the port of another node."""
    slot = int(from_host("-p", "7001", "cluster", "keyslot", key))
    for first, last, primary, *_ in call(7001, "CLUSTER", "SLOTS"):
        if first <= slot <= last:
            port = int(primary[1])
            return f"node-{port - 7000}", next(other for other in NODE_PORTS if other != port)
    raise AssertionError(f"no node serves slot {slot}")


def try_set(port: int, key: str, value: str) -> bool:
    done = subprocess.run(
        ["redis-cli", "-c", "-p", str(port), "set", key, value], capture_output=True, text=True, check=False, timeout=20
    )
    return done.stdout.strip() == "OK"


def role(port: int) -> str:
    try:
        return from_host("-p", str(port), "role")
    except subprocess.CalledProcessError:
        return ""


@pytest.mark.release
def test_kills_with_immediate_restart_lose_nothing_that_reached_a_replica(cluster: Clone) -> None:
    written: list[bytes] = []
    for _ in range(scaled(1)):
        service, survivor = primary_of("{kills}")
        new = [b"%d" % number for number in range(len(written), len(written) + 100)]
        with socket.create_connection((HOST, 7000 + int(service[-1])), 20) as connection:
            requests = [*[("SET", b"{kills}:" + number, number) for number in new], ("WAIT", 1, 10_000)]
            connection.sendall(b"".join(map(encode_request, requests)))
            assert read_replies(connection, len(requests)) == [b"OK"] * len(new) + [1]
        written += new
        cluster.compose("kill", "-s", "SIGKILL", service)
        cluster.compose("start", service)
        wait_until(lambda: try_set(survivor, "{kills}", "after"), 60.0, "the slot takes writes again")  # noqa: B023
        wait_until(is_whole, 120.0, "the cluster is whole")
        keys = ["{kills}:" + number.decode() for number in written]
        assert from_host("-c", "-p", str(survivor), "mget", *keys).encode().split() == written
        wait_until(lambda: all(map(has_replica, call(survivor, "CLUSTER", "SLOTS"))), 60.0, "replicas")  # noqa: B023


def has_replica(slot_range: list[Any]) -> bool:
    """Return whether the primary of a range of CLUSTER SLOTS has a replica with all data."""
    port = int(slot_range[2][1])
    return b"state=online" in call(port, "INFO", "replication")


def container_of(service: str, *options: str) -> str:
    label = "--filter=label=com.docker.compose"
    return docker("ps", "--quiet", *options, f"{label}.project={PROJECT}", f"{label}.service={service}")


def is_whole() -> bool:
    """Return whether all servers are ready, all replicas are in sync, and no failure or failover is going on."""
    return (
        all(map(is_ready, NODE_PORTS))
        and sum(b"master_link_status:up" in call(port, "INFO", "replication") for port in NODE_PORTS) == 3
        and not any(re.search(rb",fail\b|disconnected", call(port, "CLUSTER", "NODES")) for port in NODE_PORTS)
        and all(map(watches_all, SENTINEL_PORTS))
        and not any(map(doubts_a_primary, SENTINEL_PORTS))
        and len(set(map(primary_ids, NODE_PORTS))) == 1
    )


def doubts_a_primary(port: int) -> bool:
    return any(re.search("down|failover", pairs(each)["flags"]) for each in call(port, "SENTINEL", "MASTERS"))


def primary_ids(port: int) -> frozenset[bytes]:
    return frozenset(line.split()[0] for line in call(port, "CLUSTER", "NODES").splitlines() if b"master" in line)


def test_a_primary_whose_volume_was_deleted_returns_as_a_replica(cluster: Clone) -> None:
    [commands] = examples("docs/containers.md", "sh", "Replace a node")
    key = "the key whose primary is emptied"
    service, survivor = primary_of(key)
    assert from_host("-c", "-p", "7001", "set", key, "kept") == "OK"
    cluster.run(commands.replace("node-1", service))
    wait_for_form()
    wait_until(is_whole, 60.0, "the cluster is whole")
    assert role(7000 + int(service[-1])).startswith("slave")
    assert len({role(port).split()[1] for port in NODE_PORTS if role(port).startswith("slave")}) == 3
    assert from_host("-c", "-p", str(survivor), "get", key) == "kept"
    assert all(b"cluster_known_nodes:6" in call(port, "CLUSTER", "INFO") for port in NODE_PORTS)


@pytest.mark.release
def test_a_primary_that_restarts_with_an_empty_volume_is_replaced_without_form(cluster: Clone) -> None:
    key = "the key whose primary restarts empty"
    service, survivor = primary_of(key)
    with socket.create_connection((HOST, 7000 + int(service[-1])), 20) as connection:
        connection.sendall(encode_request(("SET", key, "kept")) + encode_request(("WAIT", 1, 10_000)))
        assert read_replies(connection, 2) == [b"OK", 1]
    down_after_ms = int(pairs(call(SENTINEL_PORTS[0], "SENTINEL", "MASTERS")[0])["down-after-milliseconds"])
    # The sentinels must find the empty node at the address, and not a silent one that they would replace anyway.
    set_down_after(600_000)
    try:
        cluster.compose("kill", "-s", "SIGKILL", service)
        volume = f"{PROJECT}_{service}:/data"
        docker("run", "--rm", "--volume", volume, "--entrypoint", "find", IMAGE, "/data", "-mindepth", "1", "-delete")
        cluster.compose("start", service)
        wait_until(lambda: try_set(survivor, f"{{{key}}}", "after"), 60.0, "the slot takes writes again")
        assert from_host("-c", "-p", str(survivor), "get", key) == "kept"
    finally:
        set_down_after(down_after_ms)
        cluster.compose("up", "-d")
    wait_for_form()
    wait_until(is_whole, 60.0, "the cluster is whole")


def set_down_after(milliseconds: int) -> None:
    for port in SENTINEL_PORTS:
        assert call(port, "SENTINEL", "SET", "trivet", "down-after-milliseconds", milliseconds) == b"OK"


@pytest.mark.release
def test_a_shard_is_added_and_removed(cluster: Clone) -> None:
    """Between the page's steps, an added node loses its volume, and the tools on this machine do the same steps."""
    add, check, remove = examples("docs/containers.md", "sh", "Add and remove a shard")
    keys = [f"resharded:{number}" for number in range(40)]
    with ClusterClient([(HOST, 7001)]) as client:
        for key in keys:
            client.set(key, key)
    (cluster.directory / ".env").write_text("COMPOSE_PROFILES=more\n")
    assert "may not watch" not in cluster.run(add)
    assert int(from_host("-p", "7008", "dbsize")) > 0
    wait_until(lambda: "no problems (nodes: 8, sentinels: 3)" in cluster.run(check, check=False), 120.0, "healthy")

    cluster.compose("rm", "--stop", "--force", "node-8")
    docker("volume", "rm", f"{PROJECT}_node-8")
    cluster.compose("up", "-d")
    wait_for_form()
    assert "a cluster of 8 nodes, 4 of them primaries, is ready" in cluster.compose("logs", "--tail", "1", "form")
    assert role(7008).split()[:2] == ["slave", "node-7"]

    trivet("cluster", "remove-node", "127.0.0.1:7008", "127.0.0.1:7001", "--yes")
    trivet("cluster", "remove-node", "127.0.0.1:7007", "127.0.0.1:7001", "--yes")
    trivet("cluster", "add-node", "127.0.0.1:7007", "127.0.0.1:7001", "--yes")
    trivet("cluster", "add-node", "127.0.0.1:7008", "127.0.0.1:7001", "--replica", "--yes")

    cluster.run(remove)
    (cluster.directory / ".env").unlink()
    assert "a cluster of 6 nodes, 3 of them primaries, is ready" in cluster.compose("run", "--rm", "form")
    with ClusterClient([(HOST, 7001)]) as client:
        assert [client.get(key).decode() for key in keys] == keys


def form_container() -> str:
    return container_of("form", "--all", "--filter=label=com.docker.compose.oneoff=False")


def wait_for_form() -> None:
    """Wait until the container that forms the cluster has ended with success."""
    container = form_container()
    wait_until(lambda: exit_status(container) is not None, 150.0, "the forming container ends")
    assert exit_status(container) == 0


def exit_status(container: str) -> int | None:
    done = subprocess.run(["docker", "inspect", container], capture_output=True, text=True, check=True)
    state = json.loads(done.stdout)[0]["State"]
    return None if state["Running"] or state.get("Restarting") else int(state["ExitCode"])


def append_until(ended: threading.Event, key: str) -> float:
    """Append numbers to a list, and compare it at the end. Return the longest time between two replies, in seconds."""
    acknowledged: list[int] = []
    number, longest_s = 0, 0.0
    with ClusterClient([(HOST, port) for port in NODE_PORTS], retry_timeout_s=60) as client:
        last = time.monotonic()
        while not ended.wait(0.01):
            number += 1
            try:
                client.rpush(key, number)
            except ConnectionLost:
                continue
            acknowledged.append(number)
            longest_s, last = max(longest_s, time.monotonic() - last), time.monotonic()
        assert acknowledged
        assert set(acknowledged) <= set(map(int, client.lrange(key, 0, -1)))
    return longest_s


@contextmanager
def following_log(service: str) -> Iterator[subprocess.Popen[str]]:
    """Provide a process that prints the further log of a service, until its container stops."""
    command = ["docker", "logs", "--follow", "--tail", "1", container_of(service)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            # An old line shows that it has attached, so it misses no new one.
            assert select.select([process.stdout], [], [], 120)[0]
            yield process
        finally:
            process.kill()


@pytest.mark.release
@pytest.mark.timeout(900)  # Each step has its own deadline.
def test_a_rolling_upgrade_loses_no_write(cluster: Clone) -> None:
    """It replaces one server of each kind, and comes last, because `up` would replace all others at once.

    `pytest -s` shows for how long each shard has stopped.
    """
    [commands] = examples("docs/operation.md", "sh", "Upgrade with Compose")
    build, services, body = re.fullmatch(r"(.*)for service in (.*?);(.*)", commands, re.DOTALL).groups()
    cluster.set_version("second")
    cluster.run(build)
    wait_until(is_whole, 120.0, "the cluster is whole")
    keys = [f"rolling:{{{tag}}}" for tag in "abc"]
    assert len({primary_of(key)[0] for key in keys}) == 3
    assert len(services.split()) == len(NODE_PORTS) + len(SENTINEL_PORTS)
    primary, _ = primary_of(keys[0])
    ended, logs = threading.Event(), {}
    with ThreadPoolExecutor(len(keys)) as pool:
        writers = [pool.submit(append_until, ended, key) for key in keys]
        try:
            # The loop runs for one service at a time, because a container's log ends with it.
            for service in (primary, "sentinel-1"):
                with following_log(service) as log:
                    cluster.run(f"for service in {service};{body}")
                    logs[service] = log.communicate(timeout=120)[0]
                wait_until(is_whole, 120.0, f"the cluster is whole with {service}")
                assert docker("inspect", "--format", "{{.Config.Labels.version}}", container_of(service)) == "second"
        finally:
            ended.set()
    sys.stdout.write(f"longest time without a write: {[round(writer.result(), 3) for writer in writers]} s\n")
    assert "A replica has taken over" in logs[primary]
