"""`select` and `selectors`. An event loop of asyncio waits in its selector, also if it is older than the simulation."""

import contextlib
import functools
import select
import selectors
import sys
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

from trivet_deploy.errors import LocalServerError
from trivet_deploy.testing.in_process.simulated import callers, real
from trivet_deploy.testing.in_process.simulated.endless import task_text
from trivet_deploy.testing.in_process.simulated.stand_ins.descriptors import expects_answer
from trivet_deploy.testing.in_process.simulated.stand_ins.likeness import StandIn, function_like, pairs
from trivet_deploy.testing.in_process.simulated.stand_ins.patches import replace
from trivet_deploy.testing.in_process.simulated.turns import Ended, Turns, joined
from trivet_deploy.testing.in_process.simulated.waits import Kind
from trivet_wire.units import MS_PER_S

T = TypeVar("T")

_SELECTORS: Final = ("SelectSelector", "PollSelector", "EpollSelector", "KqueueSelector")
_SET_ASYNCGEN_HOOKS: Final = sys.set_asyncgen_hooks
_EPOLL: Final[Any] = getattr(select, "epoll", None)


def install(undo: contextlib.ExitStack) -> None:
    for kind, stand_in in _SELECTS.items():
        replace(undo, kind, "select", stand_in)
    _refuse_uvloop(sys.modules["asyncio"]._get_running_loop() if "asyncio" in sys.modules else None)
    replace(undo, sys, "set_asyncgen_hooks", _HOOKS_STAND_IN)


def _set_asyncgen_hooks(*arguments: Any, **hooks: Any) -> None:
    """Each event loop calls this when it begins to run, also one that is imported later."""
    if joined():
        _refuse_uvloop(getattr(hooks.get("firstiter"), "__self__", None))
    _SET_ASYNCGEN_HOOKS(*arguments, **hooks)


def _refuse_uvloop(loop: object) -> None:
    if any(kind.__module__.startswith("uvloop") for kind in type(loop).__mro__):
        raise LocalServerError(
            "uvloop cannot run in a simulation, because it has its sockets and its clock in C. "
            "Use the event loop of asyncio in this test, or server='embedded'"
        )


def wait_for(
    poll: Callable[[float | None], T],
    is_ready: Callable[[], object],
    timeout_s: float | None,
    fds: Callable[[], Iterable[int]],
    tasks: Callable[[], str] | None = None,
    *,
    has_only_client_timers: bool = False,
) -> T:
    """Return the result of `poll`, which gets a timeout. `is_ready` tells whether it has one, and takes no event."""
    turns: Turns | None = joined()
    if turns is None:
        return poll(timeout_s)
    if (timeout_s is not None and timeout_s <= 0) or is_ready():
        turns.look()
        return poll(0)
    # No descriptor is added or used while the caller waits. So the answer is looked up once.
    frame = sys._getframe(1)
    is_expected = functools.cache(lambda: expects_answer(fds(), turns.outside, frame))
    try:
        kind = Kind.DESCRIPTOR if tasks is None else Kind.LOOP
        turns.wait(
            kind, is_ready, timeout_s, is_expected, tasks=tasks or str, has_only_client_timers=has_only_client_timers
        )
    except Ended as end:
        return poll(end.left_s)
    return poll(0)


def _selecting(original: Callable[[Any, float | None], T]) -> Callable[[Any, float | None], T]:
    def select(selector: Any, timeout: float | None = None) -> T:
        if joined() is None:
            return original(selector, timeout)
        poll = functools.partial(original, selector)
        arguments = poll, _probe(selector, poll), timeout, lambda: list(selector.get_map() or ())
        if callers.caller() != "asyncio.base_events" or timeout == 0:
            return wait_for(*arguments)
        loop = sys.modules["asyncio"].get_running_loop()
        only = timeout is not None and all(each.cancelled() or _is_client_timer(each) for each in loop._scheduled)
        return wait_for(*arguments, lambda: _asyncio_tasks(loop), has_only_client_timers=only)

    return select


def _is_client_timer(timer: Any) -> bool:
    return getattr(timer._callback, "__module__", "") == "trivet_client.shells.on_asyncio"


def _probe(selector: Any, poll: Callable[[float], object]) -> Callable[[], object]:
    return functools.partial(real.is_ready, selector.fileno()) if hasattr(selector, "fileno") else lambda: poll(0)


def _asyncio_tasks(loop: Any) -> str:
    tasks = sorted(sys.modules["asyncio"].all_tasks(loop), key=lambda task: task.get_name())
    return "\n".join(task_text(task.get_name(), task.get_coro()) for task in tasks)


def _select(readers: Iterable[Any], writers: Iterable[Any], others: Iterable[Any], timeout: float | None = None) -> Any:
    lists = list(readers), list(writers), list(others)
    poll = functools.partial(real.select, *lists)

    def is_ready() -> bool:
        try:
            return any(poll(0))
        except (OSError, ValueError, TypeError):
            return True

    if timeout is not None and timeout < 0:
        return poll(timeout)
    return wait_for(poll, is_ready, timeout, lambda: [_fd(each) for files in lists for each in files])


def _fd(file: Any) -> int:
    return file if isinstance(file, int) else int(file.fileno())


class _Poll(StandIn, original=type(real.poll())):
    def __init__(self) -> None:
        self._poll: Any = real.poll()
        self._fds: dict[int, None] = {}
        self.modify = self._poll.modify

    def register(self, file: Any, *events: int) -> None:
        self._poll.register(file, *events)
        self._fds[_fd(file)] = None

    def unregister(self, file: Any) -> None:
        self._poll.unregister(file)
        self._fds.pop(_fd(file), None)

    def poll(self, timeout_ms: float | None = None, /) -> Any:
        def poll(timeout_s: float | None) -> Any:
            return self._poll.poll(None if timeout_s is None else timeout_s * MS_PER_S)

        timeout_s = None if timeout_ms is None or timeout_ms < 0 else timeout_ms / MS_PER_S
        return wait_for(poll, lambda: poll(0), timeout_s, self._fds.copy)


class _Epoll(StandIn, original=_EPOLL):
    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        self._epoll = _EPOLL(*arguments, **keywords)
        self._fds: dict[int, None] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._epoll, name)

    def __enter__(self) -> "_Epoll":
        return self

    def __exit__(self, *_: object) -> None:
        self._epoll.close()

    def register(self, fd: Any, *arguments: int, **keywords: int) -> None:
        self._epoll.register(fd, *arguments, **keywords)
        self._fds[_fd(fd)] = None

    def unregister(self, fd: Any) -> None:
        self._epoll.unregister(fd)
        self._fds.pop(_fd(fd), None)

    def poll(self, timeout: float | None = None, maxevents: int = -1) -> Any:
        is_ready = functools.partial(real.is_ready, self._epoll.fileno())
        timeout_s = None if timeout is None or timeout < 0 else timeout
        return wait_for(lambda left_s: self._epoll.poll(left_s, maxevents), is_ready, timeout_s, self._fds.copy)


_HOOKS_STAND_IN: Final = function_like(_SET_ASYNCGEN_HOOKS, _set_asyncgen_hooks)
_SELECTS: Final = {
    kind: _selecting(kind.select) for name in _SELECTORS if (kind := getattr(selectors, name, None)) is not None
}
REFERENCES: Final[list[tuple[object, object]]] = [
    *pairs({real.select: _select, real.poll: _Poll}),
    *([(_EPOLL, _Epoll)] if _EPOLL else []),
]
