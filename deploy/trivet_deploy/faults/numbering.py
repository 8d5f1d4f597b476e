"""Keeps markers from changing the numbers of a session's requests (docs/specification/receipts.md). No I/O.

A client that resumes its session names requests by their numbers, so the server must get no further ones. From a
connection's RECEIPTS OPEN or RESUME on, this layer counts the replies, and answers markers itself. One real marker
before that request shows where the count begins.

A marker that replaces a refused request has the number of that request, and so it goes to the server. It carries the
refusal, which takes the place of its receipt in the answer to a RESUME.

In a drill, a request passes the relay twice: before the proxy and behind it. The proxy numbers a marker of the first
passage like any request, so the second passage must send that marker to the server.
"""

import re
import secrets
from collections import deque
from collections.abc import Sequence
from enum import Enum, auto
from typing import Final

from trivet_deploy.faults.replies import Replies
from trivet_wire.replies import encode_command

MARKER_PREFIX: Final = b"trivet-marker-"
TAP_MARKER_PREFIX: Final = MARKER_PREFIX + b"tap-"
_START: Final = MARKER_PREFIX + b"start-" + secrets.token_hex(8).encode()
_RECEIPT_OF_REFUSAL: Final = re.compile(
    rb"\$\d+\r\n-ERR unknown command '" + MARKER_PREFIX + rb"\w+', with args beginning with: '([^\r]*)' \r\n\r\n"
)


class _Awaited(Enum):
    REPLY = auto()
    # The reply to RECEIPTS OPEN or RESUME.
    SESSION = auto()


def is_acknowledgement(request: Sequence[bytes]) -> bool:
    """Return whether the request is a RECEIPTS ACK, which has neither a number nor a reply."""
    return _subcommand(request) == b"ack"


class Numbering:
    """Stands between a `Conversation` and the server. Without a session, it passes all bytes on."""

    def __init__(self) -> None:
        self.is_counting = self._awaits_start = self._has_session = False
        self._replies = Replies()
        # In the order of the requests: what the server owes, or the error of a marker that it has not got.
        self._awaited: deque[_Awaited | bytes] = deque()

    def from_client(self, request: Sequence[bytes], raw: bytes, *, has_reply: bool = True) -> bytes:
        """Return what the server receives. `has_reply` is false for requests such as SUBSCRIBE."""
        if _subcommand(request) in (b"open", b"resume"):
            self._awaited.append(_Awaited.SESSION)
            if not self.is_counting:
                self.is_counting = self._awaits_start = True
                return encode_command([_START]) + raw
        elif request[0].startswith(TAP_MARKER_PREFIX):
            return self.marker(request[0])
        elif self.is_counting and has_reply:
            self._awaited.append(_Awaited.REPLY)
        return raw

    def marker(self, marker: bytes) -> bytes:
        """Return what the server receives for a marker that the relay has added to this connection."""
        if not self.is_counting:
            return encode_command([marker])
        self._awaited.append(b"-ERR unknown command '%b'\r\n" % marker)
        return b""

    def refusal(self, marker: bytes, error: str) -> bytes:
        """Return what the server receives in the place of a refused request."""
        if not self.is_counting:
            return encode_command([marker])
        self._awaited.append(_Awaited.REPLY)
        return encode_command([marker, error.encode()])

    def from_server(self, data: bytes) -> bytes:
        """Return the bytes as if the server had got all markers."""
        if not self.is_counting:
            return data
        self._replies.buffer += data
        passed = bytearray()
        if self._awaits_start:
            earlier, self._awaits_start = self._replies.take_until(_START)
            passed += earlier
        while not self._awaits_start:
            while self._awaited and isinstance(error := self._awaited[0], bytes):
                passed += error
                self._awaited.popleft()
            if not (reply := self._replies.take()):
                break
            if self._awaited and not reply.startswith(b">") and self._awaited.popleft() is _Awaited.SESSION:
                self._has_session |= not reply.startswith(b"-")
                reply = _RECEIPT_OF_REFUSAL.sub(_as_refusal, reply)
            passed += reply
        if not (self._has_session or self._awaited):
            self.is_counting = False
            passed += self._replies.take_all()
        return bytes(passed)


def _subcommand(request: Sequence[bytes]) -> bytes:
    return request[1].lower() if len(request) > 1 and request[0].lower() == b"receipts" else b""


def _as_refusal(receipt: re.Match[bytes]) -> bytes:
    reply = b"-%b\r\n" % receipt[1]
    return b"$%d\r\n%b\r\n" % (len(reply), reply)
