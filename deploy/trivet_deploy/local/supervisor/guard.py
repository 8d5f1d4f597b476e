"""A process that stops its siblings when their parent ends. On Linux, the kernel does that."""

import os
import signal
import time
from collections.abc import Iterable
from pathlib import Path

from trivet_deploy.local.supervisor.processes import ProcessId
from trivet_deploy.local.supervisor.programs import Program

_POLL_INTERVAL_S = 0.2


def guard_of(children: Iterable[ProcessId]) -> Program:
    """Return the guard for children of this process. It ends when they have ended."""
    argv = (str(os.getpid()), *(f"{child.pid}:{child.start_ticks}" for child in children))
    return Program("trivet-guard", f"{__name__}:main", argv, Path(os.devnull))


def main(argv: list[str]) -> int:
    parent, *names = argv
    children = [ProcessId(*map(int, name.split(":"))) for name in names]
    while os.getppid() == int(parent) and any(child.is_running() for child in children):
        time.sleep(_POLL_INTERVAL_S)
    # Nobody could report a forced end, so the servers get only the signal that Linux would send.
    for child in children:
        child.send_signal(signal.SIGTERM)
        child.resume()
    return 0
