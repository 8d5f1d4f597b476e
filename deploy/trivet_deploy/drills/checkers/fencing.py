"""Checks whether fencing tokens protected the resources behind locks."""

import attrs

from trivet_deploy.drills.recording import Recording
from trivet_deploy.histories.operations import Kind, Operation
from trivet_deploy.histories.running_maximum import RunningMaximum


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
