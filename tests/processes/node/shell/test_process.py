"""A node as a process: start, log and end."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.processes import HOST, free_port, read_reply, start_server, start_trivet_node, wait_until
from trivet_wire.connection import encode_request

pytestmark = pytest.mark.long

NODE = [sys.executable, "-m", "trivet_node"]


def run_node(*options: str, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run a node that ends by itself, and return its result."""
    return subprocess.run([*NODE, *options], cwd=cwd, capture_output=True, text=True, timeout=30, check=False)


def test_the_log_has_the_lines_that_tools_wait_for(tmp_path: Path) -> None:
    with start_server(NODE, tmp_path) as node:
        log = node.log()
        assert f"PID: {node.pid}" in log
        assert log.index("Server initialized") < log.index("Ready to accept connections")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signals_end_it_cleanly(tmp_path: Path, number: signal.Signals) -> None:
    with start_server(NODE, tmp_path, "--pidfile", "node.pid") as node:
        assert node.process is not None
        assert (node.directory / "node.pid").read_text() == f"{node.pid}\n"
        node.send_signal(number)
        assert node.process.wait(10) == 0
        assert "bye bye" in node.log()
        assert not (node.directory / "node.pid").exists()


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGALRM])
def test_it_ignores_other_signals(tmp_path: Path, number: signal.Signals) -> None:
    with start_server(NODE, tmp_path) as node:
        node.send_signal(number)
        assert node.call("PING") == b"PONG"
        assert node.stop() == 0


def test_it_starts_without_standard_streams(tmp_path: Path) -> None:
    with start_server(["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", *NODE], tmp_path) as node:
        assert node.call("SET", "k", "v") == b"OK"


def test_a_port_in_use_ends_the_node_with_an_error(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path) as node:
        second = run_node("--port", str(node.port), "--bind", HOST, cwd=tmp_path)
        assert second.returncode == 1
        assert f"Failed listening on port {node.port}" in second.stdout
        assert node.call("PING") == b"PONG"


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["port abc"], "argument couldn't be parsed into an integer"),
        (["", "no-such-option 1"], "Bad directive or wrong number of arguments"),
        (["maxclients 0"], "argument must be between 1 and 4294967295 inclusive"),
    ],
)
def test_a_bad_file_is_named_with_line_and_option(tmp_path: Path, lines: list[str], message: str) -> None:
    (tmp_path / "node.conf").write_text("\n".join(lines) + "\n")
    ended = run_node("node.conf", cwd=tmp_path)
    assert ended.returncode == 1
    assert f"at line {len(lines)}" in ended.stderr
    assert message in ended.stderr
    assert f"The line comes from {tmp_path / 'node.conf'}" in ended.stderr
    assert lines[-1].split()[0] in ended.stderr


@pytest.mark.parametrize(("option", "text"), [("--help", "--option value"), ("-v", "compatible with Redis v=7.4.0")])
def test_help_and_version_are_printed(tmp_path: Path, option: str, text: str) -> None:
    ended = run_node(option, cwd=tmp_path)
    assert ended.returncode == 0
    assert text in ended.stdout


def test_the_configuration_may_come_from_standard_input(tmp_path: Path) -> None:
    ended = subprocess.run(
        [*NODE, "-"], cwd=tmp_path, input="port abc\n", capture_output=True, text=True, timeout=30, check=False
    )
    assert ended.returncode == 1
    assert "at line 1" in ended.stderr
    assert "The line comes from standard input" in ended.stderr


def test_a_directory_that_is_not_there_ends_it(tmp_path: Path) -> None:
    ended = run_node("--dir", str(tmp_path / "nowhere"), "--port", str(free_port()), cwd=tmp_path)
    assert ended.returncode == 1
    assert "Can't chdir to" in ended.stderr


def test_a_unix_socket_serves_as_well(tmp_path: Path) -> None:
    path = tmp_path / "node.sock"
    with (
        start_trivet_node(tmp_path, "--unixsocket", str(path), "--unixsocketperm", "700") as node,
        socket.socket(socket.AF_UNIX) as connection,
    ):
        assert path.stat().st_mode & 0o777 == 0o700
        connection.connect(str(path))
        connection.sendall(encode_request(["PING"]))
        assert read_reply(connection) == b"PONG"
        node.stop()
        assert not path.exists()


