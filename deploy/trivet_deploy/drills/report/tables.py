"""The results of drills as tables of text, for the page and JUnit, and the parts that the terminal shows."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from trivet_deploy.drills.checkers.application import (
    Judgement,
    Result,
    TrafficFigures,
    activities_text,
    ending,
    fails_drill,
)
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.checkers.responses import SLOW_PROBE_MS, ProbeFigures, UrlResult
from trivet_deploy.drills.output import find_errors, likely_error
from trivet_deploy.drills.recording import ApplicationRecord, CommandRecord, Line, TrafficRecord
from trivet_deploy.drills.report.timeline import make_timeline, slots_text
from trivet_deploy.tables import printable
from trivet_wire.units import MS_PER_S

RESPONSES: Final = "What your users meet"
APPLICATION: Final = "Your application"
TIMELINE: Final = "Timeline"
_ERRORS_SHOWN: Final = 10
_NAMES_SHOWN: Final = 2


@attrs.frozen
class Row:
    """`is_bad` marks a result that should be zero, and is not. The first cell links to the `anchor`, if any."""

    cells: Sequence[str]
    is_bad: bool = False
    anchor: str = ""


@attrs.frozen
class SummaryRow:
    """The results of one drill, by their headings."""

    cells: Mapping[str, str]
    is_bad: bool
    anchor: str = ""


@attrs.frozen
class Table:
    """A table. If it `is_numeric`, all columns but the first one are numbers. The `note` is shown below it."""

    title: str
    headings: Sequence[str]
    rows: Sequence[Row]
    is_numeric: bool = True
    is_output: bool = False
    note: str = ""


def make_tables(findings: Findings, lost_writes_max: int) -> list[Table]:
    """Return all tables of one drill that have rows. They name up to `lost_writes_max` lost writes."""
    application = findings.recording.application or ApplicationRecord()
    tables = (
        Table(
            RESPONSES,
            ("URL", "outage", "failed", "median", "slowest", ""),
            [row for each in (findings.application.urls if findings.application else ()) for row in _url_rows(each)],
            is_numeric=False,
            note=_probes_note(findings),
        ),
        Table(APPLICATION, ("", ""), list(_application_rows(application, findings)), is_numeric=False),
        Table("Data of the drill's own clients", ("", ""), list(data_rows(findings)), note=data_note(findings)),
        Table(
            "After each fault, for the drill's own clients",
            ("fault", "writes stop", "detected", "elected", "promoted", "writes work"),
            _failover_rows(findings),
            note=_failover_note(findings),
        ),
        Table("Outages for the drill's own clients", ("", "number", "longest", "in total"), _outage_rows(findings)),
        Table(
            "Latency of the drill's own clients around the fault",
            ("", "operations", "errors", "median", "99 %", "slowest"),
            _latency_rows(findings),
        ),
        Table("Errors of the drill's own clients", ("times", "error"), _error_rows(findings), is_numeric=False),
        Table("Lost writes", ("key", "acknowledged"), _lost_rows(findings, lost_writes_max)),
        Table(TIMELINE, ("seconds", "", ""), _timeline_rows(findings), is_numeric=False),
        *(_output_table(name, command) for name, command in application.commands.items()),
    )
    return [table for table in tables if table.rows]


def summary_table(rows: Sequence[SummaryRow]) -> Table:
    """Return the table of all drills."""
    headings = [heading for heading in rows[0].cells if any(row.cells[heading] for row in rows)]
    filled = [Row([row.cells[heading] for heading in headings], row.is_bad, row.anchor) for row in rows]
    return Table("Summary", headings, filled, is_numeric=False)


def summary_row(findings: Findings) -> SummaryRow:
    """Return the most important results of a drill. The table leaves out a column whose cells are all empty."""
    recording, judgement = findings.recording, findings.application
    probes = recording.application.probes if recording.application else []
    cells = {
        "scenario": recording.scenario,
        "target": recording.target_text,
        "result": verdict(findings),
        "application out": "" if judgement is None else _outage_text(judgement.traffic),
        "writes stopped": seconds_text(max(map(sum, _outage_durations(findings)))),
        "lost writes": f"{len(findings.lost_writes)} of {findings.acknowledged_writes}",
        "stale reads": str(len(findings.stale_reads)),
        "drill's errors": str(sum(findings.errors.values())),
        "failed probes": f"{sum(bool(probe.error) for probe in probes)} of {len(probes)}" if probes else "",
        "seed": str(recording.seed),
    }
    if recording.has_budget:
        headline = findings.headline
        cells = {
            "fault": recording.scenario,
            "result": verdict(findings),
            "how bad": headline.harm if headline else "",
            "cause": printable(headline.cause) if headline else "",
            "remedy": headline.remedy if headline else "",
            **budget_cells(findings),
        }
    return SummaryRow(cells, not findings.passed)


def budget_cells(findings: Findings) -> dict[str, str]:
    """Return what the application's callers have met, by headings. Without probes, its traffic tells the recovery."""
    judgement = findings.application or Judgement(Result.PASSED, [])
    phases = [phase for each in judgement.urls for phase in (each.during, each.after)]
    recoveries_s = [each.recovery_s for each in judgement.urls]
    application, ended_s = findings.recording.application, judgement.outage_ended_s
    if not phases and application and application.traffic and ended_s is not None:
        recoveries_s = [max([0.0, *(gap.ended_s - ended_s for gap in application.traffic.gaps)])]
    slowest = delay_text(max(each.slowest_ms for each in phases)) if phases else ""
    has_recovered = not judgement.missing and None not in recoveries_s
    longest_s = max((each for each in recoveries_s if each is not None), default=None)
    wait = application.traffic.wait if application and application.traffic else None
    unseen = f"over {wait.timeout_s:g} s" if wait and not wait.has_exited else "never"
    return {
        "errors": f"{sum(each.failed for each in phases)} of {sum(each.probes for each in phases)}" if phases else "",
        "slowest": "hangs" if any(each.hangs for each in judgement.urls) else slowest,
        "recovery": unseen if not has_recovered else "" if longest_s is None else f"{longest_s:.1f} s",
    }


