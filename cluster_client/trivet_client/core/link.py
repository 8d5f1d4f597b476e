"""One connection, which any number of callers share.

An `Exchange` is some requests with their replies. It waits in the link's queue, is sent, and ends exactly once: with
all replies, or with the link's failure. Replies arrive in the order of the requests. So an exchange that is withdrawn
after it was sent stays in its place, and takes its replies.

At most WINDOW requests are unanswered. That bounds the server's buffers, the withdrawn exchanges, and the commands
whose outcome is unknown after a failure.

A link can have a session (see `sessions`). After a failure, an exchange of it can end a second time, with its receipts.
"""

import enum
import math
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, islice
from typing import Any, Final, Protocol

from trivet_client.arguments import pack_command
from trivet_client.core.deadline import Stalls
from trivet_client.events import Event
from trivet_client.options import Credentials, Options
from trivet_client.replies import Undecodable, as_text
from trivet_wire.addresses import Address
from trivet_wire.bookmarks import BOOKMARK, BUSY, IDS
from trivet_wire.errors import OUTCOME_UNKNOWN
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, PushNotification, Reply, reply_reader

WINDOW: Final = 2000
# While anything is under way, the core looks at its deadlines this often.
TICK_S: Final = 0.05
HEARTBEAT_S: Final = 0.5
# A server is silent if its reply is this late, beyond its usual round trip.
_SILENT_AFTER_S: Final = 0.5
PING: Final = pack_command(("PING",))
CLOSE_SESSION: Final = pack_command(("RECEIPTS", "CLOSE"))
# The usual resolver waits five seconds for a name server, and tries twice.
LONGEST_LOOKUP_S: Final = 15.0
_WRITE_BYTES: Final = 1 << 20
_BUSY_NOTICES: Final = ([BOOKMARK, BUSY, b""], as_text([BOOKMARK, BUSY, b""]))

OnCredentials = Callable[[Credentials | Exception], None]
OnLink = Callable[["Link"], None]


class Purpose(enum.Enum):
    PLAIN = enum.auto()
    # Reads from a replica that has its data. Other connections lack READONLY, so that a demoted primary redirects them.
    REPLICA_READS = enum.auto()
    TRACKING = enum.auto()
    # The owner reads all replies, so the client must not send an AUTH of its own.
    RAW = enum.auto()


class LinkState(enum.Enum):
    # For its place within `max_connections_per_node`.
    WAITING = enum.auto()
    CONNECTING = enum.auto()
    AWAITING_CREDENTIALS = enum.auto()
    HANDSHAKING = enum.auto()
    READY = enum.auto()
    CLOSED = enum.auto()


_READY: Final = LinkState.READY
_CLOSED: Final = LinkState.CLOSED
TRANSITIONS: Final = {
    LinkState.WAITING: {LinkState.CONNECTING, _CLOSED},
    LinkState.CONNECTING: {LinkState.AWAITING_CREDENTIALS, _CLOSED},
    LinkState.AWAITING_CREDENTIALS: {LinkState.HANDSHAKING, _CLOSED},
    # If the server refuses the credentials, the link may get newer ones.
    LinkState.HANDSHAKING: {LinkState.AWAITING_CREDENTIALS, _READY, _CLOSED},
    _READY: {_CLOSED},
}


class Host(Protocol):
    """What the core needs from a shell. Only read_now() calls back into the core before it returns."""

    stalls: Stalls

    def now(self) -> float:
        """Return monotonic seconds."""

    def connect(self, link: "Link") -> None:
        """Open a socket. Then call link.connected() or link.close()."""

    def fetch_credentials(self, options: Options, on_end: OnCredentials) -> Callable[[], object]:
        """Start a call of `options.credentials`. Return a function that cancels it, if that is possible."""

    def disconnect(self, link: "Link") -> None:
        """Close the link's socket, if it has one."""

    def flush_soon(self, link: "Link") -> None:
        """Send link.take_output() until it is empty."""

    def read_now(self, link: "Link") -> None:
        """Give the link all bytes that have arrived, without waiting."""

    def tick_by(self, time: float) -> None:
        """Call the machine's tick() at this time or earlier."""

    def wake(self, waiter: Any) -> None:
        """Continue the caller whose job has this waiter."""

    def run_in_background(self, job: Any) -> None:
        """Start a job that no caller waits for, and serve it also while no caller waits."""

    def report(self, event: Event) -> None:
        """Pass the event to the log and the user's hook."""


