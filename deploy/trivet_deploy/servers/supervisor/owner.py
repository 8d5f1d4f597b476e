"""Starts processes that end with this one, through the supervisor process (__main__.py).

The owner may have threads, event loops and open files, so it must not fork by itself.
"""

import atexit
import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import attrs

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.supervisor.processes import STOP_TIMEOUT_S, ProcessId
from trivet_deploy.servers.supervisor.programs import Program
from trivet_deploy.signals import interrupt_delayed

_ENDED = "the process that starts the servers has ended"


class Supervisor:
    """The owner's side. Threads can share it. Its methods raise LocalServerError."""

    def __init__(self) -> None:
        self._owner = os.getpid()
        self._lock = threading.Lock()
        command = [sys.executable, "-P", "-m", "trivet_deploy.servers.supervisor", str(self._owner)]
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._folder: Path | None = None
        atexit.register(self.close)

    @property
    def is_usable(self) -> bool:
        """Return whether the process runs and belongs to this process, not to the one that forked this process."""
        return self._owner == os.getpid() and self._process.poll() is None

    @property
    def folder(self) -> Path:
        """Return the folder for the servers' files. It is deleted at the end."""
        with self._lock:
            if self._folder is None:
                self._folder = Path(self._receive())
            return self._folder

    def start(self, programs: Sequence[Program]) -> list[ProcessId]:
        """Start a process for each program."""
        if not programs:
            return []
        return [ProcessId(*each) for each in self._ask("start", [attrs.asdict(program) for program in programs])]

    def spawn(self, program: Program) -> "Child":
        """Start one program whose exit status the caller needs."""
        return Child(self, self.start([program])[0])

    def exit_status(self, process: ProcessId) -> int | None:
        """Return the exit status of a process of start(), negative for a signal. None if it still runs."""
        if process.is_running():
            return None
        status: int | None = self._ask("exit_status", process.pid, process.start_ticks)
        return status

    def set_cleanup(self, name: str, command: Sequence[str]) -> None:
        """Run a command when the owner has ended. An empty one removes the command with this name."""
        self._ask("set_cleanup", name, command)

    def close(self) -> None:
        """End all servers, delete their files, and wait for that."""
        atexit.unregister(self.close)
        if self._owner == os.getpid():
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.communicate(timeout=STOP_TIMEOUT_S)

    def _ask(self, *request: object) -> Any:
        _ = self.folder
        assert self._process.stdin is not None
        # After an interruption, the next request would get the reply to this one.
        with interrupt_delayed(), self._lock:
            try:
                self._process.stdin.write(json.dumps(request, default=os.path.abspath) + "\n")
                self._process.stdin.flush()
            except (OSError, ValueError) as error:
                raise LocalServerError(_ENDED) from error
            return self._receive()

    def _receive(self) -> Any:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        result, error = json.loads(line) if line else (None, _ENDED)
        if error:
            raise LocalServerError(error)
        return result


class Child:
    """A process of a supervisor. Its methods do the same as those of subprocess.Popen."""

    def __init__(self, parent: Supervisor, process: ProcessId) -> None:
        self.process = process
        self.pid = process.pid
        self.returncode: int | None = None
        self._parent = parent

    def poll(self) -> int | None:
        if self.returncode is None:
            self.returncode = self._parent.exit_status(self.process)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        self.process.wait(timeout)
        if (status := self.poll()) is None:
            raise subprocess.TimeoutExpired(str(self.pid), timeout or 0)
        return status

    def send_signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


_current: Supervisor | None = None
_current_lock = threading.Lock()


def supervisor() -> Supervisor:
    """Return the supervisor of this process. The first call starts it, and does not wait until it is ready."""
    global _current  # noqa: PLW0603 (a process needs only one)
    with _current_lock:
        if _current is None or not _current.is_usable:
            _current = Supervisor()
        return _current
