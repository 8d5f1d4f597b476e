"""A simulated job. It does all its work at one moment, some time after the end of its input.

A long job that writes to its pipe does the work early instead, and lets the output trickle until its end. Otherwise a
second replica could always share the snapshot of the first, and would never have to wait for it.
"""

import io
from collections.abc import Callable
from typing import BinaryIO, Final

from trivet_deploy.servers.simulated_host.tasks import Cancelled, Event, Tasks
from trivet_wire.host.jobs import JobFailed

# A simulated machine has Linux, also on Windows.
_SIGKILL: Final = 9
# The time between two parts of the output of a long job.
_TRICKLE_S: Final = 0.5


class SimulatedJob:
    """`work` takes the input and the output. Each piece of the input takes `piece_s`."""

    def __init__(
        self, tasks: Tasks, pid: int, work: Callable[[BinaryIO, BinaryIO], None], output: BinaryIO | None, time_s: float
    ) -> None:
        self.pid = pid
        self.piece_s = 0.0
        self._tasks = tasks
        self._work = work
        self._time_s = time_s
        self._input = io.BytesIO()
        self._pipe = io.BytesIO()
        self._output = output or self._pipe
        self._failure: JobFailed | None = None
        self._ended = Event(tasks)
        self._has_output = Event(tasks)
        # How many parts of the output come before the end.
        self._parts = 0 if output else int(time_s / _TRICKLE_S)

    @property
    def has_ended(self) -> bool:
        return self._ended.is_set()

    async def send(self, data: bytes) -> None:
        if self.piece_s:
            await self._tasks.sleep(self.piece_s)
        if self._ended.is_set():
            raise BrokenPipeError
        self._input.write(data)

    def close_input(self) -> None:
        self._tasks.call_later(self._time_s - self._parts * _TRICKLE_S, self._run)

    def _run(self) -> None:
        if self._ended.is_set() or self._tasks.is_killed:
            return
        self._input.seek(0)
        try:
            self._work(self._input, self._output)
        except (OSError, EOFError) as error:
            self._failure = self._failure or JobFailed(getattr(error, "strerror", None) or "exit status 1")
        self._pipe.seek(0)
        self._has_output.set()
        if self._parts:
            self._tasks.call_later(self._parts * _TRICKLE_S, self._ended.set)
        else:
            self._ended.set()

    async def receive(self) -> bytes:
        await self._has_output.wait()
        if self._parts and not self._ended.is_set():
            if self._pipe.tell():
                await self._tasks.sleep(_TRICKLE_S)
            part = self._pipe.read((len(self._pipe.getbuffer()) - self._pipe.tell()) // (self._parts + 1) or 1)
            self._parts -= 1
            if part:
                return part
        await self._ended.wait()
        return self._pipe.read(io.DEFAULT_BUFFER_SIZE)

    def close_output(self) -> None:
        pass

    async def wait(self) -> None:
        try:
            await self._ended.wait()
        except Cancelled:
            self.kill()
            raise
        if self._failure is not None:
            raise self._failure

    def kill(self) -> None:
        if not self._ended.is_set():
            self._failure = JobFailed(f"terminated by signal {_SIGKILL}", _SIGKILL)
            self._has_output.set()
            self._ended.set()

    def memory_bytes(self) -> int:
        return 0
