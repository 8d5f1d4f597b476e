"""A world of servers inside this process, and the way into it. All groups of one form share a runner."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from trivet_deploy.network import LOOPBACK
from trivet_deploy.servers.simulated_host.machine import Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.testing.ending import Ending
from trivet_deploy.testing.in_process.clients import ClientSockets
from trivet_deploy.testing.in_process.loopback import Loopback, LoopbackInterface
from trivet_wire.process import portable
from trivet_wire.units import MS_PER_S

T = TypeVar("T")

# Nodes share `PROGRESS`, so only one world of this process runs at a time.
RUNNING: Final = threading.RLock()
# The child of a fork() gets no world in the middle of its work.
portable.register_at_fork(before=RUNNING.acquire, after_in_parent=RUNNING.release, after_in_child=RUNNING.release)
_PEEKS_PER_SLEEP: Final = 32
_PEEK_SLEEP_S: Final = 0.001


class Runner(ABC):
    """Only code inside the world may touch `world`, `loopback` and `clients`. The methods lead there, and block."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.loopback = Loopback(world.network, self.port_changed)
        self.clients = ClientSockets(self.loopback)
        # It sends the requests of the groups themselves. No fault affects them.
        self._operator = Machine(world, "operator", LOOPBACK)
        self._operator.interface = LoopbackInterface(self.loopback)
        self._operator.start()
        self._peeks = 0
        self._ids = world.random_for("IDs")

    @abstractmethod
    def wait(self, begin: Callable[[Callable[[], None]], object]) -> None:
        """Call `begin` inside the world. It gets a function, and this method returns when that has been called."""

    @abstractmethod
    def reserve_ports(self, count: int) -> list[int]:
        """Return ports for new servers, in ascending order."""

    def claim_ports(self, ports: list[int]) -> None:  # noqa: B027
        """Take ports that the user has chosen, in place of reserve_ports(). Raises LocalServerError if one is taken."""

    @abstractmethod
    def release_ports(self, ports: list[int]) -> None: ...

    @abstractmethod
    def monotonic_s(self) -> float: ...

    @abstractmethod
    def leave(self) -> None:
        """A group has ended. The runner ends with the last one."""

    def port_changed(self, interface: LoopbackInterface, port: int, is_open: bool) -> None:  # noqa: B027
        """A server is about to listen on a port, or has closed it. Raises ListenError."""

    def adopt(self, machine: Machine) -> None:  # noqa: B027
        """Prepare a new machine, before its first start."""

    def new_id(self) -> str:
        return self._ids.randbytes(20).hex()

    def call(self, function: Callable[[], T]) -> T:
        """Call a function inside the world. Return its result, or raise its exception."""

        def begin(done: Callable[[], None]) -> None:
            ending.take(function)
            done()

        ending: Ending[T] = Ending()
        self.wait(begin)
        return ending.result()

    def peek(self, function: Callable[[], T]) -> T:
        """Do the same as call() for a function that only reads. Some time passes, so that a loop of calls ends."""
        self._peeks += 1
        if self._peeks % _PEEKS_PER_SLEEP == 0:
            self.sleep(_PEEK_SLEEP_S)
        return function()

    def complete(self, work: Callable[[SimulatedHost], Awaitable[T]]) -> T:
        """Do the same as call() for a coroutine, which gets a host."""

        async def run(host: SimulatedHost, done: Callable[[], None]) -> None:
            await ending.take_async(lambda: work(host))
            done()

        ending: Ending[T] = Ending()
        host = self._operator.host
        assert host is not None
        self.wait(lambda done: host.start_task(run(host, done)))
        return ending.result()

    def sleep(self, seconds: float) -> None:
        self.wait(lambda done: self.world.after(seconds * MS_PER_S, done))
