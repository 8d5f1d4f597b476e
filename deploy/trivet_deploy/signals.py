"""SIGINT and SIGTERM while a command runs."""

import signal
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager

import trio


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
def interrupt_delayed() -> Iterator[None]:
    """Handle SIGINT and SIGTERM only at the end of the block. Use it for short steps that must not stop halfway."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
    # Python runs handlers only in the main thread. It can't restore one that it hasn't installed.
    if None in handlers.values() or threading.current_thread() is not threading.main_thread():
        yield
        return
    arrived: list[int] = []
    for number in handlers:
        signal.signal(number, lambda number, _frame: arrived.append(number))
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if arrived:
            signal.raise_signal(arrived[0])


def start_without_signals(thread: threading.Thread) -> None:
    """Start a thread that blocks all signals, so that it cannot take those that `trivet run` passes on."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        thread.start()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


async def _call_on_each(signals: AsyncIterator[int], react: Callable[[], None]) -> None:
    async for _ in signals:
        react()
