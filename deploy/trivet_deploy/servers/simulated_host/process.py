"""The Host of one simulated process, from its start to its end."""

import contextlib
import math
import socket
import ssl
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterator, Sequence
from random import Random
from typing import BinaryIO, Final, NoReturn, Protocol, TypeVar, cast

from greenlet import greenlet

from trivet_deploy.servers.simulated_host.clock import MachineClock
from trivet_deploy.servers.simulated_host.disk import SimulatedDisk, Storage
from trivet_deploy.servers.simulated_host.jobs import SimulatedJob
from trivet_deploy.servers.simulated_host.scheduler import Timer
from trivet_deploy.servers.simulated_host.sockets import Flag, Interface, Poller, Socket
from trivet_deploy.servers.simulated_host.tasks import CancelScope, Event, Killed, Nursery, Task, Tasks
from trivet_wire.host.host import DiskThread, Host, Waitable
from trivet_wire.host.jobs import Program
from trivet_wire.host.sockets import BROKEN, READABLE, WRITABLE, ListenError
from trivet_wire.units import MS_PER_S, US_PER_MS, US_PER_S

T = TypeVar("T")

# Every wait takes some time, so that a loop which waits for the clock ends.
_SHORTEST_WAIT_US: Final = 20
# A process that reads the exact clock so often without a wait has worked for a millisecond.
_READINGS_PER_MS: Final = 200
_MEANWHILE_S: Final = 0.05
# A job, a load or an fsync that takes longer is a slow step.
_SLOW_MS: Final = 250
# A node loads an append-only file for less than this time before it lets its other tasks run.
_PART_OF_LOAD_S: Final = 0.06


class Owner(Protocol):
    """The machine of a process."""

    interface: Interface
    storage: Storage
    clock: MachineClock
    boot_id: str
    job_piece_ms: float
    job_s: tuple[float, float]
    load_ms: float

    def logged(self, level: str, message: str) -> None: ...

    def failed(self, message: str, error: BaseException | None) -> None:
        """The process has shown a fault of its program."""

    def crashed(self, error: BaseException) -> None:
        """An exception has ended the process."""

    def reached(self, step: str) -> None: ...

    def entered(self) -> None:
        """The process runs from now on, in place of another."""

    def job_entered(self) -> None:
        """A child of the process runs from now on."""

    def rested(self) -> None:
        """All tasks of the process wait."""

    def working_ms(self) -> float:
        """Return how much time passes before the process has read the time of day."""

    def load_started_ms(self) -> int | None:
        """Return when the process has begun the load of data that is under way; None if there is none."""

    def exited(self, status: int) -> None: ...


