"""The steps of the last failovers of a group, for SENTINEL TIMELINE and the log. They are kept in memory only.

A record begins when the primary seems to be down or a sentinel asks for votes. It ends with the new primary. If there
is no new primary, it ends when the primary is up again, when this sentinel gives up its own manual failover of a
working primary, or when nothing has happened for a while. It then only stays if a failover was tried.
"""

from typing import Final

import attrs

KEPT_MAX: Final = 16
STEPS_MAX: Final = 100
_IDLE_MAX_MS: Final = 60_000

_ATTEMPTS: Final = frozenset(("+try-failover", "+vote-for-leader", "+config-update-from"))
_STEPS: Final = _ATTEMPTS | {
    *("+odown", "-odown", "vote", "+elected-leader", "+selected-slave", "+promoted-slave", "+switch-master"),
    *("+slave-reconf-sent", "+slave-reconf-sent-be", "+slave-reconf-inprog", "+slave-reconf-done"),
    *("-slave-reconf-sent-timeout", "+failover-end", "+failover-end-for-timeout", "-failover-abort-not-elected"),
    *("-failover-abort-no-good-slave", "-failover-abort-slave-timeout", "-failover-abort-master-is-back"),
    "+record",
}


@attrs.frozen
class Step:
    """One event with its text."""

    time_ms: int
    name: str
    text: str


@attrs.define(eq=False)
class FailoverRecord:
    """One failover. `primary` and `successor` are addresses; without a new primary, `successor` is empty."""

    primary: str
    steps: list[Step] = attrs.field(factory=list)
    successor: str = ""

    @property
    def started_ms(self) -> int:
        return self.steps[0].time_ms

    @property
    def duration_ms(self) -> int:
        return self.steps[-1].time_ms - self.started_ms

    def was_tried(self) -> bool:
        return any(step.name in _ATTEMPTS for step in self.steps)


@attrs.define(eq=False)
class Timeline:
    """The failovers of one group, the latest first. With `is_open`, the first one has not ended."""

    failovers: list[FailoverRecord] = attrs.field(factory=list)
    is_open: bool = False

    def record(self, name: str, text: str, primary: str, now_ms: int) -> None:
        """Add an event of the group, if it is a step of a failover. `primary` is the present address."""
        concerns_primary = name in ("+sdown", "-sdown") and text.startswith("master ")
        if name not in _STEPS and not concerns_primary:
            return
        if self.is_open and now_ms - self.failovers[0].steps[-1].time_ms > _IDLE_MAX_MS:
            self.end()
        if not self.is_open:
            if name != "+sdown" and name not in _ATTEMPTS:
                return
            self.failovers.insert(0, FailoverRecord(primary))
            self.is_open = True
        steps = self.failovers[0].steps
        if len(steps) == STEPS_MAX:
            # The first and the last steps tell most.
            del steps[STEPS_MAX // 2]
        steps.append(Step(now_ms, name, text))
        if name == "-sdown" and not self.failovers[0].was_tried():
            self.end()

    def end(self, successor: str = "") -> None:
        """End the present failover. Forget it if the primary was only down for a while."""
        if not self.is_open:
            return
        self.is_open = False
        self.failovers[0].successor = successor
        if not successor and not self.failovers[0].was_tried():
            del self.failovers[0]
        del self.failovers[KEPT_MAX:]
