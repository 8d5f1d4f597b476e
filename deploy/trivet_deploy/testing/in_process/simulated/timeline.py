"""Lets virtual time pass while all of the application waits: as fast as it can, at its real pace, or in a skip."""

import heapq
import itertools
import math
from collections import deque
from collections.abc import Callable
from typing import Final

from greenlet import greenlet

from trivet_deploy.servers.simulated_host.machine import World
from trivet_deploy.testing.in_process.clients import ClientSockets
from trivet_deploy.testing.in_process.runner import RUNNING
from trivet_deploy.testing.in_process.simulated import real
from trivet_deploy.testing.in_process.simulated.quiet import MARGIN_US, Quiet, SkippingScheduler
from trivet_wire.units import US_PER_S

# The world runs in steps. They begin short, because a large request may be waiting for room, and then grow.
_SHORTEST_STEP_US: Final = 1000
_LONGEST_STEP_US: Final = 100_000
REAL_STEP_S: Final = 0.001
# The servers answer a request within this time.
_ANSWER_US: Final = 5000
# After so long with nothing but heartbeats, these will lead to nothing else.
_HEARTBEATS_US: Final = 2_000_000
# If faults never stop, the servers never settle. Then a wait without a timeout is endless after this time.
_SILENCE_US: Final = 60_000_000
# If the servers have been settled for so long, even the short sleeps of a client that polls are skipped.
_HURRY_AFTER_US: Final = 5_000_000

# Its moment, a number that keeps the order, and its function.
Appointment = tuple[int, int, Callable[[], object]]


class ThreadBoundScheduler(SkippingScheduler):
    """A suspended call can go on only on its own thread. If another one runs the world, the call is `stranded`."""

    def __init__(self) -> None:
        super().__init__()
        self.stranded: list[tuple[int, greenlet]] = []
        self._threads: dict[greenlet, int] = {}

    def suspend(self, keep: Callable[[greenlet], object]) -> None:
        def remember(stack: greenlet) -> None:
            self._threads[stack] = real.get_ident()
            keep(stack)

        super().suspend(remember)

    def resume(self, stack: greenlet) -> None:
        def hand_over() -> None:
            if self._threads[stack] == real.get_ident():
                del self._threads[stack]
                self._resumed = stack
            else:
                self.stranded.append((self._threads[stack], stack))

        self.call_soon(hand_over)


