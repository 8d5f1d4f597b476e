"""Saves nodes.conf without waiting for the disk.

A text of at most 4 KB overwrites the file at once, so that it survives the end of the process. If it must be durable,
one fsync follows in the background. A longer text replaces the file in the background, which takes two fsyncs. Saves
that come meanwhile share the next piece of work.
"""

import socket
from collections.abc import Callable
from functools import partial
from typing import Final, cast, final

from trivet_wire.host.file_lock import FileLock
from trivet_wire.host.host import DiskThread, Host
from trivet_wire.host.sockets import READABLE, Poller

_BRIEF_S: Final = 0.01


@final
class NodesFile:
    """Saves that need the background have rising numbers, and end in that order. Methods raise OSError.

    `poller` reports `descriptor` when finish() would not block.
    """

    def __init__(self, host: Host, lock: FileLock, poller: Poller) -> None:
        self._host = host
        self._lock = lock
        self._poller = poller
        self._thread: DiskThread | None = None
        self.descriptor = -1
        # The numbers of the last save that has ended, that the thread has begun, and that there is.
        self.ended = self._begun = self._last = 0
        # The text that waits for the thread, and whether the thread replaces the file.
        self._next_text: bytes | None = None
        self._is_replacing = False

    def save(self, text: bytes, durably: bool) -> int:
        """Return the number that `ended` reaches when this save is complete; 0 if it is complete already."""
        if self._is_replacing or self._next_text is not None or not self._lock.overwrite_lines(text):
            self._next_text = text
        elif not durably:
            return 0
        self._last += 1
        if not self.is_working():
            self._begin()
        return self._last

    def is_working(self) -> bool:
        return self.ended != self._begun

    def wait_briefly(self) -> bool:
        """Wait for up to 50 ms. Return whether finish() would not block."""
        try:
            self._host.block_until_ready(cast(socket.socket, self._thread), READABLE, _BRIEF_S, lambda: None)
        except TimeoutError:
            return False
        return True

    def finish(self) -> None:
        """Block until the thread has ended its work, and give it the next."""
        if self._thread is not None and self.is_working():
            self._thread.finish()
            self.ended, self._is_replacing = self._begun, False
            if self.ended != self._last:
                self._begin()

    def close(self) -> None:
        if self._thread is not None:
            self._thread.close()

    def _begin(self) -> None:
        text, self._next_text = self._next_text, None
        work: Callable[[], None] = self._lock.sync if text is None else partial(self._lock.replace_lines, text)
        self._begun = self._last
        thread = self._open_thread()
        if thread is None:
            work()
            self.ended = self._begun
        else:
            self._is_replacing = text is not None
            thread.start(work)

    def _open_thread(self) -> DiskThread | None:
        """Return None for the first save, which is part of the start, and while the system refuses a thread."""
        if self._thread is None and self.ended != 0:
            try:
                self._thread = self._host.open_disk_thread()
            except OSError:
                return None
            self.descriptor = self._thread.fileno()
            self._poller.register(self.descriptor, READABLE)
        return self._thread
