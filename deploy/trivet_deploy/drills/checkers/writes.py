"""Finds lost writes and stale reads."""

import math
from collections.abc import Sequence

from trivet_deploy.drills.recording import Recording
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.histories.running_maximum import RunningMaximum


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
