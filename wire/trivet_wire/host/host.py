"""The machine that a node or a sentinel runs on.

A process has one thread with many tasks. A task runs until it awaits one of the host's methods. A method that blocks
stops all tasks of the process.
"""

import contextlib
import math
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from typing import BinaryIO, NoReturn, Protocol, TypeVar

from trivet_wire.host.disk import Disk
from trivet_wire.host.jobs import Job, Program
from trivet_wire.host.sockets import Poller
from trivet_wire.host.tasks import CancelScope, Event, Nursery, TooSlowError

T = TypeVar("T")


class Waitable(Protocol):
    """A socket or a poller."""

    def fileno(self) -> int: ...


class DiskThread(Protocol):
    """Does one piece of work on the disk at a time. For a poller, it is readable from the end of it until finish().

    Unlike wait_for_disk(), it needs no turn of the scheduler, which would cost more than the fsync of a quick disk.
    """

    def fileno(self) -> int: ...

    def start(self, work: Callable[[], object]) -> None: ...

    def finish(self) -> None:
        """Block until the work has ended. Raises what the work has raised."""

    def close(self) -> None: ...


class Host(ABC):
    """`pid` is the ID of the process."""

    def __init__(self, disk: Disk, pid: int) -> None:
        self.disk = disk
        self.pid = pid

    # The process.

    @abstractmethod
    def log(self, level: str, message: str) -> None:
        """Log one line. `level` is debug, verbose, notice or warning."""

    @abstractmethod
    def log_exception(self, message: str) -> None:
        """Log `message` and the traceback of the current exception, which is a fault of Trivet."""

    @abstractmethod
    def random_bytes(self, count: int) -> bytes:
        """Return bytes that are fit for secrets."""

    @abstractmethod
    def boot_id(self) -> str:
        """Return a text that changes when the machine starts again; empty if the system has none."""

    @abstractmethod
    def exit_now(self, status: int) -> NoReturn:
        """End the process without any cleaning up."""

    def reach(self, step: str) -> None:  # noqa: B027 (only a simulation acts)
        """Report a named step of a protocol: see steps.py."""

    @abstractmethod
    def start_job(self, program: Program, arguments: list[str], output: BinaryIO | None) -> Job:
        """Run a program beside this process. Without an `output` file, Job.receive() has its output. Raises OSError."""

    # Time.

    @abstractmethod
    def unix_us(self) -> int:
        """Return the time of day in Unix microseconds."""

    @abstractmethod
    def monotonic_ms(self) -> int:
        """Return the milliseconds since the machine was booted. They include the time in which it was suspended."""

    @abstractmethod
    def monotonic_s(self) -> float:
        """Return the seconds since some moment, exactly enough to measure short work."""

    @abstractmethod
    def block(self, seconds: float) -> None: ...

    # Tasks.

    @abstractmethod
    async def sleep(self, seconds: float) -> None:
        """Let other tasks run for a time, which may be 0 or infinite."""

    @abstractmethod
    def event(self) -> Event: ...

    @abstractmethod
    def cancel_scope(self, seconds: float = math.inf) -> CancelScope:
        """Return a scope that is cancelled `seconds` after it has been entered."""

    @abstractmethod
    def open_nursery(self) -> contextlib.AbstractAsyncContextManager[Nursery]: ...

    @abstractmethod
    async def wait_for_disk(self, work: Callable[[], T]) -> T:
        """Do work that blocks on the disk while other tasks run. It may run on another thread, and is not cancelled."""

    @abstractmethod
    def open_disk_thread(self) -> DiskThread: ...

    @contextlib.contextmanager
    def fail_after(self, seconds: float) -> Iterator[None]:
        """Cancel the block after a time, and raise TooSlowError then."""
        with self.cancel_scope(seconds) as scope:
            yield
        if scope.cancelled_caught:
            raise TooSlowError

    # Sockets. None of them blocks. Those of a simulation have only the methods of socket.socket that drivers use.

    @abstractmethod
    def lacks_address(self, address: str) -> bool:
        """Return whether an IP address certainly does not belong to this machine."""

    @abstractmethod
    def listen(self, addresses: Sequence[str], port: int, backlog: int) -> list[socket.socket]:
        """Return a listening socket for each of the `bind` addresses, or none if `port` is 0. Raises ListenError."""

    @abstractmethod
    def listen_on_path(self, name: str, permissions: int, backlog: int) -> socket.socket:
        """Return a listening unix socket. With `permissions` 0 it has the usual ones. Raises ListenError."""

    @abstractmethod
    async def connect(self, name: str, port: int, tls: ssl.SSLContext | None, source: str = "") -> socket.socket:
        """Connect to a server, from the address `source` if that can reach it.

        Raises ConnectionRefusedError if no process listens there, or another OSError.
        """

    @abstractmethod
    def connect_blocking(
        self, name: str, port: int, tls: ssl.SSLContext | None, timeout_s: float, meanwhile: Callable[[], None]
    ) -> socket.socket:
        """Do the same as connect(), but block, and call `meanwhile` as block_until_ready() does."""

    @abstractmethod
    def block_until_ready(
        self, sock: socket.socket, events: int, timeout_s: float, meanwhile: Callable[[], None]
    ) -> None:
        """Block until a socket is READABLE or WRITABLE. Call `meanwhile` 20 times a second. Raises TimeoutError."""

    @abstractmethod
    def open_poller(self) -> Poller: ...

    @abstractmethod
    async def wait_readable(self, source: Waitable) -> None: ...

    async def yield_before_read(self, sock: socket.socket) -> None:
        """Let other tasks run, for a task that reads `sock` next. The host may wait until the socket is readable."""
        await self.sleep(0)

    @abstractmethod
    async def wait_writable(self, sock: socket.socket) -> None: ...
