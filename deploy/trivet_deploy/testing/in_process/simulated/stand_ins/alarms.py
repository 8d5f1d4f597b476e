"""signal.alarm() and setitimer(ITIMER_REAL) in virtual time. As with a real signal, the handler interrupts a wait.

Each process of a worker has its own timer and its own handlers, although it is no main thread.
"""

import contextlib
import math
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any, Final

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.insight import Process
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import pairs
from trivet_deploy.testing.in_process.simulated.timeline import Appointment
from trivet_deploy.testing.in_process.simulated.turns import Turns, joined
from trivet_wire.units import US_PER_S

_ALARM: Final = signal.alarm
_SETITIMER: Final = signal.setitimer
_GETITIMER: Final = signal.getitimer
_SIGNAL: Final = signal.signal
_GETSIGNAL: Final = signal.getsignal
_SET_WAKEUP_FD: Final = signal.set_wakeup_fd


class _Timer:
    def __init__(self, turns: Turns) -> None:
        self._turns = turns
        self._process = turns.process()
        self._thread_id = (threading.main_thread().ident or 0) if self._process is None else real.get_ident()
        self._appointment: Appointment | None = None
        self._interval_s = 0.0

    def read(self) -> tuple[float, float]:
        if self._appointment is None:
            return 0.0, 0.0
        return max(self._appointment[0] - self._turns.timeline.scheduler.now_us, 1) / US_PER_S, self._interval_s

    def set(self, seconds: float, interval_s: float) -> None:
        timeline = self._turns.timeline
        if self._appointment is not None:
            timeline.cancel(self._appointment)
        self._appointment = timeline.appoint(math.ceil(seconds * US_PER_S), self._ring) if seconds else None
        self._interval_s = interval_s
        if self._process is None:
            self._turns.watch_first_actor(self._appointment is not None)

    def _ring(self) -> None:
        self._appointment = None
        if self._process is not None and self._process.is_killed:
            return
        self.set(self._interval_s, self._interval_s)
        is_waiting = self._turns.interrupt(self._thread_id, self._handle)
        if not is_waiting and self._process is None and callable(_GETSIGNAL(signal.SIGALRM)):
            signal.pthread_kill(self._thread_id, signal.SIGALRM)

    def _handle(self) -> None:
        handler = _getsignal(signal.SIGALRM)
        if handler == signal.SIG_DFL:
            raise LocalServerError("the application's alarm has rung without a handler, which would end its process")
        if self._process is None:
            signal.raise_signal(signal.SIGALRM)
        elif callable(handler):
            handler(signal.SIGALRM, sys._getframe(1))


# A timer that the application has never set in the simulation is still the real one.
_TIMERS: Final[dict[Process | None, _Timer]] = {}
_HANDLERS: Final[dict[tuple[Process, int], Any]] = {}


def install(undo: contextlib.ExitStack) -> None:
    undo.callback(_TIMERS.clear)
    undo.callback(_HANDLERS.clear)


def _worker() -> Process | None:
    """trio sets a handler to find out whether it runs on the main thread."""
    return None if (turns := joined()) is None or callers.caller().startswith("trio.") else turns.process()


def _signal(signalnum: int, handler: Callable[..., object] | int | None) -> Any:
    if (process := _worker()) is None:
        return _SIGNAL(signalnum, handler)
    before, _HANDLERS[process, signalnum] = _getsignal(signalnum), handler
    return before


def _getsignal(signalnum: int) -> Any:
    if (process := _worker()) is None:
        return _GETSIGNAL(signalnum)
    return _HANDLERS.get((process, signalnum), signal.SIG_DFL)


def _set_wakeup_fd(fd: int, /, **options: bool) -> int:
    return _SET_WAKEUP_FD(fd, **options) if _worker() is None else -1


def _timer(which: int, *seconds: object) -> _Timer | None:
    """Return None if the real function is to work. It also raises the errors for bad arguments."""
    is_valid = all(isinstance(each, int | float) and 0 <= each < math.inf for each in seconds)
    if which != signal.ITIMER_REAL or not is_valid or (turns := joined()) is None:
        return None
    process = turns.process()
    if process not in _TIMERS and (process is not None or any(seconds[:1])):
        _TIMERS[process] = _Timer(turns)
    return _TIMERS.get(process)


def _setitimer(which: int, seconds: float, interval: float = 0.0, /) -> tuple[float, float]:
    if (timer := _timer(which, seconds, interval)) is None:
        return _SETITIMER(which, seconds, interval)
    before = timer.read()
    timer.set(seconds, interval)
    return before


def _getitimer(which: int, /) -> tuple[float, float]:
    return _GETITIMER(which) if (timer := _timer(which)) is None else timer.read()


def _alarm(seconds: int, /) -> int:
    if not isinstance(seconds, int) or _timer(signal.ITIMER_REAL, seconds) is None:
        return _ALARM(seconds)
    left_s, _ = _setitimer(signal.ITIMER_REAL, seconds)
    return max(round(left_s), 1) if left_s else 0


REFERENCES: Final = pairs(
    {
        _ALARM: _alarm,
        _SETITIMER: _setitimer,
        _GETITIMER: _getitimer,
        _SIGNAL: _signal,
        _GETSIGNAL: _getsignal,
        _SET_WAKEUP_FD: _set_wakeup_fd,
    }
)
