"""`trivet proxy` beside HAProxy, each with one thread and before the same node. Also many connections at once."""

import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.calls import replies_from
from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.measure import Measurement, measure
from trivet_deploy.internal.bench.servers import Server, node_command, running, running_command
from trivet_deploy.internal.bench.summary import summarize
from trivet_deploy.internal.bench.tables import speed_table
from trivet_deploy.network import LOOPBACK, free_port
from trivet_wire.connection import encode_request
from trivet_wire.process.portable import raise_open_files_limit

PROXY: Final = "trivet proxy"
HAPROXY: Final = "haproxy"
CONNECTIONS: Final = 5000
_SPARE_FILES: Final = 100
_COMMANDS: Final = (("SET", "key:__rand_int__", "x" * 32), ("GET", "key:__rand_int__"))
# The depth of pipelines, and the number of requests.
_SHAPES: Final = ((1, 60_000), (16, 600_000))
_CLIENTS: Final = 50
_SHORT_LIVED_CLIENTS: Final = 8000
# The size of large values in MB, and the number of requests.
_LARGE: Final = ((1, 1000), (10, 250))
_HAPROXY_CONFIG: Final = """\
global
  nbthread 1
  maxconn 500
listen bench
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  bind {host}:{port}
  server node {host}:{node_port}
"""


def bench_proxy(python: str, rounds: int, scale: float, only: str, console: Console) -> dict[str, Any]:
    """Print and return the figures. Raises BenchError."""
    cases = [case for case in _cases(scale) if only in case.name]
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, ExitStack() as stack:
        folder = Path(path)
        node = stack.enter_context(running("node", node_command(python), folder))
        for size_mb, _ in _LARGE:
            node.call("SET", f"large:{size_mb}", bytes(size_mb * 10**6))
        fronts = [
            stack.enter_context(running_proxy(python, node, folder)),
            stack.enter_context(running_haproxy(node, folder)),
        ]
        samples, of_node = _measure_rounds(cases, fronts, node, rounds)
        summaries = summarize(samples, PROXY, HAPROXY)
        console.print(speed_table(summaries, f"{PROXY} against {HAPROXY}, {rounds} rounds"))
        for case, by_front in of_node.items():
            console.print(f"{case}: the node's CPU us behind them: {by_front[PROXY]:.1f}/{by_front[HAPROXY]:.1f}")
        crowd = _hold_connections(fronts[0], node)
    console.print(
        f"{CONNECTIONS} connections: {crowd['bytes_each']:.0f} bytes each. "
        f"After all links broke, each had its next reply within {crowd['recovery_s']:.1f} s."
    )
    return {"summary": [attrs.asdict(row) for row in summaries], "node_cpu_us": of_node, "connections": crowd}


def _cases(scale: float) -> list[Case]:
    """The words of a case can begin with options of redis-benchmark."""
    cases = [
        Case(words[0], words, _CLIENTS, pipeline, int(requests * scale), "")
        for pipeline, requests in _SHAPES
        for words in _COMMANDS
    ]
    cases += [
        Case(f"connect, {words[0]}, close", ("-k", "0", *words), _CLIENTS, 1, int(_SHORT_LIVED_CLIENTS * scale), "")
        for words in _COMMANDS
    ]
    for size_mb, requests in _LARGE:
        # So large a value does not fit on a command line.
        commands = {"SET": ("-d", str(size_mb * 10**6), "-t", "set"), "GET": ("GET", f"large:{size_mb}")}
        cases += [
            Case(f"{name} of {size_mb} MB", words, 1, 1, int(requests * scale), "", range=1)
            for name, words in commands.items()
        ]
    return cases


def _measure_rounds(
    cases: list[Case], fronts: list[Server], node: Server, rounds: int
) -> tuple[list[Measurement], dict[str, dict[str, float]]]:
    """Return the samples, and the node's CPU time for a request in µs, by case and front."""
    samples = []
    of_node: dict[str, dict[str, list[float]]] = {case.name: {front.name: [] for front in fronts} for case in cases}
    for round_number in range(rounds):
        for case in cases:
            for front in fronts[:: -1 if round_number % 2 else 1]:
                before_s = node.cpu_s()
                samples.append(measure(case, front, round_number))
                of_node[case.name][front.name].append((node.cpu_s() - before_s) * 1e6 / case.requests)
    return samples, {case: {name: median(times) for name, times in each.items()} for case, each in of_node.items()}


def _hold_connections(proxy: Server, node: Server) -> dict[str, float]:
    """Let each connection count once before and once after the node has closed all links."""
    if raise_open_files_limit(CONNECTIONS + _SPARE_FILES) < CONNECTIONS + _SPARE_FILES:
        raise BenchError(f"{CONNECTIONS} connections need more open files: increase 'ulimit -n'")
    request = encode_request(["INCR", "connections"])
    before_bytes = proxy.resident_bytes()
    with ExitStack() as stack:
        connections, counts = [], []
        for _ in range(CONNECTIONS):
            connections.append(stack.enter_context(proxy.connect()))
            connections[-1].sendall(request)
            counts.append(next(replies_from(connections[-1]), None))
        bytes_each = (proxy.resident_bytes() - before_bytes) / CONNECTIONS
        begin_s = time.monotonic()
        node.call("CLIENT", "KILL", "TYPE", "normal")
        for connection in connections:
            connection.sendall(request)
        counts += [next(replies_from(connection), None) for connection in connections]
        recovery_s = time.monotonic() - begin_s
    if set(counts) != set(range(1, 2 * CONNECTIONS + 1)):
        raise BenchError(f"not each of {CONNECTIONS} connections has counted exactly twice")
    return {"bytes_each": bytes_each, "recovery_s": recovery_s}


@contextmanager
def running_proxy(python: str, node: Server, folder: Path) -> Iterator[Server]:
    """Run a proxy for `node`, and the sentinel that it asks. Raises BenchError."""
    sentinel_port, port = free_port(), free_port()
    path = folder / "sentinel.conf"
    path.write_text(f"port {sentinel_port}\nbind {LOOPBACK}\nsentinel monitor mymaster {LOOPBACK} {node.port} 1\n")
    options = ["--port", str(port), "--sentinels", f"{LOOPBACK}:{sentinel_port}"]
    with (
        running_command("sentinel", [python, "-m", "trivet_sentinel", str(path)], sentinel_port, folder),
        running_command(PROXY, [python, "-m", "trivet_proxy", *options], port, folder) as proxy,
    ):
        yield proxy


@contextmanager
def running_haproxy(node: Server, folder: Path) -> Iterator[Server]:
    program = shutil.which(HAPROXY) or shutil.which(HAPROXY, path="/usr/sbin")
    if program is None:
        raise BenchError("haproxy is not installed: the benchmark compares the proxy with it")
    port, path = free_port(), folder / "haproxy.cfg"
    path.write_text(_HAPROXY_CONFIG.format(host=LOOPBACK, port=port, node_port=node.port))
    with running_command(HAPROXY, [program, "-db", "-f", str(path)], port, folder) as haproxy:
        yield haproxy
