"""Watches many sockets with one descriptor: epoll on Linux, and `selectors` behind the same methods elsewhere."""

import selectors

from trivet_wire.host.sockets import READABLE, WRITABLE, Poller
from trivet_wire.process import linux


def open_poller() -> Poller:
    return linux.open_epoll() or SelectorPoller()


class SelectorPoller:
    """A Poller on the best selector of the system, which is kqueue on macOS."""

    def __init__(self) -> None:
        self._selector = selectors.DefaultSelector()

    def register(self, fd: int, events: int) -> None:
        if fd in self._selector.get_map():
            # A closed socket had this number. The kernel has forgotten it, but the selector has not.
            self._selector.unregister(fd)
        self._selector.register(fd, _selector_events(events))

    def modify(self, fd: int, events: int) -> None:
        self._selector.modify(fd, _selector_events(events))

    def unregister(self, fd: int) -> None:
        self._selector.unregister(fd)

    def poll(self, timeout_s: float) -> list[tuple[int, int]]:
        ready: dict[int, int] = {}
        # kqueue reports reading and writing separately.
        for key, events in self._selector.select(timeout_s):
            readable = READABLE if events & selectors.EVENT_READ else 0
            writable = WRITABLE if events & selectors.EVENT_WRITE else 0
            ready[key.fd] = ready.get(key.fd, 0) | readable | writable
        return list(ready.items())

    def fileno(self) -> int:
        return self._selector.fileno()

    def close(self) -> None:
        self._selector.close()


def _selector_events(events: int) -> int:
    return (selectors.EVENT_READ if events & READABLE else 0) | (selectors.EVENT_WRITE if events & WRITABLE else 0)
