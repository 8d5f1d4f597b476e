"""SIGINT and SIGTERM while a command runs.

A signal handler must not raise an exception while trio starts, schedules or ends. Trio could still count as running,
and each later trio.run() of the thread would fail, also that of a clean-up. So a command whose handler of SIGTERM
raises runs trio by run_until_signal(), or inside interrupt_delayed().
"""

import signal
import sys
import threading
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import TypeVar

import trio

T = TypeVar("T")


class Interrupted(KeyboardInterrupt):
    """A signal has cancelled the function of run_until_signal()."""


class _DelayedSignals(list[int]):
    """A signal handler that only notes the numbers."""

    def __call__(self, number: int, _frame: object) -> None:
        self.append(number)


def run_until_signal(function: Callable[[], Awaitable[T]]) -> T:
    """Return trio.run(function). If SIGINT or SIGTERM arrives, cancel the function and raise Interrupted.

    An error that the function raises after the signal is only printed. A signal that comes just before or after the
    function goes to its usual handler when trio has ended, and the earlier one keeps the function from starting.
    This also works inside interrupt_delayed(). Only the main thread gets signals.
    """
    if threading.current_thread() is not threading.main_thread():
        return trio.run(function)

    async def run(delayed: Sequence[int]) -> T:
        scope = trio.CancelScope()
        try:
            async with on_signal(scope.cancel):
                if not delayed:
                    with scope:
                        result = await function()
        except Exception:
            # Ctrl-C also ends child processes. A caller that got the resulting error would go on with its next task.
            if not scope.cancel_called:
                raise
            traceback.print_exc()
        if delayed or scope.cancel_called:
            raise Interrupted
        return result

    with interrupt_delayed() as delayed:
        return trio.run(run, delayed)


@asynccontextmanager
async def on_signal(react: Callable[[], None]) -> AsyncIterator[None]:
    """Call `react` whenever SIGINT or SIGTERM arrives during the block."""
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_call_on_each, signals, react)
            yield
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def until_signal() -> AsyncIterator[trio.CancelScope]:
    """Cancel the block when SIGINT or SIGTERM arrives."""
    with trio.CancelScope() as scope:
        async with on_signal(scope.cancel):
            yield scope


@contextmanager
def interrupt_delayed() -> Iterator[list[int]]:
    """Handle SIGINT and SIGTERM only at the end of the block. Use it for steps that must not stop halfway.

    Provide the growing list of delayed signals. Nested blocks share it, and the outermost handles its first signal.
    """
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    # Python runs handlers only in the main thread. It can't restore one that it hasn't installed.
    if None in handlers.values() or threading.current_thread() is not threading.main_thread():
        yield []
        return
    if isinstance(enclosing := handlers[signal.SIGINT], _DelayedSignals):
        yield enclosing
        return
    arrived = _DelayedSignals()
    try:
        for number in handlers:
            signal.signal(number, arrived)
        yield arrived
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if arrived:
            signal.raise_signal(arrived[0])


@contextmanager
def interrupt_dropped() -> Iterator[None]:
    """Like interrupt_delayed(), but no handler runs at the end. For a command's last step, whose error must show."""
    with interrupt_delayed() as delayed:
        try:
            yield
        finally:
            delayed.clear()


def start_without_signals(thread: threading.Thread) -> None:
    """Start a thread that blocks all signals, so that it cannot take those that `trivet run` passes on."""
    if sys.platform == "win32":
        thread.start()
    else:
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            thread.start()
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)


async def _call_on_each(signals: AsyncIterator[int], react: Callable[[], None]) -> None:
    async for _ in signals:
        react()
