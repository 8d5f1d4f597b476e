"""Tells the helper the owner's time of day, so that keys expire by the clock of freezegun or time-machine.

No other replacement of time.time() is called: it could fail, block, or have a list of readings for the test alone.

The servers use up none of freezegun's `auto_tick_seconds`. If a debugger stops the owner while it mocks the clock,
other clients wait for three seconds, once.
"""

import _socket
import calendar
import contextlib
import time
from typing import Any, Final

from trivet_deploy.testing.in_process.embedded import originals, system
from trivet_deploy.testing.in_process.embedded.messages import ANSWER, NO_SIGNAL, QUESTION, Reading, receive_exactly
from trivet_deploy.testing.in_process.embedded.originals import DAY_STEP_US, monotonic_us
from trivet_wire.units import US_PER_S

# The garbage collector can run a finalizer that waits for a server on one of them. Then the other one answers.
_THREADS: Final = 2
# A clock that shows the same time after so long stands still.
_PROBE_US: Final = 20
# The time of the last reading, if the clock stood still.
_LAST_STOP_US: Final[list[int]] = []
# freezegun and time-machine can fail for a moment while another thread freezes or thaws time.
_ATTEMPTS: Final = 100
_RETRY_S: Final = 0.0002
# The end of the year 9999.
_LATEST_S: Final = 253_402_300_799


class Teller:
    """Answers the questions on a channel until close()."""

    def __init__(self, channel: _socket.socket) -> None:
        self._channel = channel
        self._running: list[Any] = []
        for _ in range(_THREADS):
            running = originals.thread.allocate_lock()
            running.acquire()
            # No thread can start while the interpreter exits. Then the helper goes on by the last reading.
            with contextlib.suppress(RuntimeError):
                originals.thread.start_new_thread(self._answer, (running,))
                self._running.append(running)

    def close(self) -> None:
        """Wait for the threads, but not for ever: the caller can be a finalizer on one of them."""
        with contextlib.suppress(OSError):
            system.end_receiving(self._channel)
        for running in self._running:
            running.acquire(timeout=1)

    def _answer(self, running: Any) -> None:
        try:
            while True:
                (number,) = QUESTION.unpack(receive_exactly(self._channel, QUESTION.size))
                self._channel.sendall(ANSWER.pack(number, *read()), NO_SIGNAL)
        except OSError:
            pass
        finally:
            running.release()


def read() -> Reading:
    before_us, day_us, after_us = monotonic_us(), _now_us(), monotonic_us()
    # A clock with coarse steps seems to stand between them. Waiting for a step is slow, so do that once for each time.
    probe_us = _PROBE_US if day_us in _LAST_STOP_US else _PROBE_US + 2 * DAY_STEP_US
    while (is_same := _now_us() == day_us) and monotonic_us() < after_us + probe_us:
        pass
    stands = is_same and _now_us() == day_us
    _LAST_STOP_US[:] = [day_us] if stands else []
    return before_us, day_us, after_us, stands


def _now_us() -> int:
    for _ in range(_ATTEMPTS):
        try:
            now_s = _now_s()
        except Exception:
            originals.time.sleep(_RETRY_S)
        else:
            if isinstance(now_s, int | float) and 0 <= now_s <= _LATEST_S:
                return round(now_s * US_PER_S)
            break
    return originals.time.time_ns() // 1000


def is_followed(function: object) -> bool:
    """Return whether the servers take their time from this replacement of time.time()."""
    return _is_mock(function) or _is_freezegun(function)


def _is_mock(function: object) -> bool:
    return type(function).__module__ in ("unittest.mock", "mock.mock")


def _is_freezegun(function: object) -> bool:
    return getattr(function, "__module__", None) == "freezegun.api"


def _now_s() -> object:
    function: Any = time.time
    if _is_mock(function):
        # Reading `return_value` would set it if the test has not done that yet.
        return None if function.side_effect else vars(function).get("_mock_return_value")
    if not _is_freezegun(function):
        return originals.time.time()
    factories = function.__globals__.get("freeze_factories", [])[-1:]
    if factories and hasattr(factories[0], "step_width"):
        # With `auto_tick_seconds`, each call would move the clock of the test.
        moment = factories[0].time_to_freeze
        return calendar.timegm(moment.timetuple()) + moment.microsecond / US_PER_S
    return function()
