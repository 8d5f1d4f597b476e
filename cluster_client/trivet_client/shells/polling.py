"""poll(), also on Windows and under eventlet, which lack it. gevent and eventlet replace the functions of `select`."""

import select
import time
from collections.abc import Callable
from types import BuiltinFunctionType
from typing import Final, Protocol

from trivet_wire.process.portable import select_sockets

# These are the values on Linux and macOS.
READABLE: Final = 1
WRITABLE: Final = 4
_GIVE_WAY_S: Final = 0.001


class Poll(Protocol):
    """The part of `select.poll` that the client uses. Registering a descriptor again replaces its events."""

    def register(self, fd: int, events: int, /) -> None: ...

    def unregister(self, fd: int, /) -> None: ...

    def poll(self, timeout_ms: float, /) -> list[tuple[int, int]]: ...


class _PollBySelect:
    def __init__(self) -> None:
        self._events: dict[int, int] = {}

    def register(self, fd: int, events: int) -> None:
        self._events[fd] = events

    def unregister(self, fd: int) -> None:
        del self._events[fd]

    def poll(self, timeout_ms: float) -> list[tuple[int, int]]:
        # Other threads register sockets meanwhile.
        watched = self._events.copy()
        writers = [fd for fd, events in watched.items() if events & WRITABLE]
        try:
            readable, writable = select_sockets(list(watched), writers, timeout_ms / 1000)
        except OSError:
            # Another caller has closed one of the sockets meanwhile.
            return []
        except RuntimeError as error:
            if "Second simultaneous" not in str(error):
                raise
            # eventlet lets one caller at a time wait for a socket, and a replaced poller has not woken yet.
            time.sleep(_GIVE_WAY_S)
            return []
        return [(fd, READABLE) for fd in readable] + [(fd, WRITABLE) for fd in writable]


def new_poll() -> Poll:
    return select.poll() if hasattr(select, "poll") else _PollBySelect()


def new_probe(fd: int) -> Callable[[int], object]:
    """Return a function of the timeout 0. Its result is false only if the socket has nothing to read."""
    if not isinstance(getattr(select, "poll", None), BuiltinFunctionType):
        # A replacement would let other callers run. A read that finds nothing is cheaper.
        return lambda _timeout_ms: True
    poll = new_poll()
    poll.register(fd, READABLE)
    return poll.poll