class Exchange:
    """Encoded requests that get `count` replies. The server may rightly delay them for `block_s` seconds."""

    __slots__ = ("block_s", "count", "data", "failure", "is_read", "is_sent", "on_end", "replies", "wants_text")

    def __init__(self, data: bytes, count: int, on_end: Callable[[Any], None] | None, block_s: float = 0.0) -> None:
        self.data = data
        self.count = count
        self.on_end = on_end
        self.block_s = block_s
        self.replies: list[Reply] = []
        # The link decodes the replies. That would include pushes, so it is only for a link without `intercept`.
        self.wants_text = False
        self.is_sent = False
        # The owner has begun to use the replies.
        self.is_read = False
        self.failure: Exception | None = None


class Heartbeat(Exchange):
    """It does not measure the round trip: no caller waits for it, so the blocking shell can read its reply late."""


class Bookmarks:
    """The bookmarks that one link has got (see `bookmarks`). `process` is empty until the node has agreed."""

    def __init__(self) -> None:
        self.asked_at = 0.0
        self.process = b""
        self.is_synchronous = False
        # The error with which the server has refused to send them.
        self.refusal: ErrorReply | None = None
        # The latest bookmark of the link's watch or subscriptions, or empty.
        self.text = b""
        # Gets the IDs after which the link's blocked XREAD reads.
        self.on_ids: Callable[[bytes], None] | None = None

    def take(self, reply: Reply) -> bool:
        """Note a bookmark. Return whether `reply` is any push."""
        if type(reply) is not PushNotification:
            return False
        if len(reply) == 3 and reply[0] == BOOKMARK:
            if reply[1] != IDS:
                self.text = reply[2]
            elif self.on_ids is not None:
                self.on_ids(reply[2])
        return True

    def obstacle(self, former: "Bookmarks") -> ErrorReply | None:
        """Return why this link cannot continue the `former` one, or None. The node must have answered."""
        has_history = self.process == former.process or (self.is_synchronous and former.is_synchronous)
        if self.refusal is not None or has_history:
            return self.refusal
        return ErrorReply("NOHISTORY the primary has restarted or changed without synchronous replication")


class Numbering(Protocol):
    """What a link needs from its session. `id` is empty while the session is being opened."""

    id: bytes

    def number(self, exchanges: Sequence[Exchange], unanswered: int) -> bytes:
        """Note the exchanges that leave now, and return the bytes that precede them."""


class RoundTrip:
    """The time in which a server usually answers, in `usual_s`. It is the shortest of the latest measurements.

    A single long one proves nothing: the command may have been slow, or the application may have read late.
    """

    def __init__(self, assumed_s: float, longest_s: float) -> None:
        self.usual_s = assumed_s
        self._latest_s = deque[float](maxlen=3)
        self._longest_s = longest_s

    def note(self, seconds: float) -> None:
        self._latest_s.append(seconds)
        self.usual_s = min(self._longest_s, *self._latest_s)


class _Window:
    """The exchanges of a link, in their order: those that are queued, and those that were sent and lack replies."""

    session: Numbering | None = None
    # See Link.send_in_groups(). Nothing follows the latest trailer before its reply.
    trailer_for: Callable[[Iterable[Exchange]], Exchange | None] | None = None
    _trailer: Exchange | None = None

    def __init__(self) -> None:
        self.queued: OrderedDict[Exchange, None] = OrderedDict()
        self.sent: deque[Exchange] = deque()
        self.unanswered = 0

    def take_group(self) -> bytes:
        if self.trailer_for is None or (self.sent and self.sent[-1] is self._trailer):
            return b""
        earlier = len(self.sent)
        data = self.take(self.queued, math.inf)
        trailer = self._trailer = self.trailer_for(islice(self.sent, earlier, None))
        return data if trailer is None else data + self.take(OrderedDict({trailer: None}), is_forced=True)

    def take(self, queued: OrderedDict[Exchange, None], size: float = _WRITE_BYTES, is_forced: bool = False) -> bytes:
        sent, session, parts = self.sent, self.session, []
        count_max = WINDOW if session is None or session.id else 1
        while queued and size > 0 and (self.unanswered < count_max or is_forced):
            exchange, _ = queued.popitem(False)
            parts.append(exchange.data)
            size -= len(exchange.data)
            exchange.is_sent, exchange.data = True, b""
            if exchange.count:
                self.unanswered += exchange.count
                sent.append(exchange)
            elif exchange.on_end is not None:
                exchange.on_end(exchange)
        if session is not None and session.id and parts:
            parts.insert(0, session.number([sent[index] for index in range(-len(parts), 0)], self.unanswered))
        return b"".join(parts)


