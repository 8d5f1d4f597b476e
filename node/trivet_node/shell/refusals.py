"""Tells a refused connection the reason, and closes it.

A connection with TLS can get the reason only after its handshake. Without the reason, a sentinel could not tell a node
that is full of clients from one that hangs, and would replace it.
"""

import socket
from typing import Any, Final

from trivet_wire.host.sockets import READABLE

# Waiting handshakes take some of the open files that a node reserves beside `maxclients`.
_HANDSHAKES_MAX: Final = 8


class Refusals:
    """The refused connections whose handshake still runs. If there are too many, the oldest is closed."""

    def __init__(self, poller: Any) -> None:
        self._poller = poller
        self._waiting: dict[int, tuple[socket.socket, bytes]] = {}

    def add(self, sock: socket.socket, error: bytes) -> None:
        line = b"-" + error + b"\r\n"
        if _try_to_answer(sock, line):
            sock.close()
            return
        if len(self._waiting) == _HANDSHAKES_MAX:
            self._close(next(iter(self._waiting)))
        self._waiting[sock.fileno()] = sock, line
        self._poller.register(sock.fileno(), READABLE)

    def resume(self, fd: int) -> None:
        """Continue the handshake, if `fd` is one of these connections."""
        if fd in self._waiting and _try_to_answer(*self._waiting[fd]):
            self._close(fd)

    def close_all(self) -> None:
        for fd in list(self._waiting):
            self._close(fd)

    def _close(self, fd: int) -> None:
        self._poller.unregister(fd)
        self._waiting.pop(fd)[0].close()


def _try_to_answer(sock: socket.socket, line: bytes) -> bool:
    """Return False if the handshake needs more bytes from the client. A broken connection needs no answer."""
    try:
        sock.send(line)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True
