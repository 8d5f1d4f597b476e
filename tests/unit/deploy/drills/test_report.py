"""Reports: the events in order, and the tables, plots and files."""

import io
import json
import re
from html.parser import HTMLParser
from itertools import pairwise
from pathlib import Path

import attrs
import pytest

from trivet_deploy.drills.checkers.application import Judgement, Missing, Result, TrafficFigures
from trivet_deploy.drills.checkers.causes import Cause
from trivet_deploy.drills.checkers.findings import Findings, evaluate
from trivet_deploy.drills.recording import (
    FAULT,
    NOTE,
    REPAIR,
    ApplicationRecord,
    CommandRecord,
    Event,
    Line,
    Probe,
    Recording,
    Role,
    RoleChange,
)
from trivet_deploy.drills.report.chart import make_chart
from trivet_deploy.drills.report.files import Report
from trivet_deploy.drills.report.junit import JUnitFile
from trivet_deploy.drills.report.marks import make_marks
from trivet_deploy.drills.report.series import make_bins
from trivet_deploy.drills.report.tables import make_tables, verdict
from trivet_deploy.drills.report.terminal import print_findings, print_outcome, print_summary
from trivet_deploy.drills.report.timeline import Entry, make_timeline
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.tables import Terminal


def write(number: int, started_s: float, ended_s: float, error: str = "") -> Operation:
    return Operation("client-1", Kind.WRITE, f"key {number}", 0, "x", started_s, ended_s, "OK", error)


@pytest.fixture
def findings() -> Findings:
    """One shard. Its primary is killed after 2 s, and a write that began shortly before is lost."""
    writes = [write(number, number / 10, number / 10 + 0.01) for number in (*range(20), *range(40, 100))]
    votes = [Event(3.1 + number / 100, f"sentinel-{number}", "+vote-for-leader", "id 1") for number in (1, 2, 3)]
    recording = Recording(
        "kill-primary",
        "processes",
        7,
        [(0, 16383)],
        ports={"node-1": 7001, "node-2": 7002},
        ended_s=10.0,
        operations=[*writes, write(100, 2.5, 3.5, error="<b>refused</b>")],
        events=[
            Event(2, "node-1", FAULT, "killed"),
            Event(3, "sentinel-1", "+sdown", "master x 127.0.0.1 7001"),
            Event(3.01, "sentinel-2", "+sdown", "master x 127.0.0.1 7001"),
            Event(3.05, "sentinel-1", "+elected-leader", "master x 127.0.0.1 7001"),
            *votes,
            Event(5, "node-1", REPAIR, "restarted"),
            Event(6, "drill", NOTE, "something else"),
        ],
        roles=[
            RoleChange(0, "node-1", Role.PRIMARY, 0),
            RoleChange(0, "node-2", Role.REPLICA, 0),
            RoleChange(2, "node-1", Role.DOWN, 0),
            RoleChange(3.2, "node-2", Role.PRIMARY, 0),
        ],
        final_values={each.key: None if each.key == "key 19" else "x" for each in writes},
    )
    return evaluate(recording)


def test_the_timeline_merges_all_sources(findings: Findings) -> None:
    assert [attrs.evolve(entry, time_s=round(entry.time_s, 2)) for entry in make_timeline(findings)] == [
        Entry(1.91, "drill's clients", "writes to slots 0\N{EN DASH}16383 stop"),
        Entry(2, "fault", "node-1: killed"),
        Entry(3, "sentinels", "node-1 does not answer", "+sdown", is_routine=True),
        Entry(3.05, "sentinels", "sentinel-1 leads, 3 of 3 votes", "+elected-leader", is_routine=True),
        Entry(3.2, "nodes", "node-2 is a primary"),
        Entry(4.01, "drill's clients", "writes to slots 0\N{EN DASH}16383 succeed again after 2.10 s"),
        Entry(5, "repair", "node-1: restarted"),
        Entry(6, "drill", "drill: something else"),
    ]


def test_each_operation_counts_in_the_period_when_it_ended(findings: Findings) -> None:
    bins = make_bins(findings.recording)
    assert len(bins) == 100
    assert sum(each.operations_per_s * (each.end_s - each.start_s) for each in bins) == pytest.approx(80)
    [failed] = [each for each in bins if each.errors_per_s]
    assert failed.start_s == pytest.approx(3.5)
    assert failed.p50_ms is None


