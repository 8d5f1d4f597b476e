"""The sentinel as a process: start, log, configuration file, signals and errors."""

import os
import re
import signal
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.processes import HOST, call, free_port, start_sentinel, wait_until
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a sentinel that ends by itself, and return its result."""
    command = [sys.executable, "-m", "trivet_sentinel", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)


def test_the_id_survives_restarts(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel:
        my_id = sentinel.call("SENTINEL", "MYID").decode()
        assert f"Sentinel ID is {my_id}" in sentinel.log()
        assert sentinel.stop() == 0
        assert "bye bye" in sentinel.log()
        sentinel.start()
        assert sentinel.call("SENTINEL", "MYID").decode() == my_id


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signals_end_it_cleanly(tmp_path: Path, number: signal.Signals) -> None:
    with start_sentinel(tmp_path) as sentinel:
        sentinel.send_signal(number)
        assert sentinel.process is not None
        assert sentinel.process.wait(10) == 0


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGALRM])
def test_it_ignores_other_signals(tmp_path: Path, number: signal.Signals) -> None:
    with start_sentinel(tmp_path) as sentinel:
        sentinel.send_signal(number)
        assert sentinel.call("PING") == b"PONG"
        assert sentinel.stop() == 0


def test_shutdown_ends_it_cleanly(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel:
        with pytest.raises(ConnectionError):
            sentinel.call("SHUTDOWN")
        assert sentinel.process is not None
        assert sentinel.process.wait(10) == 0


@pytest.mark.linux("a second loopback address")
def test_links_come_from_bind_source_addr(tmp_path: Path) -> None:
    with socket.create_server((HOST, 0)) as listener:
        monitor = f"sentinel monitor m {HOST} {listener.getsockname()[1]} 1"
        with start_sentinel(tmp_path, monitor, "bind-source-addr 127.0.0.9"):
            listener.settimeout(10)
            connection, (source, _) = listener.accept()
            connection.close()
    assert source == "127.0.0.9"


def test_changes_are_on_disk_before_the_reply(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel:
        assert sentinel.call("SENTINEL", "MONITOR", "m", HOST, free_port(), 1) == b"OK"
        assert sentinel.call("SENTINEL", "SET", "m", "down-after-milliseconds", "1234") == b"OK"
        sentinel.kill()
        sentinel.start()
        reply = sentinel.call("SENTINEL", "MASTER", "m")
        assert reply[reply.index(b"down-after-milliseconds") + 1] == b"1234"


def test_a_port_in_use_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "sentinel.conf"
    with socket.create_server((HOST, 0)) as taken:
        port = taken.getsockname()[1]
        path.write_text(f"port {port}\nbind {HOST}\n")
        result = run(str(path))
    assert result.returncode == 1
    assert f"Failed listening on port {port}" in result.stdout


def test_a_bad_configuration_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "sentinel.conf"
    path.write_text("port 0\nsentinel nonsense\n")
    result = run(str(path))
    assert result.returncode == 1
    assert f"{path}, line 2: 'sentinel nonsense': Unrecognized sentinel configuration statement." in result.stderr
    result = run(str(path), "--port", "x")
    assert (result.returncode, "command line: 'port x': Invalid port" in result.stderr) == (1, True)
    result = run()
    assert (result.returncode, "needs a config file" in result.stderr) == (1, True)


@pytest.mark.parametrize(
    ("option", "text"), [("--help", "usage: trivet sentinel"), ("-v", "compatible with Redis 7.4.0")]
)
def test_it_shows_its_usage_and_its_version(option: str, text: str) -> None:
    result = run(option)
    assert (result.returncode, text in result.stdout) == (0, True)


def test_bytes_that_are_no_requests_cost_only_their_connection(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel:
        with socket.create_connection((HOST, sentinel.port)) as connection:
            connection.sendall(b"*1\r\n+PING\r\n")
            assert connection.recv(1000) == b"-ERR Protocol error: expected '$', got '+'\r\n"
            assert connection.recv(1000) == b""
        assert sentinel.call("PING") == b"PONG"


def test_a_web_page_cannot_run_commands(tmp_path: Path) -> None:
    """A browser sends the commands as the body of an HTTP request."""
    with start_sentinel(tmp_path) as sentinel:
        for first_line in (b"POST / HTTP/1.1", b"PUT / HTTP/1.1\r\nHost: localhost"):
            with socket.create_connection((HOST, sentinel.port), timeout=10) as page:
                page.sendall(first_line + b"\r\n\r\nSENTINEL MONITOR m 127.0.0.1 1 1\r\n")
                while page.recv(1000):
                    pass
        assert sentinel.call("SENTINEL", "MASTERS") == []


def test_a_client_that_is_killed_is_disconnected(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel, socket.create_connection((HOST, sentinel.port)) as victim:
        victim.sendall(encode_request(["CLIENT", "ID"]))
        number = int(victim.recv(100)[1:])
        assert sentinel.call("CLIENT", "KILL", "ID", number) == 1
        victim.settimeout(5)
        assert victim.recv(100) == b""


def test_subscribers_are_notified_of_a_dead_primary(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel, socket.create_connection((HOST, sentinel.port)) as listener:
        listener.sendall(encode_request(["SUBSCRIBE", "+sdown"]))
        listener.settimeout(10)
        assert listener.recv(1000).startswith(b"*3\r\n$9\r\nsubscribe")
        port = free_port()
        call(sentinel.port, "SENTINEL", "MONITOR", "m", HOST, port, 1)
        call(sentinel.port, "SENTINEL", "SET", "m", "down-after-milliseconds", "200")
        assert f"master m {HOST} {port}".encode() in listener.recv(1000)
        wait_until(lambda: f"+sdown master m {HOST} {port}" in sentinel.log(), 5, "the event is in the log")


def test_a_connection_that_breaks_costs_only_itself(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel:
        breaking = socket.create_connection(sentinel.address)
        breaking.sendall(b"PING\r\n")
        assert breaking.recv(100) == b"+PONG\r\n"
        breaking.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        breaking.close()
        wait_until(lambda: sentinel.call("CLIENT", "LIST").count(b"id=") == 1, 5, "the broken one is forgotten")


def test_a_client_that_reads_slowly_gets_every_byte_once(tmp_path: Path) -> None:
    with start_sentinel(tmp_path) as sentinel, socket.create_connection(sentinel.address) as slow:
        slow.settimeout(10)
        word = b"x" * 16_000
        requests = 500
        slow.sendall(encode_request(["PING", word]) * requests + b"QUIT\r\n")
        expected = b"$%d\r\n%s\r\n" % (len(word), word) * requests + b"+OK\r\n"
        received = bytearray()
        while data := slow.recv(1 << 20):
            received += data
        assert received == expected


# The sentinel.conf of Debian's redis-sentinel 7.0.15, without its comments.
SHIPPED = """protected-mode no
port 26379
daemonize yes
pidfile /run/sentinel/redis-sentinel.pid
logfile /var/log/redis/redis-sentinel.log
dir /var/lib/redis
sentinel monitor mymaster 127.0.0.1 6379 2
sentinel down-after-milliseconds mymaster 30000
acllog-max-len 128
sentinel parallel-syncs mymaster 1
sentinel failover-timeout mymaster 180000
sentinel deny-scripts-reconfig yes
SENTINEL resolve-hostnames no
SENTINEL announce-hostnames no
SENTINEL master-reboot-down-after-period mymaster 0
"""


def test_the_file_that_redis_ships_starts_a_sentinel_in_the_background(tmp_path: Path) -> None:
    path, port, primary_port = tmp_path / "sentinel.conf", free_port(), free_port()
    text = SHIPPED.replace("port 26379", f"port {port}\nbind {HOST}").replace(" 6379 ", f" {primary_port} ")
    path.write_text(re.sub("/(run/sentinel|var/log/redis|var/lib/redis)", str(tmp_path), text))
    assert run(str(path)).returncode == 0
    wait_until(lambda: call(port, "PING") == b"PONG", 20, "the sentinel runs in the background")
    process_id = int((tmp_path / "redis-sentinel.pid").read_text())
    try:
        assert call(port, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") == [b"127.0.0.1", b"%d" % primary_port]
        assert "+monitor master mymaster" in (tmp_path / "redis-sentinel.log").read_text()
    finally:
        os.kill(process_id, signal.SIGTERM)
    wait_until(lambda: not (tmp_path / "redis-sentinel.pid").exists(), 10, "the sentinel has ended")


def test_a_unix_socket_serves_as_well(tmp_path: Path) -> None:
    path = tmp_path / "sentinel.sock"
    with start_sentinel(tmp_path, f"unixsocket {path}", "unixsocketperm 700"):
        assert path.stat().st_mode & 0o777 == 0o700
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            connection.sendall(encode_request(["CLIENT", "LIST"]))
            assert f"addr={path}:0 laddr={path}:0".encode() in connection.recv(1000)


def test_a_second_sentinel_with_the_same_file_is_refused(tmp_path: Path) -> None:
    """Both would have one ID, and could vote for two leaders in one epoch.

    The log has the reason. Redis' own tests regard any text on the standard error as a fault.
    """
    log = tmp_path / "second.log"
    with start_sentinel(tmp_path) as sentinel:
        second = run(str(sentinel.directory / "sentinel.conf"), "--port", str(free_port()), "--logfile", str(log))
        assert (second.returncode, second.stdout, second.stderr) == (1, "", "")
        assert "another sentinel uses this config file" in log.read_text()
        sentinel.kill()
        sentinel.start()