class SimulatedHost(Host):
    def __init__(self, owner: Owner, pid: int, random: Random) -> None:
        super().__init__(SimulatedDisk(owner.storage, pid, self._spend_on_disk), pid)
        self.is_paused = False
        # Whether a slow fsync blocks the whole process. To the others, that looks like a pause.
        self.is_stalled = False
        # When the last slow step ends that has begun, and when the disk has done the fsyncs that wait for it.
        self.slow_until_us = self.syncs_until_us = 0
        self._owner = owner
        self._random = random
        self._clock = owner.clock
        self._scheduler = owner.interface.network.scheduler
        self._tasks = Tasks(self._request_turn, self._call_later, self.monotonic_s, self._task_ended)
        # From the request of a turn until its end, which a block can delay.
        self._has_turn = False
        self._is_executing = False
        self._blocked: greenlet | None = None
        self._readings = 0
        self._works_beside = False
        # The number of slow fsyncs in the latest work of a thread or a child process.
        self._syncs_beside = 0
        # The start of the last load that has taken its time.
        self._slowed_load_ms: int | None = None

    # What the machine does with the process.

    @property
    def is_alive(self) -> bool:
        return not self._tasks.is_killed

    @property
    def is_blocked(self) -> bool:
        """Whether the process is in the middle of some work, so that its state may be incomplete."""
        return self._blocked is not None or self._is_executing

    def start_task(self, coroutine: Awaitable[object]) -> None:
        """If the task returns a number, the process exits with this status."""
        self._tasks.start(coroutine)

    def resume(self) -> None:
        self.is_paused = False
        self.wake()
        self._request_turn()

    def kill(self) -> None:
        self._tasks.is_killed = True
        self._owner.storage.claims.pop(self.disk, None)
        self.resume()

    def wake(self) -> None:
        """Let a blocked process check whether it can go on."""
        stack, self._blocked = self._blocked, None
        if stack is not None:
            self._scheduler.resume(stack)

    def _request_turn(self) -> None:
        if not self._has_turn and not self.is_paused:
            self._has_turn = True
            self._scheduler.call_soon(self._take_turn)

    def _take_turn(self) -> None:
        tasks = self._tasks
        self._enter()
        while tasks.awake and not self.is_paused and not tasks.is_killed:
            self._readings = 0
            tasks.step()
        if tasks.is_killed:
            tasks.close()
        self._is_executing = self._has_turn = False
        if not tasks.is_killed:
            self._owner.rested()

    def _enter(self) -> None:
        self._is_executing = True
        self._owner.entered()

    def _task_ended(self, outcome: object) -> None:
        if not self.is_alive:
            return
        if isinstance(outcome, SystemExit) and isinstance(outcome.code, int):
            self._owner.exited(outcome.code)
        elif isinstance(outcome, BaseException):
            self._owner.crashed(outcome)
        elif isinstance(outcome, int):
            self._owner.exited(outcome)

    def _call_later(self, seconds: float, action: Callable[[], object]) -> Timer:
        """The machine's clock measures this time."""
        timer = self._call_after_work(seconds / self._clock.rate, action)
        timer.clock = self._clock if seconds > 0 else None
        return timer

    def _call_after_work(self, seconds: float, action: Callable[[], object]) -> Timer:
        """The work of the processor or the disk takes this time, whatever the clock shows."""
        delay_us = math.ceil(seconds * US_PER_S) if seconds > 0 else 0
        return self._scheduler.call_later(delay_us + _SHORTEST_WAIT_US, action)

    def _block_until(self, condition: Callable[[], object]) -> None:
        """Block until a condition holds and the process is not paused. Raises Killed."""
        while self.is_alive and (self.is_paused or not condition()):
            self._is_executing = False
            self._scheduler.suspend(lambda stack: setattr(self, "_blocked", stack))
            self._enter()
        if not self.is_alive:
            raise Killed

    def _spend_on_disk(self, duration_ms: float) -> None:
        if not self.is_alive:
            raise Killed
        if duration_ms and self._works_beside:
            self._syncs_beside += 1
        elif duration_ms:
            self.is_stalled = duration_ms > _SLOW_MS
            self.block(self._wait_for_sync_s(duration_ms))
            self.is_stalled = False

    def _wait_for_sync_s(self, sync_ms: float) -> float:
        """Return the time until an fsync has ended that begins now. The disk does one at a time."""
        now_us = self._scheduler.now_us
        self.syncs_until_us = max(self.syncs_until_us, now_us) + int(sync_ms * US_PER_MS)
        return self._begin_step((self.syncs_until_us - now_us) / US_PER_S)

    def _begin_step(self, time_s: float) -> float:
        """Note a step that takes this time, and return the time."""
        if time_s * MS_PER_S > _SLOW_MS:
            self.slow_until_us = max(self.slow_until_us, self._scheduler.now_us + int(time_s * US_PER_S))
        return time_s

    @contextlib.contextmanager
    def _beside(self) -> Iterator[None]:
        """A thread or a child process works on the disk. The time for that has passed already."""
        self._works_beside, self._syncs_beside = True, 0
        try:
            yield
        finally:
            self._works_beside = False

    # The process.

    def log(self, level: str, message: str) -> None:
        if self.is_alive:
            self._owner.logged(level, message)

    def log_exception(self, message: str) -> None:
        if self.is_alive:
            self._owner.logged("warning", f"{message}\n{traceback.format_exc()}")
            self._owner.failed(message, sys.exception())

    def random_bytes(self, count: int) -> bytes:
        return self._random.randbytes(count)

    def boot_id(self) -> str:
        return self._owner.boot_id

    def exit_now(self, status: int) -> NoReturn:
        self._task_ended(status)
        raise Killed

    def reach(self, step: str) -> None:
        if self.is_alive:
            self._owner.reached(step)
        self._block_until(lambda: True)

    def start_job(self, program: Program, arguments: list[str], output: BinaryIO | None) -> SimulatedJob:
        def work(data: BinaryIO, result: BinaryIO) -> None:
            self._owner.job_entered()
            with self._beside():
                program(self.disk, arguments, data, result)

        time_s = self._random.uniform(*self._owner.job_s) + self._owner.storage.sync_ms / MS_PER_S
        job = SimulatedJob(self._tasks, self.pid, work, output, self._begin_step(time_s))
        job.piece_s = self._owner.job_piece_ms / MS_PER_S
        return job

    # Time.

    def unix_us(self) -> int:
        if self._is_executing and (working_ms := self._owner.working_ms()):
            self.block(working_ms / MS_PER_S)
        return self._clock.unix_us()

    def monotonic_ms(self) -> int:
        return self._clock.monotonic_us() // US_PER_MS

    def monotonic_s(self) -> float:
        self._readings += 1
        if self._readings % _READINGS_PER_MS == 0 and self._is_executing:
            self.block(1 / MS_PER_S)
        if self._owner.load_ms and self._has_new_load():
            # Otherwise a short file would be loaded in one part, and the task would never call sleep().
            self.block(_PART_OF_LOAD_S)
        return self._clock.monotonic_us() / US_PER_S

    def block(self, seconds: float) -> None:
        timer = self._call_after_work(seconds, self.wake)
        self._block_until(lambda: timer.action is None)

    # Tasks.

    async def sleep(self, seconds: float) -> None:
        if self._owner.load_ms and self._has_new_load():
            # No other task has run since the start of the load, so this is the one that loads.
            self._slowed_load_ms = self._owner.load_started_ms()
            seconds += self._begin_step(self._owner.load_ms / MS_PER_S)
        await self._tasks.sleep(seconds)

    def _has_new_load(self) -> bool:
        return self._is_executing and self._owner.load_started_ms() not in (None, self._slowed_load_ms)

    def event(self) -> Event:
        return Event(self._tasks)

    def cancel_scope(self, seconds: float = math.inf) -> CancelScope:
        return CancelScope(self._tasks, seconds)

    def open_nursery(self) -> Nursery:
        return Nursery(self._tasks)

    async def wait_for_disk(self, work: Callable[[], T]) -> T:
        await self._tasks.sleep(self._disk_work_s(), is_shielded=True)
        with self._beside():
            return work()

    def open_disk_thread(self) -> DiskThread:
        return _DiskThread(self, self._owner.interface)

    def _disk_work_s(self) -> float:
        return self._wait_for_sync_s(self._owner.storage.sync_ms) + self._random.random() / MS_PER_S

    # Sockets.

    def lacks_address(self, address: str) -> bool:
        return address != self._owner.interface.address

    def listen(self, addresses: Sequence[str], port: int, backlog: int) -> list[socket.socket]:
        """The machine has one address, so `addresses` do not matter."""
        return [cast(socket.socket, self._owner.interface.listen(port))] if port else []

    def listen_on_path(self, name: str, permissions: int, backlog: int) -> socket.socket:
        raise ListenError(f"unix:{name}: a simulated machine has no unix sockets")

    @contextlib.contextmanager
    def _connecting(self, name: str, port: int, tls: ssl.SSLContext | None) -> Iterator[socket.socket]:
        if not self.is_alive:
            raise Killed
        if tls is not None:
            raise OSError("a simulated machine has no TLS")
        sock = self._owner.interface.connect((name, port))
        try:
            yield cast(socket.socket, sock)
            sock.check_connected()
        except BaseException:
            sock.close()
            raise

    async def connect(self, name: str, port: int, tls: ssl.SSLContext | None, source: str = "") -> socket.socket:
        with self._connecting(name, port, tls) as sock:
            await self.wait_writable(sock)
        return sock

    def connect_blocking(
        self, name: str, port: int, tls: ssl.SSLContext | None, timeout_s: float, meanwhile: Callable[[], None]
    ) -> socket.socket:
        with self._connecting(name, port, tls) as sock:
            self.block_until_ready(sock, WRITABLE, timeout_s, meanwhile)
        return sock

    def block_until_ready(
        self, sock: socket.socket, events: int, timeout_s: float, meanwhile: Callable[[], None]
    ) -> None:
        watched = cast(Socket, sock)
        end_s = self.monotonic_s() + timeout_s
        watched.waiters.append(self)
        try:
            while not self._block_briefly(lambda: watched.events() & (events | BROKEN)):
                meanwhile()
                if self.monotonic_s() >= end_s:
                    raise TimeoutError
        finally:
            watched.waiters.remove(self)

    def _block_briefly(self, condition: Callable[[], int]) -> int:
        timer = self._call_later(_MEANWHILE_S, self.wake)
        self._block_until(lambda: condition() or timer.action is None)
        timer.cancel()
        return condition()

    def open_poller(self) -> Poller:
        return Poller(self._owner.interface)

    async def wait_readable(self, source: Waitable) -> None:
        await self._wait_for_events(cast("Socket | Poller", source), READABLE)

    async def wait_writable(self, sock: socket.socket) -> None:
        await self._wait_for_events(cast(Socket, sock), WRITABLE)

    def _wait_for_events(self, source: Socket | Poller, events: int) -> Awaitable[None]:
        return self._tasks.wait_for(lambda: source.events() & events, cast("list[Task]", source.waiters))


class _DiskThread(Flag):
    """Like the kernel, it goes on while the process is blocked or paused."""

    def __init__(self, host: SimulatedHost, interface: Interface) -> None:
        super().__init__(interface)
        self._host = host
        self._error: OSError | None = None

    def start(self, work: Callable[[], object]) -> None:
        self._host._call_after_work(self._host._disk_work_s(), lambda: self._end(work))

    def finish(self) -> None:
        host = self._host
        host.is_stalled = not self.is_set and host.slow_until_us > host._scheduler.now_us
        host._block_until(lambda: self.is_set)
        self.is_set = host.is_stalled = False
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _end(self, work: Callable[[], object]) -> None:
        if not self._host.is_alive:
            return
        try:
            with self._host._beside():
                work()
        except OSError as error:
            self._error = error
        # The time of the first fsync has passed already.
        if further_ms := max(0, self._host._syncs_beside - 1) * self._host._owner.storage.sync_ms:
            self._host._call_after_work(self._host._wait_for_sync_s(further_ms), self._report)
        else:
            self._report()

    def _report(self) -> None:
        self.is_set = True
        self.changed()
        self._host.wake()
