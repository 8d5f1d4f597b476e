"""Measures the loads on all servers in interleaved rounds, and compares the node with the best peer of each load."""

import math
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any

import attrs
from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.libraries.loads import HANDSHAKES, LIBRARIES, Load, require_libraries
from trivet_deploy.internal.bench.libraries.process import started
from trivet_deploy.internal.bench.servers import running
from trivet_deploy.internal.bench.summary import Spread
from trivet_deploy.internal.bench.tables import figures_table, spread_text

# The command line of each server by its name. The node is the first.
Commands = Mapping[str, list[str]]


@attrs.frozen
class Row:
    """`cpu_us` has each server's CPU time for one job or request in each round. `peer` has the lowest median.

    `ratio` is the peer's time divided by the node's, so above 1 the node is better.
    """

    load: str
    cpu_us: dict[str, list[float]]
    peer: str
    ratio: Spread


def compare(load: str, cpu_us: dict[str, list[float]]) -> Row:
    """The node is the first of `cpu_us`."""
    node, *peers = cpu_us
    peer = min(peers, key=lambda name: median(cpu_us[name]))
    ratios = [theirs / ours for theirs, ours in zip(cpu_us[peer], cpu_us[node], strict=True)]
    return Row(load, cpu_us, peer, Spread(median(ratios), min(ratios), max(ratios)))


def measure_load(load: Load, commands: Commands, rounds: int, scale: float) -> Row:
    """Measure a load on new servers. Raises BenchError."""
    count = math.ceil(load.count * scale)
    cpu_us: dict[str, list[float]] = {name: [] for name in commands}
    with tempfile.TemporaryDirectory(prefix="trivet-bench-") as folder, ExitStack() as stack:
        servers = [stack.enter_context(running(name, command, Path(folder))) for name, command in commands.items()]
        turns = [(server, stack.enter_context(started(load, server, Path(folder)))) for server in servers]
        for _, work in turns:
            # The worker starts, and the library connects and loads its scripts.
            work(math.ceil(count / 4))
        for _ in range(rounds):
            for server, work in turns:
                before_s = server.cpu_s()
                work(count)
                if (cpu_s := server.cpu_s() - before_s) <= 0:
                    raise BenchError(f"{load.name} is too short for this system's clock of CPU time")
                cpu_us[server.name].append(cpu_s * 1e6 / count)
            # A place in the order may be an advantage.
            turns.append(turns.pop(0))
    return compare(load.name, cpu_us)


def bench_libraries(commands: Commands, rounds: int, scale: float, only: str, console: Console) -> dict[str, Any]:
    """Print and return the figures of the loads with `only` in their name. Raises BenchError."""
    loads = [load for load in (*LIBRARIES, *HANDSHAKES) if only in load.name]
    if not loads:
        raise BenchError(f"no case has {only!r} in its name")
    require_libraries(loads)
    libraries: list[Row] = []
    handshakes: list[Row] = []
    for load in loads:
        with console.status(load.name):
            (libraries if load in LIBRARIES else handshakes).append(measure_load(load, commands, rounds, scale))
    console.print(_table(libraries, handshakes, list(commands)))
    return {
        "libraries": [attrs.asdict(row) for row in libraries],
        "libraries_mean": _mean(libraries),
        "held_out": [row.load for row in _held_out(libraries)],
        "held_out_mean": _mean(_held_out(libraries)),
        "handshakes": [attrs.asdict(row) for row in handshakes],
    }


def _mean(rows: Sequence[Row]) -> float | None:
    return geometric_mean(row.ratio.median for row in rows) if rows else None


def _held_out(rows: Sequence[Row]) -> list[Row]:
    names = {load.name for load in LIBRARIES if load.is_held_out}
    return [row for row in rows if row.load in names]


def _table(libraries: Sequence[Row], handshakes: Sequence[Row], servers: list[str]) -> Table:
    held_out = _held_out(libraries)
    table = figures_table(
        ("load", "node", "peers", "ratio"),
        (_cells(row) for row in libraries if row not in held_out),
        "CPU us of the server for one job or request, medians",
        f"peers: {', '.join(servers[1:])}\nratio: best peer/node; median, lowest-highest of the rounds",
    )
    if held_out:
        table.add_row("not in the training of a tuned build:")
        for row in held_out:
            table.add_row(*_cells(row))
        table.add_row("geometric mean of these", "", "", f"{_mean(held_out):.2f}")
    if libraries:
        table.add_row("geometric mean of all", "", "", f"{_mean(libraries):.2f}")
    for row in handshakes:
        table.add_row(*_cells(row))
    return table


def _cells(row: Row) -> tuple[str, ...]:
    node, *peers = (f"{median(samples):.0f}" for samples in row.cpu_us.values())
    return row.load, node, "/".join(peers), spread_text(row.ratio)
