"""The record of the rewrites of the append-only file, and the delay after repeated failures.

(Redis: aof.c aofRewriteLimited.)
"""

from typing import Final, final

from trivet_wire.units import MS_PER_S

NOT_YET: Final = -1
# After so many failures in a row, the next automatic rewrite waits: 1 unit of time, then 2, 4 and so on.
_FAILURES_MAX: Final = 3
_DELAY_MAX: Final = 60


@final
class Rewrites:
    """Times are monotonic milliseconds. Durations are seconds, or NOT_YET."""

    def __init__(self) -> None:
        # The number of the last rewrite, and how many have started since CONFIG RESETSTAT.
        self.number: int = 0
        self.count: int = 0
        self.failures: int = 0
        self.last_succeeded: bool = True
        self.last_duration_s: int = NOT_YET
        self.last_copied_bytes: int = 0
        self._started_ms: int = 0
        self._delay: int = 0
        self._failed_ms: int = 0

    def started(self, now_ms: int) -> None:
        self.number += 1
        self.count += 1
        self._started_ms = now_ms

    def duration_s(self, now_ms: int) -> int:
        """Return the time since the start of the last rewrite."""
        return (now_ms - self._started_ms) // MS_PER_S

    def succeeded(self) -> None:
        self.last_succeeded = True
        self.failures = 0

    def failed(self, now_ms: int) -> int:
        """Record a rewrite that has failed or could not start. Return the units until the next automatic one."""
        self.last_succeeded = False
        self.failures += 1
        self._delay = min(max(1, 2 * self._delay), _DELAY_MAX) if self.failures >= _FAILURES_MAX else 0
        self._failed_ms = now_ms
        return self._delay

    def is_delayed(self, now_ms: int, unit_ms: int) -> bool:
        delay_ms = self._delay * unit_ms
        return self.failures >= _FAILURES_MAX and now_ms < self._failed_ms + delay_ms
