"""The supervisor process. It imports the servers' code once, and starts each server as a fork.

It ends when its owner ends, also by SIGKILL. Then it kills all its children, and deletes their files.

It first writes the path of its folder. Then it answers each line of JSON, [request, *arguments], by [result, error].
"""

import contextlib
import gc
import importlib
import json
import os
import selectors
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from trivet_deploy.servers.supervisor.fork import start_all
from trivet_deploy.servers.supervisor.processes import ProcessId, kill_all
from trivet_deploy.servers.supervisor.programs import Program

# Most owners need it, and can do other work during the import.
_PRELOADED = "trivet_node.__main__"
_OWNER_CHECK_INTERVAL_S = 0.1


class _Children:
    """The methods of `owner.Supervisor` with the same names explain the requests."""

    def __init__(self) -> None:
        self._unreaped: dict[int, ProcessId] = {}
        self._statuses: dict[ProcessId, int] = {}
        self._cleanups: dict[str, list[str]] = {}

    def start(self, documents: list[dict[str, Any]]) -> list[tuple[int, int]]:
        programs = [Program(**{**each, "log_path": Path(each["log_path"])}) for each in documents]
        started = start_all(programs, die_with_parent=True)
        self._unreaped.update({process.pid: process for process in started})
        return [(process.pid, process.start_ticks) for process in started]

    def exit_status(self, pid: int, start_ticks: int) -> int | None:
        process = ProcessId(pid, start_ticks)
        if self._unreaped.get(pid) == process:
            self._record(*os.waitpid(pid, 0))
        return self._statuses.get(process)

    def set_cleanup(self, name: str, command: list[str]) -> None:
        self._cleanups[name] = command

    def reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                self._record(*ended)

    def close(self) -> None:
        kill_all(self._unreaped.values())
        self.reap()
        for command in filter(None, self._cleanups.values()):
            with contextlib.suppress(OSError):
                subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)

    def _record(self, pid: int, status: int) -> None:
        if process := self._unreaped.pop(pid, None):
            self._statuses[process] = os.waitstatus_to_exitcode(status)


def main(owner: int) -> None:
    """Serve the process `owner` until it ends or closes our input."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    folder = tempfile.mkdtemp(prefix="trivet-")
    children = _Children()
    try:
        _reply(folder)
        gc.disable()
        importlib.import_module(_PRELOADED)
        for line in _requests(owner):
            children.reap()
            _serve(children, *json.loads(line))
    except BrokenPipeError:
        pass
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        children.close()
        shutil.rmtree(folder, ignore_errors=True)


def _requests(owner: int) -> Iterator[str]:
    # This selector has no descriptor that the forks would inherit.
    with selectors.SelectSelector() as selector:
        selector.register(sys.stdin, selectors.EVENT_READ)
        # The pipe alone is not enough: a process that the owner has forked can hold it open.
        while os.getppid() == owner:
            if selector.select(_OWNER_CHECK_INTERVAL_S):
                if not (line := sys.stdin.readline()):
                    return
                yield line


def _serve(children: _Children, request: str, *arguments: object) -> None:
    handlers: dict[str, Callable[..., object]] = {
        "start": children.start,
        "exit_status": children.exit_status,
        "set_cleanup": children.set_cleanup,
    }
    try:
        result = handlers[request](*arguments)
    except (OSError, ImportError) as error:
        _reply(None, f"cannot start the servers: {error}")
    else:
        _reply(result)


def _reply(result: object, error: str = "") -> None:
    sys.stdout.write(json.dumps([result, error]) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main(int(sys.argv[1]))
