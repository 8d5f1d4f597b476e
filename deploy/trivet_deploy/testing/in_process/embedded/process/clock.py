"""The real clocks. While the owner mocks the time of day, as with freezegun, the servers take it from there.

The owner can move or stop that clock at any moment. A node looks at it only when its turn begins, and learns then by
how much it has jumped. So keys expire, and no link times out.
"""

import contextlib
import math
import socket
import time
from collections.abc import Callable
from typing import Final

from greenlet import getcurrent

from trivet_deploy.servers.simulated_host.clock import MachineClock
from trivet_deploy.servers.simulated_host.scheduler import Scheduler, Timer
from trivet_deploy.testing.in_process.embedded.messages import ANSWER, DONT_WAIT, QUESTION, Reading, receive_exactly
from trivet_deploy.testing.in_process.embedded.originals import DAY_STEP_US, monotonic_us
from trivet_node.server.connections.clock import follow_jump
from trivet_node.server.state import Server
from trivet_wire.process.portable import is_readable, monotonic_ns
from trivet_wire.units import US_PER_MS, US_PER_S

# The system cannot wait for so short a time, so calls happen up to this much early.
_EARLY_US: Final = 200
# After so much long work, a clock that stands still runs for that command. Otherwise no script would count as slow.
_LONG_WORK_US: Final = 100_000
# A reading of the time of day that is off by no more than this is no jump.
_NOISE_US: Final = US_PER_MS + DAY_STEP_US
# Without requests, the owner is asked for the time so often. A question without an answer is repeated as often.
_ASK_US: Final = 100_000
# An owner that has not answered for so long is stopped, for example in a debugger. Requests then do not wait for it.
_PATIENCE_US: Final = 3 * US_PER_S


