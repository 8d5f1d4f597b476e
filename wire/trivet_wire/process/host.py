"""The real host: the operating system, with trio for the tasks."""

import errno
import math
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import BinaryIO, Final, NoReturn, TypeVar

import trio

from trivet_wire.host.host import DiskThread, Host, Waitable
from trivet_wire.host.jobs import Job, Program
from trivet_wire.host.sockets import Poller
from trivet_wire.host.tasks import CancelScope, Event, Nursery
from trivet_wire.process import clock, connecting, linux, listeners, log
from trivet_wire.process.child import Child
from trivet_wire.process.disk_thread import SystemDiskThread
from trivet_wire.process.files import DISK
from trivet_wire.process.poller import open_poller
from trivet_wire.units import US_PER_S

T = TypeVar("T")

_DISK_THREADS_MAX: Final = 40


class SystemHost(Host):
    """Create it in the process that serves, which is after detach(). Its tasks run in trio.run()."""

    def __init__(self) -> None:
        super().__init__(DISK, os.getpid())
        # Lookups of names use trio's default limiter, and take all of its threads while the name server is silent.
        self._disk_threads = trio.CapacityLimiter(_DISK_THREADS_MAX)

    def log(self, level: str, message: str) -> None:
        log.log(level, message)

    def log_exception(self, message: str) -> None:
        log.log_exception(message)

    def random_bytes(self, count: int) -> bytes:
        return os.urandom(count)

    def boot_id(self) -> str:
        return linux.boot_id()

    def exit_now(self, status: int) -> NoReturn:
        os._exit(status)

    def start_job(self, program: Program, arguments: list[str], output: BinaryIO | None) -> Job:
        return Child(program.__module__, arguments, output)

    def unix_us(self) -> int:
        return int(time.time() * US_PER_S)

    def monotonic_ms(self) -> int:
        return clock.monotonic_ms()

    # Compiled code calls this at each wake-up, and should not have to enter the interpreter for it.
    monotonic_s = staticmethod(time.monotonic)

    def block(self, seconds: float) -> None:
        # time.sleep() fails under libfaketime 0.9.10, with which drills move a server's clock.
        threading.Event().wait(seconds)

    async def sleep(self, seconds: float) -> None:
        await trio.sleep(seconds)

    def event(self) -> Event:
        return trio.Event()

    def cancel_scope(self, seconds: float = math.inf) -> CancelScope:
        return trio.CancelScope(relative_deadline=seconds)

    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]:
        return trio.open_nursery()

    async def wait_for_disk(self, work: Callable[[], T]) -> T:
        try:
            return await trio.to_thread.run_sync(work, limiter=self._disk_threads)
        except RuntimeError as error:
            # The system allows no further thread.
            raise OSError(errno.EAGAIN, str(error)) from error

    def open_disk_thread(self) -> DiskThread:
        return SystemDiskThread()

    def lacks_address(self, address: str) -> bool:
        return listeners.lacks_address(address)

    def listen(self, addresses: Sequence[str], port: int, backlog: int) -> list[socket.socket]:
        return listeners.open_tcp(addresses, port, backlog)

    def listen_on_path(self, name: str, permissions: int, backlog: int) -> socket.socket:
        return listeners.open_unix(name, permissions, backlog)

    async def connect(self, name: str, port: int, tls: ssl.SSLContext | None, source: str = "") -> socket.socket:
        return await connecting.connect(name, port, tls, source)

    def connect_blocking(
        self, name: str, port: int, tls: ssl.SSLContext | None, timeout_s: float, meanwhile: Callable[[], None]
    ) -> socket.socket:
        return connecting.connect_blocking((name, port), tls, connecting.Patience(timeout_s, meanwhile))

    def block_until_ready(
        self, sock: socket.socket, events: int, timeout_s: float, meanwhile: Callable[[], None]
    ) -> None:
        connecting.Patience(timeout_s, meanwhile).wait_for(sock, events)

    def open_poller(self) -> Poller:
        return open_poller()

    async def wait_readable(self, source: Waitable) -> None:
        await trio.lowlevel.wait_readable(source)

    async def yield_before_read(self, sock: socket.socket) -> None:
        if sock.fileno() < 0:
            await trio.lowlevel.checkpoint()
        else:
            # Between servers, data have seldom come yet. To find that out first would take a second turn of trio.
            await trio.lowlevel.wait_readable(sock)

    async def wait_writable(self, sock: socket.socket) -> None:
        await trio.lowlevel.wait_writable(sock)
