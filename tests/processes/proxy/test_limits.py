"""The limits of `trivet proxy` on real sockets: time, buffers, back-pressure, and clients that leave."""

import contextlib
import mmap
import select
import signal
import socket
from pathlib import Path

import psutil
import pytest
import redis

from tests.support.processes import free_port, start_trivet_node, wait_until
from tests.support.proxies import start_proxy, start_sentinel_of
from tests.support.tunnels import encoded
from trivet_wire.process import linux
from trivet_wire.reply_parsing import info_fields

pytestmark = pytest.mark.long

MB = 2**20
LIMITS = ["--client-query-buffer-limit", "40mb", "--reply-buffer-limit", "2mb", "--subscriber-buffer-limit", "2mb"]


@contextlib.contextmanager
def node_and_proxy(directory):
    with (
        start_trivet_node(directory) as node,
        start_sentinel_of(directory, node.port) as sentinel,
        start_proxy(directory, [sentinel.port], *LIMITS) as proxy,
    ):
        assert proxy.call("PING") == b"PONG"
        yield node, proxy


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    with node_and_proxy(tmp_path_factory.mktemp("proxy")) as started:
        yield started


@pytest.fixture
def unused_servers(tmp_path):
    """Servers without sessions. A client that the proxy cuts off can leave its session to expire in the shared ones."""
    with node_and_proxy(tmp_path) as (node, proxy):
        wait_until(lambda: session_count(node) == 0, 10, "the session of the first PING has ended")
        yield node, proxy


def session_count(node):
    return int(info_fields(node.call("INFO", "receipts"))["receipt_sessions"])


@contextlib.contextmanager
def paused(node):
    node.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.send_signal(signal.SIGCONT)


def test_without_a_primary_and_beyond_maxclients_clients_get_errors(tmp_path):
    with start_proxy(tmp_path, [free_port()], "--hold-timeout", "100", "--maxclients", "2") as proxy:
        with proxy.client() as client, pytest.raises(redis.RedisError, match="no primary within hold-timeout"):
            client.incr("n")
        wait_until(lambda: proxy.info()["connected_clients"] == "1", 10, "the other clients are gone")
        with proxy.connect(), proxy.connect(), proxy.connect() as third:
            assert "max number of clients" in str(next(third.replies))
        assert "does not name the primary" in proxy.log()
        assert proxy.stop() == 0


def test_a_request_or_reply_beyond_its_limit_gets_an_error(servers):
    node, proxy = servers
    with proxy.client() as client, pytest.raises(redis.ResponseError, match="client-query-buffer-limit"):
        client.set("large", bytes(60 * MB))
    assert node.call("EXISTS", "large") == 0
    with proxy.client() as client:
        assert client.set("large", bytes(3 * MB))
        with pytest.raises(redis.ResponseError, match="reply-buffer-limit"):
            client.get("large")


@pytest.mark.parametrize("last", ["PING", "SELECT 0"])
def test_the_replies_of_a_slow_reader_wait_in_the_node(servers, last):
    node, proxy = servers
    value, process = bytes(MB), psutil.Process(proxy.pid)
    node.call("SET", "value", value)
    before = process.memory_info().rss
    with proxy.connect() as line:
        line.write("GET value;" * 100 + last)
        assert next(line.replies) == value
        # The proxy serves others meanwhile, and each round would let it read more.
        with proxy.connect() as other:
            assert all(other.send("PING") for _ in range(1000))
        assert process.memory_info().rss - before < 20 * MB
        assert all(next(line.replies) == value for _ in range(99))


def test_a_slow_reader_gets_a_new_link(servers):
    node, proxy = servers
    value, resumed = bytes(2 * MB - 100), proxy.info()["total_resumed_sessions"]
    node.call("SET", "value", value)
    with proxy.connect() as line, proxy.connect() as other:
        # A buffer that grows would take the proxy's output.
        line.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**17)
        (link_id,) = line.send("CLIENT ID")
        line.write(";".join(["GET value"] * 20))
        assert all(other.send("PING") for _ in range(1000))
        assert node.call("CLIENT", "KILL", "ID", str(link_id)) == 1

        def has_resumed():
            # The proxy does not read the old link, so only a request reveals the break.
            line.write("PING")
            info = proxy.info()
            return info["total_resumed_sessions"] != resumed and info["held_clients"] == "0"

        wait_until(has_resumed, 10, "the hold has ended")
        assert all(next(line.replies) == value for _ in range(20))


def test_a_slow_reader_without_a_session_gets_each_reply_once_after_a_break(servers):
    node, proxy = servers
    value = bytes(2 * MB - 100)
    node.call("SET", "value", value)
    with proxy.connect() as line:
        (link_id,) = line.send("CLIENT ID")
        line.write("GET value")
        assert select.select([line.sock], [], [], 10)[0]
        assert node.call("CLIENT", "KILL", "ID", str(link_id)) == 1
        line.write("INCR after-reads")
        assert next(line.replies) == value
        assert next(line.replies) == 1


def test_the_writes_of_a_slow_reader_run(servers):
    """Its replies are late because the proxy does not fetch them, so the primary must not count as silent."""
    node, proxy = servers
    value = bytes(2 * MB - 100)
    node.call("SET", "value", value)
    with proxy.connect() as line:
        line.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**17)
        line.send("DEL written")
        line.write(";".join(["GET value"] * 20))
        # Lets the replies become late, without any traffic through the proxy.
        assert node.call("BLPOP", "nothing", "1.5") is None
        line.write("SET written 1")
        wait_until(lambda: node.call("GET", "written"), 10, "the write has run")
        assert all(next(line.replies) == value for _ in range(20))


