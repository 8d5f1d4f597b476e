"""Connections between servers that tasks can wait for."""

import socket
from collections.abc import Awaitable, Callable
from typing import Final

from trivet_wire.host.host import Host
from trivet_wire.host.tasks import Nursery

# The pause after an error, such as too many open files.
_ACCEPT_RETRY_S: Final = 0.1


class Stream:
    """A connection that tasks can wait for. `async with` closes it, unless release() was called.

    `sock` does not block. It is a TlsSocket if the connection uses TLS. Other code may send over it without waiting.
    """

    def __init__(self, host: Host, sock: socket.socket) -> None:
        self._host = host
        self.sock = sock
        self._is_released = False

    async def __aenter__(self) -> "Stream":
        return self

    async def __aexit__(self, *_: object) -> None:
        if not self._is_released:
            self.sock.close()

    def release(self) -> socket.socket:
        """Return the socket. The caller closes it."""
        self._is_released = True
        return self.sock

    async def send_all(self, data: bytes) -> None:
        """Send all data. Raises OSError."""
        await self.send_at_once(data)
        await self._host.sleep(0)

    async def send_at_once(self, data: bytes) -> None:
        """Send all data, and let other tasks run only while the kernel accepts no more. Raises OSError."""
        with memoryview(data) as view:
            sent = 0
            while sent < len(view):
                try:
                    sent += self.sock.send(view[sent:])
                except BlockingIOError:
                    await self._host.wait_writable(self.sock)

    async def receive_some(self, max_bytes: int) -> bytes:
        """Wait for data. Return about `max_bytes` at most, and nothing at the end of the connection. Raises OSError."""
        await self._host.yield_before_read(self.sock)
        while True:
            try:
                return self.sock.recv(max_bytes)
            except BlockingIOError:
                await self._host.wait_readable(self.sock)


async def accept_streams(
    host: Host, listener: socket.socket, nursery: Nursery, serve: Callable[[Stream], Awaitable[None]]
) -> None:
    """Start `serve` in `nursery` for each connection that a listening socket accepts, until cancelled."""
    listener.setblocking(False)
    while True:
        await host.wait_readable(listener)
        try:
            sock, _ = listener.accept()
        except BlockingIOError:
            continue
        except OSError:
            await host.sleep(_ACCEPT_RETRY_S)
            continue
        sock.setblocking(False)
        nursery.start_soon(_serve_alone, host, serve, Stream(host, sock))


async def _serve_alone(host: Host, serve: Callable[[Stream], Awaitable[None]], stream: Stream) -> None:
    """Serve a connection. An error ends only this connection."""
    try:
        await serve(stream)
    except Exception:
        host.log_exception("Closing a connection after an error")
        stream.sock.close()