class _Reader:
    """Parses the bytes of a link, and decodes the replies whose exchange wants text."""

    def __init__(self) -> None:
        self._parser = reply_reader()
        self._decodes = False
        self.feed = self._parser.feed

    def next_reply(self, wants_text: bool) -> Reply:
        # A switch costs a tenth of a call, so an idle link keeps its encoding.
        if wants_text is not self._decodes and self._parser.has_data():
            self._decodes = wants_text
            self._parser.set_encoding("utf-8" if wants_text else None)
        try:
            return self._parser.gets()
        except UnicodeDecodeError as error:
            # hiredis raises this only after the whole reply, so the next one is intact.
            return Undecodable(error)


class Link:
    """A connection from before it opens until it closes. It never reconnects. Only this module writes its fields."""

    # `_reached` is the last state before CLOSED.
    state = _reached = LinkState.WAITING
    # Why the link is closed. None if the client has closed it without a fault.
    failure: Exception | None = None
    # The time that the lookup of the host's name has taken, or may still take. It is not time to connect.
    lookup_s = 0.0
    # The last time at which bytes arrived, about the last at which requests left, and the last of any progress.
    heard_at = sent_at = _progress_at = 0.0
    # The latest output has filled the WINDOW.
    is_congested = False
    # The socket has not yet taken all requests that count as sent.
    _is_writing = False
    _ticks_at_news = False
    intercept: Callable[[Reply], bool] | None = None
    offers_sessions = True
    # None until a borrowed link asks for them.
    bookmarks: Bookmarks | None = None
    wants_busy_notices = False
    # The link has closed after a notice that its requests keep the node busy, and before the next reply.
    has_kept_node_busy = False
    # At the latest such notice: the first unanswered exchange, and the number of its replies.
    _busy_at: tuple[Exchange, int] | None = None
    # The shell sends these bytes before it closes the socket, if it can.
    farewell = b""
    # An exchange that has left the idle link, until its first reply. It measures the round trip, at most once a tick.
    _timed: Exchange | None = None
    _timed_at = -math.inf

    def __init__(
        self, host: Host, address: Address, options: Options, purpose: Purpose, *, trip: RoundTrip, log_in: OnLink
    ) -> None:
        self.address = address
        self.options = options
        self.purpose = purpose
        self.response_timeout_s = options.response_timeout_s
        self._host = host
        self._round_trip = trip
        self._log_in = log_in
        self._reader = _Reader()
        self._on_close: list[OnLink] = []
        self._greetings: OrderedDict[Exchange, None] = OrderedDict()
        self._window = _Window()
        self._queued, self._sent = self._window.queued, self._window.sent

    @property
    def is_ready(self) -> bool:
        return self.state is _READY

    @property
    def is_closed(self) -> bool:
        return self.state is _CLOSED

    @property
    def was_opened(self) -> bool:
        return self._reached is not LinkState.WAITING

    @property
    def was_ready(self) -> bool:
        return self._reached is _READY

    @property
    def is_idle(self) -> bool:
        return self.state is _READY and not self._sent and not self._queued

    @property
    def expects_replies(self) -> bool:
        return bool(self._sent)

    @property
    def is_blocked(self) -> bool:
        return bool(self._sent) and self._sent[0].block_s > 0

    @property
    def queued(self) -> Iterable[Exchange]:
        return self._queued

    @property
    def session(self) -> Numbering | None:
        return self._window.session

    def is_idle_but_for_heartbeats(self) -> bool:
        return self.is_ready and all(type(each) is Heartbeat for each in chain(self._sent, self._queued))

    def overdue_s(self, now: float) -> float:
        """Return for how long the server has owed an answer. It is not positive if none is due."""
        if self._sent:
            return now - self._progress_at - self._sent[0].block_s
        return now - self._progress_at if self.state in (LinkState.CONNECTING, LinkState.HANDSHAKING) else 0.0

    def late_s(self, now: float) -> float:
        """Return by how much an answer is later than usual. A step of opening can take three round trips."""
        return self.overdue_s(now) - self._round_trip.usual_s * (1 if self.is_ready else 3)

    def is_silent(self, now: float) -> bool:
        return self.is_ready and self.late_s(now) >= _SILENT_AFTER_S

    def enter(self, state: LinkState) -> None:
        assert state in TRANSITIONS[self.state], (self.state, state)
        self.state, self._reached = state, self.state if state is _CLOSED else state
        if state is not _CLOSED:
            self._progress_at = self._host.now()
            self._host.tick_by(self._progress_at + TICK_S)

    def open(self) -> None:
        self.enter(LinkState.CONNECTING)
        self._host.connect(self)

    def greet(self, exchange: Exchange) -> None:
        """Send a request of the handshake. The queued exchanges wait until the link is ready."""
        self._greetings[exchange] = None
        self._host.flush_soon(self)

    def submit(self, exchange: Exchange) -> None:
        assert self.state is not _CLOSED
        if not self._queued:
            if not self._sent:
                # Each tick asks for the next one while a link has work.
                self._host.tick_by(self._host.now() + TICK_S)
            if self.state is _READY:
                self._host.flush_soon(self)
        self._queued[exchange] = None

    def end_unsent(self, exchanges: Sequence[Exchange], replies: Sequence[Reply] = ()) -> None:
        for exchange in exchanges:
            del self._queued[exchange]
        for exchange in exchanges:
            exchange.replies += replies
            if exchange.on_end is not None:
                exchange.on_end(exchange)

    def withdraw(self, exchange: Exchange) -> None:
        """Do not send the exchange if it is still queued, and do not report its end."""
        exchange.on_end = None
        self._queued.pop(exchange, None)

    def close(self, failure: Exception | None = None) -> None:
        """Close the link, and end all its exchanges."""
        if self.is_closed:
            return
        if self._sent:
            self.has_kept_node_busy = self._busy_at == (self._sent[0], len(self._sent[0].replies))
        self.discard(failure)
        self._host.disconnect(self)
        if self._ticks_at_news:
            self._host.tick_by(self._host.now())
        exchanges = [*self._sent, *self._queued]
        self._sent.clear()
        self._queued.clear()
        for callback in self._on_close:
            callback(self)
        for exchange in exchanges:
            exchange.failure = failure or ConnectionClosed("the client has closed the connection")
            if exchange.on_end is not None:
                exchange.on_end(exchange)

    def discard(self, failure: Exception | None) -> None:
        """Count as closed, and tell nobody."""
        if not self.is_closed:
            self.failure = failure
            if failure is None and not self._sent and self.session is not None and self.session.id:
                self.farewell = CLOSE_SESSION
            self.enter(_CLOSED)

    def check_timeout(self, now: float) -> None:
        is_connecting = self.state is LinkState.CONNECTING
        limit_s = self.response_timeout_s if self.is_ready else self.options.connect_timeout_s
        if self._is_writing or is_connecting:
            # The next step was ours. Otherwise the server has had the whole request, also during a stall.
            limit_s += self._host.stalls.between_s(self._progress_at, now) + (self.lookup_s if is_connecting else 0.0)
        if self.overdue_s(now) >= limit_s:
            self.close(TimeoutError("no reply in time"))

    # What features ask of a link.

    def call_at_close(self, callback: OnLink) -> None:
        self._on_close.append(callback)

    def pass_replies_to(self, intercept: Callable[[Reply], bool]) -> None:
        """The function sees each reply after the handshake, and returns whether it takes it. Else pushes are lost."""
        self.intercept = intercept

    def use_bookmarks(self, bookmarks: Bookmarks) -> None:
        self.bookmarks, self.intercept = bookmarks, bookmarks.take

    def expect_busy_notices(self, is_wanted: bool) -> None:
        self.wants_busy_notices = is_wanted

    def tick_at_news(self, is_wanted: bool) -> None:
        """Let the link's next bytes and its end cause a tick, because a shard's state depends on them."""
        self._ticks_at_news = is_wanted

    def allow_silence(self, seconds: float) -> None:
        self.response_timeout_s = max(self.response_timeout_s, seconds)

    def send_in_groups(self, trailer_for: Callable[[Iterable[Exchange]], Exchange | None]) -> None:
        """From now on, the function gets the exchanges that leave together. Its result, if any, leaves with them."""
        self._window.trailer_for = trailer_for

    def open_session(self, session: Numbering, opening: Exchange) -> None:
        """Send `opening` next and alone. Its `on_end` must give the session its ID, drop it, or close the link."""
        self.submit(opening)
        self._queued.move_to_end(opening, last=False)
        self._window.session = session

    def drop_session(self, for_good: bool) -> None:
        self._window.session, self.offers_sessions = None, not for_good

    # Calls from the shell.

    def looking_up(self, lookup_s: float) -> None:
        self.lookup_s = lookup_s

    def connected(self) -> None:
        self.enter(LinkState.AWAITING_CREDENTIALS)
        self._log_in(self)

    def take_output(self) -> bytes:
        """Return the next bytes to send. Their requests count as sent from now on."""
        queued, window = self._queued if self.state is _READY else self._greetings, self._window
        if not queued:
            return b""
        if not self._sent:
            self._progress_at = now = self._host.now()
            if now >= self._timed_at + TICK_S:
                first = next(iter(queued))
                if not first.block_s and type(first) is not Heartbeat:
                    self._timed, self._timed_at = first, now
        self.sent_at = self._progress_at
        data = window.take(queued) if window.trailer_for is None or queued is not self._queued else window.take_group()
        self.is_congested = window.unanswered >= WINDOW
        return data

    def filled(self) -> None:
        self._is_writing = True

    def drained(self) -> None:
        """Note that a full socket takes bytes again: the server reads a long request."""
        self._progress_at, self._is_writing = self._host.now(), False

    def received(self, data: bytes) -> None:
        progress_at = self._progress_at
        self.heard_at = self._progress_at = self._host.now()
        if self._ticks_at_news:
            self._host.tick_by(self.heard_at)
        self._reader.feed(data)
        next_reply, sent = self._reader.next_reply, self._sent
        while self.state is not _CLOSED:
            try:
                reply = next_reply(sent[0].wants_text if sent else False)
            except (ConnectionClosed, TypeError, MemoryError) as error:
                self._close_unreadable(error)
                return
            if reply is INCOMPLETE:
                break
            if type(reply) is PushNotification and self._take_push(reply, progress_at):
                continue
            if self.intercept is not None and self.is_ready and self.intercept(reply):
                continue
            if not sent:
                self.close(ConnectionClosed("the server has sent a reply without a request"))
                return
            if type(reply) is ErrorReply and reply.code == OUTCOME_UNKNOWN:
                self.close(ConnectionClosed("the proxy has lost the reply"))
                return
            exchange = sent[0]
            replies = exchange.replies
            replies.append(reply)
            if len(replies) == exchange.count:
                sent.popleft()
                self._window.unanswered -= exchange.count
                if exchange.on_end is not None:
                    exchange.on_end(exchange)
        if (timed := self._timed) is not None and timed.replies:
            self._timed = None
            self._round_trip.note(self.heard_at - self._timed_at)
        if self._queued:
            self._host.flush_soon(self)

    def _take_push(self, push: Reply, progress_at: float) -> bool:
        """Return False if the push is for `intercept`."""
        if not self.wants_busy_notices or push not in _BUSY_NOTICES:
            return self.intercept is None or not self.is_ready
        if self._sent:
            self._busy_at = self._sent[0], len(self._sent[0].replies)
            # The notices of an endless script must not keep the link from timing out.
            self._progress_at = progress_at
        return True

    def _close_unreadable(self, error: Exception) -> None:
        """hiredis raises TypeError for a map whose key is a list. Sending that request again would not help."""
        if self._sent and self.is_ready and not isinstance(error, ConnectionClosed):
            replies = self._sent[0].replies
            replies.append(ErrorReply(f"ERR the command has run, but the client cannot read its reply: {error}"))
        self.close(ConnectionClosed(f"unreadable reply: {error}"))