def test_lanes_show_roles_and_outages(findings: Findings) -> None:
    slots, first, second = make_chart(findings).lanes
    assert [(span.kind, span.left, span.width) for span in slots.spans] == [("served", 0, 100), ("unserved", 19.1, 21)]
    assert [(span.kind, span.left, span.width) for span in first.spans] == [("primary", 0, 20), ("down", 20, 80)]
    assert [(span.kind, span.left, span.width) for span in second.spans] == [("replica", 0, 32), ("primary", 32, 68)]


def test_the_terminal_shows_the_lost_write(findings: Findings) -> None:
    console = Terminal(file=io.StringIO(), width=120)
    print_findings(console, findings)
    print_summary(console, [findings])
    assert isinstance(console.file, io.StringIO)
    text = console.file.getvalue()
    assert "lost writes: kill-primary on processes" in text
    assert "acknowledged writes lost: 1 of 80" in text
    assert re.search(r"kill-primary +7 +2.10 s +1 of 80 +lost writes", text)


def test_the_outcome_says_whether_the_servers_have_healed(findings: Findings) -> None:
    assert "HEALED: all 16384 slots serve again" in outcome(findings)
    assert re.search(r"first successful write on that shard +2.01 s", outcome(findings))
    assert re.search(r"acknowledged writes lost +1 of 80", outcome(findings))
    assert "1 x <b>refused</b>" in outcome(findings)
    unserved = attrs.evolve(findings, unserved_slots=3)
    assert "NOT HEALED: 3 slots are not served" in outcome(unserved)


def test_a_shard_that_takes_no_more_writes_has_not_healed(findings: Findings) -> None:
    recording = findings.recording
    recording.operations = [each for each in recording.operations if each.started_s < 2]
    silent = evaluate(recording)
    assert not silent.healed
    assert "NOT HEALED: a shard takes no writes" in outcome(silent)
    assert re.search(r"first successful write on that shard +never", outcome(silent))


def outcome(findings: Findings) -> str:
    console = Terminal(file=io.StringIO(), width=80)
    print_outcome(console, findings)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def test_a_narrow_terminal_cuts_no_name(findings: Findings) -> None:
    console = Terminal(file=io.StringIO(), width=40)
    print_summary(console, [findings])
    assert isinstance(console.file, io.StringIO)
    assert re.search(r"kill-primary +7 .* lost writes", console.file.getvalue())