class OwnerClock:
    """The owner's time of day at the last reading. Only the thread of the servers may ask and wait.

    `stopped_us` is the time while it stands still. Otherwise it is `lead_us` ahead of the monotonic time.
    The owner sets `is_mocked`. `is_real` tells that the last reading is of this process's own clock.
    """

    def __init__(self) -> None:
        self.is_mocked = self.is_real = False
        self.lead_us = 0
        self.stopped_us: int | None = None
        self._channel: socket.socket | None = None
        self._question = self._asked_us = self._repeated_us = 0
        self._is_silent = False

    def connect(self, channel: socket.socket, reading: Reading) -> None:
        """Call this while there are no servers."""
        if self._channel is not None:
            self._channel.close()
        self._channel, self._is_silent, self.is_real = channel, False, False
        self._take(reading)

    def is_old(self) -> bool:
        return monotonic_us() - self._asked_us >= _ASK_US

    def read_real(self) -> None:
        """Take the time from this process's own clock, which the system can set, too."""
        if not self.is_real or self.is_old():
            self.is_real, self._asked_us = True, monotonic_us()
            self._take((self._asked_us, time.time_ns() // 1000, monotonic_us(), False))

    def ask(self) -> None:
        self.is_real, self._asked_us = False, monotonic_us()
        if self._is_silent and self._receive(0) is not None:
            self._is_silent = False
        if not self._is_silent:
            self._question += 1
            self._send()

    def wait(self, timeout_s: float | None) -> bool:
        """Return whether the last question has been answered, or will not be."""
        end_us = math.inf if timeout_s is None else monotonic_us() + timeout_s * US_PER_S
        while not self._is_silent:
            if self._receive(min(end_us, self._repeated_us + _ASK_US) - monotonic_us()) == self._question:
                return True
            now_us = monotonic_us()
            if now_us - self._asked_us >= _PATIENCE_US:
                self._is_silent = True
            elif now_us - self._repeated_us >= _ASK_US:
                self._send()
            if now_us >= end_us:
                break
        return self._is_silent

    def _send(self) -> None:
        self._repeated_us = monotonic_us()
        with contextlib.suppress(OSError):
            if self._channel is not None:
                self._channel.send(QUESTION.pack(self._question), DONT_WAIT)

    def _receive(self, timeout_us: float) -> int | None:
        """Return the number of the next answer, or None. Only an answer to the last question counts as a reading."""
        try:
            if self._channel is None:
                raise ConnectionError
            if not is_readable(self._channel.fileno(), max(timeout_us, 0) / US_PER_S):
                return None
            number, before_us, day_us, after_us, stands = ANSWER.unpack(receive_exactly(self._channel, ANSWER.size))
        except (OSError, ValueError):
            self._is_silent = True
            return None
        if number == self._question:
            self._take((before_us, day_us, after_us, stands))
        return int(number)

    def _take(self, reading: Reading) -> None:
        before_us, day_us, after_us, stands = reading
        is_steady = self.stopped_us is None and before_us - _NOISE_US <= day_us - self.lead_us <= after_us + _NOISE_US
        self.stopped_us = day_us if stands else None
        if not is_steady:
            self.lead_us = day_us - after_us


OWNER_CLOCK: Final = OwnerClock()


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

    def idle_s(self) -> float:
        """Return the time until the next call."""
        if self._due or not self._timers:
            return 0.0
        left_us = self._timers[0][0] - monotonic_us() - _EARLY_US
        return left_us / US_PER_S if left_us > 0 else 0.0

    def has_late_timer(self) -> bool:
        """Return whether a timer waits for its turn, such as one that delivers bytes from server to server."""
        return bool(self._timers) and self._timers[0][0] <= self.now_us

    def catch_up(self) -> None:
        self.now_us = max(self.now_us, monotonic_us())

    def call_later(self, delay_us: int, action: Callable[[], object]) -> Timer:
        if delay_us > _EARLY_US:
            self.catch_up()
        return super().call_later(delay_us, action)


class RealClock(MachineClock):
    def __init__(self, scheduler: Scheduler) -> None:
        super().__init__(scheduler)
        # The time of day less the monotonic time, as far as the node knows.
        self._lead_us = OWNER_CLOCK.lead_us
        # The time of day while it stands still.
        self._stopped_us: int | None = None
        # When a command of this turn first let the others run.
        self._working_since_us: int | None = None
        self._server: Server | None = None

    def unix_us(self) -> int:
        now_us = monotonic_ns() // 1000
        if self._stopped_us is None:
            return now_us + self._lead_us + self.offset_ms * US_PER_MS
        worked_us = 0
        # A node reads the time for its keys between commands.
        if self._working_since_us is not None and self._server is not None and self._server.call_depth > 0:
            worked_us = now_us - self._working_since_us
        return self._stopped_us + max(0, worked_us - _LONG_WORK_US) + self.offset_ms * US_PER_MS

    def monotonic_us(self) -> int:
        return max(self._scheduler.now_us, monotonic_us())

    def monotonic_ms(self) -> int:
        return max(self._scheduler.now_us, monotonic_ns() // 1000) // US_PER_MS

    def note_long_work(self) -> None:
        """The length of a turn does not show this: a garbage collection or a busy machine can stretch any turn."""
        if self._working_since_us is None:
            self._working_since_us = monotonic_us()

    def begin_turn(self, server: Server | None) -> None:
        """Let the node follow the owner's time of day. Without a `server`, nobody has to."""
        self._server, self._working_since_us, now_us = server, None, monotonic_us()
        stopped_us = OWNER_CLOCK.stopped_us
        if stopped_us is not None and stopped_us == self._stopped_us:
            return
        if stopped_us is None and self._stopped_us is None and self._lead_us == OWNER_CLOCK.lead_us:
            return
        earlier_us = now_us + self._lead_us if self._stopped_us is None else self._stopped_us
        day_us = now_us + OWNER_CLOCK.lead_us if stopped_us is None else stopped_us
        self._stopped_us, self._lead_us = stopped_us, day_us - now_us
        if server is not None:
            follow_jump(server, (day_us - earlier_us) // US_PER_MS)
