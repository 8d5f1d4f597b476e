"""Virtual time: calls happen in the order of their times, and take none themselves.

A process can block in the middle of a command, for example in MIGRATE, or because it is paused there. Its stack then
stays in a greenlet, and a new greenlet goes on with the calls of the others.
"""

import heapq
import math
from collections import deque
from collections.abc import Callable
from typing import Final

from greenlet import getcurrent, greenlet

_CALLS_AT_ONE_MOMENT_MAX: Final = 200_000
_SUSPENDED: Final = object()


class Timer:
    """A planned call. `action` is None when it has happened or was cancelled."""

    __slots__ = ("action", "clock")

    def __init__(self, action: Callable[[], object]) -> None:
        self.action: Callable[[], object] | None = action
        # The machine's clock that measures the delay; None for the time of the simulation.
        self.clock: object = None

    def cancel(self) -> None:
        self.action = None


class Scheduler:
    def __init__(self) -> None:
        self.now_us = 0
        self._due: deque[Callable[[], object]] = deque()
        self._timers: list[tuple[int, int, Timer]] = []
        self._planned = 0
        self._until_us: float = 0
        self._is_stopped = False
        self._failure: BaseException | None = None
        self._caller: greenlet | None = None
        self._resumed: greenlet | None = None

    @property
    def is_running(self) -> bool:
        return self._caller is not None

    def next_us(self) -> int | None:
        """Return the time of the next call, which may have been cancelled; None if there is none."""
        return self.now_us if self._due else self._timers[0][0] if self._timers else None

    def call_soon(self, action: Callable[[], object]) -> None:
        self._due.append(action)

    def call_later(self, delay_us: int, action: Callable[[], object]) -> Timer:
        timer = Timer(action)
        self._planned += 1
        heapq.heappush(self._timers, (self.now_us + delay_us, self._planned, timer))
        return timer

    def replan(self, clock: object, new_delay_us: Callable[[int], int]) -> None:
        """Give each timer of a clock another delay. The function gets the rest of the current one."""
        for index, (moment_us, number, timer) in enumerate(self._timers):
            if timer.clock is clock:
                self._timers[index] = self.now_us + new_delay_us(moment_us - self.now_us), number, timer
        heapq.heapify(self._timers)

    def run(self, duration_us: float = math.inf) -> None:
        """Make the calls of this duration, or until stop(). Raises what a call has raised or passed to fail()."""
        assert self._caller is None, "only code outside the simulation can let it run"
        self._until_us = self.now_us + duration_us
        self._is_stopped = self._failure is not None
        self._caller = getcurrent()
        try:
            # All greenlets start here, because each inherits the recursion depth of the one that starts it.
            while greenlet(self._work).switch() is _SUSPENDED:
                pass
        finally:
            self._caller = None
        failure, self._failure = self._failure, None
        if failure is not None:
            raise failure

    def finish(self) -> None:
        """Make the calls that are due, and drop all planned ones and any failure."""
        self._timers.clear()
        while self._due:
            self._failure = None
            self.run(0)

    def stop(self) -> None:
        """Let run() return after the current call."""
        self._is_stopped = True

    def fail(self, error: BaseException) -> None:
        """Let run() raise an error. Code under test cannot catch it. Only the first one counts."""
        self._failure = self._failure or error
        self.stop()

    def suspend(self, keep: Callable[[greenlet], object]) -> None:
        """Stop the current call until resume() gets the stack that is passed to `keep`."""
        assert self._caller is not None, "only code inside the simulation can block"
        keep(getcurrent())
        self._caller.switch(_SUSPENDED)

    def resume(self, stack: greenlet) -> None:
        def hand_over() -> None:
            self._resumed = stack

        self.call_soon(hand_over)

    def _work(self) -> None:
        due, timers = self._due, self._timers
        calls = 0
        while not self._is_stopped:
            if due:
                due.popleft()()
            elif timers and timers[0][0] <= self._until_us:
                moment_us, _, timer = heapq.heappop(timers)
                action, timer.action = timer.action, None
                if action is None:
                    continue
                if moment_us > self.now_us:
                    self.now_us, calls = moment_us, 0
                action()
            else:
                self.now_us = self.now_us if self._until_us == math.inf else int(self._until_us)
                return
            if self._resumed is not None:
                # When this greenlet ends, its parent goes on: first with the suspended call, then with this loop.
                assert self._caller is not None
                stack, self._resumed = self._resumed, None
                stack.parent = self._caller
                getcurrent().parent = stack
                return
            calls += 1
            assert calls < _CALLS_AT_ONE_MOMENT_MAX, "calls follow each other without end, and time stands still"
