"""A connection to a server that opens when needed, and again after it broke."""

from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import Final, Self

import attrs
import trio

from trivet_client import ConnectionRejected, Options, errors
from trivet_deploy.admin.queries.runtime import TRIO, Link, Runtime
from trivet_deploy.model.cluster_nodes import announced_names
from trivet_wire.addresses import Address
from trivet_wire.client_tls import server_names
from trivet_wire.connection import Argument, ErrorReply, Reply
from trivet_wire.host.tasks import TooSlowError
from trivet_wire.reply_reader import checked

# The errors of call() if the server does not answer now. It may answer later.
UNREACHABLE = (OSError, trio.BrokenResourceError, trio.TooSlowError, TooSlowError)
# Those of them that a slow server causes.
TIMED_OUT = (TimeoutError, trio.TooSlowError, TooSlowError)
# The most requests of call_all() to send before reading their replies.
_REQUESTS_PER_TURN = 1000
_TIMEOUT_S = 2.0


def describe(error: BaseException) -> str:
    """Return the text of an exception for users."""
    return "no reply in time" if isinstance(error, trio.TooSlowError | TooSlowError) else errors.describe(error)


class ServerConnection:
    """A server, with its name for messages. Only one task at a time can use it.

    It authenticates with `options`, so call() can also raise ConnectionRejected.
    """

    def __init__(
        self,
        name: str,
        address: Address,
        timeout_s: float = _TIMEOUT_S,
        options: Options | None = None,
        runtime: Runtime = TRIO,
    ) -> None:
        self.name = name
        self.address = address
        self.runtime = runtime
        self._timeout_s = timeout_s
        self._options = options or Options(connect_timeout_s=timeout_s, protocol=2)
        self._connection: Link | None = None

    async def call(self, *arguments: Argument) -> Reply:
        """Return the reply to one command. Raises ErrorReply, or one of UNREACHABLE if there is no reply."""
        (reply,) = await self.call_all([arguments])
        return checked(reply)

    async def call_without_login(self, *arguments: Argument) -> Reply:
        """As call(), but on a connection of its own, on which this is the first command."""
        return checked(await self.runtime.call_without_login(self.address, self._options, arguments, self._timeout_s))

    async def call_all(self, requests: Sequence[Sequence[Argument]]) -> list[Reply]:
        """Return the replies to several commands, errors included. Raises one of UNREACHABLE if one is missing."""
        replies: list[Reply] = []
        try:
            for first in range(0, len(requests), _REQUESTS_PER_TURN):
                turn = requests[first : first + _REQUESTS_PER_TURN]
                with self.runtime.fail_after(self._timeout_s):
                    connection = await self._open()
                    replies += await connection.exchange(turn)
        except BaseException:
            # A late reply must not count as the reply to the next command.
            await self.close()
            raise
        if self._options.tls is not None:
            for request, reply in zip(requests, replies, strict=True):
                if request == ("CLUSTER", "NODES") and isinstance(reply, bytes):
                    server_names(self._options.tls).announced |= announced_names(reply, self.address)
        return replies

    def wait_longer(self, limit_s: float) -> None:
        """Double the time for a reply, and that for a login, up to `limit_s`."""

        def doubled(seconds: float) -> float:
            return max(seconds, min(2 * seconds, limit_s))

        self._timeout_s = doubled(self._timeout_s)
        self._options = attrs.evolve(self._options, connect_timeout_s=doubled(self._options.connect_timeout_s))

    async def _open(self) -> Link:
        if self._connection is not None and not self._connection.is_quiet():
            # The server has closed it since the last call.
            await self.close()
        if self._connection is None:
            self._connection = await self._connect()
        return self._connection

    async def _connect(self) -> Link:
        if self._options.tls is not None:
            # Nodes know each other by IP addresses, and many certificates have only the announced host name.
            names = server_names(self._options.tls)
            expected = names.expected.get(self.address, self.address.host)
            try:
                return await self.runtime.connect(self.address, self._options)
            except (OSError, ConnectionRejected) as error:
                if "certificate is not valid for" not in str(error) or not names.expect_other(self.address, expected):
                    raise
        return await self.runtime.connect(self.address, self._options)

    async def close(self) -> None:
        """Close the connection. There is no checkpoint, so this also works in a cancelled scope."""
        if self._connection is not None:
            connection, self._connection = self._connection, None
            connection.close_now()


class ConnectionPool:
    """One connection to each server that the caller asks for."""

    def __init__(self, options: Options, timeout_s: float = _TIMEOUT_S, runtime: Runtime = TRIO) -> None:
        self._runtime = runtime
        self._options = options
        self._timeout_s = timeout_s
        self._connections: dict[Address, ServerConnection] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def get(self, address: Address) -> ServerConnection:
        if address not in self._connections:
            self._connections[address] = ServerConnection(
                str(address), address, self._timeout_s, self._options, self._runtime
            )
        return self._connections[address]

    async def close(self, keep: Iterable[Address] = ()) -> None:
        """Close all connections except those to `keep`, also in a cancelled scope."""
        kept = set(keep)
        for address in [each for each in self._connections if each not in kept]:
            await self._connections.pop(address).close()


@asynccontextmanager
async def server_connections(
    servers: Iterable[tuple[str, Address]], options: Options | None = None, runtime: Runtime = TRIO
) -> AsyncIterator[list[ServerConnection]]:
    """Provide a connection for each (name, address) pair, and close them at the end."""
    opened = [ServerConnection(name, address, options=options, runtime=runtime) for name, address in servers]
    try:
        yield opened
    finally:
        for server in opened:
            await server.close()


class UnexpectedReply(Exception):
    """A reply lacks something that all known servers send, or has it in another form."""


# All errors of a question whose reply is parsed.
SERVER_ERRORS: Final = (ErrorReply, ConnectionRejected, UnexpectedReply, *UNREACHABLE)


@contextmanager
def parsing_replies() -> Iterator[None]:
    """Raise UnexpectedReply if the block fails to take a reply apart."""
    try:
        yield
    except SERVER_ERRORS:
        # Some errors of TLS are ValueErrors, too.
        raise
    except (LookupError, ValueError, TypeError, AttributeError) as error:
        raise UnexpectedReply(f"unexpected reply ({type(error).__name__}: {error})") from error
