"""The event loop of trio, also one that runs already. trio has no public way to change a running loop or its order.

So this module uses private names of trio, which `_NEEDED` lists. If one is missing, trio cannot run in a simulation,
and everything else still can.
"""

import contextlib
import functools
import math
import pkgutil
import queue
import sys
from typing import Any, Final, NoReturn

import trio

from trivet_deploy.errors import LocalServerError
from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.endless import EndlessWait, task_text
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import function_like
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import replace
from trivet_deploy.testing.in_process.simulated.stand_ins.polling import wait_for
from trivet_deploy.testing.in_process.simulated.turns import joined

_TRIO: Final[Any] = trio
_QUEUE: Final = "_epoll" if sys.platform == "linux" else "_kqueue"
_NEEDED: Final = (
    *(f"_run:TheIOManager.{name}" for name in ("get_events", "_registered", _QUEUE)),
    *(f"_run:Runner.{name}" for name in ("deadlines", "main_task", "system_nursery", "is_guest")),
    *(f"_run:Deadlines.{name}" for name in ("next_deadline", "_active")),
    *(f"_run:Task.{name}" for name in ("_abort_func", "_attempt_abort")),
    *(f"_run:{name}" for name in ("_ALLOW_DETERMINISTIC_SCHEDULING", "_r", "GLOBAL_RUN_CONTEXT", "GuestState.runner")),
    *(f"_thread_cache:{name}" for name in ("THREAD_CACHE", "ThreadCache")),
    *(f"_io_epoll:EpollWaiters.{name}" for name in ("read_task", "write_task") if _QUEUE == "_epoll"),
)
# What `trio.from_thread` sends to the event loop.
_MESSAGES_FROM_THREADS: Final = ("trio._threads:Run", "trio._threads:RunSync")
# trio waits so long if it has no deadline.
_LONGEST_WAIT_S: Final = 24 * 60 * 60


def install(undo: contextlib.ExitStack, world: World) -> None:
    if missing := [name for name in _NEEDED if not _exists(f"trio._core.{name}")]:
        _refuse_trio(undo, f"trio._core.{missing[0].replace(':', '.')}")
        return
    run, cache = _TRIO._core._run, _TRIO._core._thread_cache
    replace(undo, run.TheIOManager, "get_events", functools.partialmethod(_get_events, run.TheIOManager.get_events))
    replace(undo, run, "_ALLOW_DETERMINISTIC_SCHEDULING", True)
    replace(undo, run, "_r", world.random_for("trio"))
    # The idle threads of the present cache take no turns.
    replace(undo, cache, "THREAD_CACHE", cache.ThreadCache())
    for name in filter(_exists, _MESSAGES_FROM_THREADS):
        kind = pkgutil.resolve_name(name)
        replace(undo, kind, "__init__", functools.partialmethod(_init_with_new_queue, kind.__init__))


def _init_with_new_queue(message: Any, init: Any, /, *arguments: Any, **keywords: Any) -> None:
    """trio has kept the real class of the queue. A thread that waited in such a queue would continue out of turn."""
    init(message, *arguments, **keywords)
    object.__setattr__(message, "queue", queue.SimpleQueue())


def _exists(name: str) -> bool:
    try:
        pkgutil.resolve_name(name)
    except (AttributeError, ImportError):
        return False
    return True


def _refuse_trio(undo: contextlib.ExitStack, missing: str) -> None:
    text = (
        f"trio {trio.__version__} cannot run in a simulation, because it lacks {missing}, which Trivet replaces. "
        "Install an older trio or a newer Trivet, or use asyncio or server='embedded' in this test"
    )
    if trio.lowlevel.in_trio_run():
        raise LocalServerError(text)
    set_hooks = sys.set_asyncgen_hooks

    # trio calls this at the beginning of a run, before it has anything to clean up.
    def refuse(*arguments: Any, **hooks: Any) -> None:
        if joined() and callers.caller().startswith("trio."):
            raise LocalServerError(text)
        set_hooks(*arguments, **hooks)

    replace(undo, sys, "set_asyncgen_hooks", function_like(set_hooks, refuse))


def _get_events(manager: Any, get_events: Any, timeout_s: float) -> Any:
    if joined() is None:
        return get_events(manager, timeout_s)
    # In guest mode, as in the tests of anyio, a thread waits for the events. Only its caller knows the runner.
    runner = getattr(_TRIO._core._run.GLOBAL_RUN_CONTEXT, "runner", None) or sys._getframe(1).f_locals["self"].runner
    poller = getattr(manager, _QUEUE)
    has_deadline = timeout_s < _LONGEST_WAIT_S or runner.deadlines.next_deadline() < math.inf
    try:
        return wait_for(
            lambda left_s: get_events(manager, timeout_s if left_s is None else left_s),
            functools.partial(real.is_ready, poller.fileno()),
            timeout_s if has_deadline else None,
            lambda: _awaited(manager),
            lambda: "\n".join(_task_texts(runner.main_task)),
            has_only_client_timers=timeout_s > 0 and 0 < runner.deadlines._active <= _client_timers(runner),
        )
    except EndlessWait as error:
        if runner.is_guest:
            raise
        _raise_in(runner.main_task, error)
        return get_events(manager, 0)


def _client_timers(runner: Any) -> int:
    tasks = runner.system_nursery.child_tasks if runner.system_nursery else ()
    return sum(task.name.endswith("TrioShell._tick_later") for task in tasks)


def _awaited(manager: Any) -> list[int]:
    if hasattr(manager, "_epoll"):
        return [fd for fd, waiters in manager._registered.items() if waiters.read_task or waiters.write_task]
    return [fd for fd, _ in manager._registered]


def _raise_in(task: Any, error: EndlessWait) -> None:
    """Let a task raise the error, as trio does for Ctrl-C. So nurseries and `finally` blocks end in order."""

    def fail() -> NoReturn:
        raise error

    if task is None or task._abort_func is None:
        raise error
    task._attempt_abort(fail)


def _task_texts(task: trio.lowlevel.Task | None) -> list[str]:
    if task is None:
        return []
    children = [child for nursery in task.child_nurseries for child in nursery.child_tasks]
    return [task_text(task.name, task.coro), *sorted(text for child in children for text in _task_texts(child))]
