"""Finds what a single server would never show: lost or doubled writes, stale reads, broken locks, two primaries."""

import math
from collections import Counter
from collections.abc import Sequence
from typing import Final

import attrs

from trivet_deploy.drills.recording import DoublePrimary, Recording
from trivet_deploy.histories.appends import check_list
from trivet_deploy.histories.linearizability import STATES_MAX, RegisterCheck, check_register
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.histories.running_maximum import RunningMaximum

# The drill tries both primaries many times in this period.
_GAP_MAX_S: Final = 0.5


def acknowledged_writes(recording: Recording) -> list[Operation]:
    """Return the unique writes that succeeded."""
    return [write for write in recording.operations_of(Kind.WRITE) if write.succeeded]


def lost_writes(recording: Recording) -> list[Operation]:
    """Return the acknowledged unique writes whose keys have another value at the end, or none."""
    values = recording.final_values
    return [
        write for write in acknowledged_writes(recording) if write.key in values and values[write.key] != write.argument
    ]


def unreadable_writes(recording: Recording) -> list[Operation]:
    """Return the acknowledged unique writes whose keys could not be read at the end."""
    return [write for write in acknowledged_writes(recording) if write.key not in recording.final_values]


def stale_reads(recording: Recording) -> list[Operation]:
    """Return the reads whose value was older than one that had been acknowledged before the read began."""
    stale = [read for read in recording.operations_of(Kind.READ) if read.succeeded and read.result != read.argument]
    for operations in recording.operations_by_key(Kind.REGISTER_READ, Kind.REGISTER_WRITE).values():
        stale += _stale_register_reads(operations)
    return sorted(stale, key=lambda read: read.started_s)


def _stale_register_reads(operations: Sequence[Operation]) -> list[Operation]:
    """Return the stale reads of one register. Such a read returned a value that a later write had replaced before."""
    writes = [operation for operation in operations if operation.kind == Kind.REGISTER_WRITE]
    # An unanswered write can take effect at any later time, so its value is never too old.
    replaceable_s = {write.argument: write.acknowledged_s for write in writes}
    newest_start = RunningMaximum((write.acknowledged_s, write.started_s) for write in writes if write.succeeded)
    stale = []
    for read in operations:
        if read.kind == Kind.REGISTER_READ and read.succeeded:
            newest_s = newest_start.before(read.started_s)
            if newest_s is not None and newest_s > replaceable_s.get(read.result, -math.inf):
                stale.append(read)
    return stale


def check_registers(recording: Recording, states_max: int = STATES_MAX) -> list[RegisterCheck]:
    """Check each register by itself, because operations on different keys do not affect each other."""
    by_key = recording.operations_by_key(Kind.REGISTER_READ, Kind.REGISTER_WRITE)
    for key, operations in by_key.items():
        value = recording.final_values.get(key)
        if key in recording.final_values and not isinstance(value, list):
            # The final read began after all operations.
            time_s = max(operation.ended_s or operation.started_s for operation in operations) + 1
            slot = operations[0].slot
            operations.append(Operation("final state", Kind.REGISTER_READ, key, slot, None, time_s, time_s, value))
    return [check_register(key, operations, states_max) for key, operations in by_key.items()]


@attrs.frozen
class CounterCheck:
    """One counter. Its final number should be from `acknowledged` to `attempted`."""

    key: str
    acknowledged: int
    attempted: int
    final: int

    @property
    def lost(self) -> int:
        """Return how many acknowledged increments are missing."""
        return max(0, self.acknowledged - self.final)

    @property
    def surplus(self) -> int:
        """Return how often an increment has taken effect twice."""
        return max(0, self.final - self.attempted)


def check_counters(recording: Recording) -> list[CounterCheck]:
    """Check all counters that could be read at the end."""
    increments = recording.operations_of(Kind.INCREMENT)
    attempted = Counter(operation.key for operation in increments)
    acknowledged = Counter(operation.key for operation in increments if operation.succeeded)
    return [
        CounterCheck(key, acknowledged[key], count, _final_count(recording, key))
        for key, count in attempted.items()
        if key in recording.final_values
    ]


def _final_count(recording: Recording, key: str) -> int:
    value = recording.final_values[key]
    return int(value) if isinstance(value, str) else 0


@attrs.frozen
class AppendCheck:
    """One list.

    lost         acknowledged values that are missing
    doubled      values that occur more than once
    reordered    values that stand before another one that had been acknowledged before they were sent
    """

    key: str
    acknowledged: int
    lost: list[str]
    doubled: list[str]
    reordered: list[str]


def check_appends(recording: Recording) -> list[AppendCheck]:
    """Check all lists that could be read at the end."""
    return [
        _check_appends_to(key, operations, recording.final_values[key] or [])
        for key, operations in recording.operations_by_key(Kind.APPEND).items()
        if key in recording.final_values
    ]


def _check_appends_to(key: str, operations: Sequence[Operation], final: Sequence[str]) -> AppendCheck:
    read = Operation("final state", Kind.READ, key, operations[0].slot, None, math.inf, math.inf)
    found = check_list(operations, [(read, final)])
    return AppendCheck(
        key,
        sum(operation.succeeded for operation in operations),
        lost=[str(append.argument) for append in found.lost],
        doubled=found.doubled,
        reordered=[str(later.argument) for later, _ in found.outdated],
    )


@attrs.frozen
class FencingCheck:
    """The result for all locks.

    accepted           the number of accepted writes
    stale_writes       writes that a resource accepted although it had accepted a higher token before
    repeated_tokens    locks whose token another holder had got before
    """

    accepted: int
    stale_writes: list[Operation]
    repeated_tokens: list[Operation]


def check_fencing(recording: Recording) -> FencingCheck:
    accepted = [
        [write for write in writes if write.succeeded and write.result == 1]
        for writes in recording.operations_by_key(Kind.GUARDED_WRITE).values()
    ]
    stale = [write for writes in accepted for write in _stale_writes(writes)]
    return FencingCheck(sum(map(len, accepted)), stale, _repeated_tokens(recording))


def _stale_writes(accepted: list[Operation]) -> list[Operation]:
    """Return the stale ones of the accepted writes to one resource."""
    highest = RunningMaximum((write.acknowledged_s, _token(write.argument)) for write in accepted)
    return [write for write in accepted if (highest.before(write.started_s) or 0) > _token(write.argument)]


def _repeated_tokens(recording: Recording) -> list[Operation]:
    given = set()
    repeated = []
    for lock in recording.operations_of(Kind.LOCK):
        if lock.result is not None:
            if (lock.key, lock.result) in given:
                repeated.append(lock)
            given.add((lock.key, lock.result))
    return repeated


def _token(value: str | int | None) -> int:
    return int(value or 0)


def double_primaries(recording: Recording) -> list[DoublePrimary]:
    """Join the recorded moments to periods, in the order of shards and times."""
    found: list[DoublePrimary] = []
    for moment in sorted(recording.double_writes, key=lambda each: (each.shard, each.started_s)):
        if found and found[-1].processes == moment.processes and moment.started_s - found[-1].ended_s <= _GAP_MAX_S:
            found[-1] = attrs.evolve(found[-1], ended_s=moment.ended_s)
        else:
            found.append(moment)
    return found
