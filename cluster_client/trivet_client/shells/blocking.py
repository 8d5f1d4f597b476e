"""The shell for threads. It has a thread of its own only for a job that no caller waits for.

One lock guards the machine. One of the waiting callers, the poller, waits for the sockets without the lock, and serves
all jobs. The others are parked. When the poller's job is done, it wakes a parked caller to take its place.

A signal handler or a finalizer can run at any point of a caller, and use the client:

- If the caller was waiting, the new call is like that of another thread. The poller may be stuck in the handler, so
  another caller replaces a poller that has missed its tick.
- If the caller held the lock, the machine is half changed. The runtime then gives the new call another shell, and
  apply_soon() defers its function.
"""

import _thread
import asyncio
import threading
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeAlias

from trivet_client.core.machine import Job
from trivet_client.errors import ClusterUnavailable
from trivet_client.events import Event
from trivet_client.shells.polling import READABLE, WRITABLE, new_poll
from trivet_client.shells.shell import Channel, MachineMaker, Shell, T, Ts
from trivet_wire.process import portable

# A poller that has been replaced notices that after this time at the latest.
_LONGEST_POLL_S: Final = 1.0
# Parked callers look at the poller this often. One that finds its tick overdue twice replaces it.
_LOOK_EVERY_S: Final = 0.2
# In a long wait only this many keep looking, or hundreds of threads would load a core. One may be stuck in a handler.
_WATCHDOGS: Final = 2
_LONGEST_PARKING_S: Final = 60.0

# What a caller does next: poll for so many milliseconds, or acquire a lock. None means that its job is done.
_Wait: TypeAlias = "tuple[Callable[[float], list[tuple[int, int]]], float] | threading.Lock | None"


