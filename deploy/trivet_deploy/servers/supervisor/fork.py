"""Starts many Python processes fast: imports their modules once, then forks.

Imports take most of the start. Nine interpreters on two cores need seconds, nine forks a few milliseconds.

Each child must be like a process that was started alone, and never returns to the parent's code:

- It has its own session, so that Ctrl-C in the terminal only reaches the parent.
- It has only the standard descriptors. Its input is empty, and its output goes to its log.
- It has its own random numbers. Otherwise all children would choose the same IDs.
- With `die_with_parent`, it ends with its parent. So no process is left if a foreground `trivet up` is killed.
  On Linux, the kernel sees to that. Other systems get one more child for it, the guard.

Call start_all() before any event loop or thread runs.
"""

import gc
import os
import random
import signal
import sys
import time
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Never

from trivet_deploy.servers.supervisor.processes import ProcessId, identify, kill_all
from trivet_deploy.servers.supervisor.programs import Main, Program, load_main
from trivet_wire.process import linux

# macOS can report that there is no limit.
_DESCRIPTORS_MAX = 1 << 20
_GUARD_POLL_INTERVAL_S = 0.2


def start_all(programs: Sequence[Program], die_with_parent: bool) -> list[ProcessId]:
    """Import the modules of all programs, fork a process for each, and return the processes in order.

    Raises OSError if a fork fails. Then none of the programs runs.
    """
    mains = {program.entry: load_main(program.entry) for program in programs}
    for stream in (sys.stdout, sys.stderr):
        stream.flush()
    # The garbage collector does not write to frozen objects, so children keep sharing their memory.
    gc.disable()
    gc.freeze()
    started: list[ProcessId] = []
    try:
        for program in programs:
            started.append(_fork(program, mains[program.entry], die_with_parent))
        if die_with_parent and linux.IS_PORTABLE:
            _fork(_guard_of(started), _guard, die_with_parent=False)
        return started
    except BaseException:
        kill_all(started)
        raise
    finally:
        gc.unfreeze()
        gc.enable()


def _guard_of(children: Sequence[ProcessId]) -> Program:
    """Return the guard for children of this process."""
    argv = (str(os.getpid()), *(f"{child.pid}:{child.start_ticks}" for child in children))
    return Program("trivet-guard", f"{__name__}:_guard", argv, Path(os.devnull))


def _guard(argv: list[str]) -> int:
    """The guard's main(). It stops its siblings when their parent ends, and returns early if they have all ended."""
    parent, *names = argv
    children = [ProcessId(*map(int, name.split(":"))) for name in names]
    while os.getppid() == int(parent) and any(child.is_running() for child in children):
        time.sleep(_GUARD_POLL_INTERVAL_S)
    # Nobody could report a forced end, so the servers get only the signal that Linux would send.
    for child in children:
        child.send_signal(signal.SIGTERM)
        child.resume()
    return 0


def _fork(program: Program, main: Main, die_with_parent: bool) -> ProcessId:
    parent = os.getpid()
    # Until the child has reset this process's handlers, they would swallow a signal that shall end it.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM, signal.SIGINT))
    try:
        if pid := os.fork():
            return identify(pid)
    finally:
        if os.getpid() == parent:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    status = 1
    try:
        _become_independent(program, parent if die_with_parent else None)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        status = main(list(program.argv))
    except SystemExit as error:
        status = _exit_status(error)
    except BaseException:
        traceback.print_exc()
    finally:
        _leave(status)


def _become_independent(program: Program, parent: int | None) -> None:
    os.setsid()
    _redirect_standard_streams(program.log_path)
    os.closerange(3, min(os.sysconf("SC_OPEN_MAX"), _DESCRIPTORS_MAX))
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    random.seed()
    sys.argv = [program.name, *program.argv]
    gc.enable()
    os.environ.update(program.environment)
    if program.directory:
        os.chdir(program.directory)
    linux.set_process_name(program.name)
    if parent is not None:
        linux.end_with_parent(signal.SIGTERM)
        if os.getppid() != parent:
            raise SystemExit(1)


def _redirect_standard_streams(log_path: Path) -> None:
    nothing = os.open(os.devnull, os.O_RDONLY)
    log = os.open(log_path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    os.dup2(nothing, 0)
    os.dup2(log, 1)
    os.dup2(log, 2)


def _exit_status(error: SystemExit) -> int:
    """Return the status of sys.exit(). If it is a message, print it and return 1."""
    if error.code is None or isinstance(error.code, int):
        return error.code or 0
    sys.stderr.write(f"{error.code}\n")
    return 1


def _leave(status: int) -> Never:
    """End the child without the parent's exit handlers."""
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