class _Page(HTMLParser):
    """Collects the tags that are open at the end, and all references to other files."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.references: list[str] = []
        self.sections = 0

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.references += [f"{name}={value}" for name, value in attrs if name in ("src", "href")]
        self.sections += tag == "section"
        if tag != "meta":
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        pass

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


def test_the_page_needs_no_other_file(findings: Findings, tmp_path: Path) -> None:
    report = Report(tmp_path / "reports")
    report.add(findings)
    report.add(findings)
    text = report.page.read_text()
    page = _Page()
    page.feed(text)
    assert page.open == []
    assert page.references == ["href=#drill-1", "href=#drill-2"]
    assert page.sections == 3
    assert "url(" not in text
    assert "@import" not in text
    assert "&lt;b&gt;refused&lt;/b&gt;" in text
    assert "<b>refused" not in text


def test_the_summary_names_each_value_for_narrow_screens(findings: Findings, tmp_path: Path) -> None:
    report = Report(tmp_path)
    report.add(findings)
    text = report.page.read_text()
    assert '<td data-heading="scenario"><a href="#drill-1">kill-primary</a></td>' in text
    assert '<td data-heading="lost writes">1 of 80</td>' in text


def test_a_recording_can_be_checked_again_from_its_file(findings: Findings, tmp_path: Path) -> None:
    Report(tmp_path).add(findings)
    saved = json.loads((tmp_path / "01-kill-primary-processes.json").read_text())
    assert saved["lost_writes"][0]["key"] == "key 19"
    assert evaluate(Recording.from_json(json.dumps(saved["recording"]))) == findings


def test_events_have_numbers_above_the_chart_and_texts_only_below_it(findings: Findings, tmp_path: Path) -> None:
    report = Report(tmp_path)
    report.add(findings)
    chart, _, below = report.page.read_text().partition("<h3>Events</h3>")
    assert ">node-1: killed<" not in chart
    assert re.findall(r'class="badge[^>]*>([^<]*)', chart)[-5:] == ["1\N{EN DASH}2", "3", "4", "5", "6"]
    assert re.search(r'class="badge fault">2<.*>2.00 s<.*>node-1: killed<', below)
    assert "show 2 routine events" in below
    assert re.search(r"<tr class=routine><td></td>.*>sentinel-1 leads, 3 of 3 votes<", below)


@pytest.mark.parametrize("count", [0, 1, 17, 600])
@pytest.mark.parametrize("start_s", [0, 9.5])
def test_badges_show_each_number_once_and_do_not_overlap(count: int, start_s: float) -> None:
    times_s = [start_s + (10 - start_s) * (number / count) ** 2 for number in range(1, count + 1)]
    marks = make_marks([*(Entry(time_s, FAULT, "killed") for time_s in times_s), Entry(11, REPAIR, "too late")], 10)
    assert [each.number for each in marks.listed] == [*range(1, count + 1), None]
    for width_px, badges in marks.badges.items():
        assert [each.number for badge in badges for each in badge.events] == list(range(1, count + 1))
        assert all(first.left_px + first.width_px < second.left_px for first, second in pairwise(badges))
        assert all(badge.left_px + badge.width_px <= width_px + 9 for badge in badges)


PROBES = [Probe(1, 1.1), Probe(2, 3, "HTTP 500"), Probe(4, 4.1)]
STOPPED = CommandRecord("shop", 143, 11, was_stopped=True, output=[Line(-1, "hello")])


@pytest.mark.long
@pytest.mark.parametrize(
    ("application", "failure"),
    [
        (ApplicationRecord(STOPPED, probes=PROBES, allowed_errors=1), ""),
        (ApplicationRecord(CommandRecord("job", 0, 5)), ""),
        (ApplicationRecord(STOPPED, probes=PROBES), "1 of 3 probes failed"),
        (ApplicationRecord(STOPPED, probes=PROBES[:2], allowed_errors=1), "did not recover"),
        (ApplicationRecord(CommandRecord("job", 0, 1)), "before the first fault"),
        (ApplicationRecord(CommandRecord("job", 143, 5)), "status 143"),
        (ApplicationRecord(attrs.evolve(STOPPED, status=1)), ""),
        (ApplicationRecord(attrs.evolve(STOPPED, timed_out=True)), "the application did not end in time"),
        (ApplicationRecord(STOPPED, load=attrs.evolve(STOPPED, status=1)), "status 1 when the drill stopped it"),
        (ApplicationRecord(check=attrs.evolve(STOPPED, timed_out=True)), "the check did not end in time"),
    ],
)
def test_an_application_decides_the_verdict(
    findings: Findings, application: ApplicationRecord, failure: str, tmp_path: Path
) -> None:
    recording = attrs.evolve(findings.recording, application=application)
    judged = evaluate(recording)
    assert verdict(judged) == ("application failed, lost writes" if failure else "passed, but lost writes")
    assert not evaluate(attrs.evolve(recording, uses_wait=True)).passed
    assert Recording.from_json(recording.to_json()) == recording
    Report(tmp_path).add(judged)
    assert failure in (tmp_path / "index.html").read_text()


def test_the_figures_of_the_workers_and_of_the_application_are_told_apart(findings: Findings) -> None:
    application = ApplicationRecord(STOPPED, probes=[Probe(2, 5.5, ""), Probe(11, 12, "")])
    findings = evaluate(attrs.evolve(findings.recording, application=application))
    console = Terminal(file=io.StringIO(), width=200)
    print_findings(console, findings)
    print_summary(console, [findings])
    print_outcome(console, findings)
    assert isinstance(console.file, io.StringIO)
    text = " ".join(console.file.getvalue().split())
    assert "worker" not in text
    assert "the servers, in the drill's own test: acknowledged writes lost: 1 of 80" in text
    assert "probes: during 0 of 1 failed, up to 3.5 s; after 0 of 1 failed, up to 1.0 s; recovered after" in text
    assert "The slowest took 1.40 s longer than the longest outage of the drill's own clients" in str(
        make_tables(findings, 1)
    )
    chart = make_chart(findings)
    assert [plot.name for plot in chart.plots] == ["drill's ops/s", "drill's errors/s", "drill's latency"]
    assert [plot.name for plot in chart.probe_plots] == ["failed probes/s", "probe delay"]
    # The probes continue when the workers have ended.
    assert chart.ticks[-1] == (100, "12 s")


@pytest.mark.parametrize(("count", "padding"), [(1, ""), (300, ""), (30, "x" * 2000)], ids=["one", "many", "long"])
def test_a_failure_keeps_its_error_remedy_and_verdict_in_13_rows(
    findings: Findings, count: int, padding: str, tmp_path: Path
) -> None:
    output = [Line(2 + 2 * number, f"{padding}OSError: [red]<b>\x1b[2J{number}") for number in range(min(count, 20))]
    missing = [Missing(f"GET key{number}", 2 + 2 * number) for number in range(count)]
    failures = [f"{each.name} is missing{padding}" for each in missing]
    cause, traffic = Cause.DEAD_NODE, TrafficFigures(False, 1, 1, {}, 0, 0, {}, missing)
    remedy = cause.advice.remedy
    judgement = Judgement(Result.FAILED, failures, cause, cause.advice, ["untested"] * count, traffic)
    findings.recording.application = ApplicationRecord(attrs.evolve(STOPPED, output=output), probes=PROBES)
    findings = attrs.evolve(findings, application=judgement, application_failures=failures)
    print_findings(Terminal(file=(file := io.StringIO()), width=80), findings)
    text = file.getvalue()
    assert len(re.findall(".{1,80}", text)) <= 13
    assert text.endswith("\napplication failed, lost writes: kill-primary on processes\n")
    assert ("Not shown" in text) == (count > 1)
    assert r"OSError: [red]<b>\x1b[2J0" in text
    Report(tmp_path).add(findings)
    JUnitFile(tmp_path / "drills.xml", "processes").add("kill-primary", findings, 1)
    for each in (text, (tmp_path / "index.html").read_text(), (tmp_path / "drills.xml").read_text()):
        assert each.index("GET key0 is missing") < each.index("GET key0 stopped; printed at 2.00") < each.index(remedy)
        assert "\x1b" not in each


def notes(findings: Findings) -> str:
    return " ".join(table.note for table in make_tables(findings, 1))


def test_a_note_explains_lost_writes_without_two_primaries(findings: Findings, tmp_path: Path) -> None:
    explanation = "Writes can be lost without two primaries at once"
    console = Terminal(file=io.StringIO(), width=80)
    print_findings(console, findings)
    assert isinstance(console.file, io.StringIO)
    assert explanation in " ".join(console.file.getvalue().split())
    report = Report(tmp_path)
    report.add(findings)
    assert explanation in report.page.read_text()
    assert explanation not in notes(attrs.evolve(findings, lost_writes=[]))
    # These modes promise that a replica has the write, so nothing excuses the loss.
    for mode in ("uses_sync", "uses_wait"):
        assert explanation not in notes(evaluate(attrs.evolve(findings.recording, **{mode: True})))


def test_a_note_explains_steps_without_a_time(findings: Findings) -> None:
    assert "A step without a time was not seen" in notes(findings)
    assert "election" not in notes(findings)
    assert "without waiting for an election" in notes(evaluate(attrs.evolve(findings.recording, uses_sync=True)))


@pytest.mark.parametrize(
    ("uses_sync", "is_down", "text"),
    [
        (True, True, "sentinel-1 asks for votes, but with --sync the takeover does not wait for them"),
        (True, False, "sentinel-1 asks for votes"),
        (False, True, "sentinel-1 asks for votes"),
    ],
)
def test_the_timeline_says_which_votes_are_not_awaited(
    findings: Findings, uses_sync: bool, is_down: bool, text: str
) -> None:
    events = [
        Event(3, "sentinel-1", "+odown", "master x 127.0.0.1 7001 #quorum 2/2"),
        *([] if is_down else [Event(3.1, "sentinel-1", "-odown", "master x 127.0.0.1 7001")]),
        Event(3.3, "sentinel-1", "+try-failover", "master x 127.0.0.1 7001"),
    ]
    timeline = make_timeline(evaluate(attrs.evolve(findings.recording, events=events, uses_sync=uses_sync)))
    assert [entry.text for entry in timeline if entry.event == "+try-failover"] == [text]
