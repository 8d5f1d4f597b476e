"""The results of drills in the terminal."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from rich import box
from rich.console import Console, JustifyMethod
from rich.table import Table as RichTable

from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.tables import (
    Table,
    make_tables,
    seconds_text,
    summary_row,
    summary_table,
    verdict,
    verdict_color,
)
from trivet_deploy.tables import print_table, styled
from trivet_wire.slots import SLOT_COUNT

_LOST_WRITES_MAX: Final = 5
_LINES_MAX: Final = 15
# One column of each table has lines of at least this length.
_WRAPPED_MIN: Final = 30


def print_findings(console: Console, findings: Findings) -> None:
    """Print the results of one drill."""
    _print_verdict(console, findings)
    for table in make_tables(findings, _LOST_WRITES_MAX, _LINES_MAX):
        _print(console, table)
    if findings.application_failures:
        # The tables have pushed it off the screen.
        _print_verdict(console, findings)


def _print_verdict(console: Console, findings: Findings) -> None:
    recording = findings.recording
    color = verdict_color(findings)
    console.print(
        styled(verdict(findings), f"bold {color}"), f": {recording.scenario} on {recording.target_text}", sep=""
    )
    for failure in findings.application_failures:
        console.print(styled(failure, "red"))
    for line in findings.advice:
        console.print(styled(line, "bold"))


def print_outcome(console: Console, findings: Findings) -> None:
    """Print in a few lines what the first fault of the demo meant for its workers. With sync, they were patient."""
    uses_sync = findings.recording.uses_sync
    recovered_s = findings.failovers[0].recovered_s
    lost = len(findings.lost_writes) + findings.unreadable_writes
    kinds: Counter[str] = Counter()
    for text, times in findings.errors.items():
        kinds[text.partition(":")[0]] += times
    slowest_s = max(each.max_ms for each in findings.latencies) / 1000
    console.print(styled(_healing(findings), "bold green" if findings.healed else "bold red"))
    failed = "operations that failed" + ("" if uses_sync else " (the clients give up after 1 s)")
    lines = [
        f"  from the fault to the first successful write on that shard  {seconds_text(recovered_s, 'never')}",
        f"  acknowledged writes lost                                    {lost} of {findings.acknowledged_writes}",
        f"  stale reads                                                 {len(findings.stale_reads)}",
        f"  slowest successful operation                                {seconds_text(slowest_s)}",
        f"  {failed:<60}{sum(findings.errors.values())}",
        *(f"    {times} x {kind}" for kind, times in kinds.most_common()),
    ]
    if uses_sync:
        sent, counted = sum(each.attempted for each in findings.counters), sum(each.final for each in findings.counters)
        lines.append(f"  increments that the counters show                           {counted} of {sent}")
        lines.append(f"synchronous replication: {verdict(findings)}")
    for line in lines:
        console.print(line, highlight=False, soft_wrap=True)


def _healing(findings: Findings) -> str:
    if findings.healed:
        return f"HEALED: all {SLOT_COUNT} slots serve again"
    unserved = f"{findings.unserved_slots} slots are not served" if findings.unserved_slots else ""
    return f"NOT HEALED: {unserved or 'a shard takes no writes'}"


def print_summary(console: Console, all_findings: Sequence[Findings]) -> None:
    """Print a table with a row for each drill."""
    _print(console, summary_table([summary_row(findings) for findings in all_findings]))


def _print(console: Console, table: Table) -> None:
    shown = RichTable(title=table.title, title_justify="left", title_style="bold", box=box.SIMPLE_HEAD, show_edge=False)
    shown.show_header = any(table.headings)
    wrapped = 0 if table.is_numeric else len(table.headings) - 1
    for number, heading in enumerate(table.headings):
        justify: JustifyMethod = "right" if number and table.is_numeric else "left"
        longest = max(len(heading), *(len(row.cells[number]) for row in table.rows))
        shown.add_column(
            heading,
            justify=justify,
            min_width=min(longest, _WRAPPED_MIN) if number == wrapped else longest,
            overflow="fold",
        )
    for row in table.rows:
        shown.add_row(*row.cells, style="red" if row.is_bad else "")
    print_table(console, shown)
    if table.note:
        console.print(styled(table.note, "dim"))
    console.print()
