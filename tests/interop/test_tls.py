"""Nodes and redis-server with TLS: the same clients, and each as the other's primary."""

import re
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.support.certificates import Certificates
from tests.support.processes import (
    HOST,
    ServerProcess,
    free_port,
    require_redis_server,
    wait_until,
)
from tests.support.servers import STARTERS, caught_up, info, replicate
from tests.support.watching import FAILOVER_DEADLINE_S, knows_all, start_watching
from trivet_client import ClusterClient, ClusterUnavailable

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


class TlsServer:
    """A server of some kind with a second port for TLS."""

    def __init__(self, kind: str, directory: Path, certificates: Certificates, *options: str) -> None:
        self.certificates = certificates
        self.tls_port = free_port()
        self.process: ServerProcess = STARTERS[kind](
            directory, *certificates.options(self.tls_port), "--repl-diskless-sync-delay", "0", *options
        )

    def client(self, **options: Any) -> redis.Redis:
        files = self.certificates
        trusted = {"ssl_ca_certs": str(files.authority), "ssl_certfile": str(files.certificate)}
        return redis.Redis(HOST, self.tls_port, ssl=True, **trusted, ssl_keyfile=str(files.key), retry=None, **options)


@pytest.fixture(params=["trivet", "redis"])
def server(request: pytest.FixtureRequest, tmp_path: Path, certificates: Certificates) -> Iterator[TlsServer]:
    require_redis_server()
    running = TlsServer(request.param, tmp_path, certificates)
    yield running
    running.process.kill()


def test_values_of_all_sizes_arrive(server: TlsServer) -> None:
    with server.client() as client:
        for size in (0, 1, 16 * 1024 - 1, 16 * 1024 + 1, 100_000, 5_000_000):
            value = b"x" * size
            assert client.set("key", value)
            assert client.get("key") == value
        with client.pipeline(transaction=False) as pipeline:
            for number in range(5000):
                pipeline.echo(b"%d" % number * 100)
            assert pipeline.execute() == [b"%d" % number * 100 for number in range(5000)]


def test_a_slow_reader_receives_everything(server: TlsServer) -> None:
    with server.client() as client:
        client.set("key", b"0123456789" * 100_000)
        connection = client.connection_pool.get_connection()
        for _ in range(50):
            connection.send_command("GET", "key")
        assert server.process.call("PING") == b"PONG"
        for _ in range(50):
            assert connection.read_response() == b"0123456789" * 100_000
        client.connection_pool.release(connection)


def test_a_reply_of_many_small_elements_may_exceed_the_buffers_of_the_socket(server: TlsServer) -> None:
    """Such a reply is first sent in one piece, and then repeated in shorter ones."""
    with server.client() as client:
        client.set("key", b"x" * 1000)
        connection = client.connection_pool.get_connection()
        connection.send_command("MGET", *["key"] * 10_000)
        wait_until(lambda: b"cmd=mget" in server.process.call("CLIENT", "LIST"), 10, "the reply waits")
        assert connection.read_response() == [b"x" * 1000] * 10_000
        client.connection_pool.release(connection)


def test_clients_need_a_certificate_unless_told_otherwise(server: TlsServer) -> None:
    authority = str(server.certificates.authority)
    with redis.Redis(HOST, server.tls_port, ssl=True, ssl_ca_certs=authority, retry=None) as client:
        with pytest.raises(redis.ConnectionError):
            client.ping()
        refused = re.compile("Error accepting a client connection: .*peer did not return a certificate")
        wait_until(lambda: refused.search(server.process.log()) is not None, 10, "the log names the reason")
        assert server.process.call("CONFIG", "SET", "tls-auth-clients", "no") == b"OK"
        assert client.ping()


def test_clients_without_tls_are_closed(server: TlsServer) -> None:
    with redis.Redis(HOST, server.tls_port, retry=None) as client, pytest.raises(redis.RedisError):
        client.ping()
    with redis.Redis(HOST, server.process.port) as client:
        assert client.ping()


def test_a_full_node_names_the_reason_after_the_handshake(tmp_path: Path, certificates: Certificates) -> None:
    """A sentinel takes this error for a sign of life. Connections that send nothing must not keep it from others."""
    server = TlsServer("trivet", tmp_path, certificates)
    with ExitStack() as stack:
        stack.callback(server.process.kill)
        first = stack.enter_context(server.client())
        assert first.config_set("maxclients", 1)
        silent = [stack.enter_context(socket.create_connection((HOST, server.tls_port), 10)) for _ in range(20)]
        assert silent[0].recv(1) == b""
        with server.client() as client, pytest.raises(redis.ConnectionError, match="max number of clients reached"):
            client.ping()
        assert first.ping()


