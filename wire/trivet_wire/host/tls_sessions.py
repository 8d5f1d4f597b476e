"""Lets many connections to one server resume one TLS session, which spares both sides the signatures and their checks.

With TLS 1.3 the server sends its ticket after the handshake, so a connection has a session only once it has received
data. Python's manual promises sessions only up to TLS 1.2. If one does not work, or the server no longer accepts it,
the handshake is a full one, and the session of that connection replaces it.
"""

import socket
import ssl
from typing import Any, Final

from trivet_wire.host.tls import TlsSocket

_SERVERS_MAX: Final = 32


class ResumingContext(ssl.SSLContext):
    """A class for client_context(). It keeps a session for each of the latest servers."""

    def __init__(self, protocol: int) -> None:
        self._sessions: dict[object, ssl.SSLSession | None] = {}

    def remember(self, server: object, session: ssl.SSLSession | None) -> None:
        self._sessions.pop(server, None)
        self._sessions[server] = session
        if len(self._sessions) > _SERVERS_MAX:
            del self._sessions[next(iter(self._sessions))]

    def wrap_socket(self, sock: socket.socket, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """`sock` must be connected. Raises OSError."""
        self.sslsocket_class = _ResumingSocket
        server = sock.getpeername()
        options["session"] = self._sessions.get(server)
        secured = super().wrap_socket(sock, *arguments, **options)
        assert isinstance(secured, _ResumingSocket)
        secured.server = server
        return secured


class _ResumingSocket(TlsSocket):
    server: object = None
    _has_received = False

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        data = super().recv(buflen, flags)
        if data and not self._has_received:
            self._has_received = True
            context = self.context
            # Reading `session` can cost a millisecond, because Python copies it with the server's certificate.
            if isinstance(context, ResumingContext) and not self.session_reused:
                context.remember(self.server, self.session)
        return data
