"""Checks data from which values go away: a queue, and values that expire. No two writes have the same value."""

import math
from collections.abc import Sequence

from trivet_deploy.histories.appends import Read
from trivet_deploy.histories.operations import Operation


def repeated_pop(pops: Sequence[Read]) -> Operation | None:
    """Return a pop that has got a value which an earlier one had got."""
    popped: set[str] = set()
    for pop, values in pops:
        if not popped.isdisjoint(values):
            return pop
        popped.update(values)
    return None


def lost_push(pushes: Sequence[Operation], pops: Sequence[Read], unanswered_pops: int) -> Operation | None:
    """Return an acknowledged push that no pop has got. Each pop without a reply may have taken one value."""
    popped = {value for _, values in pops for value in values}
    # Each value that was acknowledged before this time has left the queue.
    emptied_s = max(
        [pop.started_s for pop, values in pops if not values]
        + [push.started_s for push in pushes if push.argument in popped],
        default=-math.inf,
    )
    missing = [push for push in pushes if push.acknowledged_s < emptied_s and push.argument not in popped]
    return missing[-1] if len(missing) > unanswered_pops else None


def returned_value(writes: Sequence[Operation], reads: Sequence[Read]) -> tuple[str, Operation, Operation] | None:
    """Return a value that has come back, a read that has shown it as gone, and the later read that has it."""
    known_s = {str(write.argument): write.acknowledged_s for write in writes}
    last_reads = {}
    for read, values in reads:
        for value in values:
            known_s[value], last_reads[value] = min(known_s[value], read.acknowledged_s), read
    for value, last in last_reads.items():
        for read, values in reads:
            if known_s[value] < read.started_s and read.acknowledged_s < last.started_s and value not in values:
                return value, read, last
    return None
