"""Measures one case on one server.

redis-benchmark cannot send transactions, or writes with WAIT, so this module does that itself.
Each connection sends some transactions at once, waits for all replies, and repeats that.
"""

import random
import shutil
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from statistics import quantiles
from typing import Final

import attrs

from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.datasets import data, fill, send_encoded, standard_size
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server
from trivet_deploy.internal.bench.subscribers import Subscribers
from trivet_wire.connection import encode_request
from trivet_wire.host.sockets import READABLE, Poller
from trivet_wire.process.poller import open_poller
from trivet_wire.units import MS_PER_S

_TIMEOUT_S: Final = 60.0
_READ_BYTES: Final = 1 << 16
# The number of different blocks, each with its own random numbers. A block contains the transactions sent at once.
_VARIANTS: Final = 64
_RUN_TIMEOUT_S = 300.0


@attrs.define
class _Connection:
    """One client. `missing_bytes` is the size of the replies that have not arrived yet."""

    socket: socket.socket
    missing_bytes: int = 0
    sent_s: float = 0.0


@attrs.frozen
class Rates:
    """The throughput and the latency, as the clients measure them."""

    requests_per_s: float
    latency_p50_ms: float
    latency_p99_ms: float


def run_transactions(case: Case, server: Server) -> Rates:
    """Send `case.requests` transactions, `case.pipeline` of them at once on each connection."""
    blocks = [b"".join(_transaction(case) for _ in range(case.pipeline)) for _ in range(_VARIANTS)]
    poller = open_poller()
    connections = {}
    try:
        for _ in range(case.clients):
            connection = server.connect()
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connections[connection.fileno()] = _Connection(connection)
            poller.register(connection.fileno(), READABLE)
        with server.connect() as connection:
            # The replies to all blocks have the same size.
            reply_bytes = send_encoded(connection, blocks[0], server.name, "a transaction")
        begin_s = time.perf_counter()
        latencies_s = _send_blocks(connections, poller, blocks, reply_bytes, case.requests // case.pipeline)
        elapsed_s = time.perf_counter() - begin_s
    finally:
        poller.close()
        for each in connections.values():
            each.socket.close()
    hundredths = quantiles(latencies_s, n=100)
    done = len(latencies_s) * case.pipeline
    return Rates(done / elapsed_s, hundredths[49] * MS_PER_S, hundredths[98] * MS_PER_S)


def _transaction(case: Case) -> bytes:
    requests = [
        [word.replace("__rand_int__", f"{random.randrange(case.range):012d}") for word in case.words]
        for _ in range(case.commands_per_transaction or 1)
    ]
    if case.after is not None:
        return b"".join(encode_request(words) for words in [*requests, case.after] if words)
    return b"".join(encode_request(words) for words in [["MULTI"], *requests, ["EXEC"]])


def _send_blocks(
    connections: dict[int, _Connection], poller: Poller, blocks: list[bytes], reply_bytes: int, count: int
) -> list[float]:
    """Send `count` blocks over all connections. Return the time until the last reply to each."""
    latencies_s: list[float] = []
    sent = 0
    for connection in connections.values():
        sent += _send(connection, blocks[sent % len(blocks)], reply_bytes)
    while len(latencies_s) < max(count, len(connections)):
        for descriptor, _ in poller.poll(_TIMEOUT_S):
            connection = connections[descriptor]
            data = connection.socket.recv(_READ_BYTES)
            if not data:
                raise BenchError("the server has closed a connection that sends transactions")
            connection.missing_bytes -= len(data)
            if connection.missing_bytes == 0:
                latencies_s.append(time.perf_counter() - connection.sent_s)
                if sent < count:
                    sent += _send(connection, blocks[sent % len(blocks)], reply_bytes)
    return latencies_s


def _send(connection: _Connection, block: bytes, reply_bytes: int) -> int:
    """Send a block. Return 1, the number of blocks sent."""
    connection.missing_bytes = reply_bytes
    connection.sent_s = time.perf_counter()
    connection.socket.sendall(block)
    return 1


@attrs.frozen
class Measurement:
    """The result of one measurement. The clients measure the latency. The server had `keys` keys at the end."""

    case: str
    server: str
    round: int
    requests_per_s: float
    cpu_us_per_request: float
    latency_p50_ms: float
    latency_p99_ms: float
    keys: int = 0


def prepare(cases: Iterable[Case], server: Server) -> None:
    """Create the data that these cases read."""
    for name in dict.fromkeys(case.data for case in cases if not case.consumes):
        fill(server, data(name, standard_size(name)))
    server.wait_until_idle()


def measure(case: Case, server: Server, round_number: int) -> Measurement:
    """Measure `case` once on `server`. The caller has called prepare()."""
    if case.consumes:
        fill(server, data(case.data, case.requests))
    with Subscribers(server, case.subscribers) as subscribers:
        cpu_before_s = server.cpu_s()
        has_own_load = case.commands_per_transaction != 0 or case.after is not None
        rates = run_transactions(case, server) if has_own_load else _redis_benchmark(case, server)
        subscribers.wait_for_all()
        cpu_s = server.cpu_s() - cpu_before_s
    server.wait_until_idle()
    return Measurement(
        case=case.name,
        server=server.name,
        round=round_number,
        requests_per_s=rates.requests_per_s,
        cpu_us_per_request=cpu_s * 1e6 / case.requests,
        latency_p50_ms=rates.latency_p50_ms,
        latency_p99_ms=rates.latency_p99_ms,
        keys=server.key_count(),
    )


@contextmanager
def background_load(case: Case, server: Server) -> Iterator[None]:
    """Repeat the requests of `case` until the `with` block ends. Raises BenchError if they have stopped earlier."""
    with subprocess.Popen(_benchmark_command(case, server, "-l"), stdout=subprocess.DEVNULL) as process:
        try:
            yield
            if process.poll() is not None:
                raise BenchError(f"{case.name} on {server.name} has ended with status {process.returncode}")
        finally:
            process.kill()


def _benchmark_command(case: Case, server: Server, *options: str) -> list[str]:
    program = shutil.which("redis-benchmark")
    if program is None:
        raise BenchError("redis-benchmark is not installed: Debian has it in redis-tools")
    arguments = [program, "-h", "127.0.0.1", *server.benchmark_options, "--csv", "-c", str(case.clients)]
    arguments += ["--dbnum", str(case.database), *options]
    return [*arguments, "-P", str(case.pipeline), "-n", str(case.requests), "-r", str(case.range), *case.words]


def _redis_benchmark(case: Case, server: Server) -> Rates:
    arguments = _benchmark_command(case, server)
    try:
        done = subprocess.run(arguments, capture_output=True, text=True, timeout=_RUN_TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired as error:
        raise BenchError(f"{case.name} on {server.name} did not end within {_RUN_TIMEOUT_S:.0f} s") from error
    lines = done.stdout.strip().splitlines()
    if done.returncode != 0 or len(lines) != 2:
        raise BenchError(f"{case.name} on {server.name} failed:\n{done.stdout}{done.stderr}")
    # The first column has the command, whose quotes and commas redis-benchmark does not escape. So read from the end.
    names, values = (reversed(line.strip('"').split('","')) for line in lines)
    row = dict(zip(names, values, strict=False))
    return Rates(float(row["rps"]), float(row["p50_latency_ms"]), float(row["p99_latency_ms"]))
