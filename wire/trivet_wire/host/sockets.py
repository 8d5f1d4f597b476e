"""What the sockets of all hosts have in common."""

import contextlib
import socket
import struct
from typing import Final, Protocol

from trivet_wire.process import linux, portable

# The numbers of epoll and poll for POLLIN, POLLOUT, POLLERR and POLLHUP.
READABLE: Final = 1
WRITABLE: Final = 4
BROKEN: Final = 8 | 16
AF_UNIX: Final[int] = portable.AF_UNIX
# The value of SO_LINGER with which close() waits for no time.
RESET_ON_CLOSE: Final = struct.pack(portable.LINGER_FORMAT, 1, 0)
# Linux refuses longer times.
_KEEPALIVE_MAX_S: Final = 32767


class Poller(Protocol):
    """Reports a socket for as long as it is ready. Closing a socket unregisters it."""

    def register(self, fd: int, events: int, /) -> None: ...

    def modify(self, fd: int, events: int, /) -> None: ...

    def unregister(self, fd: int, /) -> None: ...

    def poll(self, timeout_s: float, /) -> list[tuple[int, int]]:
        """Return each descriptor that is ready once, with its events."""

    def fileno(self) -> int:
        """Return a descriptor that is readable while a socket is ready."""

    def close(self) -> None: ...


class ListenError(Exception):
    """A listening socket could not be opened. The message contains the address and the reason."""

    def __init__(self, message: str, port: int = 0) -> None:
        super().__init__(message)
        self.port = port


def set_reset_on_close(sock: socket.socket, is_on: bool) -> None:
    """Choose whether closing resets the connection. The kernel then discards the data that it has not delivered."""
    # macOS refuses options for a connection that has ended.
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE if is_on else bytes(len(RESET_ON_CLOSE)))


def set_keepalive(sock: socket.socket, interval_s: int) -> None:
    """Enable TCP keepalive. A dead peer is detected after about twice `interval_s`. 0 disables it."""
    if interval_s == 0:
        return
    interval_s = min(interval_s, _KEEPALIVE_MAX_S)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, linux.KEEPALIVE_IDLE, interval_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, max(1, interval_s // 3))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
