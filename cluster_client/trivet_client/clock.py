"""The client's clock, and timers that need no event loop.

The servers' clocks keep running while a test freezes time, so the client's clock must too. Only a simulation, which
also runs the servers, replaces it.

This module takes no lock, because a signal handler or a finalizer can interrupt it, and use it, at any point. It looks
up `time.sleep` and `threading.Thread` at each use, because gevent and eventlet can replace them after the import.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from trivet_wire.process import portable

# Returns seconds. freezegun replaces `time.monotonic` in every module, but not this function.
monotonic: Final[Callable[[], float]] = partial(portable.monotonic_s)

_LONGEST_SLEEP_S: Final = 3600.0


class _Timers:
    """The timers of one clock."""

    def __init__(self) -> None:
        self.pending: dict[ThreadTimer, bool] = {}
        # The times at which sleeping threads will look at the pending timers.
        self._wake_times: set[float] = set()

    def add(self, timer: "ThreadTimer") -> None:
        self.pending[timer] = True
        if not self._wakes_by(timer.due_at):
            threading.Thread(target=self._run, args=(timer.due_at,), name="trivet-timers", daemon=True).start()
            self._wake_times.add(timer.due_at)

    def clear(self) -> None:
        self.pending.clear()
        self._wake_times.clear()

    def _wakes_by(self, due_at: float) -> bool:
        """Return whether a thread will look at the pending timers after now, and no later than `due_at`."""
        wake_times = self._wake_times.copy()
        now = monotonic()
        return any(now < wake_at <= due_at for wake_at in wake_times)

    def _run(self, wake_at: float) -> None:
        """Serve the timers until none is left, or until another thread wakes in time for the next one."""
        pending = self.pending
        while True:
            while (left_s := wake_at - monotonic()) > 0:
                time.sleep(min(left_s, _LONGEST_SLEEP_S))
            now = monotonic()
            self._wake_times.difference_update([each for each in self._wake_times.copy() if each <= now])
            for timer in pending.copy():
                if timer.due_at <= now and pending.pop(timer, False):
                    timer.function()
            due_times = [timer.due_at for timer in pending.copy()]
            if not due_times or self._wakes_by(wake_at := min(due_times)):
                return
            self._wake_times.add(wake_at)


_REAL_TIMERS: Final = _Timers()
# The clock and the timers of the simulation, while there is one.
_SIMULATION: Final[list[tuple[Callable[[], float | None], _Timers]]] = []


class ThreadTimer:
    """Calls a function in another thread after a delay, unless cancel() comes first. The function must not wait."""

    def __init__(self, delay_s: float, function: Callable[[], object]) -> None:
        self.due_at = monotonic() + delay_s
        self.function = function
        self._timers = _SIMULATION[0][1] if _SIMULATION and is_simulated() else _REAL_TIMERS
        self._timers.add(self)

    def cancel(self) -> None:
        self._timers.pending.pop(self, None)


def is_simulated() -> bool:
    """Return whether the caller runs in virtual time."""
    return any(read() is not None for read, _ in _SIMULATION)


@contextlib.contextmanager
def simulated(read: Callable[[], float | None]) -> Iterator[None]:
    """Let monotonic() return what `read` returns, unless that is None. This is for `server="simulated"`."""
    # The function changes inside the object, which many modules hold. So the real clock needs no call in Python.
    clock: Any = monotonic
    state = clock.__reduce__()[2]
    read_real = partial(clock.func, *clock.args)
    clock.__setstate__((lambda: read() or read_real(), (), None, None))
    _SIMULATION.append((read, _Timers()))
    try:
        yield
    finally:
        _SIMULATION.clear()
        clock.__setstate__(state)


portable.register_at_fork(after_in_child=_REAL_TIMERS.clear)
