"""`trivet metrics` and `trivet top` with a cluster, with sentinels alone, and with TLS."""

import http.client
import os
import pty
import re
import select
import signal
import subprocess
import termios
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import trio
from redis import Redis, ResponseError

from tests.support import monitoring
from tests.support.certificates import Certificates
from tests.support.commands import run_trivet
from tests.support.monitoring import Scrape, get
from tests.support.processes import HOST, TRIVET, ServerProcess, free_port, start_trivet_node, wait_until
from tests.support.scripted_server import HELLO, scripted
from trivet_client.options import Options
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_deploy.admin.monitoring.load import loads, total
from trivet_deploy.admin.monitoring.monitor import open_monitor
from trivet_deploy.admin.monitoring.overview import overview
from trivet_deploy.admin.monitoring.servers import find_servers
from trivet_deploy.admin.monitoring.web import Site
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

PASSWORD = "secret"
exporter = partial(monitoring.exporter, password=PASSWORD)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """Two primaries, two replicas and a sentinel, with a password."""
    with LocalCluster(primaries=2, replicas=1, sentinels=1, down_after_ms=10_000, password=PASSWORD) as cluster:
        yield cluster


def environment() -> dict[str, str]:
    return os.environ | {"REDISCLI_AUTH": PASSWORD, "COLUMNS": "100"}


def top(*arguments: str) -> subprocess.CompletedProcess[str]:
    return run_trivet("top", *arguments, variables=environment())


def test_metrics_of_a_whole_cluster_through_one_replica(cluster: LocalCluster) -> None:
    primary, replica = cluster.primary_of("hot"), cluster.replicas_of("hot")[0]
    with Redis(port=primary.port, password=PASSWORD) as client:
        for number in range(20):
            client.set(f"{{hot}}{number}", "value")
        client.get("hot")
        client.get("{hot}1")
        client.expire("{hot}1", 1000)
        with pytest.raises(ResponseError, match="WRONGTYPE"):
            client.lpush("{hot}1", "not a list")
        assert client.wait(1, 10_000) == 1
    with exporter(f"{HOST}:{replica.port}") as url:
        scrape = Scrape(get(f"{url}metrics"))
        assert "no such page" in error_of(f"{url}hotkeys")
    node, follower = f"{HOST}:{primary.port}", f"{HOST}:{replica.port}"
    assert scrape.values("node_up") == [1] * 4
    assert [scrape.value("node_role", node=each, role="primary") for each in (node, follower)] == [1, 0]
    assert scrape.value("slots", node=node) == 8192
    assert sum(scrape.values("slots")) == 16384
    assert scrape.values("cluster_ok") == [1] * 4
    assert scrape.value("keys", node=node, database="0") == 20
    assert scrape.value("expiring_keys", node=node, database="0") == 1
    assert sorted(scrape.values("keys")) == [0, 0, 20, 20]
    assert scrape.value("commands_total", node=node, command="set") == 20
    assert scrape.value("failed_commands_total", node=node, command="lpush") == 1
    assert scrape.value("keyspace_hits_total", node=node) == 1
    assert scrape.value("keyspace_misses_total", node=node) == 1
    assert scrape.value("command_duration_seconds_count", node=node, command="set") == 20
    assert scrape.value("command_duration_seconds_bucket", node=node, command="set", le="0.270532") == 20
    assert 0 < scrape.value("command_duration_seconds_sum", node=node, command="set") < 1
    assert scrape.value("replication_link_up", node=follower) == 1
    assert scrape.value("replication_lag_bytes", node=follower, primary=node) < 100
    assert 0 < scrape.value("memory_used_bytes", node=node) < scrape.value("memory_resident_bytes", node=node)
    assert scrape.value("aof_write_ok", node=node) == 1
    assert scrape.values("sentinel_up") == [1]
    assert scrape.values("sentinel_primary_up") == [1, 1]


def error_of(url: str) -> str:
    with pytest.raises(urllib.error.HTTPError) as error:
        get(url)
    with error.value:
        return error.value.read().decode()


