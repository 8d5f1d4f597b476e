"""The positions of everything in the page's plots.

All horizontal positions are percentages of the width, so that the plots fit any screen.
"""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from typing import Final

import attrs

from trivet_deploy.drills.checkers.application import activities_text, ending
from trivet_deploy.drills.checkers.findings import Findings
from trivet_deploy.drills.checkers.responses import SLOW_PROBE_MS
from trivet_deploy.drills.recording import ApplicationRecord, Probe, Recording, RoleChange, TrafficRecord
from trivet_deploy.drills.report.marks import Marks, make_marks
from trivet_deploy.drills.report.series import Bin, make_bins, make_probe_bins
from trivet_deploy.drills.report.timeline import Entry, make_timeline, slots_text
from trivet_deploy.tables import printable

_TICKS_MAX: Final = 8
_TICK_STEPS_S: Final = (1, 2, 5, 10, 20, 30, 60, 120, 300, 600)
# The heights of the plots in units of their own. The width is 100.
_HEIGHT: Final = 100
_LINES_IN_TITLE: Final = 10
_ACTIVITIES_SHOWN: Final = 8
_LATENCY_MIN_MS: Final = 0.01


@attrs.frozen
class Span:
    """A bar from `left` to `left + width`. `kind` is its class in the style sheet."""

    left: float
    width: float
    kind: str
    label: str
    title: str


@attrs.frozen
class Lane:
    """The states of a process, or of a shard for clients."""

    name: str
    spans: Sequence[Span]
    is_shard: bool = False


@attrs.frozen
class Plot:
    """Lines and areas over time. `paths` are pairs of a class and the data of an SVG path.

    `labels` are pairs of a distance from the top in percent and a text.
    """

    name: str
    paths: Sequence[tuple[str, str]]
    labels: Sequence[tuple[float, str]]
    has_readouts: bool = True


@attrs.frozen
class Chart:
    """All plots and lanes of a drill. `readouts` show the numbers of one period when the pointer is there."""

    ticks: Sequence[tuple[float, str]]
    marks: Marks
    plots: Sequence[Plot]
    readouts: Sequence[Span]
    lanes: Sequence[Lane]
    # What the application's callers have met. The page begins with these.
    probe_lanes: Sequence[Lane] = ()
    probe_plots: Sequence[Plot] = ()


def make_chart(findings: Findings) -> Chart:
    recording = findings.recording
    bins = make_bins(recording)
    application = recording.application or ApplicationRecord()
    # The probes continue after the workers' end, while the servers come back.
    axis = _Axis(max([recording.ended_s, *(probe.ended_s for probe in application.probes)]))
    return Chart(
        ticks=list(axis.ticks()),
        marks=make_marks(make_timeline(findings), axis.end_s),
        plots=[
            *_traffic_plots(application.traffic, axis),
            _rate_plot("drill's ops/s", "operations", [each.operations_per_s for each in bins], bins, axis),
            _rate_plot("drill's errors/s", "errors", [each.errors_per_s for each in bins], bins, axis),
            _latency_plot("drill's latency", bins, axis),
        ],
        readouts=[axis.span(each.start_s, each.end_s, "readout", "", _readout(each)) for each in bins],
        lanes=[*_application_lanes(application, bins, axis), *_lanes(findings, axis)],
        probe_lanes=[
            Lane(printable(url), list(_probe_spans(probes, axis)))
            for url, probes in application.probes_by_url().items()
        ],
        probe_plots=list(_probe_plots(application.probes, axis)),
    )


def make_plain_chart(recording: Recording, timeline: Sequence[Entry]) -> Chart:
    """Return the chart of a run without workers: its operations are the requests of an application."""
    bins, axis = make_bins(recording), _Axis(recording.ended_s)
    return Chart(
        ticks=list(axis.ticks()),
        marks=make_marks(timeline, axis.end_s, unnumbered=["application"]),
        plots=[
            _rate_plot("requests/s", "operations", [each.operations_per_s for each in bins], bins, axis),
            _rate_plot("failed requests/s", "errors", [each.errors_per_s for each in bins], bins, axis),
            _latency_plot("latency", bins, axis),
        ],
        readouts=[axis.span(each.start_s, each.end_s, "readout", "", _readout(each, "requests")) for each in bins],
        lanes=list(_process_lanes(recording, None, axis)),
    )


