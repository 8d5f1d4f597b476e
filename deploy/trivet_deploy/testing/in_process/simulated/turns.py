"""Runs one thing at a time: an actor of the application, or the world.

An actor has the turn until it waits. Then the dispatcher lets the world run until some wait can end, and gives the turn
to its actor. If several can end, the seed chooses. So a run repeats, also with threads.

The dispatcher has no thread: it runs inside the waits of the first actor, which has started the simulation. Other
threads stand at their gates. Two things break the order, and `Outside` records both:

- An actor blocks where no stand-in is. The others go on, and it is away until its next wait. If that is the first
  actor, a watchdog thread becomes the dispatcher.
- A thread from before the simulation uses the servers. It joins as an actor that is away.
"""

import contextlib
import gc
import math
import os
import sys
import threading
from collections.abc import Callable
from functools import partial
from random import Random
from types import FrameType
from typing import ClassVar, Final, NoReturn

from greenlet import GreenletExit, getcurrent, greenlet

from trivet_client.simulation import has_deadline
from trivet_deploy.faults.insight import Process
from trivet_deploy.testing.in_process.runner import RUNNING
from trivet_deploy.testing.in_process.simulated import callers, leftovers, real
from trivet_deploy.testing.in_process.simulated.endless import TimeLimit, endless_wait
from trivet_deploy.testing.in_process.simulated.outside import Outside
from trivet_deploy.testing.in_process.simulated.processes import Processes
from trivet_deploy.testing.in_process.simulated.stalls import LOOK_EVERY_S, Stall
from trivet_deploy.testing.in_process.simulated.timeline import Timeline
from trivet_deploy.testing.in_process.simulated.tracing import unmeasured
from trivet_deploy.testing.in_process.simulated.waits import Actor, Kind, Wait, never
from trivet_wire.units import US_PER_S

# A timeout ends this much later than asked, so that the clock has passed the deadline in spite of rounding.
_LATE_US: Final = 2
# After this many looks at a clock or a socket without a wait, the actor sleeps for a moment. Otherwise a loop such as
# `while time.time() < deadline` would never end. The moments grow, so that a far deadline needs fewer looks.
_LOOKS_PER_MOMENT: Final = 100
_MOMENTS_S: Final = (0.001, 0.01, 0.1)
_MOMENTS_OF_A_SIZE: Final = 200
# Actors that only wake each other must see time pass, too.
_TURNS_PER_MOMENT: Final = 200
# The collector closes forgotten connections. It runs after fixed numbers of steps, so that this repeats too.
_STEPS_PER_COLLECTION: Final = 2000
_YOUNG_COLLECTIONS: Final = 50


class Ended(BaseException):
    """The simulation has ended during a wait. The caller goes on in real time; `left_s` is the rest of its timeout."""

    def __init__(self, left_s: float | None) -> None:
        self.left_s = left_s


