"""The session of one client: the numbers of its requests, and the receipts after a break. (Specification: Receipts.)"""

from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine.commands import OWN_CLOSE, OWN_OPEN, OWN_RESUME
from trivet_proxy.machine.replies import ReplyScanner, text_of
from trivet_proxy.machine.requests import Batch, batch_of

_ACK: Final = b"*3\r\n$8\r\nRECEIPTS\r\n$3\r\nACK\r\n$%d\r\n%b\r\n"
FIRST_READS_MAX: Final = 100


@final
class Session:
    """`id` is empty without a session. Link.session tells whether the current link has the session."""

    def __init__(self) -> None:
        self.id: bytes = b""
        self.received: i64 = 0
        self.acknowledged: i64 = 0
        # How many more reads may precede the session. There are none after a session or a break.
        self.first_reads_left: i64 = FIRST_READS_MAX
        # The number of the last request before the break.
        self._sent: i64 = 0

    def attachment(self, may_defer: bool) -> Batch:
        """Return the request that resumes the session, or opens one if there is none."""
        options = [b"ORDERED", b"NOWAIT"] if may_defer else [b"ORDERED"]
        if not self.id:
            return batch_of(OWN_OPEN, [b"RECEIPTS", b"OPEN", *options])
        numbers = [str(self.received).encode(), str(self._sent).encode()]
        return batch_of(OWN_RESUME, [b"RECEIPTS", b"RESUME", self.id, *numbers, *options])

    def opened(self, reply: bytes) -> None:
        self.id = text_of(reply) or b""
        self._sent = self.first_reads_left = 0
        self.attach()

    def acknowledge(self) -> bytes:
        """Return the request that lets the node drop the receipts of all replies so far."""
        self.acknowledged = self.received
        number = str(self.received).encode()
        return _ACK % (len(number), number)

    def detach(self, unanswered: i64) -> None:
        """Note that the link with this session has broken, with this many requests in flight."""
        self._sent = self.received + unanswered

    def receipts(self, reply: bytes) -> list[bytes | None]:
        """Return the replies of the unanswered requests that have run, from the reply to RESUME. None: it is lost."""
        scanner = ReplyScanner()
        last, kept = scanner.elements(reply)
        count = min(int(text_of(last) or b"0"), self._sent) - self.received
        if count <= 0:
            return []
        receipts = [text_of(element) for element in scanner.elements(kept)[-count:]]
        lost: list[bytes | None] = [None] * (count - len(receipts))
        return lost + receipts

    def attach(self) -> None:
        """Continue on the current connection. No number is used twice, so repeated requests get new ones."""
        self.received = self.acknowledged = self._sent


def closing_request() -> Batch:
    return batch_of(OWN_CLOSE, [b"RECEIPTS", b"CLOSE"])
