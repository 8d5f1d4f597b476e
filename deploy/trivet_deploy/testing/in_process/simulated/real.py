"""The functions that the stand-ins replace. The simulation's own code uses these."""

import _thread
import os
import select as _select
import threading
import time
from typing import Final

LockType = _thread.LockType

monotonic: Final = time.monotonic
monotonic_ns: Final = time.monotonic_ns
perf_counter: Final = time.perf_counter
perf_counter_ns: Final = time.perf_counter_ns
sleep: Final = time.sleep
urandom: Final = os.urandom
select: Final = _select.select
poll: Final = _select.poll
get_ident: Final = _thread.get_ident
new_lock: Final = _thread.allocate_lock
start_new_thread: Final = _thread.start_new_thread
join: Final = threading.Thread.join


def closed_lock() -> _thread.LockType:
    lock = new_lock()
    lock.acquire()
    return lock


def is_ready(fd: int, events: int = _select.POLLIN) -> bool:
    """A closed descriptor counts as ready, because its use fails at once."""
    if fd < 0:
        return True
    probe = poll()
    probe.register(fd, events)
    return bool(probe.poll(0))
