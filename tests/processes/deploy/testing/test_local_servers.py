"""Tests can start, break and restore local servers, which leave nothing behind."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import psutil
import pytest
import redis
import trio
from redis.backoff import ConstantBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry
from redis.sentinel import Sentinel

from tests.support.forms import always_on_processes, only_in_process
from tests.support.processes import require_redis_server, wait_until
from tests.support.tools import conda_program
from trivet_deploy import LocalCluster, LocalSentinels, LocalServer, LocalServerError
from trivet_deploy.servers.supervisor.owner import supervisor
from trivet_deploy.servers.supervisor.processes import identify

# By default, redis-py before version 8 gives up before a replica has replaced a failed primary.
PATIENT = Retry(ConstantBackoff(0.1), 200)
# Starts a cluster of one node, pauses it, and waits.
OWNER = """
import signal, sys, time
from trivet_deploy import LocalCluster
# A process that a shell starts in the background ignores SIGINT.
signal.signal(signal.SIGINT, signal.default_int_handler)
with LocalCluster(primaries=1, replicas=0, server=sys.argv[1]) as cluster:
    cluster.pause(cluster.nodes[0])
    print("ready", flush=True)
    time.sleep(60)
"""
# Interrupts a start as soon as the request has been sent, and then starts another server.
INTERRUPTED = """
import signal
import redis
from trivet_deploy import LocalServer
from trivet_deploy.servers.supervisor.owner import Supervisor, supervisor

signal.signal(signal.SIGINT, signal.default_int_handler)
receive = Supervisor._receive

def interrupt(self):
    Supervisor._receive = receive
    signal.raise_signal(signal.SIGINT)
    return receive(self)

supervisor().folder
Supervisor._receive = interrupt
try:
    LocalServer().start()
except KeyboardInterrupt:
    print("interrupted", flush=True)
with LocalServer() as server:
    print(redis.Redis.from_url(server.url).ping())
