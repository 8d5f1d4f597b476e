"""Lets the reactor wait for requests in trio's place.

A turn of trio's scheduler costs several times as much as a request. A client that waits for each reply would cause such
a turn for most of its requests. So the reactor keeps the thread until another task has work: until that task is
scheduled, its deadline is due, or its I/O is ready. For the I/O, the reactor's epoll watches trio's epoll.

Cron and the cluster bus would end that wait twenty times a second, so the reactor does their duties itself meanwhile.
An idle node then needs trio only for rare work, such as an fsync.

trio has no public way to its epoll, and no quick one to its next deadline. If a version of trio lacks these private
attributes, or the system has no epoll, the reactor waits through trio.
"""

import importlib
from time import monotonic
from typing import Any, Final, final

import trio

from trivet_node.shell.other_tasks import Duty, OtherTasks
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
        self._clock_offset_s: float = trio.current_time() - monotonic()
        self._is_watching: bool = False
        self._duties: list[Duty] = []
        self._polled_duty: Duty | None = None
        # The instrument misses the tasks that were scheduled before it. They have run when the reactor runs again.
        self._knows_all_tasks: bool = False
        self._scheduled: _ScheduledTasks = _ScheduledTasks()
        instrument: Any = self._scheduled
        trio.lowlevel.add_instrument(instrument)

    def share(self, duty: Duty) -> None:
        self._duties.append(duty)
        if duty.poller is not None:
            assert self._polled_duty is None, "the reactor watches the poller of only one duty"
            self._polled_duty = duty
            self.duty_fd = duty.poller.fileno()
            self._poller.register(self.duty_fd, READABLE)
            duty.is_polled_by_reactor = True
            # The task may be waiting for the poller through trio.
            duty.wake_task()

    def serve_duty_fd(self) -> None:
        if self._polled_duty is not None:
            self._polled_duty.do_in_reactor()

    def has_due_duty(self) -> bool:
        now_s: float = monotonic()
        return any(duty.is_lent and duty.due_s <= now_s for duty in self._duties)

    def idle_s(self) -> float:
        if self._has_ready_task() or not self._knows_all_tasks:
            return 0.0
        if not self._is_watching:
            self._begin_watch()
        now_s: float = monotonic()
        for duty in self._duties:
            if duty.is_lent and duty.due_s <= now_s:
                duty.do_in_reactor()
                if self._has_ready_task():
                    return 0.0
                now_s = monotonic()
        end_s = now_s + _IDLE_MAX_S
        for duty in self._duties:
            if duty.is_lent and duty.due_s < end_s:
                end_s = duty.due_s
        if self._heap:
            # A request can move a deadline.
            end_s = min(end_s, float(self._heap[0][0]) - self._clock_offset_s)
        return max(0.0, end_s - now_s)

    def _has_ready_task(self) -> bool:
        return self.have_io or len(self._scheduled.tasks) != 0

    def _begin_watch(self) -> None:
        self._is_watching = True
        for duty in self._duties:
            duty.lend()
        # This drops outdated entries. trio replaces the list only between tasks.
        self._deadlines.next_deadline()
        self._heap = self._deadlines._heap
        # Two epolls cannot watch each other, so trio's must forget the poller first.
        trio.lowlevel.notify_closing(self._poller.fileno())
        self._poller.register(self.fd, READABLE | linux.REPORT_ONCE)

    def end_watch(self) -> None:
        self.have_io = False
        self._knows_all_tasks = True
        if self._is_watching:
            self._is_watching = False
            self._poller.unregister(self.fd)
            for duty in self._duties:
                duty.take_back()
