"""The DiskThread of a real process. A pipe tells the poller that the work has ended."""

import errno
import os
import threading
from collections.abc import Callable
from queue import SimpleQueue


class SystemDiskThread:
    def __init__(self) -> None:
        """Raises OSError if the system allows no further descriptor or thread."""
        self._ended, self._ending = os.pipe()
        self._work: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._error: Exception | None = None
        try:
            threading.Thread(target=self._run, name="disk", daemon=True).start()
        except RuntimeError as error:
            self._close_pipe()
            raise OSError(errno.EAGAIN, str(error)) from error

    def fileno(self) -> int:
        return self._ended

    def start(self, work: Callable[[], object]) -> None:
        self._work.put(work)

    def finish(self) -> None:
        os.read(self._ended, 1)
        error, self._error = self._error, None
        if error is not None:
            raise error

    def close(self) -> None:
        self._work.put(None)

    def _run(self) -> None:
        for work in iter(self._work.get, None):
            try:
                work()
            except Exception as error:
                self._error = error
            os.write(self._ending, b"\0")
        self._close_pipe()

    def _close_pipe(self) -> None:
        os.close(self._ending)
        os.close(self._ended)
