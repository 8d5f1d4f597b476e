"""One address that follows the primary, and TLS in front of temporary servers."""

import asyncio
import contextlib
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.support.processes import require_redis_server, wait_until
from trivet_deploy import LocalSentinels, LocalServerError
from trivet_deploy.faults.endpoint import DemotionDetector, latest_primary
from trivet_deploy.faults.traffic import WatchedServers
from trivet_deploy.network import free_port, release_ports
from trivet_deploy.servers.launcher.certificates import client_context, make_certificates, trusting_variables
from trivet_deploy.testing.breakable import relay_of

TIMEOUT_S = 30


def connect(url, **options):
    return redis.Redis.from_url(url, retry=Retry(NoBackoff(), 0), socket_timeout=TIMEOUT_S, **options)


@pytest.mark.parametrize(
    ("server", "fault"),
    [
        pytest.param("redis-server", "paused", marks=pytest.mark.release),
        pytest.param("trivet", "partitioned", marks=pytest.mark.long),
    ],
)
def test_the_endpoint_moves_and_ends_its_connections(server, fault):
    if server == "redis-server":
        require_redis_server()
    release_ports([port := free_port()])
    # With the default timeout, a stall of the machine would cause a further failover.
    with LocalSentinels(
        down_after_ms=4000, server=server, endpoint_port=port, password="p", sentinel_password="s"
    ) as group:
        assert group.url == f"redis://:p@127.0.0.1:{port}"
        old = group.primary
        with connect(group.url) as client, client.pubsub() as listener:
            assert client.info()["tcp_port"] == old.port
            listener.subscribe("news")
            assert listener.get_message(timeout=TIMEOUT_S)
            with getattr(group, fault)(old):
                with pytest.raises(redis.ConnectionError):
                    listener.get_message(timeout=TIMEOUT_S)
                wait_until(lambda: group.primary.port != old.port, TIMEOUT_S, "a replica takes over")
        with connect(group.url) as client:
            assert client.info()["tcp_port"] == group.primary.port != old.port
            # Only a failover ends connections.
            number = client.client_id()
            group.kill(old)
            group.restart(old)
            group.restart(group.sentinels[0][1])
            assert client.client_id() == number
        group.wait_healthy()
        with connect(group.url) as client, ThreadPoolExecutor() as pool:
            popped = pool.submit(client.blpop, "jobs")
            wait_until(lambda: client.info()["blocked_clients"], TIMEOUT_S, "the client blocks")
            group.failover()
            # UNBLOCKED would be a ResponseError.
            assert isinstance(popped.exception(), redis.ConnectionError)


@pytest.fixture(scope="module")
def shared_group():
    with LocalSentinels(down_after_ms=30_000, endpoint=True) as group:
        yield group


@pytest.fixture
def group(shared_group):
    assert shared_group.clean()
    return shared_group


def opened(group):
    connection = socket.create_connection(("127.0.0.1", group.endpoint_port), TIMEOUT_S)
    connection.sendall(b"PING\r\n")
    assert connection.recv(99) == b"+PONG\r\n"
    return connection


@pytest.mark.long
@pytest.mark.parametrize(("how", "error"), [("resets", ConnectionResetError), ("refuses", ConnectionRefusedError)])
def test_a_failing_endpoint_ends_old_and_new_connections(group, how, error):
    with opened(group) as old, group.endpoint_failing(how):
        with pytest.raises(ConnectionResetError):
            old.recv(99)
        with pytest.raises(error), socket.create_connection(("127.0.0.1", group.endpoint_port), TIMEOUT_S) as new:
            new.recv(99)
        with pytest.raises(LocalServerError, match="one way at a time"), group.endpoint_failing("silent"):
            pass
    opened(group).close()


@pytest.mark.long
def test_requests_to_a_silent_endpoint_never_run_and_do_not_count_as_sent_twice(group):
    relay_of(group).watch_traffic(WatchedServers([16383]))
    with opened(group) as old:
        with group.endpoint_failing("silent"):
            old.sendall(b"INCR n\r\n")
            with connect(f"{group.url}?socket_timeout=0.3") as new, pytest.raises(redis.TimeoutError):
                new.incr("n")
        with pytest.raises(ConnectionResetError):
            old.recv(99)
    with opened(group) as later:
        later.sendall(b"INCR n\r\n")
        assert later.recv(99) == b":1\r\n"
    summary = relay_of(group).summary()
    assert (summary.unanswered, summary.resent) == (1, {})


