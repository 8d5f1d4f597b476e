"""Lets a task of asyncio or trio call the blocking methods of a group, while the other tasks go on.

The method runs in a greenlet. Where it would wait for the world, it switches to the task, which awaits that instead.
"""

import contextvars
from collections.abc import Callable
from typing import Any, TypeVar, cast

import trio
from greenlet import getcurrent, greenlet

from trivet_deploy.testing.in_process.simulated.tracing import unmeasured

T = TypeVar("T")
# It gets a function, and has it called when the wait is over. Any thread may call that one.
Begin = Callable[[Callable[[], None]], object]


class _Call(greenlet):
    pass


def is_awaited() -> bool:
    return isinstance(getcurrent(), _Call)


def wait_in_task(begin: Begin) -> None:
    """For callers of which is_awaited() holds."""
    task = getcurrent().parent
    assert task is not None
    task.switch(begin)


async def call(function: Callable[[], T]) -> T:
    """A cancellation takes effect when the function has returned."""
    running = _Call(function)
    running.gr_context = contextvars.copy_context()
    is_trio = trio.lowlevel.in_trio_run()
    cancellations: list[Any] = []
    outcome = unmeasured(running.switch)
    while not running.dead:
        try:
            await (_wait_on_trio(outcome) if is_trio else _wait_on_asyncio(outcome, cancellations))
        except BaseException as error:
            outcome = unmeasured(running.throw, type(error), error, error.__traceback__)
        else:
            outcome = unmeasured(running.switch)
    if cancellations:
        raise cancellations[-1]
    return cast(T, outcome)


async def _wait_on_trio(begin: Begin) -> None:
    done, token = trio.Event(), trio.lowlevel.current_trio_token()
    begin(lambda: token.run_sync_soon(done.set))
    with trio.CancelScope(shield=True):
        await done.wait()


async def _wait_on_asyncio(begin: Begin, cancellations: list[Any]) -> None:
    import asyncio  # noqa: PLC0415 (most tests do not need it, and it takes long to import)

    done, loop = asyncio.Event(), asyncio.get_running_loop()

    def wake() -> None:
        loop.call_soon_threadsafe(done.set)

    begin(wake)
    while not done.is_set():
        try:
            await done.wait()
        except asyncio.CancelledError as error:
            cancellations.append(error)
