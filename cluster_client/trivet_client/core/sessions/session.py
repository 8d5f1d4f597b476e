"""The session of one link: it numbers the requests (C3), and acknowledges the replies (C4)."""

from collections.abc import Sequence
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.link import Exchange
from trivet_client.core.machine import Job
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply

CLOSE: Final = pack_command(("RECEIPTS", "CLOSE"))
_ACK: Final = b"*3\r\n$8\r\nRECEIPTS\r\n$3\r\nACK\r\n$%d\r\n%b\r\n"


class Session:
    """`members` are the nodes of the shard when the session was opened. `id` is empty until the node has answered."""

    def __init__(self, members: frozenset[Address]) -> None:
        self.members = members
        self.id = b""
        # The number of the last request that the link has begun to send, and of the last acknowledged one.
        self.sent = 0
        self.acknowledged = 0
        # The job that asks for the receipts, after the link has broken.
        self.resumption: Job | None = None
        # The last part of a pipeline with a refused request. No acknowledgement may precede it.
        self.last_held_part: Exchange | None = None

    def number(self, exchanges: Sequence[Exchange], unanswered: int) -> bytes:
        """Number the exchanges that leave now, and return what precedes them. `unanswered` includes their requests."""
        for exchange in exchanges:
            first = self.sent + 1
            self.sent += exchange.count
            if type(exchange) is CoveredExchange:
                exchange.first = first
                exchange.session = self
        held = self.last_held_part
        if held is not None:
            if held.is_sent or held.on_end is None:
                self.last_held_part = None
            return b""
        received = self.sent - unanswered
        if received == self.acknowledged:
            return b""
        self.acknowledged = received
        digits = b"%d" % received
        return _ACK % (len(digits), digits)


class CoveredExchange(Exchange):
    """An exchange whose owner wants the receipts after a break. Defaults are in the class, so that it is cheap."""

    # The session in which it was sent, and the number of its first request.
    session: Session | None = None
    first = 0
    # The shard has answered. Requests that still have no reply have changed nothing, and never will.
    is_settled = False
    # It was not sent, because the node has answered RECEIPTS OPEN with this error.
    refusal: ErrorReply | None = None

    @property
    def received(self) -> int:
        """The number of its last request with a reply, or of the request before it."""
        return self.first + len(self.replies) - 1