def test_the_page_shows_all_servers_and_hot_keys(cluster: LocalCluster) -> None:
    ports = [node.port for node in cluster.nodes]
    with exporter(f"{HOST}:{ports[0]}", "--hotkeys") as url:
        page = get(url)
        assert f"<h1>Trivet: servers at {HOST}:{ports[0]}</h1>" in page
        assert "16384 of 16384 slots served" in page
        assert all(f"{HOST}:{port}<" in page for port in ports)
        assert "sentinel<" in page
        assert ">one-host<" in page
        assert "most used keys in 2 s" in page
        assert "most used keys in 2 s" in get(f"{url}hotkeys")


def test_an_idle_cluster_has_no_operations_and_a_write_counts_once(cluster: LocalCluster) -> None:
    async def count() -> None:
        async with open_monitor([Address(HOST, primary.port)], Options(password=PASSWORD)) as monitor:
            before = await monitor.sample()
            hellos = client.info()["total_sentinel_hellos"]
            wait_until(lambda: client.info()["total_sentinel_hellos"] > hellos, 60, "a hello message")
            idle = await monitor.sample()
            assert overview(before, idle).title.startswith("0 operations/s")
            assert total(loads(before, idle).values()).operations == 0
            for _ in range(20):
                client.incr("{counted}")
            client.publish("news", "text")
            client.delete("{counted}")
            assert client.wait(1, 60_000) == 1
            assert total(loads(idle, await monitor.sample()).values()).operations == 23

    primary = cluster.primary_of("counted")
    with Redis(port=primary.port, password=PASSWORD) as client:
        trio.run(count)


@pytest.mark.release
def test_a_dead_node_stays_in_the_table(cluster: LocalCluster) -> None:
    primary, replica = cluster.primary_of("hot"), cluster.replicas_of("hot")[0]
    result = top(f"{HOST}:{replica.port}", "--once", "--hotkeys", "--interval", "1")
    assert result.returncode == 0, result.stderr
    lines = result.stdout.splitlines()
    assert "16384 of 16384 slots served" in lines[0]
    place = next(index for index, line in enumerate(lines) if line.startswith(f"{HOST}:{primary.port} "))
    assert lines[place].split()[1:3] == ["primary", "8192"]
    assert lines[place + 1].split()[1:3] == [f"{HOST}:{replica.port}", "replica"]
    assert "most used keys in 1 s" in result.stdout
    cluster.kill(replica)
    try:
        result = top(f"{HOST}:{primary.port}")
        assert f"\n{HOST}:{replica.port} " in result.stdout
        assert "no answer" in result.stdout
        assert "no-replica" in result.stdout
        with exporter(f"{HOST}:{primary.port}", "--ignore", "one-host") as url:
            scrape = Scrape(get(f"{url}metrics"))
        assert scrape.value("node_up", node=f"{HOST}:{replica.port}") == 0
        assert scrape.value("problems", rule="no-replica", severity="warning") >= 1
        assert scrape.value("problems", rule="one-host", severity="warning") == 0
    finally:
        cluster.restore()


def test_the_live_view_changes_until_ctrl_c(cluster: LocalCluster) -> None:
    terminal, end = pty.openpty()
    command = [*TRIVET, "top", f"{HOST}:{cluster.nodes[0].port}", "--interval", "1"]
    with subprocess.Popen(command, stdin=end, stdout=end, env=environment() | {"TERM": "xterm"}) as process:
        os.close(end)
        try:
            shown = b""
            while shown.count(b"slots served") < 3:
                shown += os.read(terminal, 4096)
            process.send_signal(signal.SIGINT)
            assert process.wait(10) == 0
        finally:
            process.kill()
            os.close(terminal)