@pytest.mark.long
@pytest.mark.parametrize(("fault", "resent"), [("paused", {}), ("reply_lost", {"INCR n": 1})])
def test_a_write_counts_as_sent_twice_only_if_a_server_has_read_it(group, fault, resent):
    (relay := relay_of(group)).watch_traffic(WatchedServers([16383]))
    with opened(group) as first, group.paused(group.primary) if fault == "paused" else group.reply_lost("INCR"):
        first.sendall(b"INCR n\r\n")
        if fault == "paused":
            first.shutdown(socket.SHUT_WR)
        wait_until(lambda: relay.summary().unanswered, TIMEOUT_S, "the connection ends")
    with opened(group) as second:
        second.sendall(b"INCR n\r\n")
        assert second.recv(99).startswith(b":")
    assert relay.summary().resent == resent


@pytest.mark.long
def test_connections_stay_on_the_replica_until_the_servers_are_restored(group):
    with connect(group.url) as stale:
        with group.endpoint_failing("read-only"), pytest.raises(redis.ReadOnlyError):
            stale.set("k", 1)
        with connect(group.url) as fresh:
            assert fresh.set("k", 2)
        with pytest.raises(redis.ReadOnlyError):
            stale.set("k", 3)
        group.restore()
        with contextlib.suppress(redis.ConnectionError):
            stale.ping()
        assert stale.set("k", 4)


@pytest.mark.parametrize(("how", "message"), [("resets", "have no endpoint"), ("slow", "one of resets, refuses")])
def test_an_impossible_failure_is_refused(how, message):
    with pytest.raises(LocalServerError, match=message), LocalSentinels().endpoint_failing(how):
        pass


def test_only_an_error_shows_a_demotion():
    detector, error = DemotionDetector(), b"-READONLY You can't write against a read only replica.\r\n"
    pieces = [b"$%d\r\n" % len(error), error, b"\r\n+OK\r\n" + error[:5], error[5:]]
    assert [detector.sees_demotion(piece) for piece in pieces] == [False, False, False, True]


@pytest.mark.long
def test_faults_strike_inside_tls():
    group = LocalSentinels(replicas=0, sentinels=1, endpoint=True)
    group.uses_tls = True

    async def ping_and_close(port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=client_context(folder))
        writer.write(b"PING\r\n")
        assert await reader.readline() == b"+PONG\r\n"
        writer.close()
        await writer.wait_closed()

    with group:
        folder = group.environment.folder()
        with connect(group.url, ssl_ca_certs=trusting_variables(folder)["REDIS_CA_FILE"]) as client:
            large = bytes(range(256)) * 8000
            assert client.echo(large) == large
            with group.reply_lost("INCR"), pytest.raises(redis.ConnectionError):
                client.incr("n")
            assert client.get("n") == b"1"
        for port in (group.endpoint_port, group.primary.port, group.sentinels[0][1]):
            asyncio.run(ping_and_close(port))
        for url in (group.url, group.url.replace("rediss", "redis")):
            with connect(url) as untrusting_or_plain, pytest.raises(redis.ConnectionError):
                untrusting_or_plain.ping()
        assert (folder / "links.log").read_text().strip() == ""


@pytest.mark.long
def test_earlier_authorities_stay_trusted(tmp_path, monkeypatch):
    for name in ("earlier", "new"):
        (tmp_path / name).mkdir()
        make_certificates(tmp_path / name, ["localhost"])
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "earlier/tls/ca.crt"))
    bundle = trusting_variables(tmp_path / "new")["SSL_CERT_FILE"]
    assert len(ssl.create_default_context(cafile=bundle).get_ca_certs()) == 2


def test_sentinels_that_have_missed_the_failover_do_not_lead_back():
    assert latest_primary([(0, 7000), (0, 7000), (1, 7001)]) == 7001
    assert latest_primary([(1, 7002), (1, 7001), (1, 7001)]) == 7001


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"endpoint": True, "proxy": True}, "either the proxy"),
        ({"endpoint_port": "6379"}, "from 1 to 65535"),
        ({"endpoint_port": 7001, "port": 7000}, "that of a server"),
        pytest.param({"endpoint": True, "server": "simulated"}, "servers that are processes", marks=pytest.mark.long),
    ],
)
def test_an_impossible_endpoint_is_refused(arguments, message):
    with pytest.raises(LocalServerError, match=message):
        LocalSentinels(**arguments).start()


def test_a_port_in_use_is_refused():
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.raises(LocalServerError, match="endpoint is in use"):
        LocalSentinels(endpoint_port=other.getsockname()[1]).start()
