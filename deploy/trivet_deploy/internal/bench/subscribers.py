"""The subscribers for measurements of PUBLISH. A thread of this process reads their messages.

The server replies to PUBLISH before the subscribers have read the message. So a measurement ends only when all of them
have received the last message.
"""

import socket
import threading
import time
from types import TracebackType
from typing import Final

from trivet_deploy.calls import exchange
from trivet_deploy.internal.bench.cases import CHANNEL
from trivet_deploy.internal.bench.errors import BenchError
from trivet_deploy.internal.bench.servers import Server
from trivet_wire.connection import encode_request
from trivet_wire.host.sockets import READABLE
from trivet_wire.process.poller import open_poller
from trivet_wire.process.portable import raise_open_files_limit

_TIMEOUT_S: Final = 60.0
_READ_BYTES: Final = 1 << 18
# How often the threads check whether the other one has finished.
_POLL_S: Final = 0.1
_LAST: Final = b"that was the last message"
_OTHER_FILES: Final = 100


class Subscribers:
    """Subscribes `count` clients to CHANNEL, until the `with` statement ends."""

    def __init__(self, server: Server, count: int) -> None:
        self._server = server
        self._sockets: dict[int, socket.socket] = {}
        self._tails: dict[int, bytes] = {}
        self._poller = open_poller()
        self._closing = False
        self._lost = False
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._read, daemon=True)
        raise_open_files_limit(count + _OTHER_FILES)
        for _ in range(count):
            self._subscribe()

    def __enter__(self) -> "Subscribers":
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._closing = True
        self._thread.join()
        for connection in self._sockets.values():
            connection.close()
        self._poller.close()

    def wait_for_all(self) -> None:
        """Publish a last message and wait until all have received it. Raises BenchError if one has not."""
        if not self._sockets:
            return
        with self._server.connect() as publisher:
            exchange(publisher, [("PUBLISH", CHANNEL, _LAST)], self._server.name)
        deadline = time.monotonic() + _TIMEOUT_S
        while not self._done.wait(_POLL_S):
            if self._lost or time.monotonic() > deadline:
                raise BenchError(f"{self._server.name} has disconnected a subscriber, or sent it no message")

    def _subscribe(self) -> None:
        connection = self._server.connect()
        connection.sendall(encode_request([b"SUBSCRIBE", CHANNEL.encode()]))
        confirmation = connection.recv(100)
        if not confirmation.endswith(b":1\r\n"):
            raise BenchError(f"{self._server.name} answers SUBSCRIBE with {confirmation!r}")
        connection.setblocking(False)
        self._sockets[connection.fileno()] = connection
        self._tails[connection.fileno()] = b""
        self._poller.register(connection.fileno(), READABLE)

    def _read(self) -> None:
        """Read until the `with` statement ends. Set `_done` when all have received the last message."""
        end = _LAST + b"\r\n"
        waiting = set(self._sockets)
        while self._sockets and not self._closing:
            for descriptor, _ in self._poller.poll(_POLL_S):
                data = self._receive(descriptor)
                self._tails[descriptor] = (self._tails[descriptor] + data)[-len(end) :]
                if self._tails[descriptor] == end:
                    waiting.discard(descriptor)
            if not waiting:
                self._done.set()

    def _receive(self, descriptor: int) -> bytes:
        try:
            data = self._sockets[descriptor].recv(_READ_BYTES)
        except OSError:
            data = b""
        if not data:
            self._lost = True
            self._poller.unregister(descriptor)
        return data
