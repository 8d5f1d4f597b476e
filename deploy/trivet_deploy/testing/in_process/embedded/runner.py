"""Runs servers by the real clock, on one background thread, behind real ports of 127.0.0.1."""

import atexit
import contextlib
import ctypes
import os
import secrets
import selectors
import socket
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import ClassVar, Final, TypeVar

from trivet_deploy.errors import LocalServerError
from trivet_deploy.network import LOOPBACK, claim_ports, free_ports, release_ports
from trivet_deploy.simulation.host.machine import Machine, World
from trivet_deploy.testing.in_process.backend import InProcessBackend
from trivet_deploy.testing.in_process.embedded.clock import RealClock, RealScheduler, monotonic_us
from trivet_deploy.testing.in_process.embedded.host import EmbeddedHost
from trivet_deploy.testing.in_process.loopback import LoopbackInterface
from trivet_deploy.testing.in_process.machines import GroupMachine
from trivet_deploy.testing.in_process.runner import RUNNING, Runner
from trivet_wire.host.sockets import ListenError
from trivet_wire.units import US_PER_S

T = TypeVar("T")

_BACKLOG: Final = 511


class EmbeddedRunner(Runner):
    """The thread runs while there is a group. It belongs to this process, and not to the child of a fork()."""

    _current: ClassVar["EmbeddedRunner | None"] = None
    _joining: ClassVar = threading.Lock()

    @classmethod
    def join(cls, backend: "EmbeddedBackend") -> "EmbeddedRunner":
        with cls._joining:
            cls._current = cls._current or cls()
            cls._current.backends[backend] = None
            backend.belong_to(cls._current)
            return cls._current

    @classmethod
    def close_all(cls) -> None:
        """End all groups. At its exit, the interpreter would stop the thread at any point."""
        with contextlib.ExitStack() as closing:
            for backend in list(cls._current.backends if cls._current else ()):
                closing.callback(backend.close)

    @classmethod
    def disown(cls) -> None:
        """Close the sockets and files in the child of a fork(), so that only the parent holds ports and locks."""
        runner, cls._current, cls._joining = cls._current, None, threading.Lock()
        if runner is None:
            return
        runner.is_inherited = True
        # If the garbage collector freed the tasks of the servers, their last steps would run here, too.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(runner))
        runner.clients.close()
        runner._ringer.close()
        for backend in runner.backends:
            backend.disown()

    def __init__(self) -> None:
        self._scheduler = RealScheduler(self._wait_for_sockets)
        super().__init__(World(secrets.randbits(128), self._scheduler))
        self.world.network.latency_us = self.world.network.least_latency_us = 0
        self.backends: dict[EmbeddedBackend, None] = {}
        self.is_inherited = False
        self._listeners: dict[int, socket.socket] = {}
        self._submitted: deque[Callable[[], object]] = deque()
        self._waiting: set[threading.Event] = set()
        self._failure: BaseException | None = None
        self._has_ended = False
        self._bell, self._ringer = socket.socketpair()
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
        with RUNNING:
            return function()

    def _require_thread(self) -> None:
        if self.is_inherited:
            raise LocalServerError("these servers belong to the parent process; a child of fork() can only connect")
        if self._failure is not None:
            raise LocalServerError(f"the embedded servers have failed: {self._failure!r}") from self._failure
        if self._has_ended:
            raise LocalServerError("the embedded servers have been closed")

    def _ring(self) -> None:
        with contextlib.suppress(OSError):
            self._ringer.send(b"\0")

    def reserve_ports(self, count: int) -> list[int]:
        return sorted(free_ports(count))

    def claim_ports(self, ports: list[int]) -> None:
        claim_ports(ports, has_bus=False)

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
        machine.host_type = EmbeddedHost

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
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.clients.connect(sock, port, source_port)

    def _take_submitted(self) -> None:
        self._bell.recv(4096)
        while self._submitted:
            self._scheduler.call_soon(self._submitted.popleft())

    def _wait_for_sockets(self, timeout_s: float | None) -> None:
        RUNNING.release()
        try:
            ready = self.clients.ready(0 if self._has_ended else timeout_s)
        finally:
            RUNNING.acquire()
        for serve in ready:
            self._scheduler.call_soon(serve)
        if self._has_ended:
            self._scheduler.stop()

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


class EmbeddedBackend(InProcessBackend):
    name = "embedded"
    poll_interval_s = 0.001

    def __init__(self) -> None:
        super().__init__()
        self._is_inherited = False

    @property
    def has_runner(self) -> bool:
        return self._runner is not None

    def belong_to(self, runner: Runner) -> None:
        self._runner = runner

    def join(self) -> Runner:
        return EmbeddedRunner.join(self)

    def close(self) -> None:
        """In the child of a fork(), this leaves the parent's servers alone."""
        if not self._is_inherited:
            super().close()

    def disown(self) -> None:
        """This process is the child of a fork()."""
        self._is_inherited = True


atexit.register(EmbeddedRunner.close_all)
os.register_at_fork(after_in_child=EmbeddedRunner.disown)
