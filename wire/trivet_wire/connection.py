"""The client side of one RESP connection, under trio or on a Host.

hiredis parses the replies. An error from the server is returned as an `ErrorReply`, not raised, because pipelines and
sentinels need it as a value. A broken connection raises trio.BrokenResourceError or ConnectionClosed.
"""

import itertools
import socket
import ssl
from collections.abc import Sequence
from typing import Final

import trio

from trivet_wire.addresses import Address
from trivet_wire.client_tls import for_connection
from trivet_wire.host.streams import Stream
from trivet_wire.process.portable import is_readable
from trivet_wire.replies import encode_command
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, Reply, reply_reader
from trivet_wire.resolving import resolving
from trivet_wire.server_secret import is_secret_login
from trivet_wire.tcp import open_tcp

__all__ = [
    "Argument",
    "Connection",
    "ConnectionClosed",
    "ErrorReply",
    "Reply",
    "connect",
    "encode_argument",
    "encode_request",
]

Argument = bytes | str | int | float

_RECEIVE_BYTES: Final = 65536


def encode_argument(argument: Argument) -> bytes:
    """Return `argument` as bytes: text as UTF-8, numbers as decimal text. Raises TypeError for other types."""
    if isinstance(argument, bytes):
        return argument
    if isinstance(argument, str):
        return argument.encode()
    if isinstance(argument, int | float) and not isinstance(argument, bool):
        return repr(argument).encode()
    raise TypeError(f"a command's argument is bytes, str, int or float, not {type(argument).__name__}")


def encode_request(arguments: Sequence[Argument]) -> bytes:
    return encode_command([encode_argument(argument) for argument in arguments])


class Connection:
    """One connection, used by one task at a time. Pushes (RESP3) arrive from receive() as hiredis.PushNotification."""

    def __init__(self, stream: trio.abc.Stream | Stream) -> None:
        self._stream = stream
        self._reader = reply_reader()

    async def send(self, data: bytes) -> None:
        """Send encoded requests."""
        await self._stream.send_all(data)

    async def receive(self) -> Reply:
        """Wait for the next reply or push and return it."""
        while True:
            reply = self._reader.gets()
            if reply is not INCOMPLETE:
                return reply
            self._reader.feed(await self.receive_bytes())

    async def receive_many(self, count: int) -> list[Reply]:
        """Wait for this many replies. Each costs far less than with receive()."""
        replies: list[Reply] = []
        while True:
            replies += itertools.islice(iter(self._reader.gets, INCOMPLETE), count - len(replies))
            if len(replies) == count:
                return replies
            self._reader.feed(await self.receive_bytes())

    async def receive_bytes(self) -> bytes:
        """Return the next bytes of the socket without parsing them, as a snapshot needs it."""
        data = await self._stream.receive_some(_RECEIVE_BYTES)
        if not data:
            raise ConnectionClosed("connection closed by the peer")
        return bytes(data)

    async def call(self, *arguments: Argument) -> Reply:
        """Send one request and return its reply."""
        await self.send(encode_request(arguments))
        return await self.receive()

    async def log_in(self, requests: Sequence[Sequence[bytes]]) -> ErrorReply | None:
        """Try the result of login_requests(). Return the error if the peer has refused a password, or else None."""
        for request in requests:
            reply = await self.call(*request)
            if not isinstance(reply, ErrorReply):
                break
            if not is_secret_login(request):
                return reply
        return None

    def is_quiet(self) -> bool:
        """Return whether there is nothing to receive. An idle connection with something to receive has been closed."""
        sock = self._socket()
        if sock is None or sock.fileno() < 0:
            return False
        return not is_readable(sock.fileno())

    def close_now(self) -> None:
        """Close the socket without a checkpoint. No other task may use the connection."""
        sock = self._socket()
        if sock is not None:
            sock.close()

    def _socket(self) -> trio.socket.SocketType | None:
        """Return the socket, or None if the stream has none, as in tests."""
        stream = self._stream.transport_stream if isinstance(self._stream, trio.SSLStream) else self._stream
        return stream.socket if isinstance(stream, trio.SocketStream) else None

    async def close(self) -> None:
        """Close the connection without sending the rest."""
        if isinstance(self._stream, Stream):
            self._stream.sock.close()
        else:
            await trio.aclose_forcefully(self._stream)


async def connect(address: Address, timeout_s: float, tls: ssl.SSLContext | None = None) -> Connection:
    """Open a connection to a server, with TLS unless `tls` is None.

    Raises OSError if the server refuses, trio.BrokenResourceError if TLS fails, and trio.TooSlowError after `timeout_s`
    seconds.
    """
    with trio.fail_after(timeout_s), resolving(address.host):
        stream = await open_tcp(address)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is None:
            return Connection(stream)
        context, name = for_connection(tls, address)
        secured = trio.SSLStream(stream, context, server_hostname=name)
        try:
            await secured.do_handshake()
        except BaseException:
            stream.socket.close()
            raise
        return Connection(secured)
