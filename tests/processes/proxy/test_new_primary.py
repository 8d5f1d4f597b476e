"""What a new primary does for the clients of the proxy, on real processes."""

import socket

import pytest

from tests.support.processes import read_replies, start_trivet_node
from tests.support.proxies import start_proxy
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


def test_a_script_outlasts_the_proxy_and_the_primary(tmp_path):
    with LocalSentinels(sync=True) as servers:
        ports = [port for _, port in servers.sentinels]
        with start_proxy(tmp_path, ports) as proxy, proxy.client() as client:
            sha = client.script_load("return redis.call('INCR', 'n')")
        with start_proxy(tmp_path, ports) as proxy, proxy.client() as client, servers.primary_killed():
            assert client.evalsha(sha, 0) == 1


@pytest.mark.release
@pytest.mark.parametrize("sync", [True, False])
def test_min_replicas_to_write_refuses_no_write_in_a_failover(tmp_path, sync):
    with (
        LocalSentinels(replicas=2, sync=sync, settings={"min-replicas-to-write": 1}) as servers,
        start_proxy(tmp_path, [port for _, port in servers.sentinels]) as proxy,
        proxy.client() as client,
    ):
        client.set("k", 1)
        # Without synchronous replication, the new primary must have the session.
        client.wait(2, 30_000)
        servers.kill(servers.primary)
        assert client.eval("return redis.call('INCR', 'n')", 0) == 1
        assert client.pipeline().incr("n").execute() == [2]
        assert client.incr("n") == 3


def test_a_primary_that_has_just_started_waits_for_its_replica(tmp_path):
    (tmp_path / "replica").mkdir()
    options = ("--min-replicas-to-write", "1", "--repl-diskless-sync-delay", "0")
    with (
        start_trivet_node(tmp_path / "replica") as replica,
        start_trivet_node(tmp_path, *options) as primary,
        socket.create_connection(primary.address, 30) as connection,
    ):
        connection.sendall(b"RECEIPTS OPEN ORDERED\r\nINCR n\r\n")
        read_replies(connection, 1)
        replica.call("REPLICAOF", *primary.address)
        assert read_replies(connection, 1) == [1]
