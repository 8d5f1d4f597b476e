"""TLS for servers and for links between servers.

A TlsSocket behaves like a plain non-blocking socket: it raises BlockingIOError while it must wait. So event loops need
not know which kind of socket they have. (Redis: tls.c, and the settings `tls-*` of redis.conf.)
"""

import contextlib
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import attrs

from trivet_wire.host.certificates import VERIFY_FLAGS
from trivet_wire.host.sockets import ListenError

_VERSIONS: Final = {
    "tlsv1": ssl.TLSVersion.TLSv1,
    "tlsv1.1": ssl.TLSVersion.TLSv1_1,
    "tlsv1.2": ssl.TLSVersion.TLSv1_2,
    "tlsv1.3": ssl.TLSVersion.TLSv1_3,
}
_CLIENT_CERTIFICATES: Final = {"no": ssl.CERT_NONE, "optional": ssl.CERT_OPTIONAL, "yes": ssl.CERT_REQUIRED}
_WAITS: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
# The most data in one TLS record.
_RECORD_BYTES: Final = 16 * 1024
# The first byte of a handshake. No request and no message of the bus begins with it.
_HANDSHAKE: Final = b"\x16"

# Returns the context for a new link to another server, or None for a link without TLS. A renewal changes the result.
LinkContext = Callable[[], ssl.SSLContext | None]


class TlsError(Exception):
    """A context cannot be made from the settings. The message names the setting and the reason."""


def log_failed_start(warn: Callable[[str], object], error: TlsError | ListenError, port: int) -> None:
    """Say why a node, a sentinel or a proxy cannot open its ports."""
    if isinstance(error, TlsError):
        warn(f"Failed to configure TLS: {error}")
    else:
        warn(f"Cannot listen on {error}. Choose another port or bind address.")
        # Redis' test suite waits for this line, and then tries another port.
        warn(f"Failed listening on port {port} (TCP), aborting.")


@attrs.frozen
class TlsSettings:
    """The settings `tls-*` with the same names. An empty text means that the setting is not used."""

    cert_file: str = ""
    key_file: str = ""
    key_file_pass: str = ""
    client_cert_file: str = ""
    client_key_file: str = ""
    client_key_file_pass: str = ""
    ca_cert_file: str = ""
    ca_cert_dir: str = ""
    dh_params_file: str = ""
    # no, optional or yes.
    auth_clients: str = "yes"
    # Names of versions, separated by spaces.
    protocols: str = ""
    # OpenSSL's list of ciphers up to TLS 1.2.
    ciphers: str = ""
    prefer_server_ciphers: bool = False
    # In seconds. With 0, the server does not look for renewed certificates.
    auto_reload_interval: int = 5
    allow_plain: bool = False
    check_hostname: bool = True


def plain_port(port: int, tls_port: int, allow_plain: bool) -> int:
    """Return `port`, or 0 if the listener of `tls-port` serves it too."""
    return 0 if allow_plain and port == tls_port else port


