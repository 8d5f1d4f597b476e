"""Measures one case on one server."""

import shutil
import subprocess
from collections.abc import Iterable

import attrs

from trivet_deploy.internal.bench.cases import Case
from trivet_deploy.internal.bench.datasets import data, fill, standard_size
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server
from trivet_deploy.internal.bench.subscribers import Subscribers
from trivet_deploy.internal.bench.transactions import Rates, run_transactions

_RUN_TIMEOUT_S = 300.0


@attrs.frozen
class Sample:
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


def measure(case: Case, server: Server, round_number: int) -> Sample:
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
    return Sample(
        case=case.name,
        server=server.name,
        round=round_number,
        requests_per_s=rates.requests_per_s,
        cpu_us_per_request=cpu_s * 1e6 / case.requests,
        latency_p50_ms=rates.latency_p50_ms,
        latency_p99_ms=rates.latency_p99_ms,
        keys=server.key_count(),
    )


def _redis_benchmark(case: Case, server: Server) -> Rates:
    program = shutil.which("redis-benchmark")
    if program is None:
        raise BenchError("redis-benchmark is not installed: Debian has it in redis-tools")
    arguments = [program, "-h", "127.0.0.1", *server.benchmark_options, "--csv", "-c", str(case.clients)]
    arguments += ["--dbnum", str(case.database)]
    arguments += ["-P", str(case.pipeline), "-n", str(case.requests), "-r", str(case.range), *case.words]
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
