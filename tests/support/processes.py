"""Server processes for tests. They start on free ports, and start() returns once they reply to PING.

Ports come from below the range that the system uses for outgoing connections. Otherwise a client could take the port
before the server listens, or while the server restarts. The process reserves its latest ports, so that test runs at
the same time do not share ports.
"""

import atexit
import contextlib
import functools
import itertools
import os
import random
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, TypeVar

import psutil

from tests.support.programs import require
from trivet_deploy.calls import replies_from
from trivet_deploy.errors import require_unix
from trivet_deploy.network import release_ports, reserve_ports
from trivet_deploy.servers.backends.backend import ServerSpec
from trivet_deploy.servers.backends.trivet import NODE_ENTRY, SENTINEL_ENTRY
from trivet_deploy.servers.supervisor.owner import Child, Supervisor
from trivet_deploy.servers.supervisor.programs import COMMAND, Program
from trivet_wire.addresses import BUS_PORT_OFFSET
from trivet_wire.connection import ConnectionClosed, ErrorReply, encode_request
from trivet_wire.json_messages import load_checked

HOST: Final = "127.0.0.1"
TRIVET: Final = [sys.executable, "-m", "trivet_deploy.cli"]
START_TIMEOUT_S: Final = 60.0
STOP_TIMEOUT_S: Final = 10.0
# No files, and Redis' policy for a test that switches the append-only file on. So both kinds of servers behave alike.
LIKE_REDIS: Final = ("--save", "", "--appendfsync", "everysec")

# `trivet up --port 0` uses those from 14000, and its reservations end with the command.
_LOWEST_PORT: Final = 10000
_HIGHEST_PORT: Final = 13990
_FIRST_OUTGOING_PORT: Final = 32768
T = TypeVar("T")

# Each reservation is an open file, and select() works only with the first 1024.
_RESERVATIONS_MAX: Final = 300
_reserved_ports: list[int] = []
# Otherwise a ResourceWarning for each port can bury the failures in the output.
atexit.register(release_ports, _reserved_ports)
_given_ports: set[int] = set()


def free_port() -> int:
    """Return a port without a listener, also on its bus port 10000 above. No port is returned twice."""
    return free_ports(1)


def free_ports(count: int) -> int:
    """Return the first of `count` free ports in a row; see free_port()."""
    candidates = range(_LOWEST_PORT, _HIGHEST_PORT)
    for first in random.SystemRandom().sample(candidates, len(candidates)):
        ports = range(first, first + count)
        if _given_ports.isdisjoint(ports) and reserve_ports(ports):
            _given_ports.update(ports)
            _reserved_ports.extend(ports)
            release_ports(_reserved_ports[:-_RESERVATIONS_MAX])
            del _reserved_ports[:-_RESERVATIONS_MAX]
            return first
    raise OSError(f"no {count} free ports in a row between {_LOWEST_PORT} and {_HIGHEST_PORT}")


def unused_ports(count: int) -> list[int]:
    """Return free ports in a row that are not reserved, for servers of the test kit, which reserve theirs.

    They are the bus ports of a reservation, so no other test takes them meanwhile. Their own bus ports lie above
    those of all other tests, and below the ports of outgoing connections.
    """
    while True:
        first = free_ports(count) + BUS_PORT_OFFSET
        ports = range(first, first + count)
        if ports[-1] + BUS_PORT_OFFSET < _FIRST_OUTGOING_PORT and reserve_ports(ports):
            release_ports(ports)
            return list(ports)


def call(port: int, *arguments: str | bytes | int, timeout_s: float = 30.0) -> Any:
    """Send one command to the server at `port` over a new connection and return its reply.

    Errors of the server are returned as ErrorReply. Raises OSError if there is no reply in time.
    """
    with socket.create_connection((HOST, port), timeout_s) as connection:
        connection.sendall(encode_request(arguments))
        return read_reply(connection)


def read_reply(connection: socket.socket) -> Any:
    """Return the next reply from a connection on which no other reply is expected."""
    return read_replies(connection, 1)[0]


def read_replies(connection: socket.socket, count: int) -> list[Any]:
    """Return the next `count` replies from a connection on which no others are expected."""
    try:
        replies = list(itertools.islice(replies_from(connection), count))
    except ConnectionClosed as error:
        raise AssertionError("the reply is not RESP") from error
    if len(replies) < count:
        raise ConnectionError("closed by the server")
    return replies


