"""Accepts the connections of clients. Some clients connect for each request, so this must be as quick as a request."""

import contextlib
import socket
from typing import Any, Final, final

from trivet_wire.host.sockets import AF_UNIX, set_keepalive
from trivet_wire.process import linux

_UNKNOWN: Final = -1


@final
class Acceptor:
    """A listening socket. The sockets that it returns do not block, and those of TCP send without delay.

    On Linux, a connection inherits the options that the listener had when the client connected. So the acceptor sets
    them on the listener, and on each connection only until it has accepted all the earlier ones.
    """

    def __init__(self, listener: socket.socket) -> None:
        listener.setblocking(False)
        self.listener: socket.socket = listener
        self.family: int = int(listener.family)
        self._is_tcp: bool = listener.family != AF_UNIX
        # Not a listener with TLS, nor a simulated one.
        self._is_plain: bool = type(listener) is socket.socket and not linux.IS_PORTABLE
        # The keepalive interval of the listener, and that of all connections in its backlog.
        self._listener_keepalive_s: int = _UNKNOWN
        self._inherited_keepalive_s: int = _UNKNOWN

    def accept(self, keepalive_s: int) -> tuple[socket.socket, object] | None:
        """Return a connection and the client's address, or None if no client waits. Raises OSError."""
        if self._is_plain and self._is_tcp and keepalive_s != self._listener_keepalive_s:
            self._inherited_keepalive_s = _UNKNOWN
            _set_options(self.listener, keepalive_s)
            self._listener_keepalive_s = keepalive_s
        try:
            sock, address = self._accept_plain() if self._is_plain else self.listener.accept()
        except BlockingIOError:
            self._inherited_keepalive_s = self._listener_keepalive_s
            return None
        sock.setblocking(False)
        if self._is_tcp and keepalive_s != self._inherited_keepalive_s:
            # macOS refuses options for a connection that the client has reset. The first read finds that out.
            with contextlib.suppress(OSError):
                _set_options(sock, keepalive_s)
        return sock, address

    def _accept_plain(self) -> tuple[Any, Any]:
        """Return a socket of the base type. What socket.socket adds in Python makes accept() and close() slow."""
        listener: Any = self.listener
        fd, address = listener._accept()
        return socket.SocketType(self.family, socket.SOCK_STREAM, 0, fd), address


def _set_options(sock: socket.socket, keepalive_s: int) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if keepalive_s == 0:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
    set_keepalive(sock, keepalive_s)