def test_clients_are_served_while_many_keys_expire_at_once(tmp_path: Path) -> None:
    count = 20_000
    with (
        start_trivet_node(tmp_path, "--enable-debug-command", "yes") as node,
        socket.create_connection(node.address) as connection,
    ):

        def sizes_seen_during_expiry() -> int:
            node.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
            connection.sendall(
                b"".join(encode_request(["SET", f"key:{number}", "v", "PX", 1]) for number in range(count))
            )
            remaining = count * len(b"+OK\r\n")
            while remaining > 0:
                remaining -= len(connection.recv(65536))
            assert node.call("DBSIZE") == count
            node.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
            sizes: list[int] = [count]
            deadline_s = time.monotonic() + 60
            while sizes[-1] > 0:
                assert time.monotonic() < deadline_s, "all keys expire without an access"
                connection.sendall(encode_request(["DBSIZE"]))
                sizes.append(read_reply(connection))
            return len(set(sizes) - {count, 0})

        # The node can reply after each of about twenty parts. On a busy machine, this client can miss most of them.
        wait_until(lambda: sizes_seen_during_expiry() >= 3, 60, "replies between the parts")


def test_a_stopped_burst_goes_on(tmp_path: Path) -> None:
    """SIGSTOP and SIGCONT simulate a long pause of the machine. Connections survive it."""
    with start_trivet_node(tmp_path) as node, socket.create_connection(node.address) as connection:
        node.send_signal(signal.SIGSTOP)
        connection.sendall(encode_request(["PING"]))
        os.kill(node.pid, signal.SIGCONT)
        connection.settimeout(10)
        assert read_reply(connection) == b"PONG"


def test_a_request_in_single_bytes(tmp_path: Path) -> None:
    with start_trivet_node(tmp_path) as server, socket.create_connection(server.address) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for byte in encode_request(["ECHO", "in single bytes"]):
            connection.sendall(bytes([byte]))
        assert read_reply(connection) == b"in single bytes"


def test_a_cluster_node_that_cannot_keep_its_state_says_so_and_ends(tmp_path: Path) -> None:
    """A directory in place of the file simulates a full disk. Not even root can replace it."""
    with start_trivet_node(tmp_path, "--cluster-enabled", "yes") as node:
        assert node.process is not None
        configuration = node.directory / "nodes.conf"
        configuration.unlink()
        (configuration / "in the way").mkdir(parents=True)
        with contextlib.suppress(OSError):
            node.call("CLUSTER", "BUMPEPOCH")
        assert node.process.wait(10) == 1
        log = node.log()
        assert "Fatal: can't update cluster config file nodes.conf" in log
        assert "Traceback" not in log


def test_a_second_node_with_the_same_nodes_conf_is_refused(tmp_path: Path) -> None:
    """Both would have one ID. CLUSTER ADDSLOTS replaces the file, and the new one must be locked as well."""
    with start_trivet_node(tmp_path, "--cluster-enabled", "yes", "--enable-debug-command", "yes") as node:
        assert node.call("CLUSTER", "ADDSLOTS", 1) == b"OK"
        options = ("--port", str(free_port()), "--bind", HOST, "--cluster-enabled", "yes", "--dbfilename", "b.rdb")
        second = run_node(*options, cwd=node.directory)
        assert second.returncode == 1
        assert "Another running node has locked nodes.conf." in second.stdout
        own_file = ("--cluster-enabled", "yes", "--dir", str(node.directory), "--cluster-config-file", "other.conf")
        with start_trivet_node(tmp_path, *own_file, "--dbfilename", "c.rdb") as third:
            assert third.call("CLUSTER", "MYID") != node.call("CLUSTER", "MYID")


def test_debug_restart_keeps_nodes_conf(tmp_path: Path) -> None:
    with start_server(NODE, tmp_path, "--cluster-enabled", "yes", "--enable-debug-command", "yes") as node:
        my_id = node.call("CLUSTER", "MYID")
        with contextlib.suppress(OSError):
            node.call("DEBUG", "RESTART")
        wait_until(lambda: node.call("CLUSTER", "MYID") == my_id, 60, "the node runs again")
        wait_until(lambda: node.log().count("Ready to accept connections") == 2, 60, "the node is ready")
