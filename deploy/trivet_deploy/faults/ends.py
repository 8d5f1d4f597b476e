"""One connection through the relay: two sockets, each of which passes on what it receives, after its delay.

As on a real network, a link that delivers nothing closes no connection. The data wait, and so does the end of the
stream. On a real network they would wait in the sender's kernel, so they are dropped if the sender resets the
connection. All traffic of a test passes here, so the code uses asyncio's callbacks, which need no task switch.
"""

import asyncio
import contextlib
import math
import socket
import ssl
import struct
from collections import deque
from collections.abc import Callable
from typing import Any, cast

from trivet_wire.process import linux

_WAITING_MAX_BYTES = 16 * 2**20
_SMALL_READ_BYTES = 8 * 2**10
_TLS_HANDSHAKE = b"\x16"
_TLS_RECORD_BYTES = 16 * 2**10
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)


class End(asyncio.Protocol):
    """One socket. What it receives goes through `convert`, and reaches `other` after `delay_s`."""

    other: "End"

    def __init__(self, opened: Callable[[], None], closed: Callable[[], None]) -> None:
        self.transport: asyncio.Transport | None = None
        self.convert: Callable[[bytes], bytes] = bytes
        # It is called at the end of the stream, and returns the last bytes for `other`.
        self.finish: Callable[[], bytes] = bytes
        self.delay_s = 0.0
        self.has_ended = False
        self.is_closed = False
        self.is_full = False
        # Whether some data that have arrived are not, or never were, passed on to an open socket.
        self.has_undelivered = False
        self._is_silent = False
        self._opened = opened
        self._closed = closed
        self._loop = asyncio.get_running_loop()
        # With the time of arrival: data, b"" for the end of the stream, None for the end of the connection.
        self._waiting: deque[tuple[float, bytes | None]] = deque()
        self._waiting_bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._opened()

    def data_received(self, data: bytes) -> None:
        if converted := self.convert(data):
            self._send(converted)

    def eof_received(self) -> bool:
        self.has_ended = True
        if last := self.finish():
            self._send(last)
        self._send(b"")
        # The peer may still wait for replies.
        return not self.other.has_ended

    def connection_lost(self, exc: Exception | None) -> None:
        self.has_ended = self.is_closed = True
        if exc is not None and self.delay_s == math.inf:
            self._waiting.clear()
            self._waiting_bytes = 0
        self._send(None)
        self._closed()

    def pause_writing(self) -> None:
        self.is_full = True

    def resume_writing(self) -> None:
        self.is_full = False
        self._loop.call_soon(self.other.deliver)

    def read_in_small_pieces(self) -> None:
        """Keep a slow `convert` from delaying other connections, such as those with the servers' heartbeats.

        By default, asyncio reads 256 KB at once, which can be thousands of pipelined requests.
        """
        cast(Any, self.transport).max_size = _SMALL_READ_BYTES

    def go_silent(self) -> None:
        """Deliver nothing in either direction until reset(). A peer with TCP keepalives notices that."""
        self.delay_s = self.other.delay_s = math.inf
        if self.transport is not None and not self._is_silent:
            self._is_silent = True
            linux.ignore_keepalives(self.transport.get_extra_info("socket"))

    def reset(self) -> None:
        """Reset the connection, and drop the data that wait."""
        self._waiting.clear()
        if self.transport is not None and not self.is_closed:
            with contextlib.suppress(OSError):
                self.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            self.transport.abort()

    def deliver(self) -> None:
        """Pass on what is due. Call this after a change of `delay_s`, and when `other` has connected."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._waiting and self.other.transport is not None and self.delay_s != math.inf:
            if self.delay_s and (due := self._waiting[0][0] + self.delay_s) > self._loop.time():
                self._timer = self._loop.call_at(due, self.deliver)
                break
            _, data = self._waiting.popleft()
            self._waiting_bytes -= len(data or b"")
            if data and not self._waiting_bytes and not self.other.has_ended:
                self.has_undelivered = False
            self.other.write(data)
        if self.transport is None or self.has_ended:
            return
        if self.other.is_full or self._waiting_bytes > _WAITING_MAX_BYTES:
            self.transport.pause_reading()
        else:
            self.transport.resume_reading()

    def write(self, data: bytes | None) -> None:
        """Send data to the peer. b"" ends the stream, and None the connection."""
        if (transport := self.transport) is None or transport.is_closing():
            return
        if data:
            transport.write(data)
        elif data is None:
            transport.close()
        else:
            try:
                transport.write_eof()
            except OSError:
                transport.close()

    def _send(self, data: bytes | None) -> None:
        self._waiting.append((self._loop.time(), data))
        self._waiting_bytes += len(data or b"")
        self.has_undelivered |= bool(data)
        self.deliver()


class TlsEnd(End):
    """The socket of a client that may begin with TLS, or must if `is_required`. `convert` gets the plain text.

    asyncio's own TLS can neither share a port with plain connections, nor end only one direction of a stream.
    """

    def __init__(
        self, opened: Callable[[], None], closed: Callable[[], None], context: ssl.SSLContext, is_required: bool
    ) -> None:
        super().__init__(opened, closed)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        # None until the first byte tells.
        self._is_encrypted = True if is_required else None

    def data_received(self, data: bytes) -> None:
        if self._is_encrypted is None and data:
            self._is_encrypted = data.startswith(_TLS_HANDSHAKE)
        if not (self._is_encrypted and data):
            super().data_received(data)
            return
        self._incoming.write(data)
        try:
            while plain := self._tls.read(_TLS_RECORD_BYTES):
                super().data_received(plain)
            # The client has sent close_notify, and may wait for ours. It gets none otherwise, as after a crash.
            self._tls.unwrap()
            is_open = False
        except ssl.SSLError as error:
            is_open = isinstance(error, ssl.SSLWantReadError)
        self._flush()
        if not is_open:
            self.eof_received()
            self.write(None)

    def write(self, data: bytes | None) -> None:
        if self._is_encrypted is False or (data and self._is_encrypted is None):
            super().write(data)
        elif not data:
            # A read can make TLS write, so the socket cannot stay half open.
            super().write(None)
        else:
            with contextlib.suppress(ssl.SSLError):
                self._tls.write(data)
            self._flush()

    def _flush(self) -> None:
        if self._outgoing.pending:
            super().write(self._outgoing.read())
