"""The positions of everything that the live page draws: the bar of slots, and the charts of the history. No I/O.

Positions are percentages of the width or the height, so that the drawings fit any screen.
"""

import math
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import attrs

from trivet_deploy.admin.monitoring.history import KEPT_S, Period
from trivet_deploy.model.cluster_nodes import ranges_of
from trivet_deploy.model.sample import FleetSample
from trivet_wire.slots import SLOT_COUNT

# The time axis grows with the history. These are its lengths, each with the distance of its ticks.
_WINDOWS_S: Final = {60: 20, 120: 60, 180: 60, KEPT_S: 60}
# The hues of the shards run from green to violet. Red is left for slots that nobody serves.
_FIRST_HUE: Final = 160
_HUES: Final = 150
# Each unit is a thousand times the one before.
_RATES: Final = ("/s", "k/s", "M/s")
_DURATIONS: Final = (" µs", " ms", " s")
_SIZES: Final = (" B", " kB", " MB", " GB", " TB")


@attrs.frozen
class Share:
    """The slots of one primary. `path` draws them in a bar whose unit is one slot.

    Without `hue`, they are the slots that no primary serves.
    """

    name: str
    slots: int
    path: str
    hue: int | None


@attrs.frozen
class Line:
    """`path` is the data of an SVG path, and `latest` the current value with its unit."""

    name: str
    path: str
    latest: str


@attrs.frozen
class Chart:
    """`scale` are the labels of the vertical axis from the top down. `ticks` and `failovers` are (left, text)."""

    title: str
    lines: Sequence[Line]
    scale: Sequence[str]
    ticks: Sequence[tuple[float, str]]
    failovers: Sequence[tuple[float, str]]


def slot_shares(sample: FleetSample) -> list[Share]:
    """Return the shares in the order of their first slots, the unserved one last. Without a cluster there are none."""
    if not any(node.view for node in sample.nodes):
        return []
    owned = sorted((sorted(node.view.owned_slots()), str(node.address)) for node in sample.serving if node.view)
    # The color depends on the slots, so a shard keeps it in a failover.
    shares = [_share(name, slots, _FIRST_HUE + _HUES * slots[0] // SLOT_COUNT) for slots, name in owned]
    unserved = sorted(set(range(SLOT_COUNT)).difference(*(slots for slots, _ in owned)))
    return [*shares, _share("not served", unserved, None)] if unserved else shares


def _share(name: str, slots: Sequence[int], hue: int | None) -> Share:
    path = "".join(f"M{first} 0h{last - first + 1}v1H{first}z" for first, last in ranges_of(slots))
    return Share(name, len(slots), path, hue)


def history_charts(periods: Sequence[Period]) -> list[Chart]:
    """Return the charts of throughput, latency and memory. There must be at least one period."""
    return [
        _chart("Throughput", periods, _RATES, {"operations": lambda each: each.operations_per_s}),
        _chart(
            "Latency in the nodes",
            periods,
            _DURATIONS,
            {"mean": lambda each: each.mean_us, "99 % within": lambda each: each.p99_us},
        ),
        _chart(
            "Memory",
            periods,
            _SIZES,
            {"primaries": lambda each: each.primaries_memory_bytes, "all nodes": lambda each: each.memory_bytes},
        ),
    ]


def _chart(
    title: str, periods: Sequence[Period], units: Sequence[str], series: dict[str, Callable[[Period], float | None]]
) -> Chart:
    now_s = periods[-1].end_s
    window_s = next((each for each in _WINDOWS_S if each >= now_s - periods[0].start_s), KEPT_S)
    top = _round_up(max(value(each) or 0 for each in periods for value in series.values()))

    def left(time_s: float) -> float:
        return round(max(0.0, 100 - 100 * (now_s - time_s) / window_s), 2)

    def line(name: str, value: Callable[[Period], float | None]) -> Line:
        steps = ((left(each.start_s), left(each.end_s), value(each)) for each in periods)
        latest = value(periods[-1])
        return Line(name, _path(steps, top), "\N{EN DASH}" if latest is None else _with_unit(latest, units))

    return Chart(
        title,
        [line(name, value) for name, value in series.items()],
        [_with_unit(top, units), _with_unit(top / 2, units), "0"],
        [(left(now_s - age_s), _age(age_s)) for age_s in range(window_s, -1, -_WINDOWS_S[window_s])],
        [
            (left((each.start_s + each.end_s) / 2), f"{address} became a primary {now_s - each.end_s:.0f} s ago")
            for each in periods
            for address in each.promoted
        ],
    )


def _path(steps: Iterable[tuple[float, float, float | None]], top: float) -> str:
    """Return a line with a step for each (left, right, value). It has a gap where a value is missing."""
    parts, end = [], None
    for left, right, value in steps:
        if value is not None:
            height = f"{100 - 100 * value / top:.1f}"
            parts.append(f"V{height}H{right}" if left == end else f"M{left} {height}H{right}")
            end = right
    return "".join(parts)


def _round_up(number: float) -> float:
    """Return a round number above `number` whose half is round, too. It is at least 10."""
    unit = 10.0 ** math.floor(math.log10(max(number, 9)))
    return next(step * unit for step in (2, 3, 4, 6, 8, 10) if step * unit > max(number, 9))


def _with_unit(number: float, units: Sequence[str]) -> str:
    for unit in units[:-1]:
        if round(number) < 1000:
            return f"{round(number, 1):.3g}{unit}"
        number /= 1000
    return f"{round(number, 1):g}{units[-1]}"


def _age(seconds: int) -> str:
    if not seconds:
        return "now"
    return f"\N{MINUS SIGN}{seconds} s" if seconds % 60 else f"\N{MINUS SIGN}{seconds // 60} min"
