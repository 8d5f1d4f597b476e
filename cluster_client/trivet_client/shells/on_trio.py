"""The shell for trio.

Its tasks are system tasks. In a nursery of the caller they would end with the caller's cancel scope, and a shielded
clean-up, such as the release of a lock, could not reach the server.
"""

import math
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio
from trio import lowlevel

from trivet_client.core.machine import Job
from trivet_client.shells.shell import AsyncShell, Channel, MachineMaker, Ts


class TrioShell(AsyncShell):
    def __init__(self, make_machine: MachineMaker) -> None:
        self._token = lowlevel.current_trio_token()
        self._timer = trio.CancelScope()
        self._callers = 0
        super().__init__(make_machine)

    def is_current(self) -> bool:
        try:
            return lowlevel.current_trio_token() is self._token and not self.is_closed
        except RuntimeError:
            return False

    @lowlevel.enable_ki_protection
    async def run(self, job: Job) -> None:
        await lowlevel.checkpoint_if_cancelled()
        self.apply(self._start, job, not self._callers)
        if job.is_done:
            await lowlevel.cancel_shielded_checkpoint()
            return

        def abort(_raise_cancel: object) -> lowlevel.Abort:
            job.waiter = None
            return lowlevel.Abort.SUCCEEDED

        job.waiter = lowlevel.current_task()
        self._callers += 1
        try:
            await lowlevel.wait_task_rescheduled(abort)
        finally:
            self._callers -= 1
            if not job.is_done and not self.is_closed:
                self.apply_soon(job.cancel)

    def wake(self, waiter: lowlevel.Task) -> None:
        lowlevel.reschedule(waiter)

    def post(self, function: Callable[[], object]) -> bool:
        try:
            self._token.run_sync_soon(self.apply, function)
        except trio.RunFinishedError:
            return False
        return True

    def start_task(self, function: Callable[[], Awaitable[None]]) -> Callable[[], object]:
        scope = trio.CancelScope()

        async def run() -> None:
            with scope:
                await function()

        self._spawn(run)
        return scope.cancel

    def _spawn(self, function: Callable[[*Ts], Awaitable[None]], *arguments: *Ts) -> None:
        # No task starts while trio.run() ends.
        with suppress(RuntimeError):
            lowlevel.spawn_system_task(function, *arguments)

    def _watch(self, channel: Channel) -> None:
        self._spawn(self._keep_reading, channel)

    async def _keep_reading(self, channel: Channel) -> None:
        with suppress(trio.ClosedResourceError):
            while not channel.link.is_closed:
                await lowlevel.wait_readable(channel.fd)
                self.apply(self._read, channel)

    def _watch_writable(self, channel: Channel) -> None:
        self._spawn(self._write_later, channel)

    async def _write_later(self, channel: Channel) -> None:
        with suppress(trio.ClosedResourceError):
            if not channel.link.is_closed:
                await lowlevel.wait_writable(channel.fd)
                self.apply(self._resume_writing, channel)

    def _unwatch(self, channel: Channel) -> None:
        lowlevel.notify_closing(channel.fd)

    def _schedule_flush(self) -> None:
        self._spawn(self._flush_later)

    async def _flush_later(self) -> None:
        self.apply(self._flush)

    def _set_timer(self, delay_s: float) -> None:
        self._timer.cancel()
        if delay_s < math.inf:
            self._timer = trio.CancelScope()
            self._spawn(self._tick_later, self._timer, delay_s)

    async def _tick_later(self, scope: trio.CancelScope, delay_s: float) -> None:
        with scope:
            await trio.sleep(delay_s)
            self.apply(self._tick)
