"""Lets the reactor wait for requests in trio's place.

A turn of trio's scheduler costs several times as much as a request. A client that waits for each reply would cause such
a turn for most of its requests. So the reactor keeps the thread until another task has work: until that task is
scheduled, its deadline is due, or its I/O is ready. For the I/O, the reactor's epoll watches trio's epoll.

trio has no public way to its epoll, and no quick one to its next deadline. If a version of trio lacks these private
attributes, or the system has no epoll, the reactor waits through trio.
"""

import importlib
from time import perf_counter
from typing import Any, Final, final

import trio

from trivet_node.shell.other_tasks import OtherTasks
from trivet_wire import fallbacks
from trivet_wire.host.sockets import READABLE, Poller
from trivet_wire.process import linux, log

# There may be no deadline at all.
_IDLE_MAX_S: Final = 60.0


def watch_trio(poller: Poller) -> OtherTasks:
    """Return the tasks of the running trio."""
    if linux.IS_PORTABLE:
        return OtherTasks()
    try:
        runner: Any = importlib.import_module("trio._core._run").GLOBAL_RUN_CONTEXT.runner
        return TrioTasks(poller, runner.io_manager._epoll.fileno(), runner.deadlines)
    except (ImportError, AttributeError) as error:
        notice = (
            f"requests take longer, because trio {trio.__version__} lacks a private name that Trivet uses ({error}). "
            "Install a newer Trivet or an older trio."
        )
        log.log("warning", fallbacks.record("scheduler", notice))
        return OtherTasks()


@final
class _ScheduledTasks:
    """An instrument of trio. trio's own statistics omit the tasks that follow the running one in the same batch."""

    def __init__(self) -> None:
        self.tasks: set[object] = set()

    def task_scheduled(self, task: object) -> None:
        self.tasks.add(task)

    def before_task_step(self, task: object) -> None:
        self.tasks.discard(task)


@final
class TrioTasks(OtherTasks):
    def __init__(self, poller: Poller, epoll_fd: int, deadlines: Any) -> None:
        super().__init__()
        self.fd = epoll_fd
        self._poller: Poller = poller
        self._deadlines: Any = deadlines
        # A heap of tuples that begin with a deadline. Some are outdated, but none is missing.
        self._heap: list[Any] = deadlines._heap
        deadlines.next_deadline()
        self._clock_offset_s: float = trio.current_time() - perf_counter()
        self._is_watching: bool = False
        # The instrument misses the tasks that were scheduled before it. They have run when the reactor runs again.
        self._knows_all_tasks: bool = False
        self._scheduled: _ScheduledTasks = _ScheduledTasks()
        instrument: Any = self._scheduled
        trio.lowlevel.add_instrument(instrument)

    def idle_s(self) -> float:
        if self.have_io or self._scheduled.tasks or not self._knows_all_tasks:
            return 0.0
        if not self._is_watching:
            # This drops outdated entries. trio replaces the list only between tasks.
            self._deadlines.next_deadline()
            self._heap = self._deadlines._heap
        idle_s = _IDLE_MAX_S
        if self._heap:
            # A request can move a deadline, such as that of the cluster bus.
            deadline: float = float(self._heap[0][0])
            idle_s = min(idle_s, deadline - self._clock_offset_s - perf_counter())
            if idle_s <= 0.0:
                return 0.0
        if not self._is_watching:
            # Two epolls cannot watch each other, so trio's must forget the poller first.
            trio.lowlevel.notify_closing(self._poller.fileno())
            self._poller.register(self.fd, READABLE | linux.REPORT_ONCE)
            self._is_watching = True
        return idle_s

    def end_watch(self) -> None:
        self.have_io = False
        self._knows_all_tasks = True
        if self._is_watching:
            self._is_watching = False
            self._poller.unregister(self.fd)
