"""The errors for a wait that can never end, and for a test that goes on for ever."""

import sys
import traceback
from collections.abc import Callable, Iterable
from types import FrameType
from typing import Any, Final

from trivet_deploy.testing.in_process.simulated import callers
from trivet_deploy.testing.in_process.simulated.waits import Wait
from trivet_wire.units import US_PER_S

# A loop without any sleep would need very long to reach the limit. So each turn counts as at least this time.
_TURN_S: Final = 0.002
# After the limit, `finally` blocks and fixtures get so much more time.
_GRACE_S: Final = 60.0


class EndlessWait(BaseException):
    """The application waits for something that cannot happen. It is no Exception, so that no client retries."""


class TimeLimitReached(EndlessWait):
    """The application is still at work after the limit of virtual time, so it probably polls for ever."""


class TimeLimit:
    """`limit_s` returns the present limit, which a test can change."""

    def __init__(self, limit_s: Callable[[], float]) -> None:
        self.turns = 0
        self._limit_s = limit_s
        self._spared_s = 0.0

    def is_reached(self, awake_us: int) -> bool:
        """`awake_us` is the virtual time without the skips."""
        return max(awake_us / US_PER_S, self.turns * _TURN_S) > self._limit_s() + self._spared_s

    def error(self, awake_us: int, now_us: int, waits: Iterable[Wait], stopped: Iterable[str]) -> TimeLimitReached:
        limit_s, is_late = self._limit_s(), awake_us / US_PER_S > self.turns * _TURN_S
        self._spared_s += _GRACE_S
        reached = f"{limit_s:g} s of virtual time" if is_late else f"{round(limit_s / _TURN_S)} waits"
        text = (
            f"the application is still at work after the limit of {reached}, so it may poll for something that never "
            f"happens. If the test needs longer, raise `time_limit_s` of the servers, which is {limit_s:g}."
        )
        if is_late and now_us - awake_us >= US_PER_S:
            text += (
                f" The clock has advanced by {now_us / US_PER_S:.0f} s, because only the time around commands and "
                "faults counts, and the rest of each sleep is skipped."
            )
        return TimeLimitReached(_with_stacks([text, *stopped], waits))


def endless_wait(waits: Iterable[Wait], stopped: Iterable[str]) -> EndlessWait:
    """`stopped` describes the servers that do not run."""
    text = "this wait can never end: it has no timeout, and neither the application nor the servers have work left."
    return EndlessWait(_with_stacks([text, *stopped], waits))


def _with_stacks(lines: list[str], waits: Iterable[Wait]) -> str:
    frames = sys._current_frames()
    for wait in waits:
        actor = wait.actor
        frame = frames.get(actor.thread_id) if actor.green is None else actor.green.gr_frame
        lines.append(wait.tasks() or f"The thread {actor.name} waits at\n{_text(_own_frames(frame))}")
    return "\n".join(lines)


def task_text(name: str, coroutine: Any) -> str:
    """Return where a task of asyncio or trio waits."""
    frames = []
    while frame := getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None):
        frames.append(frame)
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)
    return f"The task {name} waits at\n{_text(frames)}"


def _own_frames(innermost: FrameType | None) -> list[FrameType]:
    """Return a stack, outermost first, without the simulation and without the test runner."""
    frames: list[FrameType] = []
    for frame in callers.stack(innermost):
        module = callers.module_of(frame)
        if module.startswith("_pytest") and not callers.is_helper(module) and frames:
            break
        if frames or not callers.is_tool(module):
            frames.insert(0, frame)
    return frames


def _text(frames: list[FrameType]) -> str:
    return "".join(traceback.StackSummary.extract((frame, frame.f_lineno) for frame in frames).format()).rstrip()
