"""Listening sockets of servers.

(redis.conf: bind, port, unixsocket, unixsocketperm, tcp-backlog.)
"""

import contextlib
import errno
import os
import socket
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from trivet_wire.host.sockets import ListenError
from trivet_wire.resolving import resolving

# The errors for an address, or a family of addresses, that the machine does not have.
_MISSING: Final = frozenset({errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT})


def lacks_address(address: str) -> bool:
    """Return whether the system refuses to bind a socket to an IP address. A host name is not looked up."""
    try:
        family, kind, _, _, local = socket.getaddrinfo(address, 0, 0, socket.SOCK_STREAM, 0, socket.AI_NUMERICHOST)[0]
        with socket.socket(family, kind) as sock:
            sock.bind(local)
    except OSError as error:
        return error.errno in _MISSING
    return False


def open_tcp(addresses: Sequence[str], port: int, backlog: int) -> list[socket.socket]:
    """Return a listening socket for each of `addresses`, or none if `port` is 0.

    `*` and `::*` mean all addresses. If the machine does not have an address with a leading `-`, skip it. Raises
    ListenError, and then leaves no socket open.
    """
    if port == 0:
        return []
    with contextlib.ExitStack() as stack:
        sockets = []
        for address in addresses:
            host = address.removeprefix("-")
            try:
                sockets.append(stack.enter_context(_open_one(host, port, backlog)))
            except OSError as error:
                if address.startswith("-") and error.errno in _MISSING:
                    continue
                raise ListenError(f"{host}:{port}: bind: {error.strerror}", port) from error
        if not sockets:
            raise ListenError(f"port {port}: none of the addresses {' '.join(addresses)} can be bound", port)
        stack.pop_all()
    return sockets


def _open_one(host: str, port: int, backlog: int) -> socket.socket:
    if host in ("*", "::*"):
        host = "0.0.0.0" if host == "*" else "::"
    with resolving(host):
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    sock = socket.socket(family, kind, protocol)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.bind(address)
        sock.listen(backlog)
    except OSError:
        sock.close()
        raise
    return sock


def open_unix(name: str, permissions: int, backlog: int) -> socket.socket:
    """Return a listening unix socket at the path `name`. With `permissions` 0 it has the usual ones.

    A socket that an earlier process has left there is replaced. Raises ListenError.
    """
    path = Path(name)
    with contextlib.suppress(FileNotFoundError):
        if stat.S_ISSOCK(path.stat().st_mode):
            path.unlink()
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.bind(name)
        if permissions:
            os.chmod(path, permissions)
        sock.listen(backlog)
    except OSError as error:
        sock.close()
        raise ListenError(f"unix:{path}: {error.strerror}") from error
    return sock
