"""A real node accepts a sentinel in the middle of a command, and is replaced if that takes too long."""

import socket
import ssl

import pytest
import redis

from tests.support.certificates import Certificates
from tests.support.processes import HOST, free_port, wait_until
from tests.support.servers import STARTERS
from trivet_deploy import LocalCluster, LocalSentinels
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long


def test_a_sentinel_connects_with_tls_and_a_password(tmp_path, request):
    files, tls_port = Certificates(tmp_path / "tls"), free_port()
    node = STARTERS["trivet"](tmp_path, *files.options(tls_port), "--busy-reply-threshold", "0")
    request.addfinalizer(node.kill)
    context = ssl.create_default_context(cafile=files.authority)
    context.load_cert_chain(files.certificate, files.key)
    script = "redis.log(redis.LOG_WARNING, 'The script runs') while true do end"
    with socket.create_connection((HOST, node.port)) as worker:
        worker.sendall(b"CONFIG SET requirepass secret\r\n" + encode_request(["EVAL", script, 0]))
        wait_until(lambda: "The script runs" in node.log(), 60, "the script")
        with (
            context.wrap_socket(socket.create_connection((HOST, tls_port), 60), server_hostname=HOST) as link,
            link.makefile("rb") as replies,
        ):
            link.sendall(b"AUTH secret\r\nCLIENT SETNAME sentinel-01234567-cmd\r\nINFO\r\nPING\r\n")
            assert [replies.readline().split()[0] for _ in range(4)] == [b"+OK", b"+OK", b"-BUSY", b"+PONG"]


@pytest.mark.release
def test_a_primary_with_an_endless_transaction_is_replaced():
    with LocalCluster(sentinels=3, down_after_ms=3000) as cluster:
        old, (new,) = cluster.primary_of("cart"), cluster.replicas_of("cart")
        with redis.Redis(HOST, old.port, socket_timeout=60) as client:
            client.mset({f"{{cart}}{number}": number for number in range(20_000)})
            assert client.wait(1, 20_000) == 1
            client.config_set("busy-failover-timeout", 1000)
        with (
            socket.create_connection((HOST, old.port)) as worker,
            redis.Redis(HOST, new.port, socket_timeout=60) as client,
        ):
            worker.sendall(b"CLIENT SETNAME report\r\nMULTI\r\n" + b"KEYS *[x]*\r\n" * 50_000 + b"EXEC\r\n")
            wait_until(lambda: client.info("replication")["role"] == "master", 60, "a failover")
            assert client.dbsize() == 20_000
            *_, line = [line for line in cluster.log(old).splitlines() if "exceeds busy-failover-timeout" in line]
            assert "'exec' (50000 commands, most often 'keys')" in line
            assert 'name="report"' in line
        cluster.kill(old)


@pytest.mark.release
def test_the_proxy_does_not_send_an_endless_transaction_to_the_next_primary():
    with (
        LocalSentinels(proxy=True, sync=True, down_after_ms=3000, settings={"busy-failover-timeout": 4000}) as servers,
        redis.Redis.from_url(servers.proxy_url, socket_timeout=60) as client,
        socket.create_connection((HOST, client.get_connection_kwargs()["port"]), 60) as worker,
        worker.makefile("rb") as replies,
    ):
        old = servers.primary
        client.mset({f"cart{number}": number for number in range(20_000)})
        assert client.wait(1, 20_000) >= 1
        worker.sendall(b"MULTI\r\n" + encode_request(["KEYS", "*[x]*"]) * 20_000 + b"EXEC\r\n")
        wait_until(lambda: "exceeds busy-failover-timeout" in servers.log(old), 60, "the end of the patience")
        assert b"this request kept it busy" in next(line for line in replies if not line.startswith(b"+"))
        servers.kill(old)
        assert client.dbsize() == 20_000
