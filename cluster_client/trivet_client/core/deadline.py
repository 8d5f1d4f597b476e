"""The time that a job has, and all that does not count towards it.

A deadline comes `timeout_s` after its start, and these credits postpone it:

block        the server rightly delays a reply, as for BLPOP or WAIT, or such a command waits to be sent
progress     a part of a long pipeline has succeeded, or a block has outlasted the timeout: the time starts anew
congestion   the server answers a burst, behind which the request is still unsent
stall        the application has kept the client from running, as a handler does that blocks the event loop

In a stall no request leaves and nobody reads a reply, so calls to a healthy server would fail without that credit.
The client sees a stall as a late tick, because it wants one every TICK_S while it has work.
"""

import math
from collections import deque
from typing import Final

# Timers are this late without a stall. The clock of Windows, for one, advances in steps of 16 ms.
_USUAL_DELAY_S: Final = 0.02
# Older stalls count again, so that every deadline comes even in a loop that is always late.
_REMEMBERED: Final = 64
# A recipe's server recognizes a repeated step only until ten seconds after its deadline (`repeat_window_ms`).
_LATEST_REPETITION_S: Final = 5.0


class Stalls:
    def __init__(self) -> None:
        self._due_at = math.inf
        self._periods: deque[tuple[float, float]] = deque(maxlen=_REMEMBERED)

    def expect_tick(self, due_at: float) -> None:
        self._due_at = min(self._due_at, due_at)

    def note_tick(self, now: float) -> None:
        due_at, self._due_at = self._due_at, math.inf
        if now - due_at > _USUAL_DELAY_S:
            self._periods.append((due_at, now))

    def between_s(self, start: float, end: float) -> float:
        """Return how much of this time was stalled. `end` must not be in the future."""
        # After a stall, the event loop can pass on a reply before it runs the late tick.
        total_s = max(0.0, end - max(start, self._due_at)) if end - self._due_at > _USUAL_DELAY_S else 0.0
        for began_at, ended_at in reversed(self._periods):
            if ended_at <= start:
                break
            total_s += max(0.0, min(end, ended_at) - max(start, began_at))
        return total_s


class Deadline:
    """A `timeout_s` of 0 means none. A lap is a round of attempts, or a wait between rounds."""

    __slots__ = ("_at", "_blocked_s", "_timeout_s", "block_s", "lap_started_at", "started_at")

    def __init__(self, now: float, timeout_s: float) -> None:
        self.started_at = self.lap_started_at = now
        # For how long the server may block the current round, and for how long it has done so.
        self.block_s = self._blocked_s = 0.0
        self._timeout_s = timeout_s
        self._at = now + (timeout_s or math.inf)

    @property
    def at(self) -> float:
        """The deadline without the credit for stalls."""
        return self._at + self.block_s

    def after_stalls(self, stalls: Stalls, until: float, may_have_written: bool = False) -> float:
        """Return the deadline with the credit for the stalls before `until`, which must not be in the future."""
        stalled_s = stalls.between_s(self._at - self._timeout_s, until)
        return self.at + (min(stalled_s, _LATEST_REPETITION_S) if may_have_written else stalled_s)

    def next_lap(self, now: float) -> float:
        """Return the duration of the lap that ends."""
        lap_s, self.lap_started_at = now - self.lap_started_at, now
        return lap_s

    def credit_block(self, seconds: float) -> None:
        self._at += seconds

    def credit_progress(self, time: float) -> None:
        self._at = max(self._at, time + self._timeout_s)

    def credit_congestion(self, heard_at: float, longest_s: float) -> None:
        """The credit is limited, because a lasting overload would otherwise let the queue grow without an error."""
        self.credit_progress(min(heard_at, self.started_at + longest_s))

    def expect_block(self, seconds: float) -> None:
        self.block_s = max(self.block_s, seconds)

    def shorten_block(self, left_s: float) -> None:
        """The command has spent a part of its timeout unsent."""
        self._at, self.block_s = self._at + self.block_s - left_s, left_s

    def end_block(self, now: float, allowed_s: float, is_last: bool) -> None:
        """A block of the round has ended. After the last one, only the time that they have really taken counts."""
        self._blocked_s = max(self._blocked_s, min(now - self.lap_started_at, allowed_s))
        if self._blocked_s > self._timeout_s:
            # The trouble before such a long wait is over, so the new one gets the whole time.
            self.credit_progress(self.lap_started_at)
        if is_last:
            self.block_s = self._blocked_s

    def end_round(self) -> None:
        self._at, self.block_s, self._blocked_s = self._at + self._blocked_s, 0.0, 0.0
