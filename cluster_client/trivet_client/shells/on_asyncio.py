"""The shell for asyncio. Its sockets need no task: the loop calls it when one is ready."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from types import BuiltinFunctionType
from typing import Final

from trivet_client.clock import ThreadTimer, is_simulated
from trivet_client.core.link import TICK_S
from trivet_client.core.machine import Job
from trivet_client.shells.shell import AsyncShell, Channel, MachineMaker
from trivet_client.shells.watcher import SocketWatcher

# An exception from a signal handler can end a callback before its first line. Then a second timer causes the tick.
_SPARE_TIMER_S: Final = 1.0

Handle = asyncio.TimerHandle | ThreadTimer


def call_later(loop: asyncio.AbstractEventLoop, delay_s: float, function: Callable[[], object]) -> Handle:
    """Like the method of the loop, which never calls the function while a test has frozen `time.monotonic`."""
    if isinstance(time.monotonic, BuiltinFunctionType) or is_simulated():
        return loop.call_later(delay_s, function)

    def post() -> None:
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(function)

    return ThreadTimer(delay_s, post)


class AsyncioShell(AsyncShell):
    def __init__(self, make_machine: MachineMaker) -> None:
        self._loop = asyncio.get_running_loop()
        can_watch = type(self._loop).add_reader is not asyncio.AbstractEventLoop.add_reader
        self._watcher = self._loop if can_watch else SocketWatcher(self._loop)
        self._timers: list[Handle] = []
        self._callers = 0
        super().__init__(make_machine)

    def is_current(self) -> bool:
        return asyncio._get_running_loop() is self._loop and not self.is_closed

    def has_ended(self) -> bool:
        return self.is_closed or self._loop.is_closed()

    async def run(self, job: Job) -> None:
        self._callers += 1
        try:
            self.apply(self._start, job, self._callers == 1)
            if job.is_done:
                await asyncio.sleep(0)
            else:
                job.waiter = future = self._loop.create_future()
                await future
        finally:
            self._callers -= 1
            if not job.is_done and self.machine.has(job) and not self.has_ended():
                self.apply_soon(job.cancel)

    def wake(self, waiter: "asyncio.Future[None]") -> None:
        if not waiter.done():
            waiter.set_result(None)

    def post(self, function: Callable[[], object]) -> bool:
        try:
            self._loop.call_soon_threadsafe(self.apply, function)
        except RuntimeError:
            return False
        return True

    def start_task(self, function: Callable[[], Awaitable[None]]) -> Callable[[], object]:
        async def run() -> None:
            # An eager task would otherwise run the user's code inside apply().
            await asyncio.sleep(0)
            await function()

        return self._loop.create_task(run()).cancel

    def _watch(self, channel: Channel) -> None:
        self._watcher.add_reader(channel.fd, self.apply, partial(self._read, channel))

    def _watch_writable(self, channel: Channel) -> None:
        self._watcher.add_writer(channel.fd, self.apply, self._writable, channel)

    def _writable(self, channel: Channel) -> None:
        self._watcher.remove_writer(channel.fd)
        self._resume_writing(channel)

    def _unwatch(self, channel: Channel) -> None:
        self._watcher.remove_reader(channel.fd)
        self._watcher.remove_writer(channel.fd)

    def _schedule_flush(self) -> None:
        self._loop.call_soon(self.apply, self._flush)
        self.tick_by(self.now() + TICK_S)

    def _set_timer(self, delay_s: float) -> None:
        for timer in self._timers:
            timer.cancel()
        delays_s = () if delay_s == math.inf else (delay_s, delay_s + _SPARE_TIMER_S)
        self._timers = [call_later(self._loop, each, lambda: self.apply(self._tick)) for each in delays_s]
