"""Measures what a fault has cost in time: the outages, the steps of each failover, and the latencies around them."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Final

import attrs

from trivet_deploy.drills.recording import MINORITY, Event, Recording, Role, shard_of
from trivet_deploy.histories.operations import Kind, Operation

# The workers write to each shard many times in this period.
OUTAGE_MIN_S: Final = 0.25
# At the end of a drill, a busy machine can delay the last writes. Only a longer silence means that they failed.
_FINAL_OUTAGE_MIN_S: Final = 1.0
_WRITES: Final = (Kind.WRITE, Kind.REGISTER_WRITE, Kind.INCREMENT, Kind.APPEND)
# The events of sentinels, and the steps of CLUSTER TIMELINE.
_DETECTED: Final = ("+odown", "failed")
_ELECTED: Final = ("+elected-leader", "elected")
_PROMOTED: Final = ("+promoted-slave", "promoted")


@attrs.frozen
class Outage:
    """No client's write to the shard succeeded from `started_s` to `ended_s`, which is None if none has since.

    Clients on the smaller side of a partition do not count.
    """

    shard: int
    started_s: float
    ended_s: float | None

    def until_s(self, open_end_s: float) -> float:
        """Return the end, or `open_end_s` if there is none."""
        return open_end_s if self.ended_s is None else self.ended_s


def find_outages(recording: Recording) -> list[Outage]:
    """Return all outages, in the order of shards and times."""
    writes: list[list[Operation]] = [[] for _ in recording.shards]
    for write in recording.operations_of(*_WRITES):
        if not write.worker.startswith(MINORITY):
            writes[shard_of(write.slot, recording.shards)].append(write)
    return [
        outage
        for shard, operations in enumerate(writes)
        if operations
        for outage in _outages_of_shard(shard, operations, recording.ended_s)
    ]


def _outages_of_shard(shard: int, writes: list[Operation], end_s: float) -> list[Outage]:
    successes = sorted(write.acknowledged_s for write in writes if write.succeeded)
    moments = [writes[0].started_s, *successes]
    outages = [Outage(shard, start_s, end_s) for start_s, end_s in pairwise(moments) if end_s - start_s > OUTAGE_MIN_S]
    if end_s - moments[-1] > _FINAL_OUTAGE_MIN_S:
        outages.append(Outage(shard, moments[-1], None))
    return outages


def unavailable_s(outages: list[Outage], shard: int, end_s: float) -> float:
    """Return the total duration of a shard's outages. `end_s` is the end of the drill."""
    return sum(outage.until_s(end_s) - outage.started_s for outage in outages if outage.shard == shard)


@attrs.frozen
class Failover:
    """What followed a fault, until the next fault. Times are seconds after the fault, or None if it has not happened.

    detected_s     enough servers agreed that a primary is down
    elected_s      a sentinel or a replica won an election
    promoted_s     a replica became a primary
    recovered_s    the outage ended: writes to all shards succeeded again; 0 if they never stopped
    stopped_s      the outage began

    The outage is the longest one, with those of other shards that overlap it. A short stall at another time is none.
    """

    fault: Event
    detected_s: float | None
    elected_s: float | None
    promoted_s: float | None
    recovered_s: float | None
    stopped_s: float | None = None


def measure_failovers(recording: Recording, outages: Sequence[Outage]) -> list[Failover]:
    """Return the steps after each fault, in order. `outages` are those of the recording."""
    return [
        _measure_failover(recording, outages, fault, math.inf if following is None else following.time_s)
        for fault, following in pairwise([*recording.faults, None])
        if fault is not None
    ]


def _measure_failover(recording: Recording, outages: Sequence[Outage], fault: Event, end_s: float) -> Failover:
    def first(times: Iterable[float]) -> float | None:
        after = [time_s - fault.time_s for time_s in times if fault.time_s <= time_s < end_s]
        return min(after, default=None)

    def first_event(kinds: Sequence[str]) -> Iterator[float]:
        return (event.time_s for event in recording.events if event.kind in kinds)

    stopped_s, recovered_s = _main_outage(outages, fault.time_s, end_s)
    return Failover(
        fault,
        detected_s=first(first_event(_DETECTED)),
        elected_s=first(first_event(_ELECTED)),
        promoted_s=first([*first_event(_PROMOTED), *_promotions(recording)]),
        recovered_s=recovered_s,
        stopped_s=stopped_s,
    )


def _promotions(recording: Recording) -> Iterator[float]:
    """Yield the times when a replica became a primary."""
    for process in {change.process for change in recording.roles}:
        for before, after in pairwise(change for change in recording.roles if change.process == process):
            if before.role == Role.REPLICA and after.role == Role.PRIMARY:
                yield after.time_s


def _main_outage(outages: Sequence[Outage], fault_s: float, end_s: float) -> tuple[float | None, float | None]:
    """Return Failover.stopped_s and Failover.recovered_s."""
    # An outage begins with the last success, which is a little earlier than the fault that causes it.
    periods = [
        (max(outage.started_s, fault_s), outage.until_s(math.inf))
        for outage in outages
        if outage.started_s + OUTAGE_MIN_S < end_s and outage.until_s(math.inf) > fault_s
    ]
    if not periods:
        return None, 0.0
    from_s, until_s = max(periods, key=lambda period: period[1] - period[0])
    starts, ends = zip(*(period for period in periods if period[0] < until_s and period[1] > from_s), strict=True)
    return min(starts) - fault_s, None if max(ends) == math.inf else max(ends) - fault_s


@attrs.frozen
class Latencies:
    """The operations that began in one phase of the drill. Latencies are those of successful ones."""

    phase: str
    operations: int
    errors: int
    p50_ms: float
    p99_ms: float
    max_ms: float


def measure_latencies(recording: Recording, outages: Sequence[Outage]) -> list[Latencies]:
    """Return the latencies of the phases `before`, `during` and `after`. Phases without operations are left out.

    The fault lasts until its repair, or until all `outages` of the recording have ended, if that is later.
    """
    fault_s = math.inf if recording.fault_s is None else recording.fault_s
    ends = [outage.until_s(math.inf) for outage in outages]
    healed_s = max([fault_s, recording.repaired_s or 0, *ends])
    bounds = pairwise((-math.inf, fault_s, healed_s, math.inf))
    phases = []
    for phase, (start_s, end_s) in zip(("before", "during", "after"), bounds, strict=True):
        operations = [operation for operation in recording.operations if start_s <= operation.started_s < end_s]
        if operations:
            phases.append(_measure_phase(phase, operations))
    return phases


def _measure_phase(phase: str, operations: Sequence[Operation]) -> Latencies:
    succeeded = latencies_ms(operations)
    errors = sum(bool(operation.error) for operation in operations)
    return Latencies(phase, len(operations), errors, *(percentile(succeeded, share) for share in (0.5, 0.99, 1)))


def latencies_ms(operations: Sequence[Operation]) -> list[float]:
    """Return the latencies of the successful operations in ascending order."""
    succeeded = [operation for operation in operations if operation.succeeded]
    return sorted((operation.acknowledged_s - operation.started_s) * 1000 for operation in succeeded)


def percentile(ordered: Sequence[float], share: float) -> float:
    """Return the smallest of the ordered numbers that is not below a `share` of them. It is 0 if there are none."""
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)] if ordered else 0.0
