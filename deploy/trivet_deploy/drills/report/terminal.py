"""The results of drills in the terminal. The reports have the rest.

A scenario takes at most 20 rows of a terminal with 80 columns or more: two for its heading, four for its progress, one
for the clean-up of --on, and 13 for its result, which ends with the verdict.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from trivet_deploy.drills.checkers.application import ending, has_failed
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.checkers.responses import UrlResult
from trivet_deploy.drills.output import find_errors, likely_error
from trivet_deploy.drills.recording import ApplicationRecord
from trivet_deploy.drills.report.tables import (
    data_note,
    data_rows,
    delay_text,
    printed_errors,
    recovery_text,
    seconds_text,
    server_problems,
    summary_row,
    traffic_rows,
    verdict,
    verdict_color,
)
from trivet_deploy.tables import print_table, styled
from trivet_wire.slots import SLOT_COUNT

_RESULT_ROWS_MAX: Final = 13
_LINE_ROWS_MAX: Final = 3
_COLUMNS_MIN: Final = 80


def print_findings(console: Console, findings: Findings, page: Path | None = None) -> None:
    """Print the result of one drill: that of the application if there is one. `page` is the report."""
    recording, judgement, width = findings.recording, findings.application, max(console.width, _COLUMNS_MIN)

    def lines(texts: Sequence[str], style: str = "") -> list[Text]:
        return [_shortened(text, style, _LINE_ROWS_MAX * width) for text in texts]

    figures, servers = lines([*_application_lines(findings)]), lines([*_server_lines(findings)])
    urls = lines([_url_line(each) for each in judgement.urls] if judgement else [])
    remarks = lines([*judgement.remarks, *judgement.notes] if judgement else [], "yellow")
    failures, advice = lines(findings.application_failures, "red"), lines(findings.advice, "bold")
    errors = lines([*printed_errors(findings), *_check_lines(recording.application)])
    last = Text.assemble(
        styled(verdict(findings), f"bold {verdict_color(findings)}"),
        f": {recording.scenario} on {recording.target_text}",
    )
    details = styled(f"The report is {page}" if page else "--report DIRECTORY keeps all details.", "dim")
    first = [*failures[:1], *errors[:1], *advice, *urls[:2], *failures[1:4], *errors[1:], *servers[:1], *remarks[:1]]
    rest = [*urls[2:], *failures[4:], *remarks[1:], *figures, *servers[1:]]
    omission = styled(f"Not shown: {len(first + rest)} more. ", "dim")
    room = _RESULT_ROWS_MAX - _rows(last, width) - _rows(omission + details, width)
    shown = {id(line) for line in _fitting(first + rest, room, width)}
    if omitted := len(first + rest) - len(shown):
        details = styled(f"Not shown: {omitted} more. ", "dim") + details
    for line in (*urls, *servers, *figures, *remarks, *failures, *errors, *advice):
        if id(line) in shown:
            console.print(line, soft_wrap=True)
    console.print(details, last, sep="\n", soft_wrap=True)


def _shortened(text: str, style: str, width: int) -> Text:
    """Cut the middle out of a long line. An error often begins with a long path, and ends with its message."""
    line = styled(text, style)
    if line.cell_len > width:
        line = line[: width // 2 - 1] + "\N{HORIZONTAL ELLIPSIS}" + line[-(width // 2) :]
        line.truncate(width, overflow="ellipsis")
    return line


def _rows(line: Text, width: int) -> int:
    return math.ceil(line.cell_len / width)


def _fitting(by_importance: Sequence[Text], room: int, width: int) -> Iterator[Text]:
    for line in by_importance:
        if _rows(line, width) <= room:
            room -= _rows(line, width)
            yield line


def _application_lines(findings: Findings) -> Iterator[str]:
    application, judgement = findings.recording.application, findings.application
    if application is None or judgement is None:
        return
    if application.traffic:
        rows = (row.cells for row in traffic_rows(application.traffic, judgement))
        yield from (f"{label}: {text}" for label, text in rows if label and text != "none")
    for name, command in application.commands.items():
        if command is not application.run and not has_failed(command):
            yield f"the {name} {ending(command)}"


def _url_line(result: UrlResult) -> str:
    """Return, for example, "/cart: before 0 of 55 failed, up to 9 ms; during 150 of 150 failed (HTTP 500), ..."."""
    parts = []
    for name, phase in result.phases.items():
        mostly = "mostly " if len(phase.errors) > 1 else ""
        usual = f" ({mostly}{next(iter(phase.errors))})" if phase.errors and name == "during" else ""
        if phase.probes:
            parts.append(f"{name} {phase.failed} of {phase.probes} failed{usual}, up to {delay_text(phase.slowest_ms)}")
    return f"{result.url or 'probes'}: {'; '.join(parts)}; {recovery_text(result)}"


def _check_lines(application: ApplicationRecord | None) -> Iterator[str]:
    """Yield what the check has printed last, or its error, and the same for a load that has failed."""
    for name, command in application.commands.items() if application else ():
        output = [each for each in command.output if each.text]
        if output and (name == "check" or (name == "load" and has_failed(command))):
            errors = find_errors(output) if has_failed(command) else []
            # Load tools end with a list of their errors.
            error = likely_error(errors[-1:] if name == "load" else errors)
            yield f"the {name} printed: {(error or output[-1]).text}"


def _server_lines(findings: Findings) -> Iterator[str]:
    """Beside an application, the workers' findings appear only where they explain the verdict."""
    lost, *others = data_rows(findings)
    if findings.application is None:
        yield f"writes stopped for {summary_row(findings).cells['writes stopped']}"
        yield from (": ".join(row.cells) for row in (lost, *others) if row is lost or row.is_bad)
        yield from filter(None, [data_note(findings)])
    elif server_problems(findings) and not (findings.recording.has_budget and findings.have_servers_passed):
        worst = next(row for row in (lost, *others) if row.is_bad)
        yield f"the servers, in the drill's own test: {': '.join(worst.cells)}"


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
    rows = [summary_row(findings) for findings in all_findings]
    figures = ("application out", "failed probes") if all_findings[0].application else ("writes stopped", "lost writes")
    table = Table(box=None, pad_edge=False)
    headings = [each for each in ("scenario", "seed", *figures, "result") if any(row.cells[each] for row in rows)]
    for heading in headings:
        table.add_column(heading, min_width=max(len(heading), *(len(row.cells[heading]) for row in rows)))
    for row in rows:
        table.add_row(*(row.cells[heading] for heading in headings), style="red" if row.is_bad else "")
    console.print()
    print_table(console, table)
