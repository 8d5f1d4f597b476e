"""Runs a user's command as if it had the place of this process: with its terminal, its signals and its exit status."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from trivet_wire.process import linux

# A terminal sends these to the command, too. Many programs take a second Ctrl-C as an order to skip their clean-up.
_OF_KEYBOARD: Final = frozenset([signal.SIGINT, signal.SIGQUIT])
_AWAITED: Final = _OF_KEYBOARD.union(
    [signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGWINCH, signal.SIGCHLD]
)
# Shells report the end by a signal as this number plus that of the signal.
_SIGNALED: Final = 128
# Its input ends when its parent begins to die.
_GUARD: Final = """
import os, signal, sys, time
command = int(sys.stdin.read())
while os.getppid() == int(sys.argv[1]):
    time.sleep(0.01)
os.kill(command, signal.SIGTERM)
"""


def run_in_foreground(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Pass signals on to the command until it ends, and return its exit status. Raises OSError if it cannot start.

    Other threads must be idle, and block all signals. The signals stay blocked afterwards, so none interrupts the
    caller's clean-up.
    """
    # Without a handler, some systems discard SIGCHLD although it is blocked.
    signal.signal(signal.SIGCHLD, lambda *_: None)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED)

    def prepare() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        os.write(guard, b"%d" % os.getpid())

    with _guard() as guard:
        # The command inherits the descriptors that this process has inherited, such as those of `<(...)` in a shell.
        process = subprocess.Popen(command, env=environment, close_fds=False, preexec_fn=prepare)  # noqa: PLW1509
        return _pass_signals_on(process)


@contextmanager
def _guard() -> Iterator[int]:
    """Provide a descriptor. The process whose ID is written there gets one SIGTERM if this one is killed in the block.

    Linux's PR_SET_PDEATHSIG would send a signal for each of our threads, and a second one can cut a clean-up short.
    """
    words = [sys.executable, "-I", "-S", "-c", _GUARD, str(os.getpid())]
    silent = subprocess.DEVNULL
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=silent, stderr=silent, start_new_session=True) as guard:
        assert guard.stdin is not None
        try:
            yield guard.stdin.fileno()
        finally:
            guard.kill()


def _pass_signals_on(process: subprocess.Popen[bytes]) -> int:
    """Return the exit status of the process when it has ended."""
    while process.poll() is None:
        number, is_from_terminal = linux.wait_for_signal(_AWAITED)
        if number != signal.SIGCHLD and not (
            is_from_terminal and number in _OF_KEYBOARD and _shares_group(process.pid)
        ):
            process.send_signal(number)
    return shell_status(process.returncode)


def _shares_group(pid: int) -> bool:
    """A terminal signals only one process group, which commands such as `timeout` leave."""
    try:
        return os.getpgid(pid) == os.getpgrp()
    except OSError:
        return False


def shell_status(returncode: int) -> int:
    """Return the status that a shell reports for a process with this `returncode`."""
    return returncode if returncode >= 0 else _SIGNALED - returncode