def server_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return the context for accepted connections. Raises TlsError."""
    if not settings.cert_file:
        raise TlsError("TLS needs a certificate. Set tls-cert-file.")
    if settings.auth_clients != "no" and not (settings.ca_cert_file or settings.ca_cert_dir):
        raise TlsError("tls-auth-clients needs an authority to trust. Set tls-ca-cert-file, or else tls-ca-cert-dir.")
    context = _context(ssl.PROTOCOL_TLS_SERVER, settings)
    _load_certificate(context, "", settings.cert_file, settings.key_file, settings.key_file_pass)
    context.verify_mode = _CLIENT_CERTIFICATES[settings.auth_clients]
    if settings.allow_plain:
        context.sslsocket_class = _TlsOrPlainSocket
    if settings.dh_params_file:
        with _naming("tls-dh-params-file", settings.dh_params_file):
            context.load_dh_params(settings.dh_params_file)
    if settings.prefer_server_ciphers:
        context.options |= ssl.OP_CIPHER_SERVER_PREFERENCE
    else:
        # Python sets it by default.
        context.options &= ~ssl.OP_CIPHER_SERVER_PREFERENCE
    return context


def bus_context(settings: TlsSettings) -> ssl.SSLContext:
    """Return the context for connections that the cluster bus accepts. Raises TlsError.

    The bus may have no secret, so a peer needs a certificate whatever `auth_clients` says.
    """
    if not (settings.ca_cert_file or settings.ca_cert_dir):
        raise TlsError("tls-cluster needs an authority to trust. Set tls-ca-cert-file, or else tls-ca-cert-dir.")
    return server_context(attrs.evolve(settings, auth_clients="yes"))


def client_context(settings: TlsSettings, kind: type[ssl.SSLContext] = ssl.SSLContext) -> ssl.SSLContext:
    """Return the context for links to other servers. It checks their certificates, and by default their names.

    A client certificate is used only if its key file is set, too. So CONFIG SET can set them one by one.
    Raises TlsError.
    """
    context = _context(ssl.PROTOCOL_TLS_CLIENT, settings, kind)
    context.check_hostname = settings.check_hostname
    if settings.client_cert_file and settings.client_key_file:
        password = settings.client_key_file_pass
        _load_certificate(context, "client-", settings.client_cert_file, settings.client_key_file, password)
    elif settings.cert_file:
        _load_certificate(context, "", settings.cert_file, settings.key_file, settings.key_file_pass)
    return context


def _context(protocol: int, settings: TlsSettings, kind: type[ssl.SSLContext] = ssl.SSLContext) -> ssl.SSLContext:
    context = kind(protocol)
    context.verify_flags = VERIFY_FLAGS
    context.sslsocket_class = TlsSocket
    context.options |= ssl.OP_NO_RENEGOTIATION
    versions = _versions(settings.protocols)
    context.minimum_version, context.maximum_version = min(versions), max(versions)
    if settings.ciphers:
        with _naming("tls-ciphers", settings.ciphers):
            context.set_ciphers(settings.ciphers)
    if settings.ca_cert_file or settings.ca_cert_dir:
        option = "tls-ca-cert-file" if settings.ca_cert_file else "tls-ca-cert-dir"
        with _naming(option, settings.ca_cert_file or settings.ca_cert_dir):
            context.load_verify_locations(settings.ca_cert_file or None, settings.ca_cert_dir or None)
    return context


def _versions(protocols: str) -> list[ssl.TLSVersion]:
    """Return the permitted versions. Versions between two permitted ones are permitted, too. Raises TlsError."""
    names = protocols.lower().split() or ["tlsv1.2", "tlsv1.3"]
    if unknown := [name for name in names if name not in _VERSIONS]:
        raise TlsError(f"Invalid tls-protocols specified: {unknown[0]} is not one of {', '.join(_VERSIONS)}")
    return [_VERSIONS[name] for name in names]


def _load_certificate(context: ssl.SSLContext, kind: str, certificate: str, key: str, password: str) -> None:
    with _naming(f"tls-{kind}cert-file and tls-{kind}key-file", f"{certificate} {key}".strip()):
        # Without a password, OpenSSL would ask for one on the terminal.
        context.load_cert_chain(certificate, key or None, lambda: password)


@contextlib.contextmanager
def _naming(setting: str, value: str) -> Iterator[None]:
    """Turn errors into TlsError with the setting and its value."""
    try:
        yield
    except (OSError, ValueError) as error:
        raise TlsError(f"Failed to apply {setting} ({value}): {error}") from error


class HandshakeError(OSError):
    """The two ends could not agree on a TLS connection. The message is the reason of OpenSSL."""


class TlsSocket(ssl.SSLSocket):
    """One end of a TLS connection, without blocking mode. An accepted one does its handshake in the first recv()."""

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        """Receive data: at most `buflen` bytes and the rest of their TLS record. Raises HandshakeError."""
        try:
            data = super().recv(buflen, flags)
        except _WAITS as error:
            raise BlockingIOError from error
        except ssl.SSLError as error:
            if self.version() is not None or isinstance(error, ssl.SSLEOFError):
                raise
            raise HandshakeError((error.reason or str(error)).lower().replace("_", " ")) from error
        # The kernel does not report what OpenSSL has already read.
        rest = self.pending()
        return data + super().recv(rest) if rest else data

    def send(self, data: Any, flags: int = 0) -> int:
        """Send data. After a BlockingIOError, or a part, the next call must begin with the same unsent data.

        It need not repeat more than 16 KB of them. OpenSSL fails if a write that had to wait is repeated with less
        data, so each write is one record.
        """
        sent = 0
        with memoryview(data) as view:
            while sent < len(view):
                try:
                    sent += super().send(view[sent : sent + _RECORD_BYTES], flags)
                except _WAITS as error:
                    if sent == 0:
                        raise BlockingIOError from error
                    break
        return sent

    def sendmsg(self, buffers: Iterable[Any], *_: Any) -> int:  # type: ignore[override]  # ssl has only a stub
        return self.send(b"".join(buffers))

    def close(self) -> None:
        """Close the connection. Tell the other end, if that is possible without waiting."""
        if self.fileno() >= 0 and self.version() is not None:
            with contextlib.suppress(OSError, ValueError):
                self.unwrap()
        super().close()


class _TlsOrPlainSocket(TlsSocket):
    """An accepted connection that uses TLS only if the other end begins with a handshake.

    So a running system can switch to TLS and keep its addresses, by which its servers know each other.
    """

    _is_decided = False

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        self._decide()
        return super().recv(buflen, flags)

    def send(self, data: Any, flags: int = 0) -> int:
        self._decide()
        return super().send(data, flags)

    def _decide(self) -> None:
        """Raises BlockingIOError until the first byte has arrived."""
        if not self._is_decided:
            if socket.socket.recv(self, 1, socket.MSG_PEEK) != _HANDSHAKE:
                # This is the state after unwrap(), which itself needs a finished handshake.
                self._sslobj = None
            self._is_decided = True


class TlsListener(socket.socket):
    """A listening socket whose connections use TLS. It replaces `listener`."""

    def __init__(self, listener: socket.socket, context: ssl.SSLContext) -> None:
        super().__init__(fileno=listener.detach())
        self.context = context

    def accept(self) -> tuple[socket.socket, Any]:
        sock, address = super().accept()
        return accept_with(sock, self.context), address


def accept_with(sock: socket.socket, context: ssl.SSLContext) -> ssl.SSLSocket:
    """Return a TlsSocket for an accepted connection, in place of `sock`. Raises OSError."""
    return context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