"""


@pytest.fixture
def cluster(clean_group, form) -> LocalCluster:
    return clean_group(LocalCluster, server=form)


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[RedisCluster]:
    with RedisCluster.from_url(cluster.url, retry=PATIENT) as connected:
        yield connected


@always_on_processes
def test_an_application_survives_a_killed_primary(cluster: LocalCluster, client: RedisCluster) -> None:
    client.set("cart:1", "tea")
    old = cluster.primary_of("cart:1")
    with cluster.primary_killed("cart:1") as killed:
        assert killed == old
        client.append("cart:1", ", milk")
        wait_until(lambda: cluster.primary_of("cart:1").port != old.port, 20.0, "most nodes know the new primary")
        assert [node.port for node in cluster.nodes if node.state == "dead"] == [old.port]
    assert client.get("cart:1") == b"tea, milk"
    assert [node.port for node in cluster.replicas_of("cart:1")] == [old.port]
    assert [node.state for node in cluster.nodes] == ["running"] * 6


@pytest.mark.long
def test_an_application_survives_a_paused_primary(cluster: LocalCluster) -> None:
    old = cluster.primary_of("cart:1")
    with (
        RedisCluster.from_url(cluster.url, retry=PATIENT, socket_timeout=0.5) as client,
        cluster.primary_paused("cart:1"),
    ):
        assert client.set("cart:1", "tea")
        wait_until(lambda: cluster.primary_of("cart:1").port != old.port, 20.0, "most nodes know the new primary")
    assert old.port in [node.port for node in cluster.replicas_of("cart:1")]


@pytest.mark.long
def test_a_planned_failover_returns_the_new_primary(cluster: LocalCluster, client: RedisCluster) -> None:
    client.set("cart:1", "tea")
    (replica,) = cluster.replicas_of("cart:1")
    assert cluster.failover("cart:1").port == replica.port
    assert cluster.primary_of("cart:1").port == replica.port
    assert client.get("cart:1") == b"tea"


@pytest.mark.long
@pytest.mark.parametrize("server", ["simulated", "embedded"])
def test_each_node_of_a_healthy_cluster_names_all_replicas_to_clients(server) -> None:
    def replicas(node):
        with redis.Redis(node.host, node.port) as client:
            return sum(len(row) - 3 for row in client.execute_command("CLUSTER", "SLOTS"))

    with LocalCluster(server=server) as cluster:
        assert [replicas(node) for node in cluster.nodes] == [3] * 6
        with cluster.primary_killed("a"):
            pass
        assert [replicas(node) for node in cluster.nodes] == [3] * 6


@pytest.mark.long
def test_flush_deletes_the_keys_of_all_primaries(cluster: LocalCluster, client: RedisCluster) -> None:
    for number in range(20):
        client.set(f"key:{number}", number)
    cluster.flush()
    assert client.dbsize(target_nodes=RedisCluster.PRIMARIES) == 0


@pytest.mark.long
def test_errors_name_the_way_out(cluster: LocalCluster) -> None:
    with pytest.raises(LocalServerError, match=r"no server on port 1\. The ports are: \d+, "):
        cluster.kill(1)
    node = cluster.replicas_of("cart:1")[0]
    with cluster.killed(node):
        with pytest.raises(LocalServerError, match=rf"{node.name} is dead; restart\(\) or restore\(\)"):
            cluster.pause(node)
        with pytest.raises(LocalServerError, match=rf"{node.name} is dead; restart\(\) or restore\(\)"):
            cluster.wait_healthy()
    with pytest.raises(LocalServerError, match=r"no node is running; start\(\)"):
        _ = LocalCluster().url
    with pytest.raises(LocalServerError, match=r"no server before start\(\) and after close\(\)"):
        _ = LocalServer().port
    with pytest.raises(LocalServerError, match=r"there are no servers; start\(\)"):
        LocalCluster().wait_healthy()


def test_impossible_arguments_are_refused() -> None:
    with pytest.raises(LocalServerError, match="settings cannot contain requirepass"):
        LocalServer(settings={"Requirepass": "secret"})
    with pytest.raises(LocalServerError, match="at least one sentinel"):
        LocalSentinels(sentinels=0)


@always_on_processes
def test_a_server_that_cannot_start_shows_its_log(form) -> None:
    server = LocalServer(server=form, settings={"maxmemory-policy": "sometimes"})
    with pytest.raises(LocalServerError, match=r"(?s)has ended during its start.*maxmemory-policy"):
        server.start()


def test_a_single_server_keeps_its_data_over_a_restart(form) -> None:
    with LocalServer(server=form, settings={"databases": 3}) as server, redis.Redis.from_url(server.url) as client:
        client.set("greeting", "hello")
        server.restart(server.port)
        assert client.get("greeting") == b"hello"
        assert client.config_get("databases") == {"databases": "3"}


@pytest.mark.long
@only_in_process
def test_sentinels_replace_a_killed_primary(form) -> None:
    with LocalSentinels(server=form) as servers:
        old = servers.primary
        master = Sentinel(servers.sentinels).master_for(servers.service_name)
        assert master.set("greeting", "hello")
        with servers.primary_killed():
            wait_until(lambda: servers.primary.port != old.port, 20.0, "there is a new primary")
            assert servers.url.endswith(str(servers.primary.port))
        assert {(node.port == old.port, node.role) for node in servers.nodes} == {(True, "replica"), (False, "primary")}
        assert master.get("greeting") == b"hello"
        assert servers.failover().port == old.port


@pytest.mark.long
@only_in_process
def test_a_password_protects_the_nodes(form) -> None:
    password = 'two "words"/@'
    with LocalCluster(server=form, password=password) as cluster:
        with RedisCluster.from_url(cluster.url, retry=PATIENT) as client, cluster.primary_killed("greeting"):
            assert client.set("greeting", "hello")
        with redis.Redis(port=cluster.nodes[0].port) as stranger, pytest.raises(redis.AuthenticationError):
            stranger.get("greeting")
    with LocalSentinels(server=form, sentinels=1, password=password) as servers:
        assert redis.Redis.from_url(servers.url).set("greeting", "hello")


@pytest.mark.long
@only_in_process
def test_sentinels_watch_a_cluster(form) -> None:
    with LocalCluster(server=form, primaries=2, sentinels=3) as cluster:
        old = cluster.primary_of("cart:1")
        with cluster.primary_killed("cart:1"):
            wait_until(lambda: cluster.primary_of("cart:1").port != old.port, 20.0, "there is a new primary")


@pytest.mark.long
@pytest.mark.unix("servers as processes")
@pytest.mark.parametrize(
    ("how", "server", "portable"),
    [
        ("SIGKILL", "trivet", "0"),
        pytest.param("SIGINT", "trivet", "1", marks=pytest.mark.release),
        pytest.param("SIGKILL", "redis-server", "1", marks=pytest.mark.release),
    ],
)
def test_nothing_is_left_if_the_owner_is_killed(how: str, server: str, portable: str, tmp_path: Path) -> None:
    if server != "trivet":
        require_redis_server()
    environment = {**os.environ, "TMPDIR": str(tmp_path), "TRIVET_PORTABLE": portable}
    with subprocess.Popen(
        [sys.executable, "-c", OWNER, server], env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as owner:
        assert owner.stdout is not None
        assert owner.stdout.readline() == b"ready\n"
        started = [identify(each.pid) for each in psutil.Process(owner.pid).children(recursive=True)]
        assert len(started) >= 2, "the supervisor and the node"
        owner.send_signal(signal.Signals[how])
    wait_until(lambda: not any(each.is_running() for each in started), 20.0, "all processes have ended")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.long
@pytest.mark.unix("servers as processes")
def test_an_interrupted_start_leaves_nothing(tmp_path: Path) -> None:
    """The interruption arrives while the supervisor starts the servers, and the owner waits for their processes."""
    run = subprocess.run(
        [sys.executable, "-c", INTERRUPTED],
        env={**os.environ, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert (run.stdout, run.stderr) == ("interrupted\nTrue\n", "")


@pytest.mark.long
async def test_async_with_lets_the_event_loop_continue(cluster: LocalCluster) -> None:
    """Trio runs this test."""
    await survive_a_killed_primary(cluster, trio.sleep)


@pytest.mark.long
def test_async_with_lets_the_event_loop_of_asyncio_continue(cluster: LocalCluster) -> None:
    asyncio.run(survive_a_killed_primary(cluster, asyncio.sleep))


async def survive_a_killed_primary(cluster: LocalCluster, sleep: Callable[[float], Awaitable[None]]) -> None:
    async with LocalServer(server=cluster.backend.name) as server:
        assert server.url.endswith(str(server.port))
    async with cluster.primary_killed("cart:1") as killed:
        while cluster.primary_of("cart:1").port == killed.port:
            await sleep(0.01)
    assert killed.port in [node.port for node in cluster.replicas_of("cart:1")]


@pytest.mark.long
@pytest.mark.unix("servers as processes")
def test_close_deletes_the_files() -> None:
    with LocalServer():
        assert len(list(supervisor().folder.iterdir())) >= 1
        before = set(supervisor().folder.iterdir())
        with LocalServer():
            assert len(set(supervisor().folder.iterdir()) - before) == 1
        assert set(supervisor().folder.iterdir()) == before


@pytest.mark.long
@always_on_processes
def test_the_faults_of_a_single_server_need_no_node(form) -> None:
    with LocalServer(server=form) as server:
        with server.killed() as node:
            assert (node.port, server.nodes[0].state) == (server.port, "dead")
        with server.paused():
            assert server.nodes[0].state == "paused"
        server.pause()
        server.resume()
        server.kill()
        server.restart()
        assert server.nodes[0].state == "running"
        assert "Ready to accept connections" in server.log()


def test_the_faults_of_several_servers_need_a_node(form) -> None:
    with LocalCluster(server=form, primaries=2, replicas=0) as cluster:
        with pytest.raises(LocalServerError, match="there are several servers: name one"), cluster.killed():
            pass
        assert {node.state for node in cluster.nodes} == {"running"}


@pytest.mark.release
def test_the_primary_is_found_although_redis_lists_its_shard_without_slots():
    with LocalCluster(server=conda_program("redis-server", "7.2.4")) as cluster:
        # Redis takes the slots from one fixed node of a shard, so each of the two has to fail.
        for _ in range(2):
            (replica,) = cluster.replicas_of("a")
            with cluster.primary_killed("a"):
                wait_until(lambda port=replica.port: cluster.primary_of("a").port == port, 60, "the replica takes over")
