"""Clients that want to exhaust a server. Each has the limits of redis-server, and delays others by milliseconds."""

import re
import signal
import socket
import time
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.processes import (
    HOST,
    ServerProcess,
    read_replies,
    read_reply,
    start_trivet_node,
    wait_until,
)
from tests.support.servers import running_servers
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

_TIMEOUT_S = 20.0
_MB = 2**20


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ServerProcess]]:
    """A node of ours and a redis-server."""
    with running_servers(tmp_path_factory.mktemp("hostile"), "trivet", "redis") as servers:
        yield servers


@contextmanager
def _setting(server: ServerProcess, name: str, value: str, default: str) -> Iterator[None]:
    assert server.call("CONFIG", "SET", name, value) == b"OK"
    yield
    assert server.call("CONFIG", "SET", name, default) == b"OK"


def _connect(server: ServerProcess) -> socket.socket:
    return socket.create_connection(server.address, _TIMEOUT_S)


def _is_cut_off(connection: socket.socket, data: bytes, most: int) -> bool:
    """Send `data` repeatedly, `most` bytes at most. Return whether the server has closed the connection."""
    try:
        for _ in range(most // len(data)):
            connection.sendall(data)
    except ConnectionError:
        return True
    return False


def _peak_bytes(server: ServerProcess) -> int:
    return max(map(int, re.findall(rb"used_memory(?:_rss)?_peak:(\d+)", server.call("INFO", "memory"))))


def _resident_bytes(server: ServerProcess) -> int:
    return int(re.search(rb"used_memory_rss:(\d+)", server.call("INFO", "memory"))[1])  # type: ignore[index]


def test_requests_behind_a_blocked_one_are_limited(pair: list[ServerProcess], time_limit) -> None:
    """Each part of the pipeline once copied all parts before it."""
    for server in pair:
        with _setting(server, "client-query-buffer-limit", "30mb", "1gb"), _connect(server) as client:
            client.sendall(b"BLPOP missing 0\r\n")
            with time_limit(5):
                assert _is_cut_off(client, b"SET key value\r\n" * 10_000, 60 * _MB)


def test_a_long_request_of_short_arguments_is_not_limited(pair: list[ServerProcess]) -> None:
    elements = [b"x" * 100] * 30_000
    for server in pair:
        with _setting(server, "client-query-buffer-limit", "2mb", "1gb"):
            assert server.call("RPUSH", "elements", *elements) == len(elements)


def test_requests_behind_a_blocked_one_run_later(pair: list[ServerProcess]) -> None:
    for server in pair:
        with _connect(server) as client:
            client.sendall(b"BLPOP list 0\r\n")
            for _ in range(20):
                client.sendall(b"INCR blocked\r\n" * 1_000 + b"INCR blo")
                client.sendall(b"cked\r\n")
            wait_until(lambda server=server: server.call("RPUSH", "list", "x") == 1, 5, "pushed")  # type: ignore[misc]
            wait_until(lambda server=server: server.call("GET", "blocked") == b"20020", 10, "all have run")  # type: ignore[misc]


def test_a_pipeline_of_slow_requests_delays_others_by_one_of_them(pair: list[ServerProcess]) -> None:
    node = pair[0]
    script = "if redis.call('exists', 'fast') == 0 then for _ = 1, 3e6 do end end return redis.call('incr', 'n')"
    request = encode_request(["EVALSHA", node.call("SCRIPT", "LOAD", script), 0])
    with _connect(node) as client, _connect(node) as other:

        def requests_between_two_replies() -> int:
            counts = []
            for _ in range(2):
                other.sendall(b"INCRBY n 0\r\n")
                counts.append(read_reply(other))
            return counts[1] - counts[0]

        client.sendall(request * 500)
        wait_until(lambda: 1 <= requests_between_two_replies() <= 3, 60, "the clients take turns")
        other.sendall(b"SET fast 1\r\n")
        assert read_replies(client, 500)[-1] == 500


def test_a_transaction_is_cut_off_at_the_output_limit(pair: list[ServerProcess]) -> None:
    for server in pair:
        server.call("SET", "large", b"x" * _MB)
        server.call("SET", "changes", 0)
        with (
            _setting(server, "client-output-buffer-limit", "normal 20mb 0 0", "normal 0 0 0"),
            _connect(server) as client,
        ):
            peak_bytes = _peak_bytes(server)
            client.sendall(b"MULTI\r\n" + b"GETRANGE large 0 -2\r\n" * 200 + b"INCR changes\r\nEXEC\r\n")
            with suppress(ConnectionError):
                while client.recv(_MB):
                    pass
            assert _peak_bytes(server) - peak_bytes < 60 * _MB
        # The commands after the limit run nevertheless.
        assert server.call("GET", "changes") == b"1"


def test_a_client_without_a_password_cannot_leave_replies_unread(pair: list[ServerProcess]) -> None:
    for server in pair:
        server.call("CONFIG", "SET", "requirepass", "secret")
        try:
            with _connect(server) as client:
                assert _is_cut_off(client, b"GET x\r\n" * 2_000, 30 * _MB)
        finally:
            with _connect(server) as client:
                client.sendall(encode_request(["AUTH", "secret"]))
                assert read_reply(client) == b"OK"
                client.sendall(encode_request(["CONFIG", "SET", "requirepass", ""]))
                assert read_reply(client) == b"OK"


def test_an_idle_client_keeps_nothing_of_its_last_request(pair: list[ServerProcess]) -> None:
    node = pair[0]
    with ExitStack() as clients:
        before_bytes = _resident_bytes(node)
        for _ in range(1_000):
            client = clients.enter_context(_connect(node))
            client.sendall(encode_request(["ECHO", b"x" * 16_000]))
            assert len(read_reply(client)) == 16_000
        # redis-server needs 30 KB for each.
        assert _resident_bytes(node) - before_bytes < 1_000 * 10_000


def test_a_stranger_on_the_cluster_bus_cannot_fill_the_memory(tmp_path: Path) -> None:
    with (
        start_trivet_node(tmp_path, "--cluster-enabled", "yes") as node,
        socket.create_connection((HOST, node.port + BUS_PORT_OFFSET), _TIMEOUT_S) as stranger,
    ):
        stranger.sendall(b"*2\r\n$500000000\r\n")
        assert _is_cut_off(stranger, b"x" * _MB, 50 * _MB)


@pytest.mark.parametrize(
    "script",
    [
        "while true do redis.call('get', 'k') end",
        "xpcall(function() while true do end end, function() while true do end end)\nreturn 1",
        "return string.find(string.rep('a', 100), string.rep('a*', 60) .. 'b')",
    ],
)
def test_sigterm_ends_a_node_whose_script_never_ends(pair: list[ServerProcess], script: str) -> None:
    node = pair[0]
    with _connect(node) as client:
        begun = f"script {zlib.crc32(script.encode())} has begun"
        client.sendall(encode_request(["EVAL", f"redis.log(redis.LOG_WARNING, '{begun}') {script}", 0]))
        wait_until(lambda: begun in node.log(), _TIMEOUT_S, "the script runs")
        time.sleep(0.1)
        node.send_signal(signal.SIGTERM)
        assert node.process is not None
        assert node.process.wait(_TIMEOUT_S) == 0
        assert "Script killed" in str(read_reply(client))
    node.start()
