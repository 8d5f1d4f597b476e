"""The options of `trivet bench --large`, and its table."""

from collections.abc import Sequence
from typing import Any, Final

import attrs
from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.large.figures import Figures, Load
from trivet_deploy.internal.bench.servers import redis_server_command
from trivet_deploy.internal.bench.tables import figures_table
from trivet_deploy.tables import print_table

REAL_SIZES: Final = "6,30"
SIMULATED_SIZES: Final = "100,300,1000"
BUDGET_S: Final = 300
_NODES_MIN: Final = 6
_NODES_MAX: Final = 10_000
_IDLE_S: Final = 12.0
_QUICK_IDLE_S: Final = 3.0


@attrs.frozen
class LargeOptions:
    """`real` and `simulated` are numbers of nodes, separated by commas. `budget_s` is for each simulated size."""

    real: str
    simulated: str
    budget_s: float
    python: str
    quick: bool
    interpreted: bool
    peers: Sequence[str]


def bench_large(options: LargeOptions, console: Console) -> dict[str, Any]:
    """Measure all sizes, print the table, and return the figures. Raises BenchError."""
    # The other benchmarks do not need the code of nodes and sentinels.
    from trivet_deploy.internal.bench.large.real import measure_peer, measure_real  # noqa: PLC0415
    from trivet_deploy.internal.bench.large.simulated import measure_simulated  # noqa: PLC0415

    real, simulated = _sizes(options.real), _sizes(options.simulated)
    if not real and not simulated:
        raise BenchError("--nodes and --simulated-nodes name no size")
    peers = [redis_server_command(peer)[0] for peer in options.peers] if real else []
    rows: list[Figures] = []
    try:
        for nodes in real:
            console.print(f"starting {nodes} nodes")
            idle_s = _QUICK_IDLE_S if options.quick else _IDLE_S
            rows.append(measure_real(nodes, options.python, idle_s, interpreted=options.interpreted))
            for peer in peers:
                console.print(f"starting {nodes} nodes of {peer}")
                try:
                    rows[-1].peers.append(measure_peer(nodes, peer, idle_s))
                except BenchError as error:
                    rows[-1].remark = "; ".join(filter(None, (rows[-1].remark, str(error))))
        for nodes in simulated:
            console.print(f"simulating {nodes} nodes, for at most {options.budget_s:g} s of CPU time")
            rows += measure_simulated(nodes, options.budget_s)
    finally:
        if rows:
            print_table(console, _table(rows))
    for row in rows:
        if row.remark:
            console.print(f"{row.nodes} nodes, {row.kind}: {row.remark}")
    return {"large": [attrs.asdict(row) for row in rows]}


def _sizes(text: str) -> list[int]:
    words = text.replace(",", " ").split()
    for word in words:
        if not (word.isascii() and word.isdecimal() and _NODES_MIN <= int(word) <= _NODES_MAX and int(word) % 2 == 0):
            raise BenchError(f"{word!r} is not an even number of nodes from {_NODES_MIN} to {_NODES_MAX}")
    return [int(word) for word in words]


def _table(rows: Sequence[Figures]) -> Table:
    caption = (
        "ready: seconds (CPU seconds of all servers); node, sentinel: idle CPU and KB/s in both directions; "
        "third: seconds to replace a third of the primaries (CPU seconds of the busiest server); "
        "a peer's node: with its sentinels, and without"
    )
    headings = ("nodes", "", "ready", "node", "sentinel", "failover", "third")
    table = figures_table(headings, (), "Large clusters", caption, names=0)
    for row in rows:
        table.add_row(
            str(row.nodes),
            row.kind,
            _seconds(row.ready_s, row.ready_cpu_s),
            _load(row.node),
            _load(row.sentinel),
            _seconds(row.failover_s),
            _seconds(row.third_lost_s, row.third_lost_cpu_s),
        )
        for peer in row.peers:
            table.add_row("", peer.name, "", _load(peer.watched))
            table.add_row("", "alone", "", _load(peer.alone))
    return table


def _seconds(elapsed_s: float | None, cpu_s: float | None = None) -> str:
    return "-" if elapsed_s is None else f"{elapsed_s:.1f}" + ("" if cpu_s is None else f" ({cpu_s:.1f})")


def _load(load: Load | None) -> str:
    if load is None:
        return "-"
    return f"{load.cpu_percent:.2f}% " + ("-" if load.bytes_per_s is None else f"{load.bytes_per_s / 1000:.0f}")
