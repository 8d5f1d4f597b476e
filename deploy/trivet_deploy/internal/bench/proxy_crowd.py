"""Planned failovers behind a proxy with many blocked clients: how long another client waits.

All links between the servers use TLS with certificates on both sides, so each new link costs a handshake.
"""

import socket
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any, Final

from rich.console import Console

from trivet_deploy.calls import replies_from
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server, running_command, wait_for
from trivet_deploy.model.info import pairs
from trivet_deploy.network import LOOPBACK, free_port
from trivet_deploy.servers.launcher.certificates import NoCertificates, make_certificates
from trivet_deploy.servers.launcher.plan import AUTHORITY, CERTIFICATE, CERTIFICATE_FOLDER, KEY
from trivet_wire.config_text import Line, config_lines
from trivet_wire.connection import encode_request
from trivet_wire.process.portable import raise_open_files_limit
from trivet_wire.reply_reader import ErrorReply

NAME: Final = "failover"
BLOCKED: Final = 1000
_SPARE_FILES: Final = 100
_SENTINELS: Final = 3
_GROUP: Final = "mymaster"
_INTERVAL_S: Final = 0.02


def bench_crowd(python: str, rounds: int, blocked: int, console: Console) -> dict[str, Any]:
    """Print and return the figures of `rounds` failovers. Raises BenchError."""
    if raise_open_files_limit(blocked + _SPARE_FILES) < blocked + _SPARE_FILES:
        raise BenchError(f"{blocked} connections need more open files: increase 'ulimit -n'")
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, ExitStack() as stack:
        nodes, sentinel, proxy = stack.enter_context(_servers(python, Path(path)))
        for _ in range(blocked):
            stack.enter_context(proxy.connect()).sendall(encode_request(["BLPOP", "jobs", 0]))
        samples = []
        for number in range(rounds):
            primary, replica = nodes[number % 2], nodes[1 - number % 2]
            _wait_until_settled(primary, blocked)
            samples.append(_measure(proxy, sentinel, replica, blocked))
    middle = {name: median(sample[name] for sample in samples) for name in samples[0]}
    console.print(
        f"{rounds} planned failovers with TLS and {blocked} blocked clients, medians: another client waited "
        f"{middle['wait_s']:.1f} s (at most {max(sample['wait_s'] for sample in samples):.1f} s). All were blocked "
        f"again after {middle['recovery_s']:.1f} s. CPU time: the proxy {middle['proxy_cpu_s']:.1f} s, "
        f"the new primary {middle['node_cpu_s']:.1f} s."
    )
    return {"failovers": samples}


def _measure(proxy: Server, sentinel: Server, replica: Server, blocked: int) -> dict[str, float]:
    has_ended = threading.Event()
    with proxy.connect() as connection, ThreadPoolExecutor(1) as pool:
        longest_wait = pool.submit(_count_until, connection, has_ended)
        try:
            wait_for(lambda: _begins_failover(sentinel), "a sentinel to begin the failover")
            begin_s, proxy_s, node_s = time.monotonic(), proxy.cpu_s(), replica.cpu_s()
            wait_for(lambda: _blocked_on(replica) == blocked, "the clients to block on the new primary")
            figures = {
                "recovery_s": time.monotonic() - begin_s,
                "proxy_cpu_s": proxy.cpu_s() - proxy_s,
                "node_cpu_s": replica.cpu_s() - node_s,
            }
        finally:
            has_ended.set()
        return {"wait_s": longest_wait.result(), **figures}


def _count_until(connection: socket.socket, has_ended: threading.Event) -> float:
    """Return the seconds of the longest INCR."""
    longest_s, replies = 0.0, replies_from(connection)
    while True:
        begin_s = time.monotonic()
        connection.sendall(encode_request(["INCR", "count"]))
        if not isinstance(reply := next(replies, None), int):
            raise BenchError(f"INCR has failed during a failover: {reply}")
        longest_s = max(longest_s, time.monotonic() - begin_s)
        if has_ended.wait(_INTERVAL_S):
            return longest_s


def _begins_failover(sentinel: Server) -> bool:
    try:
        if int(pairs(sentinel.call("SENTINEL", "MASTER", _GROUP))["num-other-sentinels"]) < _SENTINELS - 1:
            return False
        return bool(sentinel.call("SENTINEL", "FAILOVER", _GROUP))
    except ErrorReply:
        return False


def _blocked_on(node: Server) -> int:
    try:
        return int(node.info("clients")["blocked_clients"])
    except OSError:
        # A node closes its connections when its role changes.
        return 0


def _wait_until_settled(primary: Server, blocked: int) -> None:
    wait_for(lambda: _blocked_on(primary) == blocked, "the clients to block")
    wait_for(lambda: primary.info("replication").get("sync_members") == "2", "the replica to have all writes")


@contextmanager
def _servers(python: str, folder: Path) -> Iterator[tuple[list[Server], Server, Server]]:
    """Provide the primary and its replica, a sentinel, and the proxy. Each has a plain port for the benchmark."""
    try:
        make_certificates(folder, [LOOPBACK])
    except NoCertificates as error:
        raise BenchError(str(error)) from error
    files = {"tls-ca-cert-file": AUTHORITY, "tls-cert-file": CERTIFICATE, "tls-key-file": KEY}
    tls = [(name, folder / CERTIFICATE_FOLDER / file) for name, file in files.items()]
    with ExitStack() as stack:

        def start(kind: str, tls_port: int, *lines: Line) -> Server:
            port = free_port()
            path = folder / str(port) / "server.conf"
            path.parent.mkdir()
            place: list[Line] = [("port", port), ("tls-port", tls_port), ("bind", LOOPBACK), ("dir", path.parent)]
            path.write_text(config_lines(*place, *tls, ("tls-replication", "yes"), *lines))
            command = [python, "-m", f"trivet_{kind}", str(path)]
            return stack.enter_context(running_command(kind, command, port, path.parent))

        first, of_sentinels = free_port(), [free_port() for _ in range(_SENTINELS)]
        sync: list[Line] = [
            ("replication-mode", "sync"),
            ("appendonly", "yes"),
            ("appendfsync", "everysec"),
            ("save", ""),
            ("repl-diskless-sync-delay", 0),
        ]
        nodes = [start("node", first, *sync), start("node", free_port(), *sync, ("replicaof", LOOPBACK, first))]
        monitor: Line = ("sentinel", "monitor", _GROUP, LOOPBACK, first, 2)
        sentinels = [start("sentinel", port, monitor) for port in of_sentinels]
        yield nodes, sentinels[0], start("proxy", 0, ("sentinels", *(f"{LOOPBACK}:{port}" for port in of_sentinels)))
