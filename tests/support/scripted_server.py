"""A fake server for failures that a real server cannot show on demand."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import anyio
from anyio.abc import SocketAttribute, SocketListener, SocketStream

from tests.support.processes import HOST
from trivet_wire.addresses import Address
from trivet_wire.requests import RequestParser

# Returns the reply, or None to close the connection without one.
Handler = Callable[[list[bytes]], Awaitable[bytes | None]]

HELLO = b"%1\r\n$5\r\nproto\r\n:3\r\n"
UNKNOWN = b"-ERR unknown command\r\n"


def shards(address: Address, health: str = "online") -> bytes:
    """Return a reply to CLUSTER SHARDS: one shard of one node."""
    node = f"*10\r\n$2\r\nid\r\n$1\r\nx\r\n$4\r\nport\r\n:{address.port}\r\n"
    node += f"$8\r\nendpoint\r\n${len(address.host)}\r\n{address.host}\r\n"
    node += f"$4\r\nrole\r\n$6\r\nmaster\r\n$6\r\nhealth\r\n${len(health)}\r\n{health}\r\n"
    return f"*1\r\n*4\r\n$5\r\nslots\r\n*2\r\n:0\r\n:16383\r\n$5\r\nnodes\r\n*1\r\n{node}".encode()


class ScriptedServer:
    """One fake node. `answer` handles every request except HELLO. `requests` records all of them."""

    def __init__(self, answer: Handler) -> None:
        self.answer = answer
        self.requests: list[list[bytes]] = []
        self.connections = 0
        self.address = Address("", 0)

    def names(self) -> list[bytes]:
        """Return the names of the received commands, without those of handshakes and discovery."""
        names = [request[0] for request in self.requests]
        return [name for name in names if name not in (b"HELLO", b"COMMAND", b"CLUSTER", b"RECEIPTS")]

    async def serve(self, stream: SocketStream) -> None:
        self.connections += 1
        parser = RequestParser()
        try:
            async for data in stream:
                parser.feed(bytes(data))
                while (request := parser.next()) is not None:
                    self.requests.append(request)
                    reply = await self._reply(request)
                    if reply is None:
                        return
                    await stream.send(reply)
        except anyio.BrokenResourceError:
            return
        finally:
            await anyio.aclose_forcefully(stream)

    async def _reply(self, request: list[bytes]) -> bytes | None:
        reply = await self.answer(request)
        if reply == UNKNOWN and request[0] == b"HELLO":
            return HELLO
        if reply == UNKNOWN and request[0] == b"CLUSTER":
            return shards(self.address)
        return reply


@asynccontextmanager
async def scripted(answer: Handler) -> AsyncIterator[ScriptedServer]:
    """Run a fake node on a free port. If `answer` returns UNKNOWN for HELLO or CLUSTER SHARDS, the normal reply is
    sent.
    """

    async def accept(listener: SocketListener) -> None:
        while True:
            # If accept() itself waits, asyncio logs an error for a connection that arrives with the cancellation.
            await anyio.wait_readable(listener.extra(SocketAttribute.raw_socket))
            tasks.start_soon(server.serve, await listener.accept())

    server = ScriptedServer(answer)
    async with await anyio.create_tcp_listener(local_host=HOST) as listener, anyio.create_task_group() as tasks:
        server.address = Address(HOST, listener.extra(SocketAttribute.local_port))
        tasks.start_soon(accept, *listener.listeners)
        yield server
        tasks.cancel_scope.cancel()
