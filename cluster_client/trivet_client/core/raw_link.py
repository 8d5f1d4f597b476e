"""A link whose owner sends bytes and takes each reply and push itself."""

from collections import deque
from typing import Final

from trivet_client.core.link import Exchange, Purpose
from trivet_client.core.machine import Machine, Signal, Until
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ConnectionClosed, Reply

_UNREAD_REPLIES_MAX: Final = 1_000_000


class RawLink:
    """The waits of this class also end when the link closes."""

    def __init__(self, machine: Machine, address: Address) -> None:
        self.replies: deque[Reply] = deque()
        self._signal = Signal()
        self.link = machine.nodes.at(address).dedicated_link(Purpose.RAW)
        self.link.pass_replies_to(self._take)
        self.link.call_at_close(self._notify)

    def send(self, data: bytes) -> Exchange:
        exchange = Exchange(data, 0, self._notify)
        if not self.link.is_closed:
            self.link.submit(exchange)
        return exchange

    def until_sent(self, exchange: Exchange) -> Until:
        return Until(self._signal, lambda: exchange.is_sent or self.link.is_closed)

    def until_reply(self) -> Until:
        return Until(self._signal, lambda: self.replies or self.link.is_closed)

    def _take(self, reply: Reply) -> bool:
        self.replies.append(reply)
        if len(self.replies) > _UNREAD_REPLIES_MAX:
            self.link.close(ConnectionClosed(f"more than {_UNREAD_REPLIES_MAX} replies are unread"))
        self._signal.notify()
        return True

    def _notify(self, _source: object) -> None:
        self._signal.notify()
