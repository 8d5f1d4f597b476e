"""The tables that `trivet bench` prints. Without borders they fit the 80 columns of a log."""

from collections.abc import Iterable, Sequence

from rich.table import Table

from trivet_deploy.internal.bench.delays import Delay
from trivet_deploy.internal.bench.growth.verdict import FACTOR, RATIO_MAX, Row
from trivet_deploy.internal.bench.hit_rates import HitRates
from trivet_deploy.internal.bench.memory import Growth
from trivet_deploy.internal.bench.summary import CaseSummary, Spread, mean_ratio


def figures_table(
    headings: Sequence[str], rows: Iterable[Sequence[str]], title: str = "", caption: str = "", names: int = 1
) -> Table:
    """Return a table whose first `names` columns have text, which may wrap. The others have figures."""
    table = Table(*headings[:names], title=title, caption=caption, box=None, pad_edge=False, collapse_padding=True)
    for heading in headings[names:]:
        table.add_column(heading, justify="right", no_wrap=True)
    for row in rows:
        table.add_row(*row)
    return table


def speed_table(summaries: Sequence[CaseSummary], title: str) -> Table:
    """Return the table with throughput, its ratio, CPU time and latency for each case, and the mean ratio."""
    marks = {peer: f"#{number}" for number, peer in enumerate(sorted({row.peer for row in summaries}), 1)}
    legend = ", ".join(f"{mark} {peer}" for peer, mark in marks.items())
    rows: list[Sequence[str]] = [
        (
            row.case,
            f"{_rate_text(row.node_requests_per_s)}/{_rate_text(row.redis_requests_per_s)}",
            spread_text(row.throughput_ratio),
            f"{row.node_cpu_us:.1f}/{row.redis_cpu_us:.1f}",
            f"{row.node_p99_ms:.1f}/{row.redis_p99_ms:.1f}",
            marks[row.peer],
        )
        for row in summaries
    ]
    if summaries:
        rows.append(("geometric mean", "", f"{mean_ratio(summaries):.2f}"))
    caption = f"node/fastest peer: medians; ratio: median, lowest-highest of the rounds\n{legend}"
    return figures_table(("case", "req/s", "ratio", "CPU us", "p99 ms", ""), rows, title, caption)


def _rate_text(per_s: float) -> str:
    return f"{per_s:.0f}" if per_s < 10_000 else f"{per_s / 1000:.0f}k"


def memory_table(growths: Sequence[Growth], title: str) -> Table:
    """Return the table with the memory in all servers and the ratio to the smallest peer for each kind of data."""
    rows = []
    for row in growths:
        peers = ", ".join(f"{size:.0f} B" for size in row.peer_bytes or (row.redis_bytes,))
        rows.append((row.kind, f"{row.node_bytes:.0f} B", peers, f"{row.ratio:.2f}"))
    caption = "growth of the resident set for each key or member"
    return figures_table(("case", "node", "peers", "ratio to the smallest"), rows, title, caption)


def hit_rate_table(rates: Sequence[HitRates], title: str) -> Table:
    """Return the table with the hit rates of both servers for each eviction policy."""
    rows = (
        (row.policy, f"{row.node_rate:.1%}", f"{row.redis_rate:.1%}", f"{row.node_keys}/{row.redis_keys}")
        for row in rates
    )
    caption = "share of requests whose key was still there, and the number of keys held"
    return figures_table(("case", "node", "peer", "keys"), rows, title, caption)


def delay_table(delays: Sequence[Delay], title: str) -> Table:
    """Return the table with a row for each work and server."""
    rows = ((row.work, row.server, f"{row.duration_ms:.0f}", f"{row.longest_wait_ms:.0f}") for row in delays)
    caption = "medians of the rounds; the wait is that of a client which sends PINGs"
    return figures_table(("case", "server", "duration ms", "longest wait ms"), rows, title, caption)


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
    headings = ("case", "scene", "size", "node", "best peer", "growth", "ratio")
    table = figures_table(headings, (), title, caption, names=2)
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


def spread_text(spread: Spread) -> str:
    return f"{spread.median:.2f} {spread.low:.2f}-{spread.high:.2f}"
