"""The last screen of `trivet drill`: the result of all its drills together, for a reader with ten seconds."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from trivet_deploy.drills.checkers.application import Result
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.report.tables import budget_cells, verdict, verdict_color
from trivet_deploy.drills.report.terminal import print_summary
from trivet_deploy.tables import styled

# With this many runnable processes for each processor, an application gets a small part of the time that it needs.
_OVERLOAD: Final = 8
_DOUBTS_MAX: Final = 4
_COLUMNS_MIN: Final = 72
# A log has no width, and its reader wants to find a fault's cause in the same line.
_COLUMNS_OF_PIPE: Final = 1000


def print_result_line(console: Console, label: str, findings: Findings) -> None:
    """Print one line for a fault of the standard drill."""
    cells = budget_cells(findings)
    figures = ", ".join(f"{heading} {cells[heading]}" for heading in ("errors", "recovery") if cells[heading])
    text = styled(f"{label}: ", "") + styled(verdict(findings), verdict_color(findings))
    console.print(text + styled(f" ({figures})" if figures else "", "dim"), soft_wrap=True)


def print_conclusion(console: Console, all_findings: list[Findings], planned: int) -> None:
    """Sum up named scenarios, each of which has shown its details."""
    failures = planned - len(all_findings)
    if len(all_findings) > 1:
        print_summary(console, all_findings)
        _print_failures(console, [each for each in all_findings if each.application])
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
    console: Console, all_findings: list[Findings], planned: int, impossible: Sequence[str], page: Path | None
) -> None:
    """`impossible` names the faults that these servers cannot have. `page` is the report."""
    _print_failures(console, all_findings)
    doubts = list(dict.fromkeys(_doubts(all_findings)))
    lines = [styled(each, "yellow") for each in doubts[:_DOUBTS_MAX]]
    load, processors = os.getloadavg()[0], os.cpu_count() or 1
    # Timeouts can also hide a fault, because they make a client replace its connections.
    if load > _OVERLOAD * processors:
        warning = f"This machine has a load of {load:.0f} on {processors} processors, which can change any verdict."
        lines.append(styled(warning, "yellow"))
    if all_findings:
        omitted = f"Not shown: {len(doubts) - _DOUBTS_MAX} more. " if len(doubts) > _DOUBTS_MAX else ""
        details = f"The details are in {page}" if page else "For details, add --report DIRECTORY or --verbose."
        lines.append(styled(omitted + details, "dim"))
    text, color = _verdict_of_all(all_findings, planned, impossible)
    console.print("", *lines, styled(text, f"bold {color}"), sep="\n", soft_wrap=True)


def _print_failures(console: Console, all_findings: Sequence[Findings]) -> None:
    rows = [(each.recording.scenario, headline) for each in all_findings if (headline := each.headline)]
    if not rows:
        return
    table = Table(box=None, pad_edge=False)
    for heading in ("fault", "how bad", "cause", "remedy"):
        table.add_column(heading, no_wrap=heading in ("fault", "how bad"), overflow="fold")
    for name, headline in sorted(dict.fromkeys(rows), key=lambda row: row[1].severity):
        table.add_row(name, styled(headline.harm, "red"), styled(headline.cause, ""), styled(headline.remedy, "bold"))
    width = max(console.width, _COLUMNS_MIN) if console.is_terminal else _COLUMNS_OF_PIPE
    console.print()
    for line in console.render_lines(table, console.options.update(width=width), pad=False):
        text = Text.assemble(*((each.text, each.style or "") for each in line))
        text.rstrip()
        console.print(text, soft_wrap=True)


def _doubts(all_findings: Sequence[Findings]) -> Iterator[str]:
    """Yield the reasons for each "but"."""
    for judgement in (each.application for each in all_findings if each.application):
        yield from judgement.excesses.values()
    for judgement in (each.application for each in all_findings if each.application and each.passed):
        yield from judgement.remarks


def _verdict_of_all(all_findings: Sequence[Findings], planned: int, impossible: Sequence[str]) -> tuple[str, str]:
    """Return the last line and its color."""
    bad = [each for each in all_findings if not each.passed]
    # A failure says more than a fault that has proved nothing.
    if bad := [each for each in bad if each.application and each.application.result is Result.FAILED] or bad:
        return _named(bad), "red"
    if len(all_findings) < planned:
        return f"no verdict: {len(all_findings)} of {planned} faults have a result", "red"
    if impossible:
        return f"passed, but only partly tested: {', '.join(impossible)} could not run", "yellow"
    doubtful = [each for each in all_findings if verdict(each) != "passed"]
    return (_named(doubtful), "yellow") if doubtful else ("passed", "green")


def _named(all_findings: Sequence[Findings]) -> str:
    """Return, for example, "application failed: kill-primary, pause-primary"."""
    by_verdict: dict[str, dict[str, None]] = {}
    for each in all_findings:
        by_verdict.setdefault(verdict(each), {})[each.recording.scenario] = None
    return "; ".join(f"{text}: {', '.join(names)}" for text, names in by_verdict.items())