def test_a_new_certificate_is_used_without_a_restart(server: TlsServer, tmp_path: Path) -> None:
    renewed = Certificates(tmp_path / "renewed")
    for setting in ("tls-cert-file", "tls-ca-cert-file"):
        missing = server.process.call("CONFIG", "SET", setting, "/missing")
        assert "Unable to update TLS configuration. Check server logs." in str(missing)
    changes = {"tls-cert-file": renewed.certificate, "tls-key-file": renewed.key, "tls-ca-cert-file": renewed.authority}
    words = [str(word) for change in changes.items() for word in change]
    assert server.process.call("CONFIG", "SET", *words) == b"OK"
    with server.client() as client, pytest.raises(redis.ConnectionError):
        client.ping()
    server.certificates = renewed
    with server.client() as client:
        assert client.ping()
    renewed.certificate.write_text("no certificate")
    unchanged = server.process.call("CONFIG", "SET", "tls-cert-file", str(renewed.certificate))
    assert "Unable to update TLS configuration. Check server logs." in str(unchanged)


def test_the_certificate_for_links_and_its_key_may_be_set_one_by_one(server: TlsServer) -> None:
    files = server.certificates
    for setting, path in (("tls-client-cert-file", files.certificate), ("tls-client-key-file", files.key)):
        assert server.process.call("CONFIG", "SET", setting, str(path)) == b"OK"
    missing = server.process.call("CONFIG", "SET", "tls-client-key-file", "/missing")
    assert "Unable to update TLS configuration. Check server logs." in str(missing)


@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"), [("trivet", "trivet"), ("trivet", "redis"), ("redis", "trivet")]
)
def test_replicas_follow_over_tls(
    primary_kind: str, replica_kind: str, tmp_path: Path, certificates: Certificates
) -> None:
    require_redis_server()
    with ExitStack() as stack:
        primary, replica = (
            TlsServer(kind, tmp_path / name, certificates, "--tls-replication", "yes")
            for kind, name in ((primary_kind, "primary"), (replica_kind, "replica"))
        )
        stack.callback(primary.process.kill)
        stack.callback(replica.process.kill)
        primary.process.call("SET", "before", "x" * 1_000_000)
        replicate(replica.process, primary.tls_port)
        for number in range(1000):
            primary.process.call("SET", f"key:{number}", number)
        wait_until(lambda: caught_up(primary.process, replica.process), 20, "the replica has the whole stream")
        assert replica.process.call("DBSIZE") == 1001
        assert f"port={replica.tls_port}" in info(primary.process)["slave0"]


@pytest.mark.parametrize("kind", ["trivet", "redis"])
def test_a_cluster_uses_tls_between_its_nodes(kind: str, tmp_path: Path, certificates: Certificates) -> None:
    """redis-cli moves slots with MIGRATE, so that this uses TLS, too."""
    require_redis_server()
    options = ("--cluster-enabled", "yes", "--tls-cluster", "yes", "--tls-replication", "yes")
    with ExitStack() as stack:
        nodes = []
        for number in range(3):
            nodes.append(TlsServer(kind, tmp_path / str(number), certificates, *options))
            stack.callback(nodes[-1].process.kill)
        first, second, _ = nodes
        _manage(certificates, "create", *(f"{HOST}:{node.tls_port}" for node in nodes))
        wait_until(lambda: all(_is_ok(node) for node in nodes), 20, "the cluster is ok")
        owner = {slots[2][1]: slots[0] for slots in first.process.call("CLUSTER", "SLOTS")}
        # Clients without TLS are given ports without TLS.
        assert set(owner) == {node.process.port for node in nodes}
        with first.client() as client:
            assert {slots[2][1] for slots in client.execute_command("CLUSTER SLOTS")} == {n.tls_port for n in nodes}
            assert client.set("{06S}key", "x" * 100_000)
        assert b"tls-port" in first.process.call("CLUSTER", "SHARDS")[0][3][0]
        ids = [node.process.call("CLUSTER", "MYID").decode() for node in (first, second)]
        moved = ("--cluster-from", ids[0], "--cluster-to", ids[1], "--cluster-slots", "10", "--cluster-yes")
        _manage(certificates, "reshard", f"{HOST}:{first.tls_port}", *moved)
        assert second.process.call("GET", "{06S}key") == b"x" * 100_000


async def test_clients_keep_their_kind_of_port_if_the_bus_has_no_tls(
    tmp_path: Path, certificates: Certificates
) -> None:
    with ExitStack() as stack:
        nodes = []
        for slots in ((0, 8000), (8001, 16383)):
            options = ("--cluster-enabled", "yes", "--tls-auth-clients", "no")
            nodes.append(TlsServer("trivet", tmp_path, certificates, *options))
            stack.enter_context(nodes[-1].process).call("CLUSTER", "ADDSLOTSRANGE", *slots)
        first, second = nodes
        first.process.call("CLUSTER", "MEET", HOST, second.process.port)
        wait_until(lambda: all(map(_is_ok, nodes)), 20, "the cluster is ok")
        with first.client() as secured:
            assert set(secured.execute_command("CLUSTER NODES")) == {f"{HOST}:{node.tls_port}" for node in nodes}
            with pytest.raises(redis.ResponseError, match=f":{second.tls_port}"):
                secured.get("a")
        assert {slots[2][1] for slots in first.process.call("CLUSTER", "SLOTS")} == {n.process.port for n in nodes}
        trusted = ssl.create_default_context(cafile=str(certificates.authority))
        for port, tls in ((first.tls_port, trusted), (first.process.port, None)):
            async with ClusterClient([(HOST, port)], tls=tls) as client:
                assert await client.set("a", 1)
                assert await client.set("b", 1)


