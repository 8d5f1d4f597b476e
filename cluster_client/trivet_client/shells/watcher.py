"""add_reader() and add_writer() for a loop of asyncio that lacks them, as the default loop of Windows does.

A thread waits for the sockets, hands the ready ones to the loop, and waits until the loop has served them. The thread
never reads or writes them, so the shell's promises about order hold. It ends with the last socket, or with the loop.
"""

import _thread
import asyncio
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from trivet_wire.process.portable import alarm_pair, select_sockets

# A loop tells nobody that it has been closed, so the thread looks this often.
_LOOK_EVERY_S: Final = 0.5


class SocketWatcher:
    """Only the thread of the loop may call its methods. A function can be called although its socket is not ready."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._readers: dict[int, Callable[[], object]] = {}
        self._writers: dict[int, Callable[[], object]] = {}
        # A byte on this socket interrupts the current thread. None if there is no thread.
        self._alarm_sender: socket.socket | None = None

    def add_reader(self, fd: int, function: Callable[..., object], *arguments: object) -> None:
        self._readers[fd] = partial(function, *arguments)
        self._tell_thread()

    def add_writer(self, fd: int, function: Callable[..., object], *arguments: object) -> None:
        self._writers[fd] = partial(function, *arguments)
        self._tell_thread()

    def remove_reader(self, fd: int) -> None:
        self._readers.pop(fd, None)
        self._tell_thread()

    def remove_writer(self, fd: int) -> None:
        self._writers.pop(fd, None)
        self._tell_thread()

    def _tell_thread(self) -> None:
        sender = self._alarm_sender
        if not self._readers and not self._writers:
            self._alarm_sender = None
            if sender is not None:
                sender.close()
        elif sender is None:
            alarm, sender = alarm_pair()
            sender.setblocking(False)
            _thread.start_new_thread(self._run, (alarm, sender))
            self._alarm_sender = sender
        else:
            with suppress(BlockingIOError):
                sender.send(b"!")

    def _run(self, alarm: socket.socket, sender: socket.socket) -> None:
        def is_needed() -> bool:
            return sender.fileno() >= 0 and not self._loop.is_closed()

        with alarm, sender:
            while is_needed():
                # A socket or the loop can be closed at any moment.
                with suppress(OSError, RuntimeError):
                    readable, writable = select_sockets(
                        [alarm.fileno(), *self._readers], [*self._writers], _LOOK_EVERY_S
                    )
                    if alarm.fileno() in readable:
                        readable.remove(alarm.fileno())
                        alarm.recv(4096)
                    if readable or writable:
                        (served := threading.Lock()).acquire()
                        self._loop.call_soon_threadsafe(self._serve, readable, writable, served)
                        # Ctrl-C can end a callback before its first line. So a loop that runs is told again.
                        while not served.acquire(timeout=_LOOK_EVERY_S) and is_needed() and not self._loop.is_running():
                            pass

    def _serve(self, readable: list[int], writable: list[int], served: threading.Lock) -> None:
        try:
            for functions, ready in ((self._readers, readable), (self._writers, writable)):
                for fd in ready:
                    if function := functions.get(fd):
                        function()
        finally:
            served.release()
