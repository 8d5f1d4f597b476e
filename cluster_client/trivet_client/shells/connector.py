"""Opens the sockets of all shells. It blocks, so a shell calls it in a thread."""

import socket
import ssl
from collections.abc import Callable
from typing import Final

from trivet_client.options import Options
from trivet_client.topology import NOWHERE
from trivet_wire.addresses import Address, is_loopback
from trivet_wire.client_tls import for_connection
from trivet_wire.process import portable
from trivet_wire.resolving import look_up_blocking, note_failure

# Keep-alive probes find a blocked connection that a firewall has forgotten.
# The first two are the names of one option on Linux and on macOS.
_KEEPALIVE: Final = {"TCP_KEEPIDLE": 15, "TCP_KEEPALIVE": 15, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}
_LONGEST_TIMEOUT_S: Final = 86400.0

# The families and socket addresses of a server.
Targets = list[tuple[int, str | tuple[object, ...]]]


def look_up(address: Address) -> Targets:
    """Raises OSError."""
    if address == NOWHERE:
        raise ConnectionError("the cluster knows no address of this node")
    if address.port == 0:
        if portable.IS_WINDOWS:
            raise ConnectionError("Python has no Unix sockets on Windows: connect to a host and a port")
        return [(portable.AF_UNIX, address.host)]
    return list(look_up_blocking(*address))


def open_socket(address: Address, targets: Targets, options: Options) -> socket.socket:
    """Return a connected socket that does not block. Raises OSError."""
    sock = _connect(address, targets, min(options.connect_timeout_s, _LONGEST_TIMEOUT_S))
    try:
        if sock.family != portable.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for name, value in _KEEPALIVE.items():
                if hasattr(socket, name):
                    sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        if options.tls is not None:
            sock = _wrap(sock, *for_connection(options.tls, address))
        sock.setblocking(False)
    except BaseException:
        sock.close()
        raise
    return sock


def _wrap(sock: socket.socket, context: ssl.SSLContext, host: str) -> socket.socket:
    if issubclass(type(context), ssl.SSLContext):
        return context.wrap_socket(sock, server_hostname=host)
    # gevent or eventlet has replaced the classes after the context was made. Its method would use the old socket class.
    green_class: Callable[..., socket.socket] = ssl.SSLSocket
    return green_class(sock, server_hostname=host, _context=context)


def _connect(address: Address, targets: Targets, timeout_s: float) -> socket.socket:
    failure = OSError("the name has no address")
    for family, target in targets:
        sock = None
        try:
            sock = socket.socket(family, socket.SOCK_STREAM)
            # An address that drops packets must leave time for the next one.
            sock.settimeout(timeout_s / min(len(targets), 3))
            if is_loopback(str(target[0])):
                portable.expect_quick_refusal(sock)
            sock.connect(target)
            sock.settimeout(timeout_s)
            return sock
        except OSError as error:
            failure = error
            note_failure(address.host, str(target[0]), error)
            if sock is not None:
                sock.close()
    raise type(failure)(f"all attempts to connect to {address} failed: {failure.strerror or failure}")
