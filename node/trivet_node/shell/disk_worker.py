"""Waits for the disk on a thread, in place of the event loop.

A piece of work is a generator. It runs in the event loop, and yields each call that can block, such as an fsync. The
thread makes that call, and the generator goes on in a later burst, or gets the call's OSError.
"""

import contextlib
import socket
from collections.abc import Callable, Generator
from typing import Protocol, cast

from trivet_node.persistence.aof import HANG_MS
from trivet_wire.host.host import DiskThread, Host
from trivet_wire.host.sockets import READABLE
from trivet_wire.units import MS_PER_S

Work = Generator[Callable[[], object], None, None]


class EventLoop(Protocol):
    def watch_disk(self, thread: DiskThread, go_on: Callable[[], None]) -> None: ...

    def answer_during_disk_wait(self) -> None: ...


class DiskWorker:
    """Does one piece of work at a time."""

    def __init__(self, host: Host, loop: EventLoop) -> None:
        self._host = host
        self._loop = loop
        self._thread: DiskThread | None = None
        # The work whose call the thread makes.
        self._work: Work | None = None

    def is_busy(self) -> bool:
        return self._work is not None

    def start(self, work: Work) -> None:
        """Begin work that handles its own errors. Earlier work is finished first."""
        self.finish()
        self._advance(work, None)

    def start_call(self, call: Callable[[], object], ended: Callable[[OSError | None], None]) -> None:
        """Do what start() does, for a single call. `ended` gets its error."""
        self.start(_reporting(call, ended))

    def run(self, work: Work) -> None:
        """Do work while the node's clients wait. Raises its errors."""
        self.start(work)
        self.finish()

    def call(self, call: Callable[[], object]) -> None:
        """Do what run() does, for a single call."""
        self.run(each for each in [call])

    def finish(self) -> None:
        """Block until the work has ended. Other servers get answers meanwhile, unless the disk hangs."""
        while self._work is not None:
            self.wait(HANG_MS / MS_PER_S)
            self.go_on()

    def wait(self, timeout_s: float) -> bool:
        """Wait for the thread's call. Return whether it has ended."""
        ended = cast(socket.socket, self._thread)
        try:
            self._host.block_until_ready(ended, READABLE, timeout_s, self._loop.answer_during_disk_wait)
        except TimeoutError:
            return False
        return True

    def go_on(self) -> None:
        """Block until the thread's call has ended, and continue the work."""
        work, self._work = self._work, None
        assert work is not None and self._thread is not None
        self._advance(work, _error_of(self._thread.finish))

    def _advance(self, work: Work, error: OSError | None) -> None:
        with contextlib.suppress(StopIteration):
            while True:
                call = next(work) if error is None else work.throw(error)
                if thread := self._open_thread():
                    self._work = work
                    thread.start(call)
                    return
                error = _error_of(call)

    def _open_thread(self) -> DiskThread | None:
        """Return None if the process can have no further descriptor or thread now. That is no failure of the disk."""
        if self._thread is None:
            with contextlib.suppress(OSError):
                self._thread = self._host.open_disk_thread()
                self._loop.watch_disk(self._thread, self.go_on)
        return self._thread


def _reporting(call: Callable[[], object], ended: Callable[[OSError | None], None]) -> Work:
    try:
        yield call
    except OSError as error:
        ended(error)
    else:
        ended(None)


def _error_of(call: Callable[[], object]) -> OSError | None:
    try:
        call()
    except OSError as error:
        return error
    return None
