"""The processes of the application, which are sets of threads, and the connections that each one uses.

Python cannot end a thread from outside. So a killed process loses its connections at once, and then each of its threads
raises `Killed` whenever it would wait, connect or send. Its `finally` blocks run, and release the locks that it shares
with the test, but reach no server.
"""

import contextlib
import logging
import socket
import sys
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NoReturn

import trio

from trivet_deploy.faults.insight import Process, Sender, Witness
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.senders import current_sender

# A process that goes on after so many interruptions catches all exceptions in a loop. Its threads then stand still.
_INTERRUPTIONS_MAX: Final = 1000


class Killed(BaseException):
    """The process of this thread has been killed. It is no Exception, so that no client retries."""


def _is_of_living_process(record: logging.LogRecord) -> bool:
    return not (record.exc_info and isinstance(record.exc_info[1], Killed))


# The threads of a pool log every exception that ends them.
logging.getLogger("concurrent.futures").addFilter(_is_of_living_process)


class Processes:
    """Its methods are for the stand-ins. Each gets the process of the calling thread, or None for that of the test."""

    def __init__(self, stand_still: Callable[[], NoReturn]) -> None:
        """`stand_still` gives up the caller's turn for ever."""
        self._stand_still = stand_still
        self.witnesses: list[Witness] = []
        # Both by the port of the application's end. A connection belongs to its last sender.
        self.senders: dict[int, Sender] = {}
        self._sockets: weakref.WeakValueDictionary[int, socket.socket] = weakref.WeakValueDictionary()
        self.clock_offset_us = 0
        self._first_thread_id = real.get_ident()
        self._interruptions: Counter[Process] = Counter()

    def adopt(self, process: Process | None, thread: Any) -> None:
        """A thread is about to start in a process. Raises Killed."""
        self.connecting(process)
        if process is not None:
            process.threads += 1
            thread.run = partial(_run, process, thread.run)

    def offset_us(self, process: Process | None) -> int:
        """Return how far the time of day of a process is ahead of that of the simulation."""
        return self.clock_offset_us + (0 if process is None else process.clock_offset_us)

    def connecting(self, process: Process | None) -> None:
        """Raises Killed."""
        if process is not None and process.is_killed:
            self._count(process)
            raise Killed

    def connected(self, process: Process | None, sock: socket.socket, connection: int) -> None:
        """trio sends without the stand-ins, so its connections belong to the process that has opened them."""
        self.senders[connection], self._sockets[connection] = Sender(process=process), sock

    def refused(self, process: Process | None, port: int) -> None:
        for witness in self.witnesses:
            witness.refused(port, self._sender(process))

    def sending(self, process: Process | None, sock: socket.socket, connection: int) -> None:
        """Raises Killed."""
        self.connecting(process)
        self.senders[connection], self._sockets[connection] = self._sender(process), sock

    def ends_wait(self, process: Process | None) -> bool:
        """Call this before and after each wait. Return whether the wait is to end at once. Raises Killed.

        An event loop would leave its tasks to the garbage collector, so they are cancelled instead.
        """
        if process is None or not process.is_killed or _is_starting_thread():
            return False
        self._count(process)
        if trio.lowlevel.in_trio_run() and not trio.lowlevel.in_trio_task():
            return _cancel_trio_tasks()
        if _cancel_asyncio_tasks():
            return True
        raise Killed

    def is_stopped(self, process: Process | None) -> bool:
        """Return whether the threads of a process get no turns."""
        return process is not None and process.paused_at_us is not None

    def disconnect(self, process: Process) -> None:
        for connection, sock in list(self._sockets.items()):
            if self.senders[connection].process is process:
                with contextlib.suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)

    def _sender(self, process: Process | None) -> Sender:
        return current_sender(process, is_first_thread=real.get_ident() == self._first_thread_id)

    def _count(self, process: Process) -> None:
        self._interruptions[process] += 1
        if self._interruptions[process] > _INTERRUPTIONS_MAX * max(process.threads, 1):
            self._stand_still()


@contextlib.contextmanager
def until_killed(process: Process) -> Iterator[None]:
    """Let no exception leave a block once its process has been killed."""
    try:
        yield
    except BaseException:
        if not process.is_killed:
            raise


def _run(process: Process, run: Callable[[], object]) -> None:
    try:
        with until_killed(process):
            run()
    finally:
        process.threads -= 1


def _is_starting_thread() -> bool:
    """If Thread.start() raised an exception, the new thread would never get the turn that it needs to end."""
    frames = callers.stack(sys._getframe(1))
    return any(frame.f_code.co_qualname == "Thread.start" for frame in frames)


def _cancel_asyncio_tasks() -> bool:
    """Return whether the caller is an event loop that has tasks."""
    asyncio = sys.modules.get("asyncio")
    if asyncio is None or (loop := asyncio._get_running_loop()) is None:
        return False
    loop.set_exception_handler(lambda *_: None)
    if asyncio.current_task() is not None:
        return False
    # The order of a set would differ from run to run. The names end with numbers.
    tasks = sorted(asyncio.all_tasks(loop), key=lambda task: (len(task.get_name()), task.get_name()))
    for task in tasks:
        task.cancel()
    return bool(tasks)


def _cancel_trio_tasks() -> bool:
    """Return whether the tasks had not been cancelled yet. Afterwards only shielded ones wait."""
    root = trio.lowlevel.current_root_task()
    scopes = [each.cancel_scope for each in root.child_nurseries[-1:]] if root is not None else []
    is_new = any(not scope.cancel_called for scope in scopes)
    for scope in scopes:
        scope.cancel()
    return is_new
