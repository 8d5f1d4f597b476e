"""Tools and the client with certificates that have only a host name, and that are renewed."""

import itertools
import time
from datetime import UTC, datetime

import pytest
import redis
import trio
import trustme

from tests.support.certificates import install
from tests.support.manual import run_block
from tests.support.processes import HOST, free_port, start_trivet_node, wait_until
from trivet_client.sync import Client
from trivet_deploy.admin.queries.connection import server_connections
from trivet_deploy.cli.configure import _certificate_lines, _step_lines
from trivet_deploy.cli.connecting import client_options
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long


class Node:
    def __init__(self, directory):
        self.port, self.files, self.client_files = free_port(), directory / "server", directory / "client"
        options = ["--cluster-enabled", "yes", "--cluster-announce-ip", HOST, "--repl-diskless-sync-delay", "0"]
        self.process = start_trivet_node(directory, *options)

    def renew(self, name="localhost"):
        """Give the node and its clients certificates of a new authority."""
        self.authority = trustme.CA()
        install(self.files, self.authority, name)
        install(self.client_files, self.authority)
        files = {"tls-ca-cert-file": "ca.crt", "tls-cert-file": "tls.crt", "tls-key-file": "tls.key"}
        self.set("tls-port", self.port, *(word for key, file in files.items() for word in (key, self.files / file)))

    def set(self, *words):
        self.process.call("CONFIG", "SET", *map(str, words))


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    node = Node(tmp_path_factory.mktemp("node"))
    with node.process:
        node.process.call("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        wait_until(lambda: b"cluster_state:ok" in node.process.call("CLUSTER", "INFO"), 30, "the cluster is ok")
        yield node


@pytest.fixture
def node(running, monkeypatch):
    running.renew()
    monkeypatch.setenv("TRIVET_TLS_DIR", str(running.client_files))
    return running


def options_of_tools():
    return client_options(user=None, password=None, tls=False, cacert=None, cert=None, key=None)


async def ask(host, port, options):
    async with server_connections([("node", Address(host, port))], options) as [server]:
        return await server.call("CLUSTER", "NODES") and await server.call_without_login("PING")


@pytest.mark.parametrize("user", ["tool", "client"])
def test_new_connections_use_the_latest_usable_files(node, user):
    files = node.client_files
    url = f"rediss://localhost?ssl_ca_certs={files}/ca.crt&ssl_certfile={files}/tls.crt&ssl_keyfile={files}/tls.key"
    options = options_of_tools() if user == "tool" else Client.from_url(url).options
    for spoil in (
        lambda: (files / "tls.crt").write_bytes((files / "tls.crt").read_bytes()[:300]),
        lambda: (files / "ca.crt").write_text(""),
        lambda: trustme.CA().private_key_pem.write_to_path(files / "tls.key"),
        (files / "tls.key").unlink,
        lambda: install(files, node.authority, not_after=datetime(2020, 1, 1, tzinfo=UTC)),
    ):
        node.renew()
        assert trio.run(ask, "localhost", node.port, options)
        spoil()
        assert trio.run(ask, "localhost", node.port, options)
    install(files, trustme.CA())
    with pytest.raises(OSError, match="certificate verify failed"):
        trio.run(ask, "localhost", node.port, options)


def test_a_certificate_needs_the_address_or_the_announced_name(node):
    options = options_of_tools()
    node.set("cluster-announce-hostname", "node.test")
    wait_until(lambda: b"node.test" in node.process.call("CLUSTER", "NODES"), 30, "the name")
    trio.run(ask, "localhost", node.port, options)
    with pytest.raises(OSError, match="mismatch"):
        trio.run(ask, HOST, node.port, options)
    for name in ("node.test", HOST):
        node.renew(name)
        assert trio.run(ask, HOST, node.port, options)


@pytest.mark.release
def test_check_and_backup_reach_a_node_whose_certificate_lacks_its_address(node, tmp_path):
    node.set("cluster-announce-hostname", "localhost")
    node.process.call("SET", "key", "value")
    commands = "trivet backup $NODE saved >out; trivet cluster check $NODE >>out 2>&1 || true"
    run_block(commands, tmp_path, NODE=f"localhost:{node.port}")
    output = (tmp_path / "out").read_text()
    assert "Saved 1 key" in output
    assert "no replica" in output
    assert "certificate" not in output


def test_status_and_call_use_tls(node, tmp_path):
    node.set("cluster-announce-hostname", "localhost")
    commands = "trivet cluster call $NODE ECHO -@all; trivet status $NODE"
    output = run_block(commands, tmp_path, NODE=f"localhost:{node.port}", check=False)
    assert ": -@all" in output
    assert "primary" in output


def test_the_port_accepts_plain_connections_only_while_that_is_allowed(node):
    node.set("tls-allow-plain", "yes")
    with redis.Redis(HOST, node.port, retry=None) as plain:
        assert plain.echo(b"x" * 10_000_000) == b"x" * 10_000_000
    assert trio.run(ask, "localhost", node.port, options_of_tools())
    node.set("tls-allow-plain", "no")
    with redis.Redis(HOST, node.port, retry=None) as plain, pytest.raises(redis.RedisError):
        plain.ping()


@pytest.mark.release
def test_the_bus_and_replication_work_between_nodes_that_are_one_step_apart(tmp_path):
    install(tmp_path, trustme.CA())
    options = ("--cluster-enabled", "yes", "--cluster-secret", "secret", "--cluster-secret-required", "yes")
    options += ("--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes")
    options += ("--cluster-announce-ip", "localhost")
    with start_trivet_node(tmp_path, *options) as first, start_trivet_node(tmp_path, *options) as second:
        urls = {node: f"redis://localhost:{node.port}" for node in (first, second)}

        def call(node, *request):
            with Client.from_url(urls[node], protocol=2) as client:
                return client.execute(*request)

        def are_linked(since_ms=0):
            lines = [line for node in urls for line in call(node, "CLUSTER", "NODES").splitlines()]
            pongs_ms = [int(line.split()[5]) for line in lines if b"myself" not in line]
            return len(pongs_ms) == 2 and min(pongs_ms) > since_ms

        first.call("CLUSTER", "MEET", *second.address)
        wait_until(are_linked, 30, "the nodes have met")
        second.call("CLUSTER", "REPLICATE", first.call("CLUSTER", "MYID"))
        for step, node in itertools.product(("accept", "use", "require"), urls):
            lines = [*_certificate_lines(tmp_path, "localhost"), *_step_lines(7001, step, is_cluster=True)]
            settings = {"tls-allow-plain": "no"} | {
                name: node.port if value == 7001 else value for name, value in lines
            }
            call(node, "CONFIG", "SET", *itertools.chain(*settings.items()))
            urls[node] = f"rediss://localhost:{node.port}?ssl_ca_certs={tmp_path}/ca.crt"
            call(first, "DEBUG", "CLUSTERLINK", "KILL", "ALL", call(second, "CLUSTER", "MYID"))
            since_ms = time.time() * 1000
            call(second, "CLIENT", "KILL", "TYPE", "master")
            wait_until(lambda since_ms=since_ms: are_linked(since_ms), 30, f"the bus at the step {step}")
            wait_until(lambda: call(second, "ROLE")[3] == b"connected", 30, f"replication at the step {step}")
