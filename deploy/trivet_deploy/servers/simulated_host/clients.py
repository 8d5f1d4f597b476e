"""A machine for clients and operators. Their code is coroutines, which use its host as drivers do."""

import contextlib
from collections.abc import AsyncIterator, Awaitable
from typing import Any, Final

from trivet_deploy.servers.simulated_host.machine import BrokenRule, Machine, World
from trivet_deploy.servers.simulated_host.process import SimulatedHost
from trivet_deploy.servers.simulated_host.servers import SimulatedServer
from trivet_wire.connection import Argument, Connection, ErrorReply, Reply
from trivet_wire.host.streams import Stream
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.units import MS_PER_S

REPLY_LIMIT_MS: Final = 3000
_LIMIT_MS: Final = 120_000


class NoReply(ErrorReply):
    """The connection has failed, or the time is over. The request may have run."""


class Activity:
    """A coroutine that runs in the simulation. An exception in it ends the run."""

    def __init__(self) -> None:
        self.is_done = False
        self.value: Any = None


class ClientMachine(Machine):
    def __init__(self, world: World, name: str, address: str, password: str = "") -> None:
        super().__init__(world, name, address)
        self.password = password
        self.start()

    @property
    def process(self) -> SimulatedHost:
        assert self.host is not None, f"{self.name} does not run"
        return self.host

    def begin(self, coroutine: Awaitable[object], *, stops_world: bool = False) -> Activity:
        """Let a coroutine run from now on."""
        activity = Activity()

        async def run() -> None:
            activity.value = await coroutine
            activity.is_done = True
            if stops_world:
                self.world.scheduler.stop()

        self.process.start_task(run())
        return activity

    def complete(self, coroutine: Awaitable[object]) -> Any:
        """Let the world run until a coroutine has ended, and return its result."""
        activity = self.begin(coroutine, stops_world=True)
        self.world.run(_LIMIT_MS)
        if not activity.is_done:
            raise BrokenRule(f"{getattr(coroutine, '__name__', coroutine)} does not end")
        return activity.value

    async def sleep(self, duration_ms: float) -> None:
        await self.process.sleep(duration_ms / MS_PER_S)

    async def open_stream(self, host: str, port: int, *, logs_in: bool = True) -> Stream:
        """Connect, and log in if the machine has a password. There is no time limit. Raises OSError."""
        stream = Stream(self.process, await self.process.connect(host, port, None))
        async with contextlib.AsyncExitStack() as on_failure:
            await on_failure.enter_async_context(stream)
            if self.password and logs_in and (reply := await Connection(stream).call("AUTH", self.password)) != b"OK":
                raise BrokenRule(f"refused login: {host} answers {reply!r}")
            on_failure.pop_all()
        return stream

    @contextlib.asynccontextmanager
    async def connection(self, server: SimulatedServer) -> AsyncIterator[Connection]:
        """Connect to a server, without a time limit. Raises OSError."""
        async with await self.open_stream(server.address, server.port) as stream:
            yield Connection(stream)

    async def call(self, server: SimulatedServer, *request: Argument, limit_ms: float = REPLY_LIMIT_MS) -> Reply:
        """Send one request on a new connection. Return its reply, which may be an ErrorReply or a NoReply."""
        try:
            with self.process.fail_after(limit_ms / MS_PER_S):
                async with self.connection(server) as connection:
                    return await connection.call(*request)
        except TooSlowError:
            return NoReply("no reply in time")
        except OSError as error:
            return NoReply(str(error))