class _Axis:
    """The time from the start of the drill to `end_s`."""

    def __init__(self, end_s: float) -> None:
        self.end_s = end_s

    def left(self, time_s: float) -> float:
        """Return the position of a time in percent. Later times are at the right edge."""
        return round(max(0.0, min(100.0, 100 * time_s / self.end_s)), 2)

    def span(self, start_s: float, end_s: float, kind: str, label: str, title: str) -> Span:
        left = self.left(start_s)
        return Span(left, round(self.left(end_s) - left, 2), kind, label, title)

    def ticks(self) -> Iterator[tuple[float, str]]:
        step_s = next((step for step in _TICK_STEPS_S if self.end_s / step <= _TICKS_MAX), _TICK_STEPS_S[-1])
        for number in range(int(self.end_s / step_s) + 1):
            yield self.left(number * step_s), f"{number * step_s} s"


def _rate_plot(name: str, kind: str, rates: Sequence[float], bins: Sequence[Bin], axis: _Axis) -> Plot:
    top = _round_up(max(rates, default=0))
    heights = [_HEIGHT * rate / top for rate in rates]
    return Plot(name, [(kind, _area(bins, heights, axis))], [(0, f"{top:g}"), (100, "0")])


def _round_up(number: float) -> float:
    """Return the next number that is 1, 2 or 5 with zeros, and at least 10."""
    unit = 10.0 ** math.floor(math.log10(max(number, 10)))
    return next(step * unit for step in (1, 2, 5, 10) if step * unit >= number)


def _traffic_plots(traffic: TrafficRecord | None, axis: _Axis) -> Iterator[Plot]:
    """Yield plots of the replies that the user's application has got, if the drill has seen them."""
    steps = []
    for first, last in pairwise(traffic.samples if traffic else ()):
        if first.time_s < axis.end_s:
            duration_s = last.time_s - first.time_s
            rates = (last.successes - first.successes) / duration_s, (last.errors - first.errors) / duration_s
            steps.append(Bin(first.time_s, last.time_s, *rates, None, None))
    if steps:
        for plot in (
            _rate_plot("its commands/s", "operations", [each.operations_per_s for each in steps], steps, axis),
            _rate_plot("failed commands/s", "errors", [each.errors_per_s for each in steps], steps, axis),
        ):
            yield attrs.evolve(plot, has_readouts=False)


def _probe_plots(probes: Sequence[Probe], axis: _Axis) -> Iterator[Plot]:
    """Yield plots of the requests to the user's application, if there were any."""
    if probes:
        bins = make_probe_bins(probes, axis.end_s)
        for plot in (
            _rate_plot("failed probes/s", "errors", [each.errors_per_s for each in bins], bins, axis),
            _latency_plot("probe delay", bins, axis),
        ):
            yield attrs.evolve(plot, has_readouts=False)


def _latency_plot(name: str, bins: Sequence[Bin], axis: _Axis) -> Plot:
    """Return a plot with a logarithmic scale."""
    known = [(each.p50_ms, each.max_ms) for each in bins if each.p50_ms is not None and each.max_ms is not None]
    lowest = math.floor(math.log10(min((max(_LATENCY_MIN_MS, p50_ms) for p50_ms, _ in known), default=1)))
    highest = max(lowest + 1, math.ceil(math.log10(max((max_ms for _, max_ms in known), default=10))))

    def height(latency_ms: float | None) -> float:
        return (
            0
            if latency_ms is None
            else _HEIGHT * (math.log10(max(_LATENCY_MIN_MS, latency_ms)) - lowest) / (highest - lowest)
        )

    paths = [
        ("slowest", _area(bins, [height(each.max_ms) for each in bins], axis)),
        ("median", _area(bins, [height(each.p50_ms) for each in bins], axis)),
    ]
    labels = [
        (
            100 * (highest - power) / (highest - lowest),
            f"{10**power / 1000:g} s" if power > 2 else f"{10.0**power:g} ms",
        )
        for power in range(lowest, highest + 1)
    ]
    return Plot(name, paths, labels)


def _area(bins: Sequence[Bin], heights: Sequence[float], axis: _Axis) -> str:
    """Return the SVG path of an area with a step for each period."""
    steps = [f"V{_HEIGHT - height:.1f}H{axis.left(each.end_s)}" for each, height in zip(bins, heights, strict=True)]
    return f"M0 {_HEIGHT}{''.join(steps)}V{_HEIGHT}Z"


def _readout(each: Bin, source: str = "the drill's own clients") -> str:
    rates = (
        f"{each.start_s:.2f} s, {source}: {each.operations_per_s:.0f} operations/s, {each.errors_per_s:.0f} errors/s"
    )
    return rates if each.p50_ms is None else f"{rates}, median {each.p50_ms:.1f} ms, slowest {each.max_ms:.0f} ms"


