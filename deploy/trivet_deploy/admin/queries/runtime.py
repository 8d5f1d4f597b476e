"""All that the procedures of an operator need from outside: time, tasks and connections.

`TRIO` is the real world. A simulation has its own scheduler, and passes another Runtime (selftest/tools.py). So code
that gets a Runtime must not use trio, a clock, randomness or the order of a set.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Final, Protocol

import trio

from trivet_client import Connection, Options, open_connection
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument, Reply, connect, encode_request
from trivet_wire.host.tasks import CancelScope, Nursery
from trivet_wire.tcp import look_up

Request = Sequence[Argument]


class Link(Protocol):
    """An open connection to a server, for one task at a time."""

    async def exchange(self, requests: Sequence[Request]) -> list[Reply]:
        """Return the replies, errors included, without a time limit. Raises OSError."""

    def is_quiet(self) -> bool:
        """Return whether the connection is still open, and has nothing to receive."""

    def close_now(self) -> None: ...


class Runtime(ABC):
    """The methods have the meaning of trio's functions. `cancelled` is the exception that ends a cancelled block."""

    cancelled: type[BaseException]

    @abstractmethod
    def now_s(self) -> float: ...

    @abstractmethod
    async def sleep(self, seconds: float) -> None: ...

    @abstractmethod
    def move_on_after(self, seconds: float, *, shield: bool = False) -> CancelScope: ...

    @abstractmethod
    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        """Cancel the block after a time, and raise one of `connection.UNREACHABLE` then."""

    @abstractmethod
    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]: ...

    @abstractmethod
    async def resolve(self, address: Address) -> list[Address]:
        """Return the IP addresses of a host name, each with the same port. Raises OSError."""

    @abstractmethod
    async def connect(self, address: Address, options: Options) -> Link:
        """Connect and log in. Raises ConnectionRejected, or one of `connection.UNREACHABLE`."""

    @abstractmethod
    async def call_without_login(self, address: Address, options: Options, request: Request, timeout_s: float) -> Reply:
        """Return the reply to the first request of a new connection. Raises one of `connection.UNREACHABLE`."""


class _ClientLink:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def exchange(self, requests: Sequence[Request]) -> list[Reply]:
        await self._connection.send(b"".join(map(encode_request, requests)))
        return [await self._connection.receive() for _ in requests]

    def is_quiet(self) -> bool:
        return self._connection.is_quiet()

    def close_now(self) -> None:
        self._connection.close_now()


class _TrioRuntime(Runtime):
    cancelled = trio.Cancelled

    def now_s(self) -> float:
        return trio.current_time()

    async def sleep(self, seconds: float) -> None:
        await trio.sleep(seconds)

    def move_on_after(self, seconds: float, *, shield: bool = False) -> CancelScope:
        return trio.move_on_after(seconds, shield=shield)

    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        return trio.fail_after(seconds)

    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]:
        return trio.open_nursery()

    async def resolve(self, address: Address) -> list[Address]:
        return await look_up(address)

    async def connect(self, address: Address, options: Options) -> Link:
        return _ClientLink(await open_connection(options.remap(address), options))

    async def call_without_login(self, address: Address, options: Options, request: Request, timeout_s: float) -> Reply:
        connection = await connect(address, timeout_s, options.tls)
        try:
            with trio.fail_after(timeout_s):
                return await connection.call(*request)
        finally:
            await connection.close()


TRIO: Final[Runtime] = _TrioRuntime()
