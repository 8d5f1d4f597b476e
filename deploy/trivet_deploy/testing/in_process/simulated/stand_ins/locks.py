"""Locks that let the others run while their caller waits. Events, conditions, queues and futures wait on such locks.

A condition makes a new lock for each wait. So one from before the simulation follows it too.
"""

import _thread
import contextlib
import queue
import threading
from typing import Any, Final

from trivet_deploy.testing.in_process.simulated import callers, leftovers, real
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import StandIn, function_like, pairs
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import Converters, replace
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns, joined
from trivet_deploy.testing.in_process.simulated.waits import Kind
from trivet_wire.units import US_PER_S

_NOTIFY: Final = threading.Condition.notify
_THREADING: Final[Any] = threading
_QUEUE: Final[Any] = queue


class Lock(StandIn, original=real.LockType):
    """It is a real lock for all other threads, and after the simulation."""

    __slots__ = ("__weakref__", "_lock", "is_awaited_outside", "release", "waiter")

    def __init__(self, lock: Any = None) -> None:
        self._lock = lock = lock or real.new_lock()
        self.release = lock.release
        self.is_awaited_outside = False
        # The last thread that has waited for it, if that was started in a simulation.
        self.waiter: threading.Thread | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._lock, name)

    def _is_free(self) -> bool:
        return not self._lock.locked()

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        lock = self._lock
        # The real lock raises the errors for bad arguments.
        if not blocking or not (timeout == -1 or 0 < timeout <= threading.TIMEOUT_MAX):
            if lock.acquire(blocking, timeout):
                return True
            if turns := joined():
                turns.look()
            return False
        if lock.acquire(False):
            return True
        if (turns := joined()) is None:
            self.is_awaited_outside, self.waiter = True, leftovers.idle_caller()
            return lock.acquire(True, timeout)
        self.waiter = turns.admit().thread
        return self._acquire_in_turn(turns, timeout)

    def _acquire_in_turn(self, turns: Turns, timeout: float) -> bool:
        lock = self._lock
        scheduler = turns.timeline.scheduler
        until_s = scheduler.now_us / US_PER_S + timeout
        left_s = None if timeout == -1 else timeout
        try:
            while turns.wait(Kind.THREAD, self._is_free, left_s):
                if lock.acquire(False):
                    return True
                left_s = None if left_s is None else until_s - scheduler.now_us / US_PER_S
        except Ended as end:
            self.is_awaited_outside = True
            return lock.acquire(True, -1 if end.left_s is None else end.left_s)
        return False

    def __enter__(self) -> bool:
        return self._lock.acquire(False) or self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()

    def __repr__(self) -> str:
        return repr(self._lock)

    def __reduce_ex__(self, protocol: Any) -> Any:
        return self._lock.__reduce_ex__(protocol)


class _OlderRLock(Lock, original=_thread.RLock):
    """Wraps a reentrant lock from before the simulation."""

    __slots__ = ()

    def _is_free(self) -> bool:
        # Only Python 3.14 has locked().
        return repr(self._lock).startswith("<unlocked")


class _RLock(StandIn, _THREADING._PyRLock, original=_thread.RLock):  # type: ignore[misc]
    """The class in Python builds on Lock, and tells greenlets apart."""


class _SimpleQueue(StandIn, _QUEUE._PySimpleQueue, original=queue.SimpleQueue):  # type: ignore[misc]
    pass


def install(undo: contextlib.ExitStack) -> None:
    replace(undo, threading, "_CRLock", _NEW_REENTRANT_LOCK)
    replace(undo, threading.Condition, "notify", _notify)


def _new_reentrant_lock() -> Any:
    """trio insists on the class in C, and never waits while it holds one."""
    if joined() is None or callers.caller().startswith("trio."):
        return _thread.RLock()
    return _RLock()


def _notify(condition: Any, n: int = 1) -> None:
    if locks := list(condition._waiters)[:n]:
        threads = [lock.waiter for lock in locks if type(lock) is Lock and lock.waiter is not None]
        if turns := joined():
            turns.admit().woken.update(threads)
            if any(type(lock) is not Lock or lock.is_awaited_outside for lock in locks):
                turns.outside.note("A thread that is older than the simulation was woken at {place}.")
        else:
            leftovers.note_waking(threads)
    _NOTIFY(condition, n)


_NEW_REENTRANT_LOCK: Final = function_like(_thread.RLock, _new_reentrant_lock)
REFERENCES: Final[list[tuple[object, object]]] = [
    *pairs({real.new_lock: Lock}),
    # From Python 3.13 on, this is a class of its own.
    *([] if threading.Lock is real.new_lock else [(threading.Lock, Lock)]),
    (queue.SimpleQueue, _SimpleQueue),
]
# The locks that modules, classes and objects hold are older than the simulation.
WRAPPERS: Final[Converters] = {real.LockType: Lock, _thread.RLock: _OlderRLock}
UNWRAPPERS: Final[Converters] = dict.fromkeys((Lock, _OlderRLock), lambda lock: lock._lock)
