"""Cheap handshakes for a proxy, which makes a new link for each of its clients after a failover.

All connections to one server resume one TLS session, which spares both sides the signatures and their checks.
With TLS 1.3 the server sends its ticket after the handshake, so a connection has a session only once it has received
data. Python's manual promises sessions only up to TLS 1.2. If one does not work, or the server no longer accepts it,
the handshake is a full one, and the session of that connection replaces it.

A resumed handshake still exchanges keys. The configuration of a system can prefer the curve P-384 for that, which is
many times slower than P-256. Python cannot change the order of curves, but only offer a single one. So a connection
offers P-256 alone. If a server refuses that, all later connections offer the curves of the system.
"""

import socket
import ssl
from typing import Any, Final

from trivet_wire.host.tls import TlsSettings, TlsSocket, client_context

_SERVERS_MAX: Final = 32
# From this version, OpenSSL prefers a fast exchange that also resists quantum computers. P-256 alone would be weaker.
_HYBRID_OPENSSL: Final = (3, 5)
# These errors of a handshake say nothing about curves.
_NO_REFUSALS: Final = (
    ssl.SSLWantReadError,
    ssl.SSLWantWriteError,
    ssl.SSLEOFError,
    ssl.SSLZeroReturnError,
    ssl.SSLSyscallError,
    ssl.SSLCertVerificationError,
)


def resuming_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return the context for the links of a proxy. Raises TlsError."""
    general = client_context(settings, ResumingContext)
    # Before TLS 1.3, the offered curves must also include that of the server's certificate.
    if ssl.OPENSSL_VERSION_INFO < _HYBRID_OPENSSL and general.maximum_version == ssl.TLSVersion.TLSv1_3:
        fast = client_context(settings, ResumingContext)
        assert isinstance(general, ResumingContext) and isinstance(fast, ResumingContext)
        # Python 3.11 cannot choose X25519, which is about as fast.
        fast.set_ecdh_curve("prime256v1")
        general.preferred = fast
    return general


class ResumingContext(ssl.SSLContext):
    """A class for client_context(). It keeps a session for each of the latest servers."""

    def __init__(self, protocol: int) -> None:
        self._sessions: dict[object, ssl.SSLSession | None] = {}
        # It makes the connections in place of this context, until a server refuses it.
        self.preferred: ResumingContext | None = None
        self.was_refused = False

    def remember(self, server: object, session: ssl.SSLSession | None) -> None:
        self._sessions.pop(server, None)
        self._sessions[server] = session
        if len(self._sessions) > _SERVERS_MAX:
            del self._sessions[next(iter(self._sessions))]

    def wrap_socket(self, sock: socket.socket, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """`sock` must be connected. Raises OSError."""
        if self.preferred is not None and not self.preferred.was_refused:
            return self.preferred.wrap_socket(sock, *arguments, **options)
        self.sslsocket_class = _ResumingSocket
        # A resumed handshake does not check the name again.
        server = sock.getpeername(), options.get("server_hostname")
        options["session"] = self._sessions.get(server)
        secured = super().wrap_socket(sock, *arguments, **options)
        assert isinstance(secured, _ResumingSocket)
        secured.server = server
        return secured


class _ResumingSocket(TlsSocket):
    server: object = None
    _has_received = False

    def do_handshake(self, block: bool = False) -> None:
        try:
            super().do_handshake(block)
        except ssl.SSLError as error:
            if isinstance(self.context, ResumingContext) and not isinstance(error, _NO_REFUSALS):
                self.context.was_refused = True
            raise

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        data = super().recv(buflen, flags)
        if data and not self._has_received:
            self._has_received = True
            context = self.context
            # Reading `session` can cost a millisecond, because Python copies it with the server's certificate.
            if isinstance(context, ResumingContext) and not self.session_reused:
                context.remember(self.server, self.session)
        return data