class Turns:
    current: ClassVar["Turns | None"] = None

    def __init__(self, timeline: Timeline, random: Random, limit: TimeLimit) -> None:
        self.timeline = timeline
        self.outside = Outside()
        self.processes = Processes(self._stand_still)
        self.collects = False
        self.first = Actor(threading.current_thread().name, real.get_ident(), native_id=threading.get_native_id())
        self._scheduler = timeline.scheduler
        self._random = random
        self._limit = limit
        self._threads = {self.first.thread_id: self.first}
        self._waits: list[Wait] = []
        # It guards the changes of `_holder`, `_dispatcher_id` and `is_away`.
        self._mutex = real.new_lock()
        self._holder: Actor | None = self.first
        self._returned = real.closed_lock()
        self._dispatcher_id = self.first.thread_id
        # The thread that runs the dispatcher or the world at this moment, and the greenlet that runs on it instead.
        self._inside_id = 0
        self._green: Actor | None = None
        # What the dispatcher asks of a thread at its gate, because only that thread can switch to its greenlets.
        self._errand: Callable[[], object] | None = None
        self._has_watchdog = self._is_first_watched = False
        self._turns = self._steps = self._looks = 0
        # The time of the last turn, and the number of turns at that time.
        self._moment_us = self._turns_at_moment = 0

    # Who is calling.

    def actor(self) -> Actor | None:
        """Return the caller; None for the world, and for a thread that takes no turns."""
        thread_id = real.get_ident()
        if thread_id == self._inside_id:
            return self._green
        return self._threads.get(thread_id)

    def process(self) -> Process | None:
        """Return the process of the caller, if that belongs to a worker."""
        actor = self.actor()
        return None if actor is None else actor.process

    def waits_of(self, process: Process) -> list[Wait]:
        return [wait for wait in self._waits.copy() if wait.actor.process is process]

    def is_inside(self) -> bool:
        return real.get_ident() == self._inside_id and self._green is None

    def has_guests(self) -> bool:
        return any(actor.is_guest for actor in self._threads.copy().values())

    def admit(self) -> Actor:
        """Return the caller, which is outside the world. A thread from before the simulation joins it.

        Raises Dismissed in a thread that an earlier simulation has left behind.
        """
        actor = self.actor()
        if actor is None:
            leftovers.keep_out()
            name = threading.current_thread().name
            self.outside.note(f"The thread {name}, which is older than the simulation, used the servers at {{place}}.")
            actor = Actor(name, real.get_ident(), native_id=threading.get_native_id(), is_away=True, is_guest=True)
            self._threads[actor.thread_id] = actor
            self._start_watchdog()
        return actor

    # What actors do.

    def wait(
        self,
        kind: Kind,
        is_ready: Callable[[], object],
        timeout_s: float | None,
        expects_outside: Callable[[], bool] = never,
        *,
        tasks: Callable[[], str] = str,
        has_only_client_timers: bool = False,
    ) -> bool:
        """Let the others run until `is_ready()` holds or the time is over, and return which. Raises Ended."""
        actor, now_us = self.admit(), self._scheduler.now_us
        if self.processes.ends_wait(actor.process):
            return False
        is_endless = timeout_s is None or timeout_s == math.inf
        until_us = math.inf if is_endless else now_us + round(max(timeout_s or 0, 0) * US_PER_S) + _LATE_US
        wait = Wait(actor, kind, is_ready, now_us, until_us, expects_outside, tasks=tasks)
        wait.is_in_client = callers.caller() == "trivet_client.shells.blocking"
        wait.polls_queue = kind is Kind.THREAD and not is_endless and callers.is_in_queue()
        if wait.is_in_client:
            actor.note_use_of_servers()
        if has_only_client_timers or wait.is_in_client:
            # The client's own timers never stop. If they counted as work, no deadlock would ever be reported.
            wait.is_upkeep = not has_deadline()
        self._give_up_turn(wait)
        __tracebackhide__ = wait.error is not None
        return self._result(wait)

    def _give_up_turn(self, wait: Wait) -> None:
        """Return when the actor has the turn again, or the simulation has ended."""
        actor = wait.actor
        self._looks = 0
        if actor.green is None:
            self._wait_on_thread(wait)
            # As after a real signal, sleep(10) goes on to its first deadline when the handler has returned.
            while actor.interruptions and wait.error is None:
                actor.interruptions.popleft()()
                self._wait_on_thread(wait)
        elif not self.timeline.has_ended:
            self._waits.append(wait)
            assert actor.green.parent is not None
            actor.green.parent.switch()

    def _result(self, wait: Wait) -> bool:
        """Return or raise what a wait ends with.

        The end of the actor's process comes first: a worker that was killed must not get a reply that has arrived
        meanwhile. An error comes before the end of the simulation, or a deadlock would go on in real time.
        """
        actor = wait.actor
        if self.processes.ends_wait(actor.process):
            return False
        if wait.error is not None:
            __tracebackhide__ = True
            raise wait.error
        if self.timeline.has_ended:
            if actor.green is not None:
                # Unlike a thread, a greenlet cannot go on without the dispatcher.
                raise GreenletExit
            left_us = max(wait.until_us - self._scheduler.now_us, 0)
            raise Ended(None if left_us == math.inf else left_us / US_PER_S)
        if wait.polls_queue:
            actor.has_no_work = not wait.is_ready()
        return bool(wait.is_ready())

    def _stand_still(self) -> NoReturn:
        """Give up the turn for ever."""
        actor = self.admit()
        actor.process, actor.has_used_servers = None, False
        with contextlib.suppress(BaseException):
            self.wait(Kind.THREAD, never, None)
        while True:
            real.closed_lock().acquire()

    def look(self) -> None:
        """The caller has read a clock, or found nothing to read. A loop of these must see time pass."""
        self._looks = looks = self._looks + 1
        if looks % _LOOKS_PER_MOMENT == 0:
            size = min(looks // _LOOKS_PER_MOMENT // _MOMENTS_OF_A_SIZE, len(_MOMENTS_S) - 1)
            try:
                self.wait(Kind.SLEEP, never, _MOMENTS_S[size])
            except Ended:
                return
            self._looks = looks

    def interrupt(self, thread_id: int, handler: Callable[[], object]) -> bool:
        """From inside the world: let a thread call a function in its wait. Return False if the thread does not wait."""
        actor = self._threads.get(thread_id)
        if actor is None or actor.is_away:
            return False
        actor.interruptions.append(handler)
        self.timeline.interrupt()
        return True

    def watch_first_actor(self, is_needed: bool) -> None:
        """Say whether time must pass while the first actor blocks or computes, even if no other actor waits."""
        self._is_first_watched = is_needed
        if is_needed:
            self._start_watchdog()

    def add_thread(self, actor: Actor, start: Callable[[], object]) -> None:
        """`start` starts a thread, which calls run_thread()."""
        wait = Wait(actor, Kind.THREAD, lambda: True, self._scheduler.now_us, math.inf)
        self._waits.append(wait)
        try:
            start()
        except BaseException:
            if wait in self._waits:
                self._waits.remove(wait)
            raise
        self._start_watchdog()

    def run_thread(self, actor: Actor, function: Callable[[], object]) -> None:
        actor.thread_id, actor.native_id = real.get_ident(), threading.get_native_id()
        self._threads[actor.thread_id] = actor
        self._stand_at_gate(actor)
        try:
            function()
        finally:
            del self._threads[actor.thread_id]
            actor.has_ended = True
            self._hand_back(actor)

    def add_greenlet(self, name: str, function: Callable[[], object]) -> None:
        actor = Actor(name, green=greenlet(), start=function, process=self.process())
        self._waits.append(Wait(actor, Kind.THREAD, lambda: True, self._scheduler.now_us, math.inf))

    def dismiss(self, *, for_good: bool = False) -> bool:
        """Let the busy threads that have used the servers raise Dismissed. Return whether there are any.

        With `for_good`, they never get another turn.
        """
        dismissed = leftovers.dismiss(self._waits.copy())
        for wait in dismissed if for_good else ():
            self._waits.remove(wait)
        return bool(dismissed)

    def end(self) -> None:
        """Let the threads go on in real time, and end the greenlets."""
        with RUNNING, self._mutex:
            self.timeline.has_ended = True
            waits, self._waits = self._waits, []
        actors = {*self._threads.copy().values(), *(wait.actor for wait in waits)}
        leftovers.leave_behind([actor for actor in actors if actor is not self.actor()], waits)
        inside_id, self._inside_id = self._inside_id, real.get_ident()
        for actor in (wait.actor for wait in waits):
            if actor.green and actor.thread_id == real.get_ident():
                unmeasured(self._switch_to, actor)
        self._inside_id = inside_id
        # The gates open last, so that the next sleep() of a thread is a real one.
        Turns.current = None
        for actor in (wait.actor for wait in waits):
            if actor.green is None:
                _open(actor.gate)
        _open(self._returned)

    # The side of the threads.

    def _wait_on_thread(self, wait: Wait) -> None:
        actor = wait.actor
        with self._mutex:
            if self.timeline.has_ended:
                return
            # The exception of a signal handler can leave an earlier wait behind.
            for earlier in [each for each in self._waits.copy() if each.actor is actor]:
                self._waits.remove(earlier)
            self._waits.append(wait)
            dispatches = actor.thread_id == self._dispatcher_id
            if dispatches:
                self._holder = None
        try:
            if dispatches:
                unmeasured(self._dispatch, wait)
            else:
                self._hand_back(actor)
                self._stand_at_gate(actor)
        except BaseException:
            # The handler of a signal has raised it, or the world.
            if wait in self._waits:
                self._waits.remove(wait)
            actor.is_away = not dispatches
            raise
        finally:
            if dispatches:
                self._holder, self._inside_id, self._green = actor, 0, None
                self._turns += 1

    def _hand_back(self, actor: Actor) -> None:
        with self._mutex:
            actor.is_away = False
            if self._holder is actor:
                self._holder = None
                _open(self._returned)

    def _stand_at_gate(self, actor: Actor) -> None:
        while actor.gate.acquire() and (errand := self._errand) is not None and self._holder is actor:
            self._errand, self._inside_id = None, actor.thread_id
            try:
                unmeasured(errand)
            finally:
                self._inside_id = self._dispatcher_id
                self._hand_back(actor)

    # The dispatcher.

    def _dispatch(self, own: Wait | None) -> None:
        """Return when the wait `own` ends, or the simulation."""
        timeline = self.timeline
        self._inside_id = real.get_ident()
        while not timeline.has_ended:
            wait = self._next_wait()
            if wait is None:
                continue
            # end() may run on another thread, and takes all waits away.
            with self._mutex:
                if timeline.has_ended:
                    return
                self._waits.remove(wait)
            if not wait.is_upkeep:
                timeline.note_turn()
            if wait is own:
                return
            self._give_turn(wait.actor)

    def _next_wait(self) -> Wait | None:
        """Return the wait that ends next. If none may end now, let time pass and return None.

        Input and finalizers come first, because both can end a wait. Otherwise time would jump to the timeout of an
        actor whose connection has just been closed.
        """
        timeline = self.timeline
        timeline.take_input()
        self._collect_garbage()
        if self._scheduler.stranded:
            self._resume_stranded()
        now_us = self._scheduler.now_us
        waits = [each for each in self._waits.copy() if self._can_run(each.actor)]
        if self._limit.is_reached(timeline.awake_us):
            self._fail(waits, partial(self._limit.error, timeline.awake_us, now_us))
        ready = [each for each in waits if each.can_end(now_us)]
        if not ready:
            self._advance(waits)
            return None
        return self._choose(ready, now_us)

    def _choose(self, ready: list[Wait], now_us: int) -> Wait | None:
        """Let the seed choose a wait, unless this moment has had too many turns.

        Two threads that pass an item back and forth are always ready. Without the limit, no server would run again.
        """
        self._turns_at_moment = self._turns_at_moment + 1 if now_us == self._moment_us else 0
        self._moment_us = now_us
        if self._turns_at_moment >= _TURNS_PER_MOMENT:
            self.timeline.pass_moment()
            return None
        self._limit.turns += 1
        return ready[0] if len(ready) == 1 else self._random.choice(ready)

    def _can_run(self, actor: Actor) -> bool:
        if self.processes.is_stopped(actor.process):
            return False
        return actor.green is None or self._is_at_hand(actor.thread_id)

    def _is_at_hand(self, thread_id: int) -> bool:
        """Return whether the dispatcher can switch to the greenlets of a thread."""
        if thread_id in (0, self._dispatcher_id):
            return True
        return any(wait.actor.green is None and wait.actor.thread_id == thread_id for wait in self._waits.copy())

    def _advance(self, waits: list[Wait]) -> None:
        outside, timeline = self.outside, self.timeline
        until_us = min((wait.until_us for wait in waits), default=math.inf)
        if not outside.sets_pace(waits, self.first, self._threads, timeline):
            is_open = all(wait.is_upkeep or wait.until_us == math.inf for wait in waits)
            may_pass = partial(outside.lets_pass, waits, self._threads, timeline)
            if timeline.advance(until_us, may_pass, is_open=is_open) or self._fail(waits, endless_wait):
                return
        timeline.follow_real_time(until_us)

    def _fail(self, waits: list[Wait], error: Callable[[list[Wait], list[str]], BaseException]) -> bool:
        """Let the first actor raise an error, or else another thread. Return False if no thread waits."""
        threads = [wait for wait in waits if wait.actor.green is None]
        if threads:
            victim = next((wait for wait in threads if wait.actor is self.first), threads[0])
            paused = [wait for wait in self._waits.copy() if self.processes.is_stopped(wait.actor.process)]
            names = sorted({wait.actor.process.name for wait in paused if wait.actor.process is not None})
            stopped = [*self.timeline.quiet.stopped(), *(f"The worker {name} is paused." for name in names)]
            victim.error = error([*waits, *paused], [*stopped, *self.outside.unrepeatable])
            self.timeline.note_turn()
        return bool(threads)

    def _give_turn(self, actor: Actor) -> None:
        if actor.is_guest:
            # A thread from before the simulation may never wait here again, so the dispatcher does not wait for it.
            actor.is_away = True
            self.outside.touch()
            _open(actor.gate)
        elif actor.green is None:
            self._let_thread_run(actor)
        elif actor.thread_id in (0, self._dispatcher_id):
            self._switch_to(actor)
        else:
            self._errand = lambda: self._switch_to(actor)
            self._let_thread_run(self._threads[actor.thread_id])

    def _switch_to(self, actor: Actor) -> None:
        if not actor.thread_id:
            actor.thread_id, actor.green = real.get_ident(), greenlet(actor.start)
        assert actor.green is not None
        actor.green.parent = getcurrent()
        self._green = actor
        try:
            actor.green.switch()
        finally:
            self._green = None

    def _resume_stranded(self) -> None:
        scheduler = self._scheduler
        for thread_id, stack in scheduler.stranded.copy():
            if self._is_at_hand(thread_id):
                scheduler.stranded.remove((thread_id, stack))
                scheduler.resume(stack)
                self._errand = self.timeline.take_input
                self._let_thread_run(self._threads[thread_id])

    def _let_thread_run(self, actor: Actor) -> None:
        """Open the gate of a thread, and return when it waits again, ends, or blocks where no stand-in is.

        For example, a thread may block in C on a lock whose owner stands at its gate. If it kept the turn, both would
        wait for ever.
        """
        self._holder = actor
        # The previous thread may have opened this lock after the dispatcher had stopped waiting for it.
        self._returned.acquire(blocking=False)
        _open(actor.gate)
        stall = Stall()
        try:
            while self._holder is actor and not self.timeline.has_ended:
                if self._returned.acquire(timeout=LOOK_EVERY_S) or self._inside_id == actor.thread_id:
                    continue
                if frame := stall.found(actor.thread_id, actor.native_id):
                    self._take_turn_from(actor, frame)
        except BaseException:
            self._take_turn_from(actor, None)
            raise
        if actor.has_ended and actor.thread is not None:
            # is_alive() must not depend on how fast the thread leaves the interpreter.
            real.join(actor.thread, 1)

    def _take_turn_from(self, actor: Actor, frame: FrameType | None) -> bool:
        with self._mutex:
            if self._holder is not actor:
                return False
            self._holder, actor.is_away = None, True
            if actor.thread_id == self._dispatcher_id:
                self._dispatcher_id = real.get_ident()
        if frame is not None:
            reason = f"The thread {actor.name} blocked at {{place}}, where the simulation cannot see for what it waits."
            self.outside.note(reason, frame)
        return True

    def _collect_garbage(self) -> None:
        self._steps += 1
        if self.collects and self._steps % _STEPS_PER_COLLECTION == 0:
            gc.collect(1 if self._steps // _STEPS_PER_COLLECTION % _YOUNG_COLLECTIONS else 2)

    # The watchdog.

    def _start_watchdog(self) -> None:
        if not self._has_watchdog:
            self._has_watchdog = True
            real.start_new_thread(self._watch_first_actor, ())

    def _watch_first_actor(self) -> None:
        """Become the dispatcher if the first actor blocks or ends, because nobody else would give turns then."""
        self._wait_for_stall()
        while not self.timeline.has_ended:
            try:
                self._dispatch(None)
            except BaseException as error:
                # No test would see an exception of this thread, so the actors raise it.
                for wait in self._waits.copy():
                    wait.error = wait.error or error

    def _wait_for_stall(self) -> None:
        """Return when this thread has taken the turn from the first actor, or the simulation has ended.

        That makes the run unrepeatable. So a first actor for which nobody waits may block as long as it likes.
        """
        first, turns, stall = self.first, -1, Stall()
        while not self.timeline.has_ended:
            real.sleep(4 * LOOK_EVERY_S)
            is_missed = self._waits or self._is_first_watched or self.has_guests()
            if self._holder is not first or turns != self._turns or not is_missed:
                turns, stall = self._turns, Stall()
            elif first.thread_id not in sys._current_frames():
                if self._take_turn_from(first, None):
                    first.is_away = False
                    break
            elif (frame := stall.found(first.thread_id, first.native_id)) and self._take_turn_from(first, frame):
                break


def _open(lock: real.LockType) -> None:
    if lock.locked():
        lock.release()


def joined(*, also_tools: bool = False) -> Turns | None:
    """Return the simulation if the caller of a stand-in is to follow it."""
    turns = Turns.current
    if turns is None or (actor := turns.actor()) is None or actor.is_guest:
        return None
    return turns if also_tools or not callers.is_tool(callers.caller()) else None


def _forget() -> None:
    Turns.current = None


os.register_at_fork(after_in_child=_forget)
