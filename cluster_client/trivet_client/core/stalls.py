"""The times in which the application has kept the client from running, as a handler does that blocks the event loop.

A request cannot leave in such a stall, and nobody reads a reply. If the stall counted towards a deadline, calls to a
healthy server would fail. The client sees a stall as a late tick, because it wants one every TICK_S while it has work.
"""

import math
from collections import deque
from typing import Final

# Timers are this late without a stall. The clock of Windows, for one, advances in steps of 16 ms.
_USUAL_DELAY_S: Final = 0.02
# Older stalls count again, so that every deadline comes even in a loop that is always late.
_REMEMBERED: Final = 64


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
