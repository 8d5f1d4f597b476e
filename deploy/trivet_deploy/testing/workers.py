"""Functions that run as processes of the application, in a simulation."""

import inspect
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Self

import trio

from trivet_deploy.errors import LocalServerError
from trivet_deploy.faults.insight import Insight, Process

# Killed threads end without any time passing, unless they shield themselves.
_ENDING_S: Final = 0.1
_CLOCK_MAX_S: Final = 10**9


class Worker:
    """What `worker()` returns. The end of a `with` block calls stop().

    All threads that the function starts belong to the worker, and so does each connection that they have used last.
    If the function raises an exception, join() raises it. Without a join(), the end of chaos(), stop() or the end of
    the servers does.
    """

    def __init__(
        self, insight: Insight, function: Callable[..., object], arguments: Sequence[object], name: str | None
    ) -> None:
        if not callable(function):
            if inspect.iscoroutine(function):
                function.close()
            raise LocalServerError(
                f"a worker needs a function that it can call again after a crash, as in worker(consume, url), "
                f"not {function!r}"
            )
        if name is not None and (not isinstance(name, str) or not name):
            raise LocalServerError(f"the name of a worker is a text, not {name!r}")
        own_name = getattr(getattr(function, "func", function), "__name__", "")
        self.name: str = name or (own_name if own_name.isidentifier() else "worker")
        self._insight = insight
        self._call = partial(function, *arguments)
        self._uses_trio = trio.lowlevel.in_trio_run()
        self._processes: list[Process] = []
        self._clock_s = 0.0
        self._has_ended = False
        self._result: object = None
        self._error: BaseException | None = None
        self._is_error_seen = False
        self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def starts(self) -> int:
        """How often the function has been started."""
        return len(self._processes)

    @property
    def state(self) -> str:
        """`running`, `paused`, `dead` between a crash and the restart, or `ended` after a return or stop()."""
        if self._has_ended:
            return "ended"
        return "dead" if self._process.is_killed else "running" if self._process.paused_at_us is None else "paused"

    def join(self, timeout_s: float | None = None) -> Any:
        """Wait until the function has returned, also across crashes, and return its result; None after stop().

        Raises the function's exception, or TimeoutError. In asyncio and trio, call it in a thread if other tasks must
        go on meanwhile.
        """
        if timeout_s is not None and not (isinstance(timeout_s, int | float) and timeout_s >= 0):
            raise LocalServerError(f"a timeout is a number of seconds from 0, not {timeout_s!r}")
        if not self._insight.wait(lambda: self._has_ended, timeout_s):
            raise TimeoutError(f"the worker {self.name} has not ended within {timeout_s:g} s; it is {self.state}")
        self._is_error_seen = False
        self.raise_unseen_error()
        return self._result

    def stop(self) -> None:
        """End the worker as kill() does, and wait for its threads. chaos() does not start it again."""
        self.kill()
        self._has_ended = True
        self._insight.wait(lambda: not any(process.threads for process in self._processes), _ENDING_S)
        self.raise_unseen_error()

    def kill(self) -> None:
        """Crash the worker. Its connections close, and nothing that it does afterwards reaches a server."""
        if not self._process.is_killed:
            self._insight.kill(self._process)

    def restart(self) -> None:
        """Call the function again, on a new thread. If the worker runs, kill it first."""
        self.raise_unseen_error()
        self.kill()
        self._has_ended, self._result, self._error = False, None, None
        self._start()

    def pause(self) -> None:
        """Stop all threads of the worker, as SIGSTOP does. Its connections stay open."""
        self._insight.pause(self._process)

    def resume(self) -> None:
        """Let a paused worker continue."""
        self._insight.resume(self._process)

    def set_clock(self, seconds: float) -> None:
        """Set the worker's time of day `seconds` ahead, or back if they are negative. Monotonic clocks do not move."""
        if not isinstance(seconds, int | float) or not math.isfinite(seconds) or abs(seconds) > _CLOCK_MAX_S:
            raise LocalServerError(f"a clock is off by a number of seconds, of at most 30 years, not {seconds!r}")
        self._clock_s = seconds
        self._insight.set_clock(self._process, seconds)

    @property
    def clock_s(self) -> float:
        """How far the worker's time of day is ahead."""
        return self._clock_s

    def raise_unseen_error(self) -> None:
        """Raise the function's exception, unless the test has seen it."""
        if self._error is not None and not self._is_error_seen:
            self._is_error_seen = True
            raise self._error

    @property
    def _process(self) -> Process:
        return self._processes[-1]

    def _start(self) -> None:
        self._processes.append(process := Process(self.name, self, self._uses_trio))
        self._insight.set_clock(process, self._clock_s)
        self._insight.start(process, self._call, self._ended)

    def _ended(self, result: object, error: BaseException | None) -> None:
        self._has_ended, self._result, self._error, self._is_error_seen = True, result, error, False
        if error is not None:
            error.add_note(f"The worker {self.name} has raised this exception.")
