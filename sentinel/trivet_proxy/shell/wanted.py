"""The order in which tunnels get new links.

After a failover all tunnels want a link at once, and with TLS each costs milliseconds. There are three lines:

    active     an application waits for a reply
    listening  subscribers and other idle clients, which may miss something the longer they wait
    blocked    clients that would wait on the primary anyway, as in BLPOP

The lines take turns in the proportion 4 : 2 : 1, so none starves.
"""

from collections import deque
from typing import Final, Generic, TypeVar

from trivet_proxy.machine.state import TunnelState

ACTIVE: Final = 0
LISTENING: Final = 1
BLOCKED: Final = 2
_TURNS: Final[tuple[int, ...]] = (LISTENING, ACTIVE, ACTIVE, LISTENING, ACTIVE, ACTIVE, BLOCKED)

T = TypeVar("T")


def line_of(tunnel: TunnelState) -> int:
    first = tunnel.first_waiting()
    if tunnel.state.is_subscribed or first is None:
        return LISTENING
    return ACTIVE if first.wait is None else BLOCKED


class WantedLinks(Generic[T]):
    def __init__(self) -> None:
        self._lines: list[deque[T]] = [deque(), deque(), deque()]
        self._turn: int = 0
        self._count: int = 0

    def __len__(self) -> int:
        return self._count

    def add(self, line: int, wish: T) -> None:
        self._lines[line].append(wish)
        self._count += 1

    def take(self) -> T:
        """Remove and return the wish whose turn it is. There must be one."""
        assert self._count != 0
        self._count -= 1
        while True:
            line = self._lines[_TURNS[self._turn]]
            self._turn = (self._turn + 1) % len(_TURNS)
            if line:
                return line.popleft()
