"""Shows the outcome of the drill in a terminal."""

from collections import Counter
from collections.abc import Sequence
from statistics import median
from typing import Final

from rich.console import Console
from rich.table import Table

from trivet_deploy.internal.frameworks.drill import Outcome
from trivet_deploy.tables import print_table, styled

_HEADINGS: Final = ("jobs", "failed calls", "worker errors", "lost", "ran twice", "longest call")
_ERROR_CHARACTERS_MAX: Final = 160


def print_outcome(console: Console, outcome: Outcome) -> None:
    table = Table(title=outcome.setup.title, title_justify="left")
    table.add_column("framework", no_wrap=True)
    struck = outcome.struck
    for heading in (*_HEADINGS, *["errors at restarts"] * bool(struck.restarts_s)):
        table.add_column(heading, justify="right")
    for result in outcome.results:
        tally = result.tally
        counts = (len(tally.errors), len(result.complaints), tally.lost, tally.repeated)
        cells = (styled(str(count), "red" if count else "green") for count in counts)
        expected = [str(len(result.restart_errors))] if struck.restarts_s else []
        table.add_row(result.framework, str(tally.calls), *cells, f"{tally.longest_call_s:.1f} s", *expected)
    print_table(console, table)
    lines = [
        f"failovers: {_counted(struck.failovers)}, {_times(struck.failovers_s)}",
        f"lost replies: {_counted(struck.lost_replies)}",
    ]
    if struck.outages_s:
        lines.append(f"outages: {_counted(struck.outages)}, {_times(struck.outages_s)}")
    if struck.restarts_s:
        lines.append(f"restarts of the proxy: {len(struck.restarts_s)}, {_times(struck.restarts_s)}")
    if info := outcome.proxy_info:
        lines.append(
            f"the proxy counts failovers: {info['total_failovers']}, receipts used: {info['total_receipts_used']}, "
            f"requests sent again: {info['total_repeated_requests']}, "
            f"unknown outcomes: {info['total_unknown_outcomes']}"
        )
    for result in outcome.results:
        for first in (*result.tally.errors[:1], *result.complaints[:1]):
            lines.append(f"{result.framework}: {first[:_ERROR_CHARACTERS_MAX]}")
        for first in result.restart_errors[:1]:
            lines.append(f"{result.framework}, at a restart: {first[:_ERROR_CHARACTERS_MAX]}")
    console.print("\n".join(lines), highlight=False, soft_wrap=True)


def _times(times_s: Sequence[float]) -> str:
    return f"median {median(times_s):.1f} s, longest {max(times_s):.1f} s"


def _counted(counts: Counter[str]) -> str:
    return f"{counts.total()} ({', '.join(f'{name} {count}' for name, count in sorted(counts.items()))})"