class BlockingShell(Shell):
    def __init__(self, make_machine: MachineMaker) -> None:
        self._new_lock()
        self._poller: Job | None = None
        self._polling_thread = 0
        self._parked: dict[Job, threading.Lock] = {}
        # The parked jobs that have found the present poller late once.
        self._doubters: set[Job] = set()
        self._watchdogs: set[Job] = set()
        self._posted: deque[Callable[[], object]] = deque()
        self._events: list[Event] = []
        self._watched: dict[int, Channel] = {}
        # A byte on this pair of sockets interrupts the poller.
        self._alarm, self._alarm_sender = portable.alarm_pair()
        self._alarm.setblocking(False)
        self._alarm_sender.setblocking(False)
        self._replace_poll()
        super().__init__(make_machine)

    def run(self, job: Job) -> None:
        """Start the job and wait for its end."""
        try:
            wait = self.apply(self._begin, job)
            while wait is not None:
                if isinstance(wait, tuple):
                    wait = self.apply(self._serve, job, wait[0](wait[1]))
                else:
                    if len(self._watchdogs) < _WATCHDOGS or job in self._watchdogs:
                        wait.acquire(timeout=_LOOK_EVERY_S)
                    else:
                        portable.acquire(wait, _LONGEST_PARKING_S)
                    wait = self.apply(self._unpark, job)
        except BaseException:
            self.apply_soon(self._cancel, job)
            raise

    def apply(self, function: Callable[[*Ts], T], *arguments: *Ts) -> T:
        if self.is_entered():
            raise RuntimeError("a signal handler or finalizer cannot wait for an object that it has interrupted")
        with self._lock:
            try:
                if self._is_damaged:
                    self._recover()
                result = function(*arguments)
                while self._posted and not self.is_closed:
                    self._posted.popleft()()
                if self._unflushed:
                    self._flush()
            except BaseException:
                self._is_damaged = True
                self._recover()
                raise
            if not self._events:
                return result
            events, self._events = self._events, []
        # Hooks and log handlers may use the client, so they run without the lock.
        for event in events:
            super().report(event)
        return result

    def serve_ready(self) -> None:
        """Serve the sockets that are ready and a tick that is due, unless a poller does that."""
        if self._poller is None and not self.is_closed:
            self._handle(self._poll.poll(0))

    def abandon(self) -> None:
        super().abandon()
        # A thread that the child process lacks may have held the lock.
        self._new_lock()
        self._alarm_sender.close()
        self._alarm.close()

    def report(self, event: Event) -> None:
        self._events.append(event)

    def wake(self, waiter: Job) -> None:
        gate = self._parked.pop(waiter, None)
        if gate is not None:
            gate.release()
        elif waiter is self._poller:
            self._sound_alarm()

    def run_in_background(self, job: Job) -> None:
        try:
            _thread.start_new_thread(self._run_unless_closed, (job,))
        except RuntimeError:
            # No thread starts while the interpreter exits. Then the next callers serve the job.
            super().run_in_background(job)

    def post(self, function: Callable[[], object]) -> bool:
        self._posted.append(function)
        self._sound_alarm()
        return not self.is_closed

    def start_task(self, function: Callable[[], Awaitable[None]]) -> Callable[[], object]:
        async def run() -> None:
            await function()

        self.start_thread(lambda: asyncio.run(run()))
        return lambda: None

    def _new_lock(self) -> None:
        self._lock = threading.RLock()
        # A flag of our own could not change in the same step as the lock. threading.Condition uses this method too.
        self.is_entered = self._lock._is_owned  # type: ignore[attr-defined, method-assign]

    def _run_unless_closed(self, job: Job) -> None:
        with suppress(ClusterUnavailable):
            self.run(job)

    def _close(self) -> None:
        super()._close()
        self._posted.clear()
        self._alarm_sender.close()
        # A poller must first see the alarm.
        if self._poller is None:
            self._alarm.close()

    def _reset_sockets(self) -> None:
        self._watched.clear()
        super()._reset_sockets()
        if not self.is_closed:
            self._replace_poll()
        self._interrupt_poller()

    def _replace_poll(self) -> None:
        """A thread can still be inside the old object, which allows only one at a time."""
        poll = new_poll()
        poll.register(self._alarm.fileno(), READABLE)
        for fd, channel in self._watched.items():
            poll.register(fd, READABLE | WRITABLE if channel.unsent else READABLE)
        self._poll = poll

    def _begin(self, job: Job) -> _Wait:
        if self.now() >= self._tick_at:
            # Perhaps nobody has served the sockets since the last call.
            self.serve_ready()
        self._start(job, False)
        return self._next_wait(job)

    def _serve(self, job: Job, ready: list[tuple[int, int]]) -> _Wait:
        if self._poller is job:
            self._poller = None
            self._handle(ready)
            if self.is_closed:
                self._alarm.close()
        return self._next_wait(job)

    def _unpark(self, job: Job) -> _Wait:
        has_timed_out = self._parked.pop(job, None) is not None
        if has_timed_out and len(self._watchdogs) < _WATCHDOGS:
            self._watchdogs.add(job)
        if has_timed_out and self._poller is not None and self.now() > self._tick_at:
            if job in self._doubters:
                self._replace_poller()
            self._doubters.add(job)
        return self._next_wait(job)

    def _replace_poller(self) -> None:
        self._replace_poll()
        self._poller = None

    def _next_wait(self, job: Job) -> _Wait:
        if self._unflushed:
            self._flush()
        if job.is_done or self._events:
            self._hand_over(job)
            # An open lock lets the caller report the events and come back.
            return None if job.is_done else threading.Lock()
        job.waiter = job
        thread = threading.get_ident()
        if self._poller is not None and self._polling_thread == thread:
            self._replace_poller()
        if self._poller is None:
            self._doubters.clear()
            if job in self._watchdogs:
                self._replace_watchdog(job)
            self._poller, self._polling_thread = job, thread
            return self._poll.poll, 1000 * max(0.0, min(self._tick_at - self.now(), _LONGEST_POLL_S))
        gate = self._parked[job] = threading.Lock()
        gate.acquire()
        return gate

    def _cancel(self, job: Job) -> None:
        if self._poller is job:
            self._poller = None
        self._parked.pop(job, None)
        if self.machine.has(job):
            job.cancel()
        self._hand_over(job)

    def _replace_watchdog(self, job: Job) -> None:
        successor = next((each for each in self._parked if each not in self._watchdogs), None)
        if successor is not None:
            self._watchdogs.add(successor)
            self.wake(successor)
        self._watchdogs.remove(job)

    def _hand_over(self, job: Job) -> None:
        if job in self._watchdogs:
            self._replace_watchdog(job)
        if self._parked and self._poller is None:
            self._parked.popitem()[1].release()

    def _handle(self, ready: list[tuple[int, int]]) -> None:
        for fd, events in ready:
            channel = self._watched.get(fd)
            if channel is None:
                if not self.is_closed:
                    with suppress(BlockingIOError):
                        self._alarm.recv(4096)
                continue
            if events & WRITABLE:
                self._poll.register(fd, READABLE)
                self._resume_writing(channel)
            if events != WRITABLE:
                self._read(channel)
        while self._posted and not self.is_closed:
            self._posted.popleft()()
        if self.now() >= self._tick_at:
            self._tick()

    def _interrupt_poller(self) -> None:
        if self._poller is not None:
            self._sound_alarm()

    def _sound_alarm(self) -> None:
        try:
            self._alarm_sender.send(b"!")
        except OSError as error:
            if error.errno is None:
                raise

    def _watch(self, channel: Channel) -> None:
        self._watched[channel.fd] = channel
        self._poll.register(channel.fd, READABLE)
        self._interrupt_poller()

    def _watch_writable(self, channel: Channel) -> None:
        self._poll.register(channel.fd, READABLE | WRITABLE)
        self._interrupt_poller()

    def _unwatch(self, channel: Channel) -> None:
        if self._watched.pop(channel.fd, None) is not None:
            self._poll.unregister(channel.fd)
            # The socket stays open as long as a thread polls it.
            self._interrupt_poller()

    def _schedule_flush(self) -> None:
        """apply() flushes before it releases the lock."""

    def _set_timer(self, delay_s: float) -> None:
        self._interrupt_poller()
