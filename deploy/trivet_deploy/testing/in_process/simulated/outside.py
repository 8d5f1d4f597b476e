"""Real sockets, processes and threads. While the application may be waiting for one, time passes at its real pace.

Otherwise a timeout of 30 seconds would be over before a database has had a millisecond to answer.

A thread from before the simulation can end a wait, too. One that does not, such as an idle worker of a pool, must not
change the run. So while a run can still repeat, the world takes its usual steps, and only delays each in real time.
"""

import math
import subprocess
import sys
import threading
from collections.abc import Collection
from types import FrameType
from typing import Any, Final

import psutil

from trivet_deploy.testing.in_process.simulated import callers, leftovers, real
from trivet_deploy.testing.in_process.simulated.stalls import wants_processor
from trivet_deploy.testing.in_process.simulated.timeline import REAL_STEP_S, Timeline
from trivet_deploy.testing.in_process.simulated.waits import Actor, Kind, Wait
from trivet_wire.units import US_PER_S

# After a contact with the outside, more can follow for so long.
_AFTER_CONTACT_S: Final = 1.0
# A process that runs longer is a server, and a thread that works longer has nothing to do with the wait.
_PATIENCE_S: Final = 10.0
# A thread that has blocked where no stand-in is has so long to come back, if the wait for it has no timeout.
_AWAY_S: Final = 60.0
# The innermost functions of threads that wait for work.
_IN_LOOP: Final = frozenset(("select", "get_events"))
_IDLE: Final = _IN_LOOP | {"wait", "get", "_worker", "_work", "accept", "_wait_for_tstate_lock"}
# A thread that has just been given work still looks idle.
_WAKING_S: Final = 0.5
# If two looks at the threads are further apart, the machine was busy, and the threads may not have run either.
_BETWEEN_LOOKS_S: Final = 0.1
_REASONS_MAX: Final = 20


class Outside:
    def __init__(self) -> None:
        self.unrepeatable: list[str] = []
        self._contact_s = -math.inf
        self._processes: dict[subprocess.Popen[Any], float] = {}
        self._patience: _Patience | None = None

    def note(self, reason: str, frame: FrameType | None = None) -> None:
        """Record why the run cannot repeat. `reason` has `{place}` for the place in the user's code."""
        self.touch()
        sentence = reason.replace("{place}", callers.place(frame))
        if sentence not in self.unrepeatable and len(self.unrepeatable) < _REASONS_MAX:
            self.unrepeatable.append(sentence)

    def touch(self) -> None:
        self._contact_s = real.monotonic()

    def is_recent(self) -> bool:
        return real.monotonic() - self._contact_s < _AFTER_CONTACT_S

    def add_process(self, process: "subprocess.Popen[Any]") -> None:
        self.note("A subprocess was started at {place}. It runs in real time.")
        self._processes[process] = real.monotonic() + _PATIENCE_S

    def sets_pace(self, waits: list[Wait], first: Actor, threads: dict[int, Actor], timeline: Timeline) -> bool:
        """Return whether virtual time must follow the real one. If not, call lets_pass() before the next step.

        `first` has started the simulation. `threads` are the actors by the IDs of their threads.
        """
        if first.is_away or any(wait.expects_outside() for wait in waits):
            return True
        long = [wait for wait in waits if wait.kind is not Kind.GROUP and not timeline.may_be_answered(wait.since_us)]
        if long and (self.is_recent() or self._has_young_process()):
            return True
        wait = next((each for each in long if each.actor is first), None)
        if wait is None or not (wait.kind is Kind.THREAD or (wait.kind is Kind.LOOP and wait.until_us == math.inf)):
            self._patience = None
            return False
        if self._patience is None or self._patience.wait is not wait:
            self._patience = _Patience(wait)
        return bool(self.unrepeatable) and self._patience.lasts(threads.copy())

    def lets_pass(self, waits: list[Wait], threads: dict[int, Actor], timeline: Timeline, duration_us: float) -> bool:
        """Give older threads the real time of a step. Return False as soon as one has done something."""
        if (patience := self._patience) is None:
            return True
        while patience.lasts(threads.copy()) and not patience.covers(duration_us):
            real.sleep(REAL_STEP_S)
            if self.is_recent() or timeline.submitted or timeline.has_ended or self._has_ended_any(waits):
                return False
        # A thread that looks idle, or is gone, may have ended the wait since the last check.
        if self._has_ended_any([patience.wait]):
            return False
        patience.passed_us += duration_us
        return True

    def _has_ended_any(self, waits: list[Wait]) -> bool:
        """No actor has run since these waits were checked, so only something outside can have ended one."""
        has_ended = any(wait.is_ready() for wait in waits)
        if has_ended:
            self.note("Something outside the simulation, such as an older thread, ended the wait at {place}.")
        return has_ended

    def _has_young_process(self) -> bool:
        for process, until_s in list(self._processes.items()):
            if process.returncode is not None or real.monotonic() >= until_s:
                del self._processes[process]
            elif _has_ended(process.pid):
                # The application has yet to learn that.
                del self._processes[process]
                self.touch()
                return True
        return bool(self._processes)


