"""Finds the shell of an async client: one for each event loop and process. `sync/runtime.py` is the blocking form."""

import asyncio
import weakref
from collections.abc import Callable
from inspect import isawaitable
from typing import Any

import sniffio

from trivet_client.shells.on_asyncio import AsyncioShell, call_later
from trivet_client.shells.shell import AsyncShell, MachineMaker

RunningShell = AsyncShell


class Runtime:
    """The shells of one client. They close when nothing refers to this object any longer."""

    def __init__(self, make_machine: MachineMaker) -> None:
        self.latest: AsyncShell | None = None
        self._make_machine = make_machine
        self._shells: set[AsyncShell] = set()
        weakref.finalize(self, _close_all, self._shells).atexit = False

    def shell(self) -> AsyncShell:
        """Return the caller's shell. On asyncio it opens when needed. On trio, raises RuntimeError unless open."""
        shell = self.latest
        if shell is not None and shell.is_current():
            return shell
        if is_trio() and self._current() is None:
            raise RuntimeError("on trio, use the client inside `async with`")
        return self.open()

    def open(self) -> AsyncShell:
        shell = self._current()
        if shell is None:
            shell = _shell_class()(self._make_machine)
            self._shells.add(shell)
        self.latest = shell
        return shell

    def close(self) -> None:
        """Close the caller's shell."""
        shell = self._current()
        if shell is not None:
            shell.close()

    def _current(self) -> AsyncShell | None:
        for shell in list(self._shells):
            if shell.has_ended():
                self._forget(shell)
        return next((shell for shell in list(self._shells) if shell.is_current()), None)

    def _forget(self, shell: AsyncShell) -> None:
        """Of several threads, only one removes the shell. The thread of a closed shell may still use its sockets."""
        try:
            self._shells.remove(shell)
        except KeyError:
            return
        if not shell.is_closed:
            shell.abandon()


async def sleep(seconds: float) -> None:
    if is_trio():
        import trio  # noqa: PLC0415 (users of asyncio do not load trio)

        await trio.sleep(seconds)
    else:
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()
        timer = call_later(loop, seconds, woken.set)
        try:
            await woken.wait()
        finally:
            timer.cancel()


async def catch_up(_shell: RunningShell) -> None:
    """Let the shell read what has arrived, without waiting for more."""
    await (sleep(0) if is_trio() else asyncio.sleep(0))


def checked_callback(name: str, function: Callable[..., object], awaits_task: bool = True) -> Callable[..., Any]:
    """Wrap a user's function, which may be plain or async. The blocking form refuses an async one by its `name`.

    Without `awaits_task`, a task that the function returns runs by itself, so that it may wait for the caller.
    """
    if not callable(function):
        raise TypeError(f"{name} must be a function, not {type(function).__name__}")

    async def call(*arguments: object, **keywords: object) -> object:
        result = function(*arguments, **keywords)
        return await result if isawaitable(result) and (awaits_task or not asyncio.isfuture(result)) else result

    return call


def is_trio() -> bool:
    try:
        return sniffio.current_async_library() == "trio"
    except sniffio.AsyncLibraryNotFoundError:
        # sniffio recognizes asyncio only inside a task, not in a callback of its loop.
        return False


def _shell_class() -> type[AsyncShell]:
    if is_trio():
        from trivet_client.shells.on_trio import TrioShell  # noqa: PLC0415 (users of asyncio do not load trio)

        return TrioShell
    return AsyncioShell


def _close_all(shells: set[AsyncShell]) -> None:
    for shell in shells:
        if not shell.is_closed and not shell.post(shell.close):
            shell.abandon()
