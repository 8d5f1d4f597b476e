"""Runs servers by the real clock, on one background thread, behind real ports of 127.0.0.1."""

import contextlib
import secrets
import selectors
import socket
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import ClassVar, Final, TypeVar

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK, free_ports, release_ports
from trivet_deploy.servers.simulated_host.machine import Machine, World
from trivet_deploy.testing.environment import Environment
from trivet_deploy.testing.in_process.backend import InProcessBackend
from trivet_deploy.testing.in_process.embedded.originals import monotonic_us
from trivet_deploy.testing.in_process.embedded.process.clock import OWNER_CLOCK, RealClock, RealScheduler
from trivet_deploy.testing.in_process.embedded.process.direct import DirectConnection
from trivet_deploy.testing.in_process.embedded.process.host import EmbeddedHost
from trivet_deploy.testing.in_process.loopback import LoopbackInterface
from trivet_deploy.testing.in_process.machines import GroupMachine
from trivet_deploy.testing.in_process.runner import RUNNING, Runner
from trivet_wire.host.sockets import ListenError
from trivet_wire.process.portable import alarm_pair, raise_open_files_limit
from trivet_wire.units import US_PER_S

T = TypeVar("T")

_BACKLOG: Final = 511
_OPEN_FILES: Final = 1 << 16
# Clients leave so many descriptors to files, ports and the owner's channels.
_RESERVED_FILES: Final = 32
_TOO_MANY_CLIENTS: Final = b"-ERR max number of clients reached\r\n"
# The owner usually tells the time sooner than this, and timers can wait for so long.
_ANSWER_S: Final = 0.001