def test_a_write_that_was_held_for_a_silent_primary_runs_before_its_client_reads(servers):
    node, proxy = servers
    value = bytes(2 * MB - 100)
    node.call("SET", "value", value)
    with proxy.connect() as line:
        line.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**17)
        line.send("DEL written")
        with paused(node):
            line.write(";".join(["GET value"] * 20))
            # Lets the replies become late.
            assert not select.select([line.sock], [], [], 1.5)[0]
            line.write("SET written 1")
            proxy.info()
        wait_until(lambda: node.call("GET", "written"), 10, "the write has run")
        assert all(next(line.replies) == value for _ in range(20))


def test_a_write_behind_a_request_that_awaits_unread_replies_runs_unless_they_are_too_many(servers, tmp_path):
    node, value = servers[0], bytes(MB)
    node.call("SET", "value", value)
    with (
        start_sentinel_of(tmp_path, node.port) as sentinel,
        start_proxy(tmp_path, [sentinel.port]) as proxy,
        proxy.connect() as line,
        proxy.connect() as other,
    ):
        line.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**17)
        line.write("GET value;" * 12 + "SELECT 0;INCR behind;" + "GET value;" * 30 + "SELECT 0;INCR behind")
        wait_until(lambda: node.call("GET", "behind"), 10, "the first write has run")
        assert all(other.send("PING") for _ in range(1000))
        assert node.call("GET", "behind") == b"1"
        assert [reply for _ in range(46) if (reply := next(line.replies)) != value] == [b"OK", 1, b"OK", 2]


def test_a_fast_writer_waits_for_a_slow_primary(servers):
    node, proxy = servers
    request, sent = encoded(f"APPEND log {'x' * 2**14}"), 0
    with proxy.connect() as line:
        line.send("PING")
        line.sock.settimeout(0.5)
        with paused(node), contextlib.suppress(TimeoutError):
            while sent < 60 * MB:
                sent += line.sock.send(request[sent % len(request) :])
        line.sock.settimeout(60)
        count = sent // len(request)
        assert sent < 40 * MB
        assert [next(line.replies) for _ in range(count)] == [2**14 * (n + 1) for n in range(count)]


@pytest.mark.skipif(not linux.HAS_GLIBC, reason="only the malloc() of glibc is tuned")
def test_large_values_reuse_memory_which_then_returns_to_the_system(unused_servers):
    proxy, value = unused_servers[1], bytes(10 * MB)
    process = psutil.Process(proxy.pid)
    before_bytes = process.memory_info().rss

    def page_faults():
        return int(Path(f"/proc/{proxy.pid}/stat").read_text().rpartition(")")[2].split()[7])

    with proxy.client() as client:
        counts = []
        for _ in range(10):
            before = page_faults()
            client.set("large", value)
            counts.append(page_faults() - before)
        assert sorted(counts)[4] < len(value) / mmap.PAGESIZE / 10
        wait_until(lambda: process.memory_info().rss < before_bytes + 5 * MB, 30, "the memory has returned")


def test_a_slow_subscriber_is_closed(servers):
    node, proxy = servers
    with proxy.connect() as line:
        line.send("SUBSCRIBE news")
        wait_until(lambda: node.call("PUBLISH", "news", bytes(MB)) == 0, 30, "the subscriber is gone")
    assert "subscriber-buffer-limit" in proxy.log()


def test_a_client_that_closes_its_side_gets_its_replies_and_ends_its_session(unused_servers):
    node, proxy = unused_servers
    with proxy.connect() as line:
        # The end then arrives together with the requests.
        with paused(proxy):
            line.sock.sendall(b"INCR half\r\nSELECT 1\r\nINCR half\r\n")
            line.sock.shutdown(socket.SHUT_WR)
        assert list(line.replies) == [1, b"OK", 1]
    wait_until(lambda: session_count(node) == 0, 10, "no session is left")


@pytest.mark.parametrize("unread", [b"", b"\r\n" * 40_000], ids=["alone", "behind-unread-bytes"])
def test_a_held_request_is_not_sent_if_its_client_leaves_as_the_primary_answers(servers, unread):
    node, proxy = servers
    with proxy.connect() as line:
        with paused(node):
            line.write("INCR held")
            wait_until(lambda: proxy.info()["held_clients"] == "1", 10, "the request is held")
            line.sock.settimeout(0.1)
            with pytest.raises(TimeoutError):
                line.sock.recv(1)
            proxy.send_signal(signal.SIGSTOP)
        node.call("PING")
        line.sock.settimeout(60)
        line.sock.sendall(unread)
        line.sock.shutdown(socket.SHUT_WR)
        proxy.send_signal(signal.SIGCONT)
        assert [str(reply).endswith("The request has not run.") for reply in line.replies] == [True]
    assert node.call("GET", "held") is None


def test_a_large_held_request_of_a_new_client_is_not_sent_after_it_has_left(servers):
    node, proxy = servers
    with proxy.connect() as line, paused(node):
        line.write(f"LPUSH left {'x' * 350_000}")
        wait_until(lambda: proxy.info()["held_clients"] == "1", 10, "the request is held")
        line.sock.settimeout(0.1)
        with pytest.raises(TimeoutError):
            line.sock.recv(1)
        line.sock.shutdown(socket.SHUT_WR)
        line.sock.settimeout(10)
        assert [str(reply).endswith("The request has not run.") for reply in line.replies] == [True]
    assert node.call("EXISTS", "left") == 0
