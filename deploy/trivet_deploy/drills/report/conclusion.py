"""The last screen of `trivet drill`: the result of all its drills together."""

import os
from collections.abc import Sequence

from rich.console import Console
from rich.table import Table

from trivet_deploy.drills.checkers.application import Result
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.tables import budget_cells, verdict, verdict_color
from trivet_deploy.drills.report.terminal import print_summary
from trivet_deploy.tables import print_table, styled

# With this many runnable processes for each processor, an application gets a small part of the time that it needs.
_OVERLOAD = 8


def print_conclusion(console: Console, all_findings: list[Findings], planned: int) -> None:
    failures = planned - len(all_findings)
    if len(all_findings) > 1:
        print_summary(console, all_findings)
    if failures:
        console.print(f"no result from {failures} of {planned} drills", style="red")
    passed = sum(findings.passed for findings in all_findings)
    if planned > 1:
        console.print(
            f"{passed} of {planned} drills passed",
            style="bold green" if passed == planned else "bold red",
            highlight=False,
        )


def print_standard_conclusion(
    console: Console, all_findings: list[Findings], planned: int, impossible: Sequence[str]
) -> None:
    """Show one table and one verdict. `impossible` names the faults that these servers cannot have."""
    load, processors = os.getloadavg()[0], os.cpu_count() or 1
    # Timeouts can also hide a fault, because they make a client replace its connections.
    if load > _OVERLOAD * processors:
        warning = f"This machine has a load of {load:.0f} on {processors} processors, which can change any verdict."
        console.print(f"\n{warning}", style="yellow", highlight=False, soft_wrap=True)
    if all_findings:
        console.print()
        print_table(console, _standard_table(all_findings))
    bad, color = [each for each in all_findings if not each.passed], "red"
    # A failure says more than a fault that has proved nothing.
    bad = [each for each in bad if each.application and each.application.result is Result.FAILED] or bad
    if bad:
        names = dict.fromkeys(each.recording.scenario for each in bad)
        text = f"{verdict(bad[0])}: {', '.join(names)}"
    elif len(all_findings) < planned:
        text = f"no verdict: {len(all_findings)} of {planned} faults have a result"
    elif impossible:
        text, color = f"passed, but only partly tested: {', '.join(impossible)} could not run", "yellow"
    else:
        doubtful = [each for each in all_findings if verdict(each) != "passed"]
        names = dict.fromkeys(each.recording.scenario for each in doubtful)
        text, color = (f"{verdict(doubtful[0])}: {', '.join(names)}", "yellow") if doubtful else ("passed", "green")
    console.print(f"\n{text}", style=f"bold {color}", highlight=False, soft_wrap=True)


def _standard_table(all_findings: Sequence[Findings]) -> Table:
    rows = [{"fault": each.recording.scenario, **budget_cells(each)} for each in all_findings]
    headings = [heading for heading in rows[0] if any(row[heading] for row in rows)]
    table = Table(box=None, pad_edge=False)
    for heading in headings:
        table.add_column(heading, min_width=max(len(heading), *(len(row[heading]) for row in rows)))
    table.add_column("result")
    for row, findings in zip(rows, all_findings, strict=True):
        table.add_row(*(row[heading] for heading in headings), styled(verdict(findings), verdict_color(findings)))
    return table