def _application_lanes(application: ApplicationRecord, bins: Sequence[Bin], axis: _Axis) -> Iterator[Lane]:
    """Yield lanes for the process of the user's application, its activities and its output."""
    run, end_s = application.run, axis.end_s
    if run is None:
        return
    spans = [axis.span(0, end_s, "served", "runs", run.command)]
    if run.ended_s is not None and run.ended_s < end_s:
        spans.append(axis.span(run.ended_s, end_s, "down" if run.status else "ended", ending(run), ending(run)))
    yield Lane("your application", spans, is_shard=True)
    if application.traffic is not None:
        yield from _activity_lanes(application.traffic, min(bins[-1].end_s, run.ended_s or end_s), axis)
    output = []
    for from_s, until_s in pairwise([*(each.start_s for each in bins), bins[-1].end_s, end_s]):
        if lines := [printable(line.text) for line in run.output if from_s <= line.time_s < until_s]:
            output.append(axis.span(from_s, until_s, "lines", "", "\n".join(lines[:_LINES_IN_TITLE])))
    yield Lane("output", output)


def _activity_lanes(traffic: TrafficRecord, end_s: float, axis: _Axis) -> Iterator[Lane]:
    names = {activities_text([each]) for each in traffic.expected}
    broken = {gap.activity for gap in traffic.gaps if not gap.is_over}
    for name in sorted(names, key=lambda name: (name not in broken, name))[:_ACTIVITIES_SHOWN]:
        spans = [axis.span(0, end_s, "served", "", printable(name))]
        for gap in traffic.gaps:
            if gap.activity == name:
                text = f"{gap.ended_s - gap.started_s:.2f} s" if gap.is_over else "out until the end"
                spans.append(axis.span(gap.started_s, gap.ended_s if gap.is_over else end_s, "unserved", text, text))
        yield Lane(printable(name), spans)


def _probe_spans(probes: Sequence[Probe], axis: _Axis) -> Iterator[Span]:
    """Yield a span for each series of probes with the same result."""
    series = [(result, list(each)) for result, each in groupby(probes, _probe_result)]
    ends_s = [*(each[0].started_s for _, each in series[1:]), probes[-1].ended_s]
    for ((kind, label), each), end_s in zip(series, ends_s, strict=True):
        yield axis.span(each[0].started_s, end_s, kind, label, f"{len(each)} x {label}")


def _probe_result(probe: Probe) -> tuple[str, str]:
    if probe.error:
        return "unserved", printable(probe.error)
    return ("paused", "slow") if probe.latency_ms >= SLOW_PROBE_MS else ("served", "OK")


def _lanes(findings: Findings, axis: _Axis) -> Iterator[Lane]:
    """Yield a lane for the slots of each shard, followed by those of its nodes. The sentinels are last."""
    for shard, slots in enumerate(findings.recording.shards):
        yield Lane(slots_text(slots), list(_availability(findings, shard, axis)), is_shard=True)
        yield from _process_lanes(findings.recording, shard, axis)
    yield from _process_lanes(findings.recording, None, axis)


def _availability(findings: Findings, shard: int, axis: _Axis) -> Iterator[Span]:
    end_s = findings.recording.ended_s
    yield axis.span(0, end_s, "served", "", "writes succeed")
    for outage in findings.outages:
        if outage.shard == shard:
            outage_end_s = outage.until_s(end_s)
            text = f"{outage_end_s - outage.started_s:.2f} s"
            yield axis.span(outage.started_s, outage_end_s, "unserved", text, f"no write succeeds for {text}")
    for double in findings.double_primaries:
        if double.shard == shard:
            title = f"{' and '.join(double.processes)} take writes"
            yield axis.span(double.started_s, double.ended_s, "paused", "two primaries", title)


def _process_lanes(recording: Recording, shard: int | None, axis: _Axis) -> Iterator[Lane]:
    """Yield the lanes of the processes that belonged to a shard at the start."""
    changes: dict[str, list[RoleChange]] = defaultdict(list)
    for change in recording.roles:
        changes[change.process].append(change)
    for process in sorted(name for name, each in changes.items() if each[0].shard == shard):
        ends = [*(change.time_s for change in changes[process][1:]), axis.end_s]
        spans = [
            _role_span(change, end_s, axis)
            for change, end_s in zip(changes[process], ends, strict=True)
            if change.time_s < axis.end_s
        ]
        yield Lane(process, spans)


def _role_span(change: RoleChange, end_s: float, axis: _Axis) -> Span:
    return axis.span(change.time_s, end_s, change.role, change.role, f"{change.role} from {change.time_s:.2f} s")