def verdict(findings: Findings) -> str:
    """Return the result in a few words."""
    problems = ", ".join(_problems(findings))
    if not findings.passed:
        return problems
    return f"passed, but {problems}" if problems else "passed"


def verdict_color(findings: Findings) -> str:
    if not findings.passed:
        return "red"
    return "yellow" if _problems(findings) else "green"


def printed_errors(findings: Findings) -> list[str]:
    """Return a line for each error that explains a failure of the application, with the work that stopped then."""
    recording, judgement = findings.recording, findings.application
    run = recording.application.run if recording.application else None
    if run is None or judgement is None or judgement.result is not Result.FAILED:
        return []
    errors, stopped = find_errors(run.output), dict[Line, list[str]]()
    for each in judgement.missing:
        if error := likely_error(errors, each.stopped_s, each.name):
            stopped.setdefault(error, []).append(each.name)
    lines = []
    for error, names in stopped.items():
        more = f" and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else ""
        lines.append(f"{', '.join(names[:_NAMES_SHOWN])}{more} stopped; printed at {error.time_s:.2f} s: {error.text}")
    if not judgement.missing:
        error = likely_error(errors, min(recording.fault_s or 0, run.ended_s or 0))
        lines += [f"the application printed at {error.time_s:.2f} s: {error.text}"] if error else []
    return [printable(line) for line in lines]


def _problems(findings: Findings) -> list[str]:
    application = findings.application or Judgement(Result.PASSED, [])
    figures = application.traffic
    found = {
        f"application {application.result}": application.failures,
        # The next request can equal one that has failed, so this is only a hint.
        "writes sent again": figures and figures.resent_writes and not findings.recording.has_budget,
        **dict.fromkeys(application.excesses, True),
        "only partly tested": application.remarks and not application.failures,
    }
    # The standard drill is about the application. The servers matter only if they fail the drill.
    of_servers = [] if findings.recording.has_budget and findings.have_servers_passed else server_problems(findings)
    return [*(problem for problem, evidence in found.items() if evidence), *of_servers]


def server_problems(findings: Findings) -> list[str]:
    found = {
        "not healed": findings.unserved_slots or findings.unreadable_writes,
        "lost writes": findings.lost_writes,
        "not linearizable": any(each.unexplained for each in findings.registers),
    }
    if findings.recording.uses_sync:
        found |= dict.fromkeys(findings.anomalies, True)
    return [problem for problem, evidence in found.items() if evidence]


def _outage_text(figures: TrafficFigures | None) -> str:
    return "did not recover" if figures and figures.missing else seconds_text(figures.outage_s if figures else None)


