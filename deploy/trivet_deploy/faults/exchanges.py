"""A command on its way between a client and a server, and the interface of whoever decides what happens to it."""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Final, Protocol

import attrs

# An observer gets so much of a reply.
REPLY_MAX_BYTES: Final = 1000


class Verdict(Enum):
    PASS = auto()
    HOLD = auto()
    # The connection closes, and the request or reply is lost.
    CLOSE = auto()


@attrs.define(eq=False)
class Exchange:
    """One request to the server with `port`, or the requests from MULTI to EXEC.

    `connection` is the port of the client's end. After HOLD, the observer gives its next verdict to
    LinkFaults.release(), which calls `release`.
    """

    port: int
    requests: Sequence[Sequence[bytes]]
    connection: int = 0
    database: int = 0
    release: Callable[[Verdict], None] = attrs.field(init=False, repr=False)


class Observer(Protocol):
    """Its methods must not block."""

    def sent(self, exchange: Exchange) -> Verdict:
        """The request is about to go to the server."""

    def answered(self, exchange: Exchange, reply: bytes) -> Verdict:
        """The reply is about to go to the client."""

    def broken(self, exchange: Exchange, by_client: bool) -> None:
        """One side has closed the connection before the client had the reply."""

    def overheard(self, exchange: Exchange, reply: bytes) -> None:
        """A blocking command from before the observer has ended. Without a reply, its connection has closed."""