class _Patience:
    """The real time that threads outside the turns get to end one wait."""

    def __init__(self, wait: Wait) -> None:
        self.wait = wait
        self._looked_s = real.monotonic()
        # How long they have had, and the part of that in which all of them looked idle.
        self._given_s = self._idle_s = 0.0
        self._has_run_out = False
        # The virtual time that lets_pass() has allowed.
        self.passed_us = 0.0

    def covers(self, duration_us: float) -> bool:
        """Return whether virtual time would stay behind the real one after a step of this duration."""
        return self.passed_us + duration_us <= self._given_s * US_PER_S

    def lasts(self, threads: dict[int, Actor]) -> bool:
        """Look at the threads. Call this before each step of the world."""
        now_s, is_endless = real.monotonic(), self.wait.until_us == math.inf
        passed_s, self._looked_s = min(now_s - self._looked_s, _BETWEEN_LOOKS_S), now_s
        self._given_s += passed_s
        if is_endless and any(actor.is_away and not actor.is_guest for actor in threads.values()):
            return self._given_s < _AWAY_S
        if self._given_s >= _PATIENCE_S:
            return False
        in_turns = {thread_id for thread_id, actor in threads.items() if not actor.is_away} | leftovers.cut_off_ids()
        # In this order: a thread that has gone to sleep meanwhile shows where.
        if not self._has_run_out and _is_any_awake(_strangers(in_turns)):
            return True
        functions = set(_strangers(in_turns).values())
        has_loop = not functions.isdisjoint(_IN_LOOP)
        if functions - _IDLE or (has_loop and is_endless):
            return True
        self._idle_s += passed_s
        self._has_run_out = self._idle_s >= (_WAKING_S if has_loop or (functions and is_endless) else 0)
        return not self._has_run_out


def _has_ended(pid: int) -> bool:
    """Unlike Popen.poll(), this leaves the exit status to the application. asyncio would report 255 without it."""
    try:
        return bool(psutil.Process(pid).status() == psutil.STATUS_ZOMBIE)
    except psutil.Error:
        return True


def _is_any_awake(thread_ids: Collection[int]) -> bool:
    threads = threading.enumerate() if thread_ids else []
    return any(each.ident in thread_ids and each.native_id and wants_processor(each.native_id) for each in threads)


def _strangers(threads: Collection[int | None]) -> dict[int, str]:
    """Return the innermost function of each thread of the application that is older than the simulation, by its ID."""
    found = {}
    for thread_id, frame in sys._current_frames().items():
        if thread_id not in threads and thread_id != real.get_ident():
            frames = [each for each in callers.stack(frame) if "simulated" not in callers.module_of(each).split(".")]
            modules = [module for module in map(callers.module_of, frames) if not callers.is_helper(module)]
            is_ours = bool(modules) and (callers.is_tool(modules[-1]) or callers.is_client(modules[-1]))
            if frames and not is_ours:
                found[thread_id] = frames[0].f_code.co_name
    return found