@functools.cache
def _supervisors() -> Iterator[Supervisor]:
    """Return two supervisors in turn.

    All forks of one supervisor have equal hashes of bytes. With two, a primary and its replica differ in the order of
    their sets, as separate processes do.
    """
    return itertools.cycle([Supervisor(), Supervisor()])


class ServerProcess:
    """One server process. After kill() or stop(), start() runs `command` again. Its output goes to `log_path`."""

    def __init__(self, command: Sequence[str], port: int, directory: Path) -> None:
        self.command = list(command)
        self.port = port
        self.directory = directory
        self.log_path = directory / "server.log"
        self.process: Child | None = None

    @property
    def address(self) -> tuple[str, int]:
        """The host and port to connect to."""
        return HOST, self.port

    @property
    def pid(self) -> int:
        """The process ID of the running server."""
        assert self.process is not None, "the server is not running"
        return self.process.pid

    def start(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Start the process, and wait until it replies to PING with anything but LOADING."""
        if self.command[0] == "redis-server":
            require_redis_server()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.process = self._spawn()
        deadline = time.monotonic() + timeout_s
        while not self._answers():
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise RuntimeError(f"{self.command} did not start:\n{self.log()[-4000:]}")
            time.sleep(0.01)

    def call(self, *arguments: str | bytes | int, timeout_s: float = 30.0) -> Any:
        """Send one command over a new connection and return its reply; see call()."""
        return call(self.port, *arguments, timeout_s=timeout_s)

    def log(self) -> str:
        """Return everything that the server has printed."""
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def send_signal(self, number: signal.Signals) -> None:
        os.kill(self.pid, number)

    def kill(self) -> None:
        """End the process at once with SIGKILL, and wait for its end. Does nothing if it does not run."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def stop(self) -> int | None:
        """End the process with SIGTERM, and after a timeout with SIGKILL. Return its exit status, or None if it did
        not run.
        """
        if self.process is None:
            return None
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(STOP_TIMEOUT_S)
        status = self.process.poll()
        self.kill()
        return status

    def pause(self) -> None:
        self.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.send_signal(signal.SIGCONT)

    def _spawn(self) -> Child:
        require_unix("a server in a process of its own", "start_trivet_node()")
        return next(_supervisors()).spawn(self._program())

    def _program(self) -> Program:
        return Program("server", COMMAND, tuple(self.command), self.log_path, self.directory, dict(os.environ))

    def _answers(self) -> bool:
        try:
            reply = self.call("PING", timeout_s=1.0)
        except OSError:
            return False
        return not (isinstance(reply, ErrorReply) and str(reply).startswith("LOADING"))

    def __enter__(self) -> "ServerProcess":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class ForkedServer(ServerProcess):
    """One of our servers, which starts quickly as a fork. `command` does the same in a process of its own."""

    def _program(self) -> Program:
        _python, _m, module, *arguments = self.command
        entry = {"trivet_node": NODE_ENTRY, "trivet_sentinel": SENTINEL_ENTRY}[module]
        return Program(module, entry, tuple(arguments), self.log_path, self.directory)


class EmbeddedNode(ServerProcess):
    """Takes the place of a node's process on Windows. Its files are in memory."""

    def __init__(self, command: Sequence[str], port: int, directory: Path) -> None:
        from trivet_deploy.testing.in_process.embedded.backend import EmbeddedBackend  # noqa: PLC0415 (it is slow)

        super().__init__(command, port, directory)
        self._backend = EmbeddedBackend()
        self._config = self._backend.folder() / "node/server.conf"
        self._backend.reserve_ports(0)
        self._backend.write(self._config, "")

    def start(self, timeout_s: float = START_TIMEOUT_S) -> None:
        options = (*self.command[3:], "--dir", str(self._config.parent))
        self._spec = ServerSpec("node", self.port, False, self._config, options)
        (self._instance,) = self._backend.start([self._spec])
        wait_until(lambda: not self._instance.is_running() or self._answers(), timeout_s, "the node answers")
        assert self._instance.is_running(), self.log()

    def log(self) -> str:
        return self._backend.log(self._spec).decode(errors="replace")

    def pause(self) -> None:
        self._instance.pause()

    def resume(self) -> None:
        self._instance.resume()

    def kill(self) -> None:
        self._instance.kill()

    def stop(self) -> None:
        self._instance.stop()

    def __exit__(self, *_: object) -> None:
        self._backend.close()


def start_server(
    program: Sequence[str],
    directory: Path,
    *options: str,
    port: int | None = None,
    kind: type[ServerProcess] = ServerProcess,
) -> ServerProcess:
    """Start any server that accepts options of redis.conf as `--name value`, in a directory of its own below
    `directory`.

    `program` is the beginning of the command, such as `["redis-server"]` or `[sys.executable, "-m", "trivet_node"]`.
    Without `port`, a free one is used. The caller ends the server with kill(), stop() or a with statement.
    """
    port = free_port() if port is None else port
    place = directory / str(port)
    command = [*program, "--port", str(port), "--bind", HOST, "--dir", str(place), *LIKE_REDIS, *options]
    server = kind(command, port, place)
    server.start()
    return server


def require_redis_server() -> None:
    """Declare that the test needs Redis 7.0 or its tools; see require()."""
    require("redis-server")


def start_redis_server(directory: Path, *options: str, port: int | None = None) -> ServerProcess:
    """Start a real redis-server with the given further options; see start_server()."""
    return start_server(["redis-server"], directory, "--daemonize", "no", *options, port=port)


def start_trivet_node(directory: Path, *options: str, port: int | None = None) -> ServerProcess:
    """Start a node of ours with the given further options; see start_server()."""
    kind = EmbeddedNode if sys.platform == "win32" else ForkedServer
    return start_server([sys.executable, "-m", "trivet_node"], directory, *options, port=port, kind=kind)


def start_redis_sentinel(
    directory: Path, *lines: str, port: int | None = None, program: str = "redis-server"
) -> ServerProcess:
    """Start a real redis-sentinel whose configuration file holds `lines` besides its port and directory."""
    # Not every machine has a link named redis-sentinel, so redis-server runs in sentinel mode.
    return _start_with_sentinel_conf(ServerProcess, lambda path: [program, path, "--sentinel"], directory, lines, port)


def start_sentinel(directory: Path, *lines: str, port: int | None = None) -> ServerProcess:
    """Start a sentinel of ours whose configuration file holds `lines` besides its port and directory."""
    return _start_with_sentinel_conf(
        ForkedServer, lambda path: [sys.executable, "-m", "trivet_sentinel", path], directory, lines, port
    )


def _start_with_sentinel_conf(
    kind: type[ServerProcess],
    command: Callable[[str], list[str]],
    directory: Path,
    lines: Sequence[str],
    port: int | None,
) -> ServerProcess:
    port = free_port() if port is None else port
    place = directory / str(port)
    place.mkdir(parents=True)
    configuration = place / "sentinel.conf"
    configuration.write_text("\n".join([f"port {port}", f"bind {HOST}", f"dir {place}", *lines, ""]))
    server = kind(command(str(configuration)), port, place)
    server.start()
    return server


# With this variable, the title of a server does not overwrite its environment in /proc.
KEEPS_ENVIRONMENT: Final = {"SPT_NOENV": "1"}


def processes_with(text: str) -> list[int]:
    """Return the IDs of the running processes whose environment contains `text`. Forked processes keep it.

    The environment must include KEEPS_ENVIRONMENT.
    """
    return [
        process.pid
        for process in psutil.process_iter(["environ"], ad_value={})
        if any(text in f"{name}={value}" for name, value in process.info["environ"].items())
    ]


def attempt(node, *request):
    """Return the reply of a server of the test kit, or None if the request fails."""
    try:
        return node.call(*request)
    except (OSError, ErrorReply):
        return None


def wait_until(condition: Callable[[], T], timeout_s: float, what: str) -> T:
    """Call `condition` every 20 ms until its result is true, and return that. Raises AssertionError after `timeout_s`.

    A ConnectionError counts as false, because sentinels close all connections of a server when they change its role.
    An expensive condition, such as a command of `trivet`, is called less often, at least every 250 ms.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        started_cpu_s = time.thread_time()
        with contextlib.suppress(ConnectionError):
            if result := condition():
                return result
        assert time.monotonic() < deadline, f"not within {timeout_s} s: {what}"
        time.sleep(min(max(0.02, 10 * (time.thread_time() - started_cpu_s)), 0.25))


def run_program(source: str, *arguments: object) -> str:
    """Run Python source, which must succeed, in a new process. Return what it prints."""
    command = [sys.executable, "-c", textwrap.dedent(source), *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def saved_watermark(folder):
    """Return the offset that the sentinel with this folder has saved for its only shard; -1 if there is none."""
    marks = [mark for path in folder.glob("s*.conf.watermarks") for mark in load_checked(path.read_bytes()).values()]
    return marks[0][1] if marks else -1
