"""Finds the shell of a blocking client: one for each process."""

import time
import weakref
from collections.abc import Callable
from typing import Any

from trivet_client.callbacks import not_async, plain_function
from trivet_client.shells.blocking import BlockingShell
from trivet_client.shells.shell import MachineMaker

__all__ = ["RunningShell", "Runtime", "catch_up", "checked_callback", "sleep"]

RunningShell = BlockingShell


class Runtime:
    """The shell of one client. It closes when nothing refers to this object any longer."""

    def __init__(self, make_machine: MachineMaker) -> None:
        self.latest: BlockingShell | None = None
        self._make_machine = make_machine
        # The shell by its number. setdefault() lets racing threads agree without a lock, which a fork could leave held.
        self._shells: dict[int, BlockingShell] = {}
        # For signal handlers and finalizers that have interrupted the shell.
        self._nested: Runtime | None = None
        weakref.finalize(self, _close_all, self._shells).atexit = False

    def shell(self) -> BlockingShell:
        """Return the shell. It opens when needed."""
        shell = self.latest
        return self.open() if shell is None or shell.is_closed or shell.is_entered() else shell

    def open(self) -> BlockingShell:
        number, shell = max(self._shells.copy().items(), default=(0, None))
        if shell is not None and shell.is_entered():
            self._nested = self._nested or Runtime(self._make_machine)
            return self._nested.open()
        if shell is None or shell.is_closed:
            new = BlockingShell(self._make_machine)
            shell = self._shells.setdefault(number + 1, new)
            for older in [each for each in self._shells.copy() if each <= number]:
                self._shells.pop(older, None)
            if shell is not new:
                new.close()
        self.latest = shell
        return shell

    def close(self) -> None:
        _close_all(self._shells)
        if self._nested is not None:
            self._nested.close()


def sleep(seconds: float) -> None:
    """gevent and eventlet can replace `time.sleep` after the import."""
    time.sleep(seconds)


def catch_up(shell: RunningShell) -> None:
    """Let the shell read what has arrived, without waiting for more."""
    shell.apply(shell.serve_ready)


def checked_callback(name: str, function: Callable[..., object], awaits_task: bool = True) -> Callable[..., Any]:
    """Raise TypeError for an async function, now or when it is called."""
    plain_function(name, function)
    return lambda *arguments, **keywords: not_async(name, function(*arguments, **keywords))


def _close_all(shells: dict[int, BlockingShell]) -> None:
    for shell in shells.copy().values():
        shell.close()
