"""The tables that `trivet bench` prints. Without borders they fit the 80 columns of a log."""

from collections.abc import Sequence

from rich.table import Table

from trivet_deploy.internal.bench.delays import Delay
from trivet_deploy.internal.bench.growth.verdict import FACTOR, RATIO_MAX, Row
from trivet_deploy.internal.bench.hit_rates import HitRates
from trivet_deploy.internal.bench.memory import Growth
from trivet_deploy.internal.bench.summary import CaseSummary, Spread, mean_ratio


def speed_table(summaries: Sequence[CaseSummary], title: str) -> Table:
    """Return the table with throughput, its ratio, CPU time and latency for each case, and the mean ratio."""
    marks = {peer: f"#{number}" for number, peer in enumerate(sorted({row.peer for row in summaries}), 1)}
    legend = ", ".join(f"{mark} {peer}" for peer, mark in marks.items())
    table = _table(title, f"node/fastest peer: medians; ratio: median, lowest-highest of the rounds\n{legend}")
    for heading in ("req/s", "ratio", "CPU us", "p99 ms", ""):
        table.add_column(heading, justify="right", no_wrap=True)
    for row in summaries:
        table.add_row(
            row.case,
            f"{_rate_text(row.node_requests_per_s)}/{_rate_text(row.redis_requests_per_s)}",
            _spread_text(row.throughput_ratio),
            f"{row.node_cpu_us:.1f}/{row.redis_cpu_us:.1f}",
            f"{row.node_p99_ms:.1f}/{row.redis_p99_ms:.1f}",
            marks[row.peer],
        )
    if summaries:
        table.add_row("geometric mean", "", f"{mean_ratio(summaries):.2f}")
    return table


def _rate_text(per_s: float) -> str:
    return f"{per_s:.0f}" if per_s < 10_000 else f"{per_s / 1000:.0f}k"


def memory_table(growths: Sequence[Growth], title: str) -> Table:
    """Return the table with the memory in all servers and the ratio to the smallest peer for each kind of data."""
    table = _table(title, "growth of the resident set for each key or member")
    for heading in ("node", "peers", "ratio to the smallest"):
        table.add_column(heading, justify="right", no_wrap=True)
    for row in growths:
        peers = ", ".join(f"{size:.0f} B" for size in row.peer_bytes or (row.redis_bytes,))
        table.add_row(row.kind, f"{row.node_bytes:.0f} B", peers, f"{row.ratio:.2f}")
    return table


def hit_rate_table(rates: Sequence[HitRates], title: str) -> Table:
    """Return the table with the hit rates of both servers for each eviction policy."""
    table = _table(title, "share of requests whose key was still there, and the number of keys held")
    for heading in ("node", "peer", "keys"):
        table.add_column(heading, justify="right", no_wrap=True)
    for row in rates:
        held = f"{row.node_keys}/{row.redis_keys}"
        table.add_row(row.policy, f"{row.node_rate:.1%}", f"{row.redis_rate:.1%}", held)
    return table


def delay_table(delays: Sequence[Delay], title: str) -> Table:
    """Return the table with a row for each work and server."""
    table = _table(title, "medians of the rounds; the wait is that of a client which sends PINGs")
    for heading in ("server", "duration ms", "longest wait ms"):
        table.add_column(heading, justify="right", no_wrap=True)
    for row in delays:
        table.add_row(row.work, row.server, f"{row.duration_ms:.0f}", f"{row.longest_wait_ms:.0f}")
    return table


def growth_table(rows: Sequence[Row], title: str) -> Table:
    """Return the table of the listed cases, worst first. A case that is listed in several scenes shows its worst."""
    listed: dict[str, list[Row]] = {}
    for row in sorted(rows, key=lambda row: (row.grows_too_fast, row.ratio), reverse=True):
        if row.is_listed:
            listed.setdefault(row.case, []).append(row)
    caption = (
        f"{sum(map(len, listed.values()))} of {len(rows)} measurements grow faster than documented (!) or cost more "
        f"than {RATIO_MAX:.0f} times the best peer\nCPU us for one operation: at the size/at {FACTOR} times the size"
    )
    table = Table("case", "scene", title=title, caption=caption, box=None, pad_edge=False, collapse_padding=True)
    for heading in ("size", "node", "best peer", "growth", "ratio"):
        table.add_column(heading, justify="right", no_wrap=True)
    for worst, *others in listed.values():
        best = worst.best_us
        table.add_row(
            worst.case,
            worst.scene + (f" (+{len(others)})" if others else ""),
            str(worst.size),
            "{:.1f}/{:.1f}".format(*worst.node_us),
            "{:.1f}/{:.1f}".format(*best) if best else "",
            f"{worst.growth:.1f}{'!' if worst.grows_too_fast else ' '}",
            f"{worst.ratio:.1f}" if best else "",
        )
    return table


def _table(title: str, caption: str) -> Table:
    table = Table(title=title, caption=caption, box=None, pad_edge=False, collapse_padding=True)
    table.add_column("case", no_wrap=True)
    return table


def _spread_text(spread: Spread) -> str:
    return f"{spread.median:.2f} {spread.low:.2f}-{spread.high:.2f}"