def _counts_text(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{times} x {printable(name)}" for name, times in Counter(counts).most_common(_ERRORS_SHOWN))


def delay_text(delay_ms: float) -> str:
    return f"{delay_ms:.0f} ms" if delay_ms < MS_PER_S else f"{delay_ms / MS_PER_S:.1f} s"


def recovery_text(result: UrlResult) -> str:
    return "did not recover" if result.recovery_s is None else f"recovered after {result.recovery_s:.1f} s"


def _url_rows(result: UrlResult) -> Iterator[Row]:
    def row(url: str, name: str, phase: ProbeFigures, *remarks: str) -> Row:
        delays = [delay_text(each) if phase.probes else "" for each in (phase.median_ms, phase.slowest_ms)]
        details = "; ".join(filter(None, [*remarks, _counts_text(phase.errors)]))
        is_bad = result.recovery_s is None if name == "after" else name == "during" and result.hangs > 0
        return Row((url, name, f"{phase.failed} of {phase.probes}", *delays, details), is_bad)

    yield row(printable(result.url), "before", result.before)
    yield row("", "during", result.during)
    yield row("", "after", result.after, recovery_text(result))


def _probes_note(findings: Findings) -> str:
    recording, sentences = findings.recording, []
    if recording.fault_s is not None and findings.application and (ended_s := findings.application.outage_ended_s):
        sentences.append(f"The outage lasted {ended_s - recording.fault_s:.1f} s.")
    if recording.application is not None:
        rate = recording.application.probe_rate
        sentences.append(f"Probes a second: {rate:g}." if rate else "Each probe waited for the one before.")
    return " ".join(
        [*sentences, "A probe counts in the phase in which it left. The recovery counts from the outage's end."]
    )


def traffic_rows(traffic: TrafficRecord, judgement: Judgement) -> Iterator[Row]:
    if (figures := judgement.traffic) is None:
        return
    shard = f"its shard was out for {seconds_text(figures.shard_outage_s)}"
    yield Row(("outage", f"{_outage_text(figures)}; {shard}"), not figures.has_recovered)
    errors = Counter(figures.errors) + Counter({"no reply": figures.unanswered_requests})
    yield Row(("errors", _counts_text(errors) or "none on its connections"))
    yield Row(("reconnections", str(figures.reconnections)))
    resent = _counts_text(figures.resent_writes)
    doubt = "equaled a write that had got no reply. If they were retries, they may have run twice."
    yield Row(("writes sent again", f"{resent} {doubt}" if resent else "none"))
    yield Row(("tested", printable(activities_text(traffic.expected))))
    yield from (Row(("", printable(remark))) for remark in judgement.remarks)


def _application_rows(application: ApplicationRecord, findings: Findings) -> Iterator[Row]:
    if application.traffic and findings.application:
        yield from traffic_rows(application.traffic, findings.application)
        for each in findings.application.missing[:_ERRORS_SHOWN]:
            yield Row(("missing", printable(f"{each.name}: {each.reason}")), is_bad=True)
    for name, command in application.commands.items():
        yield Row((name, command.command))
        yield Row(("", ending(command)), fails_drill(command, application))
    yield from (Row(("", printable(note))) for note in (findings.application.notes if findings.application else ()))
    slowest_ms = max((probe.latency_ms for probe in application.probes), default=0.0)
    longest_s = max((duration_s for each in _outage_durations(findings) for duration_s in each), default=0.0)
    if longest_s and (longer_ms := slowest_ms - longest_s * MS_PER_S) >= SLOW_PROBE_MS:
        longer, advice = seconds_text(longer_ms / MS_PER_S), "Look at the timeouts and retries of your client."
        yield Row(
            ("probes", f"The slowest took {longer} longer than the longest outage of the drill's own clients. {advice}")
        )


def _output_table(name: str, command: CommandRecord) -> Table:
    lines = command.output
    total = len(command.output) + command.omitted_lines
    title = f"Output of the {name}" + (f", {len(lines)} of {total} lines" if len(lines) < total else "")
    rows = [Row((f"{line.time_s:.2f}", printable(line.text))) for line in lines]
    return Table(title, ("seconds", ""), rows, is_numeric=False, is_output=True)


def data_rows(findings: Findings) -> Iterator[Row]:
    registers, counters, appends, fencing = findings.registers, findings.counters, findings.appends, findings.fencing
    yield _row("acknowledged writes lost", len(findings.lost_writes), findings.acknowledged_writes)
    yield _row("acknowledged writes that cannot be read", findings.unreadable_writes, findings.acknowledged_writes)
    yield _row("slots not served at the end", findings.unserved_slots)
    yield _row("stale reads", len(findings.stale_reads))
    yield _row("registers that are not linearizable", sum(bool(each.unexplained) for each in registers), len(registers))
    if undecided := sum(not each.is_decided for each in registers):
        yield _row("registers with too many possible orders to check", undecided, len(registers))
    yield _row("increments lost", sum(each.lost for each in counters), sum(each.acknowledged for each in counters))
    yield _row("increments that ran twice", sum(each.surplus for each in counters))
    yield _row("appends lost", sum(len(each.lost) for each in appends), sum(each.acknowledged for each in appends))
    yield _row("appends that ran twice", sum(len(each.doubled) for each in appends))
    yield _row("appends in the wrong order", sum(len(each.reordered) for each in appends))
    yield _row("writes accepted from former holders of a lock", len(fencing.stale_writes), fencing.accepted)
    yield _row("fencing tokens given twice", len(fencing.repeated_tokens))
    double_s = max((each.ended_s - each.started_s for each in findings.double_primaries), default=0.0)
    yield Row(("longest time with two primaries taking writes", seconds_text(double_s)), double_s > 0)


def data_note(findings: Findings) -> str:
    recording = findings.recording
    if not findings.lost_writes or findings.double_primaries or recording.uses_sync or recording.uses_wait:
        return ""
    return (
        "Writes can be lost without two primaries at once: a primary acknowledges writes before a replica has them, "
        "and may be replaced before they arrive."
    )


def _row(label: str, count: int, total: int | None = None) -> Row:
    return Row((label, str(count) if total is None else f"{count} of {total}"), count > 0)


def _failover_rows(findings: Findings) -> list[Row]:
    return [
        Row(
            (
                f"{failover.fault.source}: {failover.fault.text}",
                seconds_text(failover.stopped_s),
                *(seconds_text(each, "") for each in (failover.detected_s, failover.elected_s, failover.promoted_s)),
                seconds_text(failover.recovered_s, "never"),
            ),
            is_bad=failover.recovered_s is None,
        )
        for failover in findings.failovers
    ]


def _failover_note(findings: Findings) -> str:
    sentences = ["Times count from the fault."]
    if any(None in (each.detected_s, each.elected_s, each.promoted_s) for each in findings.failovers):
        sentences.append("A step without a time was not seen.")
    if findings.recording.uses_sync and any(each.promoted_s is not None for each in findings.failovers):
        sentences.append("With --sync, a replica takes over without waiting for an election.")
    return " ".join(sentences)


def _outage_rows(findings: Findings) -> list[Row]:
    return [
        Row((slots_text(slots), str(len(each)), seconds_text(max(each, default=0.0)), seconds_text(sum(each))))
        for slots, each in zip(findings.recording.shards, _outage_durations(findings), strict=True)
    ]


def _outage_durations(findings: Findings) -> list[list[float]]:
    """Return for each shard the periods in which no write of the workers succeeded, in seconds."""
    recording = findings.recording
    return [
        [outage.until_s(recording.ended_s) - outage.started_s for outage in findings.outages if outage.shard == shard]
        for shard in range(len(recording.shards))
    ]


def _latency_rows(findings: Findings) -> list[Row]:
    return [
        Row(
            (
                each.phase,
                str(each.operations),
                str(each.errors),
                *(f"{latency_ms:.1f} ms" for latency_ms in (each.p50_ms, each.p99_ms, each.max_ms)),
            )
        )
        for each in findings.latencies
    ]


def _error_rows(findings: Findings) -> list[Row]:
    rows = [Row((str(count), text)) for text, count in findings.errors.items()]
    others = sum(list(findings.errors.values())[_ERRORS_SHOWN:])
    return [*rows[:_ERRORS_SHOWN], *([Row((str(others), "others"))] if others else [])]


def _lost_rows(findings: Findings, shown: int) -> list[Row]:
    rows = [Row((write.key, f"{write.acknowledged_s:.2f} s")) for write in findings.lost_writes]
    others = len(rows) - shown
    return [*rows[:shown], *([Row((f"{others} others", ""))] if others > 0 else [])]


def _timeline_rows(findings: Findings) -> list[Row]:
    return [Row((f"{entry.time_s:.2f}", entry.source, entry.text)) for entry in make_timeline(findings)]


def seconds_text(duration_s: float | None, missing: str = "") -> str:
    """Return a duration for people, or `missing` without one."""
    return missing if duration_s is None else f"{duration_s:.2f} s"