class Timeline:
    """Any thread may append to `submitted`: functions that are to run inside the world."""

    def __init__(self, world: World, scheduler: ThreadBoundScheduler, clients: ClientSockets) -> None:
        self.scheduler = scheduler
        self.quiet = Quiet(world, clients.loopback)
        self.submitted: deque[Callable[[], object]] = deque()
        self.has_ended = False
        # How many requests of groups wait for a reply. Each has a timeout, so it is work that is left.
        self.open_requests = 0
        self._clients = clients
        self._appointments: list[Appointment] = []
        self._numbers = itertools.count()
        self._active_at_us = 0
        # Without the skipped time.
        self._awake_at_us = 0
        # Until then, a reply that no request has just caused may be on its way to the application.
        self._stirred_until_us = 0
        self._real_us = 0
        self._hurried_us = 0

    @property
    def awake_us(self) -> int:
        """The virtual time without the skips. Those of short sleeps count, so that polls reach the time limit."""
        return self.scheduler.now_us - self.scheduler.skipped_us + self._hurried_us

    def appoint(self, delay_us: int, action: Callable[[], object]) -> Appointment:
        """Call a function inside the world after a delay. Unlike the servers' timers, it is not moved by a skip."""
        appointment = self.scheduler.now_us + delay_us, next(self._numbers), action
        heapq.heappush(self._appointments, appointment)
        self.scheduler.stop()
        return appointment

    def cancel(self, appointment: Appointment) -> None:
        if appointment in self._appointments:
            self._appointments.remove(appointment)
            heapq.heapify(self._appointments)

    def interrupt(self) -> None:
        """From inside the world: a wait of the application may have ended."""
        self._active_at_us = self.scheduler.now_us
        self.scheduler.stop()

    def note_turn(self) -> None:
        """The application has done something."""
        self._awake_at_us = self.awake_us

    def pass_moment(self) -> None:
        """Let a little time pass, although the application could go on."""
        self._run(_SHORTEST_STEP_US)

    def may_be_answered(self, since_us: int) -> bool:
        """Return whether a wait that began at `since_us` can be one for a reply. If so, the next step is short."""
        return self.scheduler.now_us - min(since_us, self._active_at_us) < _ANSWER_US

    def take_input(self) -> None:
        """Let the world take what the application has sent, and do all that is due."""
        scheduler, appointments = self.scheduler, self._appointments
        with RUNNING:
            if self.has_ended:
                return
            calls: list[Callable[[], object]] = [*self._clients.ready(0)]
            while self.submitted:
                calls.append(self.submitted.popleft())
            while appointments and appointments[0][0] <= scheduler.now_us:
                calls.append(heapq.heappop(appointments)[2])
                self.note_turn()
            for call in calls:
                scheduler.call_soon(call)
                self._active_at_us = scheduler.now_us
            while scheduler.next_us() == scheduler.now_us:
                scheduler.run(0)

    def advance(self, until_us: float, may_pass: Callable[[float], bool], *, is_open: bool) -> bool:
        """Let some time pass, at most to `until_us`. Return False if nothing will ever end a wait.

        `may_pass` gets the microseconds of each step or skip before it happens, and can block or forbid it.
        `is_open` says that no wait has a timeout, except for heartbeats.
        """
        scheduler = self.scheduler
        idle_us = scheduler.now_us - self._active_at_us
        step_us = min(max(idle_us, _SHORTEST_STEP_US), _LONGEST_STEP_US)
        next_us = self._next_us(until_us)
        silent_us = self.awake_us - self._awake_at_us if is_open else 0
        skip_us: float = 0
        hurried_us = 0
        if idle_us >= MARGIN_US or silent_us > _HEARTBEATS_US:
            due_us = self.quiet.next_us()
            is_settled, is_busy = self.quiet.is_settled(), self.quiet.is_busy() or self.open_requests
            is_calm = scheduler.now_us >= self._stirred_until_us
            if is_busy or due_us <= scheduler.now_us + step_us:
                self._stirred_until_us = scheduler.now_us + step_us + _ANSWER_US
            is_quiet = is_settled and is_calm and not is_busy
            is_silent = not self._appointments and silent_us > _SILENCE_US + self.quiet.round_trip_us()
            is_over = next_us == math.inf or (silent_us > _HEARTBEATS_US and not self._appointments)
            if due_us == math.inf and ((is_quiet and is_over) or is_silent):
                return not may_pass(math.inf)
            if is_quiet and idle_us >= MARGIN_US:
                skip_us = max(min(next_us, due_us) - MARGIN_US - scheduler.now_us, 0)
        elif idle_us >= _ANSWER_US and self.awake_us >= _HURRY_AFTER_US:
            skip_us = hurried_us = self._hurry_us(int(min(next_us - scheduler.now_us, MARGIN_US - idle_us)))
        run_us = min(step_us, next_us - scheduler.now_us - skip_us)
        if may_pass(skip_us + run_us):
            if skip_us:
                self.quiet.skip(scheduler, int(skip_us))
                self._hurried_us += hurried_us
            self._run(run_us)
        return True

    def _next_us(self, until_us: float) -> float:
        return min(until_us, self._appointments[0][0]) if self._appointments else until_us

    def _hurry_us(self, duration_us: int) -> int:
        """Return this part of the margin after a request if it can be skipped, else 0.

        It can if the servers have long had nothing to do but answer.
        """
        now_us, quiet = self.scheduler.now_us, self.quiet
        if duration_us <= 0 or self.open_requests or not quiet.is_settled(_HURRY_AFTER_US) or quiet.is_busy():
            return 0
        if quiet.next_us() <= now_us + duration_us + MARGIN_US:
            self._stirred_until_us = now_us + duration_us + MARGIN_US + _ANSWER_US
        return duration_us if now_us >= self._stirred_until_us else 0

    def follow_real_time(self, until_us: float) -> None:
        """Let a little time pass at its real pace, at most to `until_us`. Such steps differ from run to run."""
        if self._real_us <= 0:
            began_s = real.monotonic()
            real.sleep(REAL_STEP_S)
            self._real_us = min(int((real.monotonic() - began_s) * US_PER_S), _LONGEST_STEP_US)
        began_us = self.scheduler.now_us
        self._run(min(self._real_us, self._next_us(until_us) - began_us))
        self._real_us -= self.scheduler.now_us - began_us
        self.note_turn()

    def _run(self, duration_us: float) -> None:
        with RUNNING:
            if not self.has_ended:
                self.scheduler.run(max(duration_us, 0))
