"""Notices a thread that has the turn, and blocks where no stand-in is: in a library in C, or on an older lock."""

import sys
from types import CodeType, FrameType
from typing import Final

import psutil

from trivet_deploy.testing.in_process.simulated import callers, real

LOOK_EVERY_S: Final = 0.005
_BLOCKED_S: Final = 1.0
# A thread that works for so long may be waiting for another one, in a loop.
_WORKING_S: Final = 10.0
# The instructions at which threads have stalled before. There, the next stall counts at once.
_KNOWN: Final[set[tuple[CodeType, int]]] = set()


class Stall:
    """Watches one turn of a thread."""

    def __init__(self) -> None:
        self._began_s = self._moved_s = real.monotonic()
        self._position: tuple[CodeType, int] | None = None

    def found(self, thread_id: int, native_id: int) -> FrameType | None:
        """Return the frame of the thread if the others should go on without it. Call this again and again."""
        frame, now_s = sys._current_frames().get(thread_id), real.monotonic()
        if frame is None:
            return None
        position = frame.f_code, frame.f_lasti
        has_moved = position != self._position or wants_processor(native_id)
        if has_moved:
            self._position, self._moved_s = position, now_s
        is_blocked = not has_moved and (position in _KNOWN or now_s - self._moved_s >= _BLOCKED_S)
        if not is_blocked and now_s - self._began_s < _WORKING_S:
            return None
        if any(callers.is_debugger(callers.module_of(each)) for each in _above_application(frame)):
            self._began_s = self._moved_s = now_s
            return None
        if is_blocked:
            _KNOWN.add(position)
        return frame


def _above_application(frame: FrameType) -> list[FrameType]:
    """Return a stack without its outermost frames, which may be those of a debugger that has started the program."""
    frames = list(callers.stack(frame))
    while frames and (callers.is_debugger(module := callers.module_of(frames[-1])) or module in ("runpy", "__main__")):
        frames.pop()
    return frames


def wants_processor(native_id: int) -> bool:
    """On a loaded machine, a thread can stand still without blocking. On Linux it can be looked up like a process."""
    try:
        return psutil.LINUX and psutil.Process(native_id).status() in (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP)
    except psutil.Error:
        return False
