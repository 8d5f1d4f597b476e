"""What only a simulation shows: who has sent a command, when a node has run it, and the application's processes."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import attrs

from trivet_deploy.faults.exchanges import Exchange

# It gets the result of a function, and its exception or None.
Ended = Callable[[object, BaseException | None], None]


@attrs.define(eq=False)
class Process:
    """The threads of one start of a worker. `owner` is the worker. Only an `Insight` changes the other fields."""

    name: str
    owner: object
    # Whether its coroutine is for trio, and not for asyncio.
    uses_trio: bool = False
    is_killed: bool = False
    # In microseconds of the simulation. None: it is not paused.
    paused_at_us: int | None = None
    # How far its time of day is ahead.
    clock_offset_us: int = 0
    threads: int = 0


@attrs.frozen
class Sender:
    """The thread or task that has used a connection. `place` is `file:line` in the application, or empty.

    `identity` is None if the sender may work for others, as the callbacks of an event loop do.
    """

    identity: object = None
    name: str = ""
    place: str = ""
    process: Process | None = None


@attrs.frozen
class Effect:
    """What a node has done with a command. `position` is the replication ID and the offset after a write."""

    is_waiting: bool
    is_write: bool
    is_on_primary: bool
    position: tuple[bytes, int]
    database: int


@attrs.frozen
class ExpiryTimes:
    """A node's time of day, and that at which each of some keys expires. None: the key is missing, or never does."""

    now_ms: int
    at_ms: Mapping[bytes, int | None]


class Witness(Protocol):
    """Its methods must not block. `connection` is the port of the client's end."""

    def ran(self, port: int, connection: int, request: Sequence[bytes], effect: Effect) -> None:
        """A node has run a command, or has let it wait. The request is empty if the node has served a waiting one."""

    def refused(self, port: int, sender: Sender) -> None:
        """The application has tried to connect to a port on which no server listens."""

    def failed(self, process: Process, error: BaseException) -> None:
        """The function of a worker has raised an exception."""


class Insight(ABC):
    @abstractmethod
    def add_witness(self, witness: Witness) -> None: ...

    @abstractmethod
    def remove_witness(self, witness: Witness) -> None: ...

    @abstractmethod
    def follow(self, port: int) -> None:
        """Let the witnesses see the commands of the present process of a node."""

    @abstractmethod
    def waiting(self, port: int) -> list[Exchange]:
        """Return the blocked commands of a node."""

    @abstractmethod
    def sender(self, connection: int) -> Sender:
        """Return who has last written to a connection."""

    @abstractmethod
    def expiry_times(self, exchange: Exchange, database: int) -> ExpiryTimes:
        """Return the times for the keys of an exchange that its node has just run."""

    @abstractmethod
    def is_lost(self, port: int, position: tuple[bytes, int]) -> bool:
        """Return whether a node has been replaced by a primary that had not got its write at this position."""

    @abstractmethod
    def move_time_of_day(self, seconds: float) -> None:
        """Let the time of day jump forward for all of the application."""

    @abstractmethod
    def start(self, process: Process, function: Callable[[], object], ended: Ended) -> None:
        """Call a function on a new thread of a process, and then `ended`, unless the process has been killed.

        If the function returns a coroutine, an event loop runs that.
        """

    @abstractmethod
    def kill(self, process: Process) -> None:
        """Close its connections. Its threads end when they next get their turns."""

    @abstractmethod
    def pause(self, process: Process) -> None: ...

    @abstractmethod
    def resume(self, process: Process) -> None: ...

    @abstractmethod
    def set_clock(self, process: Process, seconds: float) -> None: ...

    @abstractmethod
    def wait(self, is_ready: Callable[[], object], timeout_s: float | None) -> bool:
        """Let the others run until `is_ready()` holds or the time is over, and return which."""