class EmbeddedRunner(Runner):
    """The thread runs while there is a group."""

    _current: ClassVar["EmbeddedRunner | None"] = None
    _joining: ClassVar = threading.Lock()

    @classmethod
    def join(cls, backend: "ThreadBackend") -> "EmbeddedRunner":
        with cls._joining:
            cls._current = cls._current or cls()
            cls._current.backends[backend] = None
            backend.belong_to(cls._current)
            return cls._current

    def __init__(self) -> None:
        self._scheduler = RealScheduler(self._wait_for_sockets)
        super().__init__(World(secrets.randbits(128), self._scheduler))
        self.world.network.latency_us = self.world.network.least_latency_us = 0
        self.backends: dict[ThreadBackend, None] = {}
        # The sockets that are ready, while the owner has not told the time yet.
        self._held: list[Callable[[], None]] | None = None
        self._listeners: dict[int, socket.socket] = {}
        self._submitted: deque[Callable[[], object]] = deque()
        self._waiting: set[threading.Event] = set()
        self._failure: BaseException | None = None
        self._has_ended = False
        self._files_max = raise_open_files_limit(_OPEN_FILES)
        self._bell, self._ringer = alarm_pair()
        self.clients.watch(self._bell, selectors.EVENT_READ, self._take_submitted)
        self._thread = threading.Thread(target=self._run, name="trivet-embedded", daemon=True)
        self._thread.start()

    def wait(self, begin: Callable[[Callable[[], None]], object]) -> None:
        self._require_thread()
        done = threading.Event()
        self._waiting.add(done)
        try:
            if not self._has_ended:
                self._submitted.append(partial(begin, done.set))
                self._ring()
                done.wait()
        finally:
            self._waiting.discard(done)
        self._require_thread()

    def peek(self, function: Callable[[], T]) -> T:
        self._require_thread()
        if not RUNNING.acquire(blocking=False):
            # A node may be waiting for requests. It stops for other work.
            return self.call(function)
        try:
            return function()
        finally:
            RUNNING.release()

    def _require_thread(self) -> None:
        if self._failure is not None:
            raise LocalServerError(f"the embedded servers have failed: {self._failure!r}") from self._failure
        if self._has_ended:
            raise LocalServerError("the embedded servers have been closed")

    def _ring(self) -> None:
        with contextlib.suppress(OSError):
            self._ringer.send(b"\0")

    def reserve_ports(self, count: int) -> list[int]:
        return sorted(free_ports(count))

    def release_ports(self, ports: list[int]) -> None:
        release_ports(ports)

    def monotonic_s(self) -> float:
        return monotonic_us() / US_PER_S

    def leave(self) -> None:
        with self._joining:
            self.backends = {backend: None for backend in self.backends if backend.has_runner}
            if self.backends:
                return
            if EmbeddedRunner._current is self:
                EmbeddedRunner._current = None
        self._has_ended = True
        self._ring()
        self._thread.join()
        self._ringer.close()

    def adopt(self, machine: Machine) -> None:
        assert isinstance(machine, GroupMachine)
        machine.clock = RealClock(self._scheduler)
        machine.host_type = partial(EmbeddedHost, self.clients)

    def port_changed(self, interface: LoopbackInterface, port: int, is_open: bool) -> None:
        if not is_open:
            listener = self._listeners.pop(port)
            self.clients.watch(listener, 0, self._take_submitted)
            listener.close()
            return
        try:
            self._listeners[port] = listener = socket.create_server((LOOPBACK, port), backlog=_BACKLOG)
        except OSError as error:
            raise ListenError(f"{LOOPBACK}:{port}: {error.strerror}", port) from error
        listener.setblocking(False)
        self.clients.watch(listener, selectors.EVENT_READ, partial(self._accept, listener, port))

    def _accept(self, listener: socket.socket, port: int) -> None:
        with contextlib.suppress(OSError):
            sock, (_, source_port) = listener.accept()
            # The system hands out the lowest free descriptor.
            if sock.fileno() >= self._files_max - _RESERVED_FILES:
                self._refuse(sock, port)
                return
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            DirectConnection(self.clients, sock, port, source_port)

    def _refuse(self, sock: socket.socket, port: int) -> None:
        for machine in self.world.machines:
            if port in machine.interface.listeners:
                limit = f"the embedded servers may open only {self._files_max} files"
                machine.logged("warning", f"Refused a client: {limit}. Raise the hard limit of `ulimit -n`")
        with sock:
            sock.send(_TOO_MANY_CLIENTS)

    def _take_submitted(self) -> None:
        self._bell.recv(4096)
        while self._submitted:
            self._scheduler.call_soon(self._submitted.popleft())

    def _wait_for_sockets(self, timeout_s: float | None) -> None:
        RUNNING.release()
        try:
            ready = self._ready(0 if self._has_ended else timeout_s)
        finally:
            RUNNING.acquire()
        for serve in ready:
            self._scheduler.call_soon(serve)
        if self._has_ended:
            self._scheduler.stop()

    def _ready(self, timeout_s: float | None) -> list[Callable[[], None]]:
        """A request must see the time that the owner has set before it was sent. So its socket waits for a reading."""
        if self._held is None:
            ready = self.clients.ready(timeout_s)
            if not OWNER_CLOCK.is_mocked:
                OWNER_CLOCK.read_real()
                return ready
            if not ready and not OWNER_CLOCK.is_old():
                return []
            self._held, timeout_s = ready, _ANSWER_S if ready else 0
            OWNER_CLOCK.ask()
        if not OWNER_CLOCK.wait(timeout_s):
            return []
        ready, self._held = self._held, None
        return ready

    def _run(self) -> None:
        try:
            with RUNNING:
                self._scheduler.run()
        except BaseException as error:
            self._failure = error
            with self._joining:
                if EmbeddedRunner._current is self:
                    EmbeddedRunner._current = None
        self._has_ended = True
        for done in list(self._waiting):
            done.set()
        with RUNNING:
            self.world.close()
        self.clients.close()


class ThreadBackend(InProcessBackend):
    name = "embedded"
    poll_interval_s = 0.001

    @property
    def has_runner(self) -> bool:
        return self._runner is not None

    def belong_to(self, runner: Runner) -> None:
        self._runner = runner

    def join(self) -> Runner:
        return EmbeddedRunner.join(self)

    def claim_ports(self, ports: list[int], has_bus: bool) -> None:
        self.join()
        Environment.claim_ports(self, ports, has_bus)
