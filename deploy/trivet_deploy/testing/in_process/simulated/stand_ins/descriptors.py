"""Tells the descriptors of simulated connections from real ones, and whether an answer is expected on a real one."""

import _socket
import contextlib
import os
import socket
import stat
import weakref
from collections.abc import Iterable
from types import FrameType
from typing import Final

import attrs

from trivet_deploy.testing.in_process.simulated.outside import Outside


@attrs.define
class Usage:
    """What the stand-ins have seen of a socket."""

    # The address of the simulated server, and that of this end. None for a real socket.
    addresses: tuple[tuple[str, int], tuple[str, int]] | None = None
    # A pair inside this process, as event loops have for their wake-ups.
    is_pair: bool = False
    # Whether the application is the server of this connection.
    is_accepted: bool = False
    has_sent_last: bool = False
    is_noted: bool = False
    # What SO_ERROR is to tell after a connect() that did not block.
    error: int = 0


_USAGES: Final[weakref.WeakKeyDictionary[socket.socket, Usage]] = weakref.WeakKeyDictionary()
_SOCKETS: Final[weakref.WeakValueDictionary[int, socket.socket]] = weakref.WeakValueDictionary()


def usage_of(sock: socket.socket) -> Usage:
    usage = _USAGES.get(sock)
    if usage is None:
        usage = _USAGES[sock] = Usage(is_pair=_is_pair(sock))
        _SOCKETS[sock.fileno()] = sock
    return usage


def addresses_of(sock: socket.socket) -> tuple[tuple[str, int], tuple[str, int]] | None:
    usage = _USAGES.get(sock)
    return None if usage is None else usage.addresses


def take_error(sock: socket.socket) -> int:
    if (usage := _USAGES.get(sock)) is None:
        return 0
    error, usage.error = usage.error, 0
    return error


def expects_answer(fds: Iterable[int], outside: Outside, frame: FrameType) -> bool:
    """Return whether something outside the simulation is to make one of these descriptors ready."""
    for fd in fds:
        sock = _SOCKETS.get(fd)
        if sock is not None and sock.fileno() == fd:
            usage = _USAGES[sock]
            if usage.has_sent_last and not usage.is_accepted:
                return True
        elif _is_unknown_connection(fd):
            outside.note("The application waited for a real socket or a pipe at {place}.", frame)
            return True
    return False


def _is_pair(sock: _socket.socket) -> bool:
    with contextlib.suppress(OSError):
        return sock.family == socket.AF_UNIX and not sock.getsockname() and not sock.getpeername()
    return False


def _is_unknown_connection(fd: int) -> bool:
    """Libraries in C, such as libpq, use descriptors without the stand-ins. They watch them only for an answer."""
    try:
        mode = os.fstat(fd).st_mode
        if not stat.S_ISSOCK(mode):
            return stat.S_ISFIFO(mode) or stat.S_ISCHR(mode)
        was_blocking = os.get_blocking(fd)
        sock = _socket.socket(fileno=fd)
    except OSError:
        return False
    try:
        return not _is_pair(sock) and not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    finally:
        sock.detach()
        # A default timeout of `socket` has changed it.
        os.set_blocking(fd, was_blocking)
