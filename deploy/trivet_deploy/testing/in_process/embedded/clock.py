"""The real clocks. The time of day is that of time.time(), so it follows freezegun and time-machine.

Another thread can move or stop that clock at any moment. A node looks at it only when its turn begins, and learns then
by how much it has jumped, or for how long it has stood still. So keys expire, and no link times out.
"""

import time
from collections.abc import Callable
from functools import partial
from typing import Final

from greenlet import getcurrent

from trivet_deploy.simulation.host.clock import MachineClock
from trivet_deploy.simulation.host.scheduler import Scheduler, Timer
from trivet_node.server.sessions.clock import follow_jump, follow_standstill
from trivet_node.server.state import Server
from trivet_wire.units import NS_PER_US, US_PER_MS, US_PER_S

# freezegun replaces `time.monotonic` in every module, but not this function.
_monotonic_ns: Final = partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)
# The system cannot wait for so short a time, so calls happen up to this much early.
_EARLY_US: Final = 200
# A clock that shows the same time after so long stands still.
_PROBE_US: Final = 20
# While the clock stands still, a node is told of the time that has passed in steps of at least this size.
_STEP_US: Final = 10_000
# After so much long work, a clock that stands still runs for that command. Otherwise no script would count as slow.
_LONG_WORK_US: Final = 100_000
# If time.time() raises errors for so long, it is broken.
_FREEZING_US: Final = 10 * US_PER_S


def monotonic_us() -> int:
    return _monotonic_ns() // NS_PER_US


def _time_of_day_us() -> int:
    """Return time.time(). Under freezegun and time-machine it can fail while another thread freezes or thaws time."""
    deadline_us = monotonic_us() + _FREEZING_US
    while monotonic_us() < deadline_us:
        try:
            return round(time.time() * US_PER_S)
        except (IndexError, ValueError):
            time.sleep(_EARLY_US / US_PER_S)
    return round(time.time() * US_PER_S)


class RealScheduler(Scheduler):
    """run() ends only by stop() or an error. Between the calls, `wait` waits for at most some seconds, or for None.

    So a request needs no greenlet of its own, which would cost more than most commands.
    """

    def __init__(self, wait: Callable[[float | None], None]) -> None:
        super().__init__()
        self._wait = wait
        self.catch_up()

    def _work(self) -> None:
        while True:
            self._until_us = monotonic_us() + _EARLY_US
            self.catch_up()
            super()._work()
            if self._is_stopped or getcurrent().parent is not self._caller:
                return
            next_us = self.next_us()
            self._wait(None if next_us is None else max(next_us - monotonic_us() - _EARLY_US, 0) / US_PER_S)

    def finish(self) -> None:
        self._wait = lambda _: self.stop()
        super().finish()

    def catch_up(self) -> None:
        self.now_us = max(self.now_us, monotonic_us())

    def call_later(self, delay_us: int, action: Callable[[], object]) -> Timer:
        if delay_us > _EARLY_US:
            self.catch_up()
        return super().call_later(delay_us, action)


class RealClock(MachineClock):
    """Create it inside the world: freezegun gives the real time to callers that are near the start of a thread."""

    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(scheduler)
        # The time of day less the monotonic time, as far as the node knows.
        self._lead_us = _time_of_day_us() - monotonic_us()
        # The time of day while it stands still.
        self._stopped_us: int | None = None
        # When a command of this turn first let the others run.
        self._working_since_us: int | None = None
        self._server: Server | None = None

    def unix_us(self) -> int:
        now_us = monotonic_us()
        if self._stopped_us is None:
            return now_us + self._lead_us + self.offset_ms * US_PER_MS
        worked_us = 0
        # A node reads the time for its keys between commands.
        if self._working_since_us is not None and self._server is not None and self._server.call_depth > 0:
            worked_us = now_us - self._working_since_us
        return self._stopped_us + max(0, worked_us - _LONG_WORK_US) + self.offset_ms * US_PER_MS

    def monotonic_us(self) -> int:
        return max(self._scheduler.now_us, monotonic_us())

    def note_long_work(self) -> None:
        """The length of a turn does not show this: a garbage collection or a busy machine can stretch any turn."""
        if self._working_since_us is None:
            self._working_since_us = monotonic_us()

    def begin_turn(self, server: Server | None) -> None:
        """Read the time of day, and let the node follow. Without a `server`, nobody has to."""
        self._server, self._working_since_us, before_us = server, None, monotonic_us()
        day_us = _time_of_day_us()
        if day_us == self._stopped_us:
            passed_us = before_us + self._lead_us - day_us
            if passed_us >= _STEP_US:
                self._lead_us -= passed_us
                if server is not None:
                    follow_standstill(server, passed_us // US_PER_MS)
            return
        after_us = monotonic_us()
        if self._stopped_us is None and before_us - US_PER_MS <= day_us - self._lead_us <= after_us + US_PER_MS:
            return
        earlier_us = before_us + self._lead_us if self._stopped_us is None else self._stopped_us
        while monotonic_us() < after_us + _PROBE_US:
            pass
        self._stopped_us = day_us if _time_of_day_us() == day_us else None
        self._lead_us = day_us - after_us
        if server is not None:
            follow_jump(server, (day_us - earlier_us) // US_PER_MS)
