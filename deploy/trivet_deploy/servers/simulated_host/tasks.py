"""The tasks of one simulated process, with the cancellation and the nurseries of trio.

A task may be woken without a reason, so each wait is a loop around its condition.
"""

import contextlib
import math
import types
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator
from types import TracebackType
from typing import Any, cast

from trivet_deploy.servers.simulated_host.scheduler import Timer


class Cancelled(BaseException):
    """Ends the block of a cancelled scope."""


class Killed(BaseException):
    """Unwinds the stacks of a process that has ended. Nothing that they still do has an effect."""


class Task:
    def __init__(self, tasks: "Tasks", coroutine: Coroutine[Any, Any, object], nursery: "Nursery | None") -> None:
        self.tasks = tasks
        self.coroutine = coroutine
        self.parent = nursery
        self.scope = None if nursery is None else nursery.cancel_scope
        self.nurseries: list[Nursery] = []
        self.is_awake = False

    def wake(self) -> None:
        if not self.is_awake:
            self.is_awake = True
            self.tasks.awake.append(self)
            self.tasks.request_turn()

    def wake_cancelled(self) -> None:
        """Wake this task and its descendants, as far as they are cancelled."""
        if _is_cancelled(self.scope):
            self.wake()
        for nursery in self.nurseries:
            for child in nursery.children:
                child.wake_cancelled()


class Tasks:
    """The process calls step() while a task is `awake`. It learns of one by `request_turn`.

    `call_later` takes seconds of the process's clock, which `clock` tells. `ended` gets the result or the exception of
    each task outside a nursery.
    """

    def __init__(
        self,
        request_turn: Callable[[], None],
        call_later: Callable[[float, Callable[[], object]], Timer],
        clock: Callable[[], float],
        ended: Callable[[object], None],
    ) -> None:
        self.request_turn = request_turn
        self.call_later = call_later
        self.clock = clock
        self.awake: deque[Task] = deque()
        self.current: Task
        self.is_killed = False
        self._ended = ended
        self._all: dict[Task, None] = {}

    def start(self, coroutine: Awaitable[object], nursery: "Nursery | None" = None) -> Task:
        task = Task(self, cast("Coroutine[Any, Any, object]", coroutine), nursery)
        self._all[task] = None
        task.wake()
        return task

    def step(self) -> None:
        """Run the next task until it waits."""
        task = self.current = self.awake.popleft()
        if task not in self._all:
            return
        task.is_awake = False
        try:
            task.coroutine.send(None)
        except StopIteration as end:
            self._end(task, end.value)
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            self._end(task, error)

    def _end(self, task: Task, outcome: object) -> None:
        del self._all[task]
        if task.parent is None:
            self._ended(outcome)
        else:
            task.parent.child_ended(task, outcome)

    @types.coroutine
    def wait(self, *, is_shielded: bool = False) -> Generator[None, None, None]:
        """Wait until the current task is woken. Raises Cancelled, unless it `is_shielded`."""
        task = self.current
        if self.is_killed:
            raise Killed
        if not is_shielded and _is_cancelled(task.scope):
            task.wake()
        yield
        if not is_shielded and _is_cancelled(task.scope):
            raise Cancelled

    async def sleep(self, seconds: float, *, is_shielded: bool = False) -> None:
        task = self.current
        timer = Timer(task.wake) if seconds == math.inf else self.call_later(seconds, task.wake)
        try:
            while timer.action is not None:
                await self.wait(is_shielded=is_shielded)
        finally:
            timer.cancel()

    async def wait_for(self, condition: Callable[[], object], waiters: list[Task]) -> None:
        """Wait until a condition holds, and let others run in any case. Whoever changes it wakes the `waiters`."""
        if condition():
            await self.sleep(0)
            return
        task = self.current
        waiters.append(task)
        try:
            while not condition():
                await self.wait()
        finally:
            waiters.remove(task)

    def close(self) -> None:
        """Unwind all tasks now. Otherwise the garbage collector would, at a moment that no seed decides."""
        while self._all:
            self.current, _ = self._all.popitem()
            with contextlib.suppress(Killed, Exception, SystemExit):
                self.current.coroutine.close()
        self.awake.clear()


class Event:
    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._waiters: list[Task] = []
        self._is_set = False

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        for task in self._waiters:
            task.wake()

    async def wait(self) -> None:
        await self._tasks.wait_for(self.is_set, self._waiters)


class CancelScope:
    def __init__(self, tasks: Tasks, seconds: float = math.inf) -> None:
        self.cancelled_caught = False
        self.is_cancelled = False
        # Whether the block goes on although an outer scope is cancelled.
        self.shield = False
        self.outer: CancelScope | None = None
        self._tasks = tasks
        self._task: Task | None = None
        self._timer: Timer | None = None
        self._seconds = seconds
        self._since_s = 0.0

    @property
    def relative_deadline(self) -> float:
        return self._seconds - (0 if self._task is None else self._tasks.clock() - self._since_s)

    @relative_deadline.setter
    def relative_deadline(self, seconds: float) -> None:
        self._seconds = seconds
        self._stop_timer()
        if self._task is not None and seconds != math.inf:
            self._since_s = self._tasks.clock()
            self._timer = self._tasks.call_later(seconds, self.cancel)

    def cancel(self) -> None:
        self.is_cancelled = True
        if self._task is not None:
            self._task.wake_cancelled()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def __enter__(self) -> "CancelScope":
        task = self._task = self._tasks.current
        self.outer, task.scope = task.scope, self
        self.relative_deadline = self._seconds
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        assert self._task is not None
        self._stop_timer()
        self._task.scope, self._task = self.outer, None
        is_own = self.is_cancelled and (self.shield or not _is_cancelled(self.outer))
        self.cancelled_caught = isinstance(error, Cancelled) and is_own
        return self.cancelled_caught


def _is_cancelled(scope: CancelScope | None) -> bool:
    while scope is not None and not scope.is_cancelled:
        scope = None if scope.shield else scope.outer
    return scope is not None


class Nursery:
    def __init__(self, tasks: Tasks) -> None:
        self.cancel_scope = CancelScope(tasks)
        self.children: dict[Task, None] = {}
        self._tasks = tasks
        self._owner = tasks.current
        self._errors: list[BaseException] = []
        self._was_cancelled = False

    def start_soon(self, function: Callable[..., Awaitable[object]], /, *arguments: Any) -> None:
        if self._tasks.is_killed:
            raise Killed
        if self not in self._owner.nurseries:
            raise RuntimeError("Nursery is closed to new arrivals")
        self.children[self._tasks.start(function(*arguments), self)] = None

    def child_ended(self, task: Task, outcome: object) -> None:
        del self.children[task]
        self._note(outcome)
        if not self.children:
            self._owner.wake()

    def _note(self, outcome: object) -> None:
        if isinstance(outcome, Cancelled):
            self._was_cancelled = True
        elif isinstance(outcome, BaseException):
            self._errors.append(outcome)
            self.cancel_scope.cancel()

    async def __aenter__(self) -> "Nursery":
        self.cancel_scope.__enter__()
        self._owner.nurseries.append(self)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        if self._tasks.is_killed:
            return False
        self._note(error)
        while self.children:
            await self._tasks.wait(is_shielded=True)
        self._owner.nurseries.remove(self)
        is_caught = self.cancel_scope.__exit__(None, Cancelled() if self._was_cancelled else None, None)
        if self._errors:
            raise BaseExceptionGroup("Exceptions from a nursery", self._errors) from None
        if self._was_cancelled and not is_caught:
            raise Cancelled
        return True