@pytest.mark.release
def test_h_shows_hot_keys_and_q_quits(cluster: LocalCluster) -> None:
    terminal, end = pty.openpty()
    modes, shown = termios.tcgetattr(end), bytearray()

    def screen() -> bytearray:
        while select.select([terminal], [], [], 0)[0]:
            shown.extend(os.read(terminal, 4096))
        return shown

    command = [*TRIVET, "top", f"{HOST}:{cluster.nodes[0].port}", "--interval", "1"]
    with subprocess.Popen(command, stdin=end, stdout=end, env=environment() | {"TERM": "xterm"}) as process:
        try:
            wait_until(lambda: b"one-host" in screen(), 60, "a warning")
            os.write(terminal, b"h")
            wait_until(lambda: b"most used keys" in screen(), 60, "hot keys")
            os.write(terminal, b"q")
            wait_until(lambda: screen() and process.poll() is not None, 60, "the end")
            assert (process.returncode, termios.tcgetattr(end)) == (0, modes)
        finally:
            process.kill()
            os.close(terminal)
            os.close(end)


def test_a_closed_pipe_ends_top_without_a_message(cluster):
    reader, writer = os.pipe()
    os.close(reader)
    command = [*TRIVET, "top", f"{HOST}:{cluster.nodes[0].port}", "--once"]
    with os.fdopen(writer) as pipe:
        result = subprocess.run(
            command, stdout=pipe, stderr=subprocess.PIPE, env=environment(), timeout=60, check=False
        )
    assert (result.returncode, result.stderr) == (1, b"")


def test_a_wrong_password_is_an_error(cluster: LocalCluster) -> None:
    for command in ("top", "metrics"):
        arguments = [command, f"{HOST}:{cluster.nodes[0].port}", "--password", "wrong"]
        result = run_trivet(*arguments)
        assert (result.returncode, result.stdout) == (1, "")
        assert "WRONGPASS" in result.stderr


