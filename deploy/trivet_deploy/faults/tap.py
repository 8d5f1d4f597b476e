"""Shows an observer each command on one connection of a client, and its reply. The observer can hold both. No I/O.

The tap stands between the client and the `Conversation`. Until there is an observer, it does not look at the bytes.
Then it must learn which reply belongs to which request: it sends a command that no server knows, and counts replies
from the error that names it. After SUBSCRIBE, MONITOR or CLIENT REPLY there are no such pairs, and it stops.
"""

import secrets
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from trivet_deploy.faults.conversation import Conversation, Requests, database_after, ends_pairs
from trivet_deploy.faults.exchanges import REPLY_MAX_BYTES, Exchange, Observer, Verdict
from trivet_deploy.faults.numbering import TAP_MARKER_PREFIX, is_acknowledgement
from trivet_deploy.faults.replies import Replies
from trivet_wire.replies import encode_command

_MARKER: Final = TAP_MARKER_PREFIX + secrets.token_hex(8).encode()
# What clients send by themselves, to log in and to find nodes. It passes unseen, and so do the passwords in it.
_UNSEEN: Final = frozenset(
    b"acl asking auth client cluster command config echo hello info ping quit readonly readwrite receipts role script "
    b"select sentinel".split()
)
_BLOCKING: Final = frozenset(
    b"blmove blmovem blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin wait waitaof xread xreadgroup".split()
)


@attrs.define
class _Piece:
    """A request or a reply. `verdict` is None until the observer has been asked."""

    data: bytes
    exchange: Exchange | None = None
    verdict: Verdict | None = None


