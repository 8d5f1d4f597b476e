"""The last failovers that this node has seen or taken part in, step by step. CLUSTER TIMELINE shows them.

A record begins when a primary is suspected, or when a replica requests to take over. It ends when the primary is a
replica of its successor, or works again. If a primary was only suspected, and answers, its record is removed.
"""

from typing import Final, final

_FAILOVERS_MAX: Final = 16
_STEPS_MAX: Final = 32

# The events of a step.
SUSPECTED: Final = "suspected"
FAILED: Final = "failed"
ANSWERS: Final = "answers-again"
REQUESTED: Final = "failover-requested"
WRITES_PAUSED: Final = "writes-paused"
GAVE_UP: Final = "failover-timed-out"
SCHEDULED: Final = "election-scheduled"
VOTES_REQUESTED: Final = "votes-requested"
VOTED: Final = "voted"
VOTE_REFUSED: Final = "vote-refused"
ELECTED: Final = "elected"
NOT_ELECTED: Final = "not-elected"
RECORDED: Final = "recorded-as-primary"
PROMOTED: Final = "promoted"
DEMOTED: Final = "demoted"

_LAST: Final = (ANSWERS, GAVE_UP, DEMOTED)


@final
class Step:
    """One step. `node_id` is the node that the event is about. `time_ms` is Unix time."""

    def __init__(self, time_ms: int, event: str, node_id: str, detail: str) -> None:
        self.time_ms: int = time_ms
        self.event: str = event
        self.node_id: str = node_id
        self.detail: str = detail


@final
class FailoverRecord:
    """One failover. `successor_id` is empty while no other node has taken over."""

    def __init__(self, primary_id: str, shard_id: str) -> None:
        self.primary_id: str = primary_id
        self.shard_id: str = shard_id
        self.successor_id: str = ""
        self.steps: list[Step] = []

    def duration_ms(self) -> int:
        """Return the time from the first step to the promotion, or to the last step without one."""
        ends_ms = [step.time_ms for step in self.steps if step.event == PROMOTED] or [self.steps[-1].time_ms]
        return ends_ms[0] - self.steps[0].time_ms


@final
class Timeline:
    """The last failovers, the newest first."""

    def __init__(self) -> None:
        self.failovers: list[FailoverRecord] = []

    def add(self, primary_id: str, shard_id: str, step: Step) -> None:
        """Add a step to the failover of a primary, and begin a new record if the last one is complete."""
        record = self._open_record(primary_id)
        if record is None:
            if step.event in _LAST:
                return
            record = FailoverRecord(primary_id, shard_id)
            self.failovers.insert(0, record)
            del self.failovers[_FAILOVERS_MAX:]
        if step.event == ANSWERS and all(earlier.event == SUSPECTED for earlier in record.steps):
            self.failovers.remove(record)
            return
        if step.event == VOTE_REFUSED and any(
            (earlier.node_id, earlier.detail) == (step.node_id, step.detail) for earlier in record.steps
        ):
            # A candidate repeats its request.
            return
        if len(record.steps) == _STEPS_MAX:
            # The first and the last steps tell most.
            del record.steps[_STEPS_MAX // 2]
        record.steps.append(step)
        if step.event == PROMOTED:
            record.successor_id = step.node_id

    def _open_record(self, primary_id: str) -> FailoverRecord | None:
        for record in self.failovers:
            if record.primary_id == primary_id:
                return None if record.steps[-1].event in _LAST else record
        return None
