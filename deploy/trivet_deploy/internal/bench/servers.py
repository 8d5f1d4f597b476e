"""Runs the servers for measurements. They write data to disk only for the cases with an append-only file.

A setup has the settings of the servers, and what redis-benchmark needs to connect to them.
"""

import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import attrs
import psutil

from trivet_deploy.calls import call_all
from trivet_deploy.errors import LocalServerError
from trivet_deploy.internal.bench.cases import FULL_CACHE
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.network import LOOPBACK, free_port
from trivet_deploy.servers.launcher.certificates import NoCertificates, make_certificates
from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY
from trivet_deploy.servers.supervisor.owner import Child, supervisor
from trivet_deploy.servers.supervisor.programs import COMMAND, Program
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply
from trivet_wire.process import linux
from trivet_wire.reply_parsing import info_fields
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.slots import SLOT_COUNT

_NO_FILE: Final = ("--appendonly", "no")
_WITH_FILE: Final = ("--appendonly", "yes", "--appendfsync")
_LRU: Final = (*_NO_FILE, "--maxmemory-policy", "allkeys-lru", "--maxmemory")
_USER: Final = ("bench", "secret")
# The options of all servers by the name of the setup. TLS has its own function: it needs files and a port.
_SERVER_OPTIONS: Final = {
    "": _NO_FILE,
    "everysec": (*_WITH_FILE, "everysec"),
    "always": (*_WITH_FILE, "always"),
    # The limit is never reached.
    "lru": (*_LRU, "1gb"),
    # A million keys need more.
    "evicting": (*_LRU, "64mb"),
    FULL_CACHE: (*_LRU, "50mb"),
    # running() gives the server all slots, or a replica.
    "cluster": (*_WITH_FILE, "everysec", "--cluster-enabled", "yes"),
    "replica": (*_NO_FILE, "--repl-diskless-sync-delay", "0"),
    "acl": (*_NO_FILE, "--user", _USER[0], "on", f">{_USER[1]}", "~key:*", "+@all", "-flushall"),
}
_WAIT_TIMEOUT_S = 60.0
_REPLY_TIMEOUT_S = 5.0


@attrs.frozen
class Setup:
    """The options of a server, and those of redis-benchmark. The server's port for other clients is not included."""

    server: tuple[str, ...]
    client: tuple[str, ...]


def make_setup(name: str, port: int, folder: Path) -> Setup:
    """Return a setup for a server on `port`. Certificates are in `folder`. Raises BenchError without trustme."""
    if name == "tls":
        return _with_tls(folder)
    login = ("--user", _USER[0], "-a", _USER[1]) if name == "acl" else ()
    return Setup(_SERVER_OPTIONS[name], ("-p", str(port), *login))


def _with_tls(folder: Path) -> Setup:
    try:
        make_certificates(folder, ["127.0.0.1"])
    except NoCertificates as error:
        raise BenchError(str(error)) from error
    files = folder / CERTIFICATE_FOLDER
    port = str(free_port())
    server = ("--tls-port", port, "--tls-cert-file", str(files / CERTIFICATE), "--tls-key-file", str(files / KEY))
    authority = str(files / AUTHORITY)
    options = (*_NO_FILE, *server, "--tls-ca-cert-file", authority, "--tls-auth-clients", "no")
    return Setup(options, ("-p", port, "--tls", "--cacert", authority))


@attrs.frozen
class Server:
    """A running server. Tables show its name. redis-benchmark connects with `benchmark_options`."""

    name: str
    port: int
    pid: int
    benchmark_options: tuple[str, ...] = ()
    replica: "Server | None" = None
    process: Child | None = None

    def cpu_s(self) -> float:
        """Return the CPU time of all threads, user and system, in seconds."""
        return linux.cpu_time_ns(self.pid) / 1e9

    def resident_bytes(self) -> int:
        return int(psutil.Process(self.pid).memory_info().rss)

    def call(self, *arguments: Argument) -> Reply:
        """Return the reply to one command, over a new connection. Raises ErrorReply or OSError."""
        return call_all(Address(LOOPBACK, self.port), [arguments], _REPLY_TIMEOUT_S)[0]

    def connect(self) -> socket.socket:
        return socket.create_connection((LOOPBACK, self.port), _WAIT_TIMEOUT_S)

    def info(self, section: str) -> dict[str, str]:
        """Return one section of the server's INFO. A replica that is far behind can take many seconds to reply."""
        return info_fields(call_all(Address(LOOPBACK, self.port), [("INFO", section)], _WAIT_TIMEOUT_S)[0])

    def key_count(self) -> int:
        """Return the number of keys in all databases."""
        return sum(int(line.split(",")[0].removeprefix("keys=")) for line in self.info("keyspace").values())

    def shut_down(self) -> None:
        """Let the server and its replica exit normally, instead of being killed. Raises BenchError if one does not."""
        assert self.process is not None
        self.process.terminate()
        try:
            status = self.process.wait(_WAIT_TIMEOUT_S)
        except subprocess.TimeoutExpired as error:
            raise BenchError(f"{self.name} has not ended within {_WAIT_TIMEOUT_S:.0f} s") from error
        if status != 0:
            raise BenchError(f"{self.name} has ended with status {status}")
        if self.replica is not None:
            self.replica.shut_down()

    def wait_until_idle(self) -> None:
        """Wait for work in the background, which would slow the next measurement. Raises BenchError."""
        wait_for(lambda: self.info("persistence")["aof_rewrite_in_progress"] == "0", f"{self.name} to rewrite its file")
        if (replica := self.replica) is not None:
            offset = int(self.info("replication")["master_repl_offset"])
            wait_for(lambda: _has_applied(replica, offset), f"the replica of {self.name}")