def _manage(certificates: Certificates, *arguments: str) -> None:
    """Run redis-cli --cluster."""
    files = ("--cacert", certificates.authority, "--cert", certificates.certificate, "--key", certificates.key)
    command = ["redis-cli", "--tls", *map(str, files), "--cluster-yes", "--cluster", *arguments]
    subprocess.run(command, check=True, capture_output=True, timeout=60)


def _is_ok(node: TlsServer) -> bool:
    return b"cluster_state:ok" in node.process.call("CLUSTER", "INFO")


def test_a_missing_certificate_is_named(tmp_path: Path, certificates: Certificates) -> None:
    options = certificates.options(free_port())
    options[options.index("--tls-cert-file") + 1] = "/missing.crt"
    with pytest.raises(RuntimeError, match=r"tls-cert-file and tls-key-file \(/missing.crt"):
        STARTERS["trivet"](tmp_path, *options)


@pytest.mark.release
@pytest.mark.parametrize("kind", ["trivet", "redis"])
def test_sentinels_fail_over_with_tls_only(kind: str, tmp_path: Path, certificates: Certificates) -> None:
    require_redis_server()
    with ExitStack() as stack:
        primary, replica = (
            TlsServer("trivet", tmp_path / name, certificates, "--tls-replication", "yes")
            for name in ("primary", "replica")
        )
        stack.callback(primary.process.kill)
        stack.callback(replica.process.kill)
        replicate(replica.process, primary.tls_port)
        sentinels = []
        for _ in range(3):
            options = certificates.options(free_port())
            lines = [f"{name[2:]} {value}" for name, value in zip(options[::2], options[1::2], strict=True)]
            sentinel = start_watching(kind, tmp_path, "m", primary.tls_port, *lines, "tls-replication yes")
            sentinels.append(stack.enter_context(sentinel))
        wait_until(lambda: all(knows_all(each, "m", 1, 2) for each in sentinels), 20, "the sentinels know all")
        primary.process.kill()
        address = [HOST.encode(), b"%d" % replica.tls_port]
        wait_until(
            lambda: all(each.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m") == address for each in sentinels),
            FAILOVER_DEADLINE_S,
            "the replica is promoted",
        )


@pytest.mark.release
async def test_our_client_uses_tls(tmp_path: Path, certificates: Certificates) -> None:
    options = ("--cluster-enabled", "yes", "--tls-cluster", "yes", "--tls-auth-clients", "no")
    node = TlsServer("trivet", tmp_path, certificates, *options)
    try:
        assert node.process.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == b"OK"
        trusted = ssl.create_default_context(cafile=str(certificates.authority))
        async with ClusterClient([(HOST, node.tls_port)], tls=trusted) as client:
            assert await client.set("key", "value")
            assert [address.port for address in client.topology.primaries] == [node.tls_port]
        with pytest.raises(ClusterUnavailable, match="certificate verify failed"):
            await ClusterClient([(HOST, node.tls_port)], tls=ssl.create_default_context()).__aenter__()
    finally:
        node.process.kill()


def negotiated_cipher(port: int, certificates: Certificates, *, shows_certificate: bool = True) -> str:
    """Connect with TLS 1.2, where a refusal is part of the handshake, as a client that prefers AES128."""
    context = ssl.create_default_context(cafile=certificates.authority)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384")
    if shows_certificate:
        context.load_cert_chain(certificates.certificate, certificates.key)
    with context.wrap_socket(socket.create_connection((HOST, port), 30), server_hostname=HOST) as connection:
        return connection.cipher()[0]


def test_the_client_chooses_the_cipher_unless_told_otherwise(server: TlsServer) -> None:
    ciphers = "ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-ECDSA-AES128-GCM-SHA256"
    for prefers, chosen in (("no", "AES128"), ("yes", "AES256")):
        assert (
            server.process.call("CONFIG", "SET", "tls-ciphers", ciphers, "tls-prefer-server-ciphers", prefers) == b"OK"
        )
        assert chosen in negotiated_cipher(server.tls_port, server.certificates)


@pytest.mark.parametrize("kind", ["trivet", "redis"])
def test_the_bus_always_needs_a_certificate(kind: str, tmp_path: Path, certificates: Certificates) -> None:
    require_redis_server()
    server = TlsServer(kind, tmp_path, certificates, "--cluster-enabled", "yes", "--tls-cluster", "yes")
    bus_port = server.tls_port + 10000
    with server.process:
        for clients in ("no", "optional"):
            assert server.process.call("CONFIG", "SET", "tls-auth-clients", clients) == b"OK"
            assert negotiated_cipher(server.tls_port, certificates, shows_certificate=False)
            assert negotiated_cipher(bus_port, certificates)
            with pytest.raises((ssl.SSLError, ConnectionError)):
                negotiated_cipher(bus_port, certificates, shows_certificate=False)
