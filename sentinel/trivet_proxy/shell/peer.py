"""A socket of the reactor, and the output that the kernel has not accepted yet."""

import socket
from collections import deque
from typing import Any, Final, final

from mypy_extensions import i64

from trivet_wire.host.sockets import WRITABLE
from trivet_wire.host.tls import HandshakeError

# A buffer of 128 KB would cost system calls of the allocator.
_READ_BYTES: Final = 64 * 1024
_SEND_BYTES: Final = 256 * 1024
# So much is sent to one socket in one burst.
_FLUSH_BYTES: Final = 4 * 1024 * 1024


@final
class Peer:
    """The connection to a client or to the primary. `poller` is the Poller that watches it."""

    def __init__(self, sock: socket.socket, poller: Any) -> None:
        self.sock: socket.socket = sock
        self.fd: int = sock.fileno()
        self.unsent_bytes: i64 = 0
        # What the poller watches for; 0 if the socket is not registered.
        self.events: i64 = 0
        self._poller: Any = poller
        self._unsent: deque[bytes] = deque()
        # The size of the part of the first chunk that was sent.
        self._offset: i64 = 0

    def receive(self) -> bytes | None:
        """Return the next bytes, which are empty at the end of the connection, or None if there are none yet.

        Raises HandshakeError for a client with which TLS fails.
        """
        try:
            return self.sock.recv(_READ_BYTES)
        except BlockingIOError:
            return None
        except HandshakeError:
            raise
        except OSError:
            return b""

    def send(self, chunks: list[bytes]) -> bool:
        """Send earlier output and `chunks`, as far as possible, and clear the list. Return False after an error."""
        # To copy a large value costs more than a second system call.
        large = chunks.pop() if len(chunks) > 1 and len(chunks[-1]) > _SEND_BYTES else None
        data = chunks[0] if len(chunks) == 1 else b"".join(chunks)
        chunks.clear()
        return self._send(data) and (large is None or self._send(large))

    def _send(self, data: bytes) -> bool:
        size: i64 = len(data)
        try:
            if self.unsent_bytes == 0 and size <= _SEND_BYTES:
                sent = self._send_now(data)
                if sent < size:
                    self._unsent.append(data)
                    self._offset, self.unsent_bytes = sent, size - sent
                return True
            if size != 0:
                self._unsent.append(data)
                self.unsent_bytes += size
            self._send_unsent()
        except OSError:
            return False
        return True

    def _send_unsent(self) -> None:
        goal = max(0, self.unsent_bytes - _FLUSH_BYTES)
        while self.unsent_bytes > goal:
            first = self._unsent[0]
            part = memoryview(first)[self._offset : self._offset + _SEND_BYTES]
            sent = self._send_now(part)
            self.unsent_bytes -= sent
            self._offset += sent
            if self._offset == len(first):
                self._unsent.popleft()
                self._offset = 0
            elif sent < len(part):
                return

    def _send_now(self, data: bytes | memoryview) -> i64:
        try:
            return self.sock.send(data)
        except BlockingIOError:
            return 0

    def watch(self, events: i64) -> None:
        """Let the poller watch for `events`, and for room in the kernel's buffer while there is unsent output."""
        if self.unsent_bytes != 0:
            events |= WRITABLE
        if events == self.events:
            return
        if events == 0:
            self._poller.unregister(self.fd)
        elif self.events == 0:
            self._poller.register(self.fd, events)
        else:
            self._poller.modify(self.fd, events)
        self.events = events