def redis_server_command(program: str = "redis-server") -> list[str]:
    """Return the command line of a peer, given by name or path. Raises BenchError if it is not installed."""
    if not (path := shutil.which(program)):
        raise BenchError(f"{program} is not installed: the benchmark compares the node with it")
    return [path]


def node_command(python: str) -> list[str]:
    """Return the command line of a node that runs with the interpreter `python`."""
    return [python, "-m", "trivet_node"]


@contextmanager
def running(
    name: str, command: list[str], folder: Path, setup_name: str = "", place: Path | None = None
) -> Iterator[Server]:
    """Run a server on a free port, until the `with` block ends. Its log is in `folder`. Raises BenchError.

    `place` is the directory with the files of an earlier server. By default the server gets an empty one.
    """
    port = free_port()
    setup = make_setup(setup_name, port, folder)
    place = place or folder / f"{name}-{port}"
    place.mkdir(exist_ok=True)
    options = ["--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", str(place), *setup.server]
    with ExitStack() as stack:
        server = stack.enter_context(running_command(name, [*command, *options], port, folder))
        replica = None
        if setup_name == "cluster":
            server.call("CLUSTER", "ADDSLOTS", *range(SLOT_COUNT))
            wait_for(
                lambda: info_fields(server.call("CLUSTER", "INFO"))["cluster_state"] == "ok", f"the slots of {name}"
            )
        elif setup_name == "replica":
            replica = stack.enter_context(running(f"replica of {name}", command, folder))
            replica.call("REPLICAOF", "127.0.0.1", port)
        yield attrs.evolve(server, benchmark_options=setup.client, replica=replica)


@contextmanager
def running_command(name: str, command: Sequence[str], port: int, folder: Path) -> Iterator[Server]:
    """Run a program that answers PING on `port`, until the `with` block ends. Raises BenchError."""
    log_path = folder / f"{name}-{port}.log"
    try:
        process = supervisor().spawn(Program(name, COMMAND, tuple(command), log_path, Path.cwd()))
    except LocalServerError as error:
        raise BenchError(str(error)) from error
    try:
        server = Server(name, port, process.pid, ("-p", str(port)), process=process)
        wait_for(lambda: _answers(process, server, log_path), f"{name} to start on port {port}")
        yield server
    finally:
        process.kill()
        process.wait()


def _has_applied(replica: Server, offset: int) -> bool:
    info = replica.info("replication")
    return info["master_link_status"] == "up" and int(info["slave_repl_offset"]) >= offset


def wait_for(condition: Callable[[], bool], what: str, pause_s: float = 0.02) -> None:
    deadline = time.monotonic() + _WAIT_TIMEOUT_S
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"timeout after {_WAIT_TIMEOUT_S:.0f} s of waiting for {what}")
        time.sleep(pause_s)


def require_compiled(server: Server) -> None:
    """Raise BenchError if the node runs interpreted, because that is several times slower."""
    build = server.info("server").get("trivet_build")
    if build != "compiled":
        raise BenchError(
            f"the node is {build or 'of an unknown build'}, not compiled: run `make bench`, or install Trivet with "
            "TRIVET_COMPILED=1, or pass --interpreted to measure it anyway"
        )


def _answers(process: Child, server: Server, log_path: Path) -> bool:
    """Return whether a server replies to PING. Raises BenchError with its log if it has ended."""
    try:
        server.call("PING")
    except (OSError, ErrorReply) as error:
        # A server with an append-only file answers LOADING at first.
        if process.poll() is None:
            return False
        log = log_path.read_text(errors="replace").strip()
        raise BenchError(f"{server.name} did not start on port {server.port}:\n{log}") from error
    return True
