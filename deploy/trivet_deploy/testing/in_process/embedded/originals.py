"""Modules of the standard library that no patch has reached, and none will.

mock, freezegun, gevent and eventlet replace attributes of the modules in `sys.modules`. These are new instances of the
modules in C. time-machine still moves their time of day, because it changes the C functions.
"""

from typing import TYPE_CHECKING, Final

from trivet_wire.process import portable

if TYPE_CHECKING:
    import _thread as thread
    import time
else:
    thread, time = portable.unpatched("_thread"), portable.unpatched("time")

__all__ = ["DAY_STEP_US", "monotonic_us", "thread", "time"]

# The steps of the time of day: 16 ms on Windows before Python 3.13, and at most a microsecond elsewhere.
DAY_STEP_US: Final = int(time.get_clock_info("time").resolution * 1e6)


def monotonic_us() -> int:
    """The clock is the same in all processes."""
    return portable.monotonic_ns() // 1000
