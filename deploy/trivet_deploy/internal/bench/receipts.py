"""The cost of receipts: the speed of pipelined INCR in sessions, and the memory of sessions that nobody resumes."""

import random
import socket
import struct
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median, quantiles
from typing import Any, Final

import attrs
from rich.console import Console

from trivet_deploy.internal.bench.cases import KEY_COUNT
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.measure import Measurement
from trivet_deploy.internal.bench.replication import synchronous_primary
from trivet_deploy.internal.bench.servers import Server, node_command, running
from trivet_deploy.internal.bench.summary import summarize
from trivet_deploy.internal.bench.tables import speed_table
from trivet_wire.connection import encode_request
from trivet_wire.units import MS_PER_S

WITH: Final = "with receipts"
WITHOUT: Final = "without receipts"
_CLIENTS: Final = 50
_PIPELINE: Final = 16
_REQUESTS: Final = 400_000
_SESSIONS: Final = 1_000_000
_OPEN: Final = encode_request(["RECEIPTS", "OPEN"])
_READ_BYTES: Final = 1 << 16
# With this, a closed connection does not keep its port.
_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


@attrs.frozen
class Abandoned:
    """A node after `opened` sessions have each written once and lost their connection."""

    opened: int
    kept: int
    counted_bytes: int
    resident_growth_bytes: int


def bench_receipts(python: str, rounds: int, scale: float, only: str, console: Console) -> dict[str, Any]:
    """Measure the parts "INCR" and "abandoned sessions", if `only` is in their name. Raises BenchError."""
    figures: dict[str, Any] = {}
    if only in "INCR":
        samples, replica_us = measure_speed(python, rounds, int(_REQUESTS * scale))
        summaries = summarize(samples, WITH, WITHOUT)
        console.print(speed_table(summaries, f"receipts with synchronous replication, {rounds} rounds"))
        console.print(f"CPU us of the replica: {replica_us[WITH]:.1f}/{replica_us[WITHOUT]:.1f}")
        figures |= {"summary": [attrs.asdict(row) for row in summaries], "replica_cpu_us": replica_us}
    if only in "abandoned sessions":
        left = measure_abandoned(python, int(_SESSIONS * scale))
        console.print(
            f"of {left.opened:,} abandoned sessions, the node keeps {left.kept:,}. It counts "
            f"{left.counted_bytes >> 20} MB, and its resident set has grown by {left.resident_growth_bytes >> 20} MB"
        )
        figures["abandoned"] = attrs.asdict(left)
    if not figures:
        raise BenchError(f"no case has {only!r} in its name")
    return figures


def measure_speed(python: str, rounds: int, requests: int) -> tuple[list[Measurement], dict[str, float]]:
    """Return samples of interleaved rounds, and the replica's median CPU microseconds for a request of each kind."""
    samples = []
    replica_us: dict[str, list[float]] = {WITH: [], WITHOUT: []}
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as path, synchronous_primary(python, Path(path)) as server:
        assert server.replica is not None
        # This creates the keys.
        increment(server, WITHOUT, requests, 0)
        for round_number in range(rounds):
            for kind in (WITH, WITHOUT) if round_number % 2 else (WITHOUT, WITH):
                before_s = server.replica.cpu_s()
                samples.append(increment(server, kind, requests, round_number))
                replica_us[kind].append((server.replica.cpu_s() - before_s) * 1e6 / requests)
    return samples, {kind: median(each) for kind, each in replica_us.items()}


def measure_abandoned(python: str, count: int) -> Abandoned:
    """Abandon `count` sessions on a node with the default limits."""
    request = _OPEN + encode_request(["INCR", "counter"])
    with (
        tempfile.TemporaryDirectory(prefix="trivet-bench-") as path,
        running("node", node_command(python), Path(path)) as server,
    ):
        before = server.resident_bytes()
        for opened in range(0, count, _CLIENTS):
            with ExitStack() as stack:
                connections = _connect(server, min(_CLIENTS, count - opened), stack)
                for connection in connections:
                    connection.sendall(request)
                for connection in connections:
                    _read_lines(connection, 3)
        info = server.info("receipts")
        growth = server.resident_bytes() - before
    return Abandoned(count, int(info["receipt_sessions"]), int(info["receipt_memory"]), growth)


def increment(server: Server, kind: str, requests: int, round_number: int) -> Measurement:
    """Let each client send a pipeline as soon as it has the replies to the last one, which it acknowledges."""
    turns = max(2, requests // (_CLIENTS * _PIPELINE))
    blocks = [_pipeline() for _ in range(min(turns * _CLIENTS, KEY_COUNT // _PIPELINE))]
    latencies_s = []
    with ExitStack() as stack:
        connections = _connect(server, _CLIENTS, stack)
        for connection in connections if kind == WITH else ():
            connection.sendall(_OPEN)
            _read_lines(connection, 2)
        sent_s = [0.0] * _CLIENTS
        cpu_before_s, begin_s = server.cpu_s(), time.perf_counter()
        for turn in range(turns + 1):
            head = encode_request(["RECEIPTS", "ACK", turn * _PIPELINE]) if kind == WITH else b""
            for index, connection in enumerate(connections):
                if turn > 0:
                    _read_lines(connection, _PIPELINE)
                    latencies_s.append(time.perf_counter() - sent_s[index])
                if turn < turns:
                    sent_s[index] = time.perf_counter()
                    connection.sendall(head + blocks[(turn * _CLIENTS + index) % len(blocks)])
        elapsed_s, cpu_s = time.perf_counter() - begin_s, server.cpu_s() - cpu_before_s
    done = len(latencies_s) * _PIPELINE
    hundredths = [each * MS_PER_S for each in quantiles(latencies_s, n=100)]
    name = f"INCR -c {_CLIENTS} -P {_PIPELINE}"
    return Measurement(name, kind, round_number, done / elapsed_s, cpu_s * 1e6 / done, hundredths[49], hundredths[98])


def _pipeline() -> bytes:
    return b"".join(encode_request(["INCR", f"counter:{random.randrange(KEY_COUNT):012d}"]) for _ in range(_PIPELINE))


def _connect(server: Server, count: int, stack: ExitStack) -> Sequence[socket.socket]:
    connections = [stack.enter_context(server.connect()) for _ in range(count)]
    for connection in connections:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    return connections


def _read_lines(connection: socket.socket, count: int) -> None:
    """Read replies of `count` lines. Raises BenchError if one is an error."""
    replies = b""
    while replies.count(b"\n") < count:
        data = connection.recv(_READ_BYTES)
        replies += data
        if not data or b"-" in data:
            raise BenchError(f"the node has refused a request, or closed its connection: {replies!r}")