class Tap:
    """The caller keeps `observer` up to date, and closes the connection when `is_lost` is set.

    `released` is called when held bytes can move on. from_client(b"") and from_server(b"") return them.
    """

    def __init__(self, port: int, conversation: Conversation, released: Callable[[], None]) -> None:
        self.observer: Observer | None = None
        # The port of the client's end.
        self.connection = 0
        self._port = port
        self._conversation = conversation
        self._released = released
        self._is_on = self._awaits_marker = self._is_closed = False
        self._has_pairs = True
        self._database = 0
        self._requests = Requests()
        self._replies = Replies()
        # The requests since MULTI, or None.
        self._queued: list[list[bytes]] | None = None
        self._to_server: deque[_Piece] = deque()
        self._to_client: deque[_Piece] = deque()
        # One for each reply that is to come. None: nobody observes it.
        self._expected: deque[Exchange | None] = deque()
        # Those that the observer knows, and whose replies the client still waits for.
        self._open: dict[Exchange, Observer] = {}
        # The same, also after the client has left.
        self._observers: dict[Exchange, Observer] = {}

    @property
    def is_lost(self) -> bool:
        return self._is_closed or (self._conversation.is_lost and not self._to_client)

    @property
    def passes_all(self) -> bool:
        """Whether neither the tap nor its conversation would change or hold a reply."""
        return not self._is_on and self.observer is None and self._conversation.passes_all

    @property
    def holds_requests(self) -> bool:
        return bool(self._to_server)

    @property
    def holds_replies(self) -> bool:
        return bool(self._to_client)

    def from_client(self, data: bytes) -> bytes:
        """Return what the server receives."""
        if not self._is_on:
            if self.observer is None or not data or not self._conversation.is_at_rest:
                return self._conversation.from_client(data)
            self._is_on, self._database = True, self._conversation.database
            if self._conversation.has_begun:
                self._awaits_marker = True
                self._to_server.append(_Piece(encode_command([_MARKER])))
        for request, raw in self._requests.feed(data):
            self._to_server.append(_Piece(raw, self._expect(request)))
        return self._conversation.from_client(self._take(self._to_server, self._ask_about_request))

    def from_server(self, data: bytes) -> bytes:
        """Return what the client receives."""
        if self.observer is not None and data:
            self._overhear(data)
        data = self._conversation.from_server(data) if data else data
        if not self._is_on:
            return data
        self._replies.buffer += data
        if self._awaits_marker:
            earlier, self._awaits_marker = self._replies.take_until(_MARKER)
            self._to_client.append(_Piece(earlier))
        while not self._awaits_marker and (self._expected or self._has_pairs) and (reply := self._replies.take()):
            is_paired = self._expected and not reply.startswith(b">")
            self._to_client.append(_Piece(reply, self._expected.popleft() if is_paired else None))
        if not (self._awaits_marker or self._expected or self._has_pairs):
            self._to_client.append(_Piece(self._replies.take_all()))
        return self._take(self._to_client, self._ask_about_reply)

    def ended(self, *, by_client: bool) -> None:
        """One side has closed the connection. A request of the client can still run."""
        self._overhear(b"")
        waiting, self._open = self._open, {}
        for exchange, observer in waiting.items():
            observer.broken(exchange, by_client)

    def flush_requests(self) -> bytes:
        """Return the held requests for the server, whatever the observer says."""
        held = b"".join(piece.data for piece in self._to_server)
        self._to_server.clear()
        return b"" if self._is_closed else self._conversation.from_client(held)

    def _overhear(self, reply: bytes) -> None:
        """Report the end of a blocking command that was sent before the observer came."""
        request, self._conversation.lone_request = self._conversation.lone_request, None
        if self.observer is None or self._is_on or request is None or reply.startswith(b">"):
            return
        if request[0].lower() in _BLOCKING and self._conversation.is_at_rest:
            exchange = Exchange(self._port, [request], self.connection, self._conversation.database)
            self.observer.overheard(exchange, reply[:REPLY_MAX_BYTES])

    def _expect(self, request: list[bytes]) -> Exchange | None:
        """Note that a request will have a reply. Return its exchange, if it is a command of the application."""
        self._has_pairs = self._has_pairs and not self._requests.is_passing and not (request and ends_pairs(request))
        if not self._has_pairs or not request or is_acknowledgement(request):
            return None
        name, requests = request[0].lower(), None
        if name in (b"exec", b"discard", b"reset"):
            requests, self._queued = [*(self._queued or ()), request], None
        elif self._queued is not None:
            self._queued.append(request)
        elif name == b"multi":
            self._queued = [request]
        elif name not in _UNSEEN:
            requests = [request]
        self._expected.append(
            None if requests is None else Exchange(self._port, requests, self.connection, self._database)
        )
        self._database = database_after(request, self._database)
        return self._expected[-1]

    def _take(self, pieces: deque[_Piece], ask: Callable[[Exchange, bytes], Verdict]) -> bytes:
        """Return the bytes before the first piece that is held."""
        passed = bytearray()
        while pieces and not self._is_closed:
            piece = pieces[0]
            if piece.exchange is not None:
                if piece.verdict is None:
                    piece.exchange.release = partial(self._release, piece)
                    piece.verdict = ask(piece.exchange, piece.data)
                self._is_closed = piece.verdict is Verdict.CLOSE
                if piece.verdict is not Verdict.PASS:
                    break
                if pieces is self._to_client:
                    self._open.pop(piece.exchange, None)
            passed += pieces.popleft().data
        return bytes(passed)

    def _ask_about_request(self, exchange: Exchange, _: bytes) -> Verdict:
        if (observer := self.observer) is None:
            return Verdict.PASS
        self._open[exchange] = self._observers[exchange] = observer
        return observer.sent(exchange)

    def _ask_about_reply(self, exchange: Exchange, reply: bytes) -> Verdict:
        observer = self._observers.pop(exchange, None)
        return Verdict.PASS if observer is None else observer.answered(exchange, reply[:REPLY_MAX_BYTES])

    def _release(self, piece: _Piece, verdict: Verdict) -> None:
        piece.verdict = verdict
        self._released()
