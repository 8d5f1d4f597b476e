"""Background tasks and events on threads, with the interface of `trivet_client/tasks.py`."""

import contextvars
import logging
import math
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Generic, TypeVar, TypeVarTuple

from trivet_client.clock import ThreadTimer
from trivet_wire.process import portable

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


class Event:
    """A flag for the threads of one process. Once set, it stays set.

    A signal handler can interrupt `threading.Event` while it holds its lock. This one has no shared lock.
    """

    def __init__(self) -> None:
        self._is_set = False
        self._gates: list[threading.Lock] = []

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        with suppress(IndexError):
            while True:
                self._gates.pop().release()

    def wait(self, timeout_s: float = math.inf) -> bool:
        """Return whether the event is set, as soon as it is or the timeout is over."""
        gate = threading.Lock()
        gate.acquire()
        self._gates.append(gate)
        if not self._is_set:
            portable.acquire(gate, timeout_s)
        with suppress(ValueError):
            self._gates.remove(gate)
        return self._is_set


class Task(Generic[T]):
    """Starts a function in a daemon thread, with the caller's context variables. Only result() reports its error."""

    def __init__(self, function: Callable[[*Ts], T], *arguments: *Ts) -> None:
        self.done = Event()
        self._outcome: Future[T] = Future()
        run = contextvars.copy_context().run
        threading.Thread(target=run, args=(self._run, function, arguments), name="trivet-task", daemon=True).start()

    def result(self) -> T:
        """Wait for the function. Return its result, or raise its error."""
        self.done.wait()
        return self._outcome.result()

    def _run(self, function: Callable[..., T], arguments: tuple[Any, ...]) -> None:
        try:
            self._outcome.set_result(function(*arguments))
        except BaseException as error:
            self._outcome.set_exception(error)
        finally:
            self.done.set()


class Timer(ThreadTimer):
    """Starts a function in the background after a delay, unless cancel() comes first. It is cheaper than a task."""

    def __init__(self, delay_s: float, function: Callable[[], None]) -> None:
        super().__init__(delay_s, lambda: Task(_log_failure, function))


def _log_failure(function: Callable[[], None]) -> None:
    try:
        function()
    except Exception:
        logging.getLogger("trivet_client").exception("A background task has failed")


def shielded(function: Callable[[*Ts], T], *arguments: *Ts) -> T:
    """Run a clean-up. Nothing cancels a thread."""
    return function(*arguments)


def scheduler() -> object:
    """Return the identity of the process. Events and tasks do not survive a fork."""
    return os.getpid()


def caller() -> object:
    """Return the identity of the calling thread."""
    return threading.current_thread()


def has_ended(thread: Any) -> bool:
    """Return whether a result of caller() has ended. Under gevent, is_alive() does not know that."""
    return thread not in threading.enumerate()
