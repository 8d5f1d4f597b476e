"""Throughput, errors and latencies over time."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import attrs

from trivet_deploy.drills.checkers.availability import latencies_ms, percentile
from trivet_deploy.drills.recording import Probe, Recording
from trivet_deploy.histories.operations import Operation

_BINS_MAX: Final = 120
_WIDTHS_S: Final = (0.1, 0.2, 0.25, 0.5, 1, 2, 5, 10, 20, 30, 60)


@attrs.frozen
class Bin:
    """The operations that ended in a short period. Latencies are None if no operation succeeded."""

    start_s: float
    end_s: float
    operations_per_s: float
    errors_per_s: float
    p50_ms: float | None
    max_ms: float | None


def make_bins(recording: Recording) -> list[Bin]:
    """Divide the drill into at most 120 periods. The last one can be longer."""
    width_s = _width_s(recording.ended_s)
    contents: list[list[Operation]] = [[] for _ in range(max(1, int(recording.ended_s / width_s)))]
    for operation in recording.operations:
        if operation.ended_s is not None:
            contents[min(int(operation.ended_s / width_s), len(contents) - 1)].append(operation)
    bounds = [*(number * width_s for number in range(len(contents))), recording.ended_s]
    return [
        _make_bin(start_s, end_s, operations)
        for (start_s, end_s), operations in zip(pairwise(bounds), contents, strict=True)
    ]


def make_probe_bins(probes: Sequence[Probe], end_s: float) -> list[Bin]:
    """Like make_bins(), but a probe counts when it has left, and its delay counts also if it has failed."""
    # With fewer than two probes for each period, the plot would show their rhythm.
    width_s = max(_width_s(end_s), 2 * (probes[-1].started_s - probes[0].started_s) / len(probes))
    contents: list[list[Probe]] = [[] for _ in range(int(probes[-1].started_s / width_s) + 1)]
    for probe in probes:
        contents[int(probe.started_s / width_s)].append(probe)
    bins = []
    for number, content in enumerate(contents):
        delays_ms, errors = sorted(each.latency_ms for each in content), sum(bool(each.error) for each in content)
        rates = (len(content) - errors) / width_s, errors / width_s
        delays = (percentile(delays_ms, 0.5), delays_ms[-1]) if content else (None, None)
        bins.append(Bin(number * width_s, (number + 1) * width_s, *rates, *delays))
    return bins


def _width_s(end_s: float) -> float:
    return next((width for width in _WIDTHS_S if end_s / width <= _BINS_MAX), _WIDTHS_S[-1])


def _make_bin(start_s: float, end_s: float, operations: Sequence[Operation]) -> Bin:
    latencies = latencies_ms(operations)
    duration_s = end_s - start_s
    return Bin(
        start_s,
        end_s,
        operations_per_s=len(latencies) / duration_s,
        errors_per_s=(len(operations) - len(latencies)) / duration_s,
        p50_ms=percentile(latencies, 0.5) if latencies else None,
        max_ms=latencies[-1] if latencies else None,
    )
