"""What the reactor knows about the other tasks of its process, and the work that it can do in their place."""

import math
from collections.abc import Callable
from typing import final

from mypy_extensions import i64, mypyc_attr

from trivet_wire.host.sockets import Poller
from trivet_wire.host.tasks import CancelScope


@final
class Duty:
    """Short work that is due at a time, or when `poller` is readable. Cron and the cluster bus have one each.

    A task waits for that, and then does the work (shell/duty_tasks.py). But an idle node wakes up with cold caches, and
    then the switch to a task costs as much as the work. So the reactor, if it has the thread anyway, calls `work`
    between two bursts, and the task sleeps on. `work` must call schedule() or wake_task().
    """

    def __init__(self, work: Callable[[], None], clock: Callable[[], float], poller: Poller | None = None) -> None:
        self._work: Callable[[], None] = work
        self._clock: Callable[[], float] = clock
        self.poller: Poller | None = poller
        # Whether the reactor's poller watches `poller`. The task then waits only for the time.
        self.is_polled_by_reactor: bool = False
        # The argument of the last schedule(), and the resulting time of `clock`.
        self.delay_s: float = 0.0
        self.due_s: float = 0.0
        # The scope in which the task waits. None while it does something else.
        self.scope: CancelScope | None = None
        # Whether the reactor keeps the time. The scope then has no deadline, because moving one is costly, too.
        self.is_lent: bool = False
        # What `work` has raised in the reactor. The task raises it.
        self.error: Exception | None = None

    def schedule(self, seconds: float) -> None:
        """Make the work due after `seconds`, instead of at the former time."""
        self.delay_s = seconds
        self.due_s = self._clock() + seconds
        if self.scope is not None and not self.is_lent:
            self.scope.relative_deadline = seconds

    def wake_task(self) -> None:
        """End the wait of the task now."""
        scope, self.scope = self.scope, None
        self.is_lent = False
        if scope is not None:
            scope.cancel()

    def lend(self) -> None:
        """Let the reactor keep the time until take_back(), if the task waits."""
        if self.scope is not None:
            self.is_lent = True
            self.scope.relative_deadline = math.inf

    def take_back(self) -> None:
        if self.is_lent:
            self.is_lent = False
            self.schedule(max(0.0, self.due_s - self._clock()))

    def do_in_reactor(self) -> None:
        """Do the work, unless the task is not waiting."""
        if self.scope is not None:
            try:
                self._work()
            except Exception as error:
                self.error = error
                self.wake_task()


@mypyc_attr(allow_interpreted_subclasses=True)
class OtherTasks:
    """Tells for how long the reactor may wait for requests without delaying another task.

    This class knows nothing, so the reactor always returns to the host soon, and each task does its own duty.
    system/other_tasks.py knows more.
    """

    def __init__(self) -> None:
        # The reactor's poller reports this descriptor when I/O of another task is ready. -1: there is none.
        self.fd: i64 = -1
        # The reactor sets this when its poller has reported `fd`.
        self.have_io: bool = False
        # The reactor's poller reports this descriptor when the poller of a duty is readable. -1: there is none.
        self.duty_fd: i64 = -1

    def share(self, duty: Duty) -> None:
        """Let the reactor do this duty whenever it can."""

    def serve_duty_fd(self) -> None:
        """Do the duty that has `duty_fd`. The reactor calls this outside a burst."""

    def has_due_duty(self) -> bool:
        """Return whether idle_s() would do a duty."""
        return False

    def idle_s(self) -> float:
        """Do the duties that are due. Return for how long no other task has to run, unless the poller reports `fd`."""
        return 0.0

    def end_watch(self) -> None:
        """Undo what idle_s() has prepared. The reactor calls this before it returns to the host."""
