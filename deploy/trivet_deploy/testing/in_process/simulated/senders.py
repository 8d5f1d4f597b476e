"""Finds out which thread or task of the application is using a socket, and at which line."""

import functools
import re
import sys
import threading
from collections.abc import Iterable, Iterator
from pathlib import PurePath
from types import FrameType
from typing import Any, Final

import trio

from trivet_deploy.faults.insight import Process, Sender
from trivet_deploy.testing.in_process.simulated import callers

_LOOPS: Final = frozenset(("asyncio.events", "trio._core._run"))
_LIBRARIES: Final = ("site-packages", "dist-packages", "<frozen ")
# The numbers in the names that Python gives count on from run to run.
_DEFAULT_NAME: Final = re.compile(r"(?:Thread|Task|Dummy|ThreadPoolExecutor)-[\d_]+(?: \((.*)\))?")
_WAITERS_MAX: Final = 6


def current_sender(process: Process | None, *, is_first_thread: bool) -> Sender:
    place, is_in_loop = "", False
    frame: FrameType | None = sys._getframe(1)
    # Each request comes here, mostly below a deep stack of pytest. So the loop calls only cached functions.
    while frame is not None:
        module = str(frame.f_globals.get("__name__", ""))
        if callers.is_client(module):
            # In Trivet's client, one caller writes the requests of all.
            return Sender(process=process)
        if is_in_loop := module in _LOOPS:
            break
        if not place and (file := _own_file(module, frame.f_code.co_filename)):
            place = f"{file}:{frame.f_lineno}"
        frame = frame.f_back
    if is_in_loop:
        return _task(process, place)
    thread = threading.current_thread()
    name = "the test" if is_first_thread else _name(thread.name, "thread")
    return Sender(thread, name, place, process)


def _task(process: Process | None, place: str) -> Sender:
    if trio.lowlevel.in_trio_task():
        task = trio.lowlevel.current_task()
        return Sender(task, task.name.rpartition(".")[2], place, process)
    asyncio = sys.modules.get("asyncio")
    is_running = asyncio is not None and asyncio._get_running_loop() is not None
    found: Any = asyncio.current_task() if asyncio is not None and is_running else None
    for _ in range(_WAITERS_MAX):
        if isinstance(found, asyncio.Task if asyncio is not None else ()):
            coroutine = found.get_coro()
            if place := place or _place(reversed(list(_awaiting_frames(coroutine)))):
                return Sender(found, _name(found.get_name(), getattr(coroutine, "__name__", "task")), place, process)
        found = _waiter_of(found)
    return Sender(process=process)


def _waiter_of(future: object) -> object:
    """Return the task or future that waits for one. Before Python 3.12, wait_for() sends in a task of its own."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        for each in (getattr(callback, "__self__", None), *getattr(callback, "args", ())):
            if hasattr(each, "_asyncio_future_blocking"):
                return each
    return None


def _awaiting_frames(coroutine: Any) -> Iterator[FrameType]:
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame
        coroutine = coroutine.cr_await


def _place(frames: Iterable[FrameType]) -> str:
    for frame in frames:
        if file := _own_file(callers.module_of(frame), frame.f_code.co_filename):
            return f"{file}:{frame.f_lineno}"
    return ""


@functools.lru_cache(maxsize=4096)
def _own_file(module: str, path: str) -> str:
    """Return the name of a file of the application, and an empty text for that of a library."""
    package = module.partition(".")[0]
    is_library = package in sys.stdlib_module_names or package.startswith("trivet_")
    return "" if is_library or any(part in path for part in _LIBRARIES) else PurePath(path).name


def _name(given: str, default: str) -> str:
    found = _DEFAULT_NAME.fullmatch(given)
    return given if found is None else found[1] or default