@pytest.mark.release
def test_metrics_wait_for_the_first_server(tmp_path: Path) -> None:
    port = free_port()
    command = [*TRIVET, "metrics", f"{HOST}:{port}", "--listen", f"{HOST}:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        try:
            assert (
                f"no server answers yet: all attempts to connect to {HOST}:{port} failed" in process.stderr.readline()
            )
            with start_trivet_node(tmp_path, port=port):
                assert process.stdout.readline().startswith("1 nodes and 0 sentinels: ")
        finally:
            process.kill()


@pytest.mark.release
async def test_every_server_finds_all_others_without_a_cluster() -> None:
    async with LocalSentinels(replicas=2, sentinels=1, down_after_ms=10_000) as servers:
        nodes = tuple(sorted(Address(HOST, node.port) for node in servers.nodes))
        sentinels = tuple(Address(*address) for address in servers.sentinels)
        for entry in (*nodes, *sentinels):
            found = await find_servers(entry, Options())
            assert (found.nodes, found.sentinels) == (nodes, sentinels), entry


def test_tls(tmp_path: Path) -> None:
    certificates, tls_port = Certificates(tmp_path), free_port()
    files = ["--cacert", certificates.authority, "--cert", certificates.certificate, "--key", certificates.key]
    with start_trivet_node(tmp_path, *certificates.options(tls_port)):
        result = top(f"{HOST}:{tls_port}", "--tls", *map(str, files))
        assert f"{HOST}:{tls_port} primary" in result.stdout, result.stderr
        assert "no server answers" in top(f"{HOST}:{tls_port}").stderr


@pytest.mark.release
def test_redis_has_the_same_metrics(own_redis_server: ServerProcess) -> None:
    own_redis_server.call("SET", "key", "value")
    with exporter(f"{HOST}:{own_redis_server.port}", "--password", "") as url:
        scrape = Scrape(get(f"{url}metrics"))
        assert ", 1 key<" in get(url)
    node = f"{HOST}:{own_redis_server.port}"
    assert scrape.value("node_role", node=node, role="primary") == 1
    assert scrape.value("command_duration_seconds_count", node=node, command="set") == 1
    assert scrape.values("cluster_ok") == scrape.values("sentinel_up") == []


@pytest.mark.release
def test_a_sample_waits_at_most_for_one_timeout(cluster: LocalCluster) -> None:
    """Prometheus gives up after ten seconds."""
    replica = cluster.replicas_of("hot")[0]
    with exporter(f"{HOST}:{cluster.primary_of('hot').port}") as url:
        cluster.pause(replica)
        try:
            scrape = wait_until(lambda: Scrape(get(f"{url}metrics")), 5, "an answer")
            assert scrape.values("node_up").count(0) == 1
        finally:
            cluster.restore()


@pytest.mark.release
def test_the_page_shows_a_failover(cluster: LocalCluster) -> None:
    old = cluster.primary_of("hot")
    with exporter(f"{HOST}:{old.port}") as url:
        get(url)
        new = cluster.failover("hot")
        wait_until(lambda: f"{HOST}:{new.port} became a primary" in get(url), 60, "a mark in the charts")
        wait_until(lambda: "last failovers" in get(url), 60, "the table")
        page = get(url)
    assert f"{HOST}:{new.port} became a primary" in page, "a reload keeps the history"
    assert f'"old primary">{HOST}:{old.port}<' in page
    assert f'"new primary">{HOST}:{new.port}<' in page


async def test_a_bad_answer_does_not_end_the_exporter(tmp_path: Path) -> None:
    damages = [
        (rb"used_memory:\d+", b"used_memory:plenty!"),
        (rb"db0:keys", b"db0:keyz"),
        (rb"master_replid:", b"master_replix:"),
        (rb"histogram_usec", b"histogram_nsec"),
    ]
    damage = None

    async def relay(request: list[bytes]) -> bytes:
        return HELLO if request[0] == b"HELLO" else encoded(node.call(*request))

    def encoded(reply: object) -> bytes:
        if isinstance(reply, bytes):
            reply = re.sub(*damage, reply) if damage else reply
            return b"$%d\r\n%b\r\n" % (len(reply), reply)
        if isinstance(reply, list):
            return b"*%d\r\n%b" % (len(reply), b"".join(map(encoded, reply)))
        return b":%d\r\n" % reply if isinstance(reply, int) else f"-{reply}\r\n".encode()

    def scrape_in_turn(address: str) -> list[list[float]]:
        nonlocal damage
        found = []
        with monitoring.exporter(address) as url:
            for damage in (None, *(step for each in damages for step in (each, None))):
                found.append(Scrape(get(f"{url}metrics")).values("node_up"))
                if damage:
                    assert address in get(url)
        return found

    with start_trivet_node(tmp_path) as node:
        node.call("SET", "key", "value")
        async with scripted(relay) as server:
            are_up = await trio.to_thread.run_sync(scrape_in_turn, str(server.address))
    assert are_up == [[1], *[[0], [1]] * len(damages)]


async def test_an_error_in_one_page_does_not_end_the_exporter(nursery: trio.Nursery) -> None:
    # No server listens there, so each sample raises an error.
    async with open_monitor([Address(HOST, free_port())], Options()) as monitor:
        address = await nursery.start(Site(monitor).serve, Address(HOST, 0))
        for route in ("metrics", "", "metrics"):
            with pytest.raises(urllib.error.HTTPError, match="500"):
                await trio.to_thread.run_sync(get, f"http://{address}/{route}")


@pytest.mark.release
def test_a_bad_request_gets_a_status(tmp_path: Path) -> None:
    """The long ones exceed the buffers of the sockets, so the client is still sending when the response leaves."""
    with start_trivet_node(tmp_path) as node, monitoring.exporter(f"{HOST}:{node.port}") as url:
        for method, headers, body, status in [
            ("GET", {"Cookie": "a" * 200_000}, None, 431),
            ("GET", {"Cookie": "a" * 20_000_000}, None, 431),
            ("GET", {"Content-Length": "many"}, None, 400),
            ("POST", {}, bytes(20_000_000), 405),
            ("GET", {}, None, 200),
        ]:
            with closing(http.client.HTTPConnection(url.split("/")[2], timeout=20)) as connection:
                connection.request(method, "/metrics", body, headers)
                assert connection.getresponse().status == status
