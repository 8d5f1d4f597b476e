"""One connection, which any number of callers share.

An `Exchange` is some requests with their replies. It waits in the link's queue, is sent, and ends exactly once: with
all replies, or with the link's failure. Replies arrive in the order of the requests. So an exchange that is withdrawn
after it was sent stays in its place, and takes its replies.

At most WINDOW requests are unanswered. That bounds the server's buffers, the withdrawn exchanges, and the commands
whose outcome is unknown after a failure.

A link can have a session (see `sessions`). After a failure, an exchange of it can end a second time, with its receipts.
"""

import math
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, islice
from typing import Any, Final, Protocol

from trivet_client.arguments import pack_command
from trivet_client.core.handshake import Handshake, Purpose, handshake
from trivet_client.core.stalls import Stalls
from trivet_client.errors import AuthenticationError, ConnectionRejected
from trivet_client.events import Event
from trivet_client.options import Credentials, Options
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
# The usual resolver waits five seconds for a name server, and tries twice.
LONGEST_LOOKUP_S: Final = 15.0
_WRITE_BYTES: Final = 1 << 20
_BUSY_NOTICE: Final = [BOOKMARK, BUSY, b""]

OnCredentials = Callable[[Credentials | Exception], None]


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

    __slots__ = ("block_s", "count", "data", "failure", "is_read", "is_sent", "on_end", "replies")

    def __init__(self, data: bytes, count: int, on_end: Callable[[Any], None] | None, block_s: float = 0.0) -> None:
        self.data = data
        self.count = count
        self.on_end = on_end
        self.block_s = block_s
        self.replies: list[Reply] = []
        self.is_sent = False
        # The owner has begun to use the replies.
        self.is_read = False
        self.failure: Exception | None = None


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
        if (
            self.refusal is not None
            or self.process == former.process
            or (self.is_synchronous and former.is_synchronous)
        ):
            return self.refusal
        return ErrorReply("NOHISTORY the primary has restarted or changed without synchronous replication")


class Numbering(Protocol):
    """What a link needs from its session. `id` is empty while the session is being opened."""

    id: bytes

    def number(self, exchanges: Sequence[Exchange], unanswered: int) -> bytes:
        """Note the exchanges that leave now, and return the bytes that precede them."""


class Supplier(Protocol):
    """What a link needs from `login`. The first two methods call link.log_in() or link.close(), now or later."""

    def supply(self, link: "Link") -> None: ...

    def refused(self, link: "Link", refusal: Exception) -> None: ...

    def accepted(self, link: "Link") -> None: ...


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


class Link:
    """A connection from before it opens until it closes. It never reconnects."""

    def __init__(
        self,
        host: Host,
        address: Address,
        options: Options,
        login: Supplier,
        *,
        purpose: Purpose,
        round_trip: RoundTrip,
    ) -> None:
        self.address = address
        self.options = options
        self.purpose = purpose
        self.is_opened = False
        self.is_ready = False
        self.is_closed = False
        # The link takes no further calls, and closes when it is idle.
        self.is_retired = False
        # A shard's state depends on this link, so its next bytes and its end cause a tick.
        self.is_probe = False
        self.response_timeout_s = options.response_timeout_s
        # The time that the lookup of the host's name has taken, or may still take. It is not time to connect.
        self.lookup_s = 0.0
        # The request that shows whether the server still answers.
        self.heartbeat = PING
        self.pending_heartbeat: Exchange | None = None
        # Why the link is closed. None if the client has closed it without a fault.
        self.failure: Exception | None = None
        # The last time at which bytes arrived, and about the last at which requests left.
        self.heard_at = self.sent_at = 0.0
        # The socket has not yet taken all requests that count as sent.
        self.is_writing = False
        # The latest output has filled the WINDOW.
        self.is_congested = False
        self.on_ready: Callable[[Link], None] = lambda _: None
        self.on_close: list[Callable[[Link], None]] = []
        # Sees each reply after the handshake, and returns whether it takes it. Without one, pushes are dropped.
        self.intercept: Callable[[Reply], bool] | None = None
        self.session: Numbering | None = None
        # False after the server has said that it has no sessions.
        self.offers_sessions = True
        # None until a borrowed link asks for them.
        self.bookmarks: Bookmarks | None = None
        self.wants_busy_notices = False
        # The script that the server has last lacked, and when a caller has begun to send its source.
        self.loading: tuple[bytes | None, float] = None, 0.0
        # The link has closed after a notice that its requests keep the node busy, and before the next reply.
        self.has_kept_node_busy = False
        # At the latest such notice: the first unanswered exchange, and the number of its replies.
        self._busy_at: tuple[Exchange, int] | None = None
        # What the shell sends, if it can, before it closes the socket.
        self.farewell = b""
        self.credentials: Credentials = (None, None)
        # False if the owner reads all replies, so that the client must not send an AUTH of its own.
        self.renews_login = True
        self._awaits_credentials = False
        self._login = login
        self._host = host
        self._reader = reply_reader()
        self._handshake: Handshake | None = None
        self._greeting: Exchange | None = None
        self._queued: OrderedDict[Exchange, None] = OrderedDict()
        self._sent: deque[Exchange] = deque()
        self._unanswered = 0
        self._round_trip = round_trip
        # The first exchange that has left the idle link, until its first reply.
        self._timed: Exchange | None = None
        self._timed_at = 0.0
        # See send_in_groups(). Nothing follows the latest trailer before its reply.
        self._trailer_for: Callable[[Iterable[Exchange]], Exchange | None] | None = None
        self._trailer: Exchange | None = None
        # The last time at which the link made progress, or began to wait.
        self._progress_at = 0.0

    @property
    def is_idle(self) -> bool:
        return self.is_ready and not self._sent and not self._queued

    @property
    def is_idle_but_for_heartbeat(self) -> bool:
        return self.is_ready and all(each is self.pending_heartbeat for each in chain(self._sent, self._queued))

    @property
    def expects_replies(self) -> bool:
        return bool(self._sent)

    @property
    def is_blocked(self) -> bool:
        return bool(self._sent) and self._sent[0].block_s > 0

    @property
    def queued(self) -> Iterable[Exchange]:
        return self._queued

    def overdue_s(self, now: float) -> float:
        """Return for how long the server has owed an answer. It is not positive if none is due."""
        if self._sent:
            return now - self._progress_at - self._sent[0].block_s
        is_connecting = self.is_opened and not self.is_ready and not self._awaits_credentials
        return now - self._progress_at if is_connecting else 0.0

    def late_s(self, now: float) -> float:
        """Return by how much an answer is later than usual. A step of opening can take three round trips."""
        return self.overdue_s(now) - self._round_trip.usual_s * (1 if self.is_ready else 3)

    def is_silent(self, now: float) -> bool:
        return self.is_ready and self.late_s(now) >= _SILENT_AFTER_S

    def open(self) -> None:
        self.is_opened = True
        self._start_waiting()
        self._host.connect(self)

    def log_in(self, credentials: Credentials) -> None:
        self.credentials, self._awaits_credentials = credentials, False
        self._handshake = handshake(self.options, credentials, self.purpose)
        self._start_waiting()
        self._greet(None)

    def submit(self, exchange: Exchange) -> None:
        assert not self.is_closed
        if not self._queued and self.is_ready:
            self._host.flush_soon(self)
        self._queued[exchange] = None

    def open_session(self, session: Numbering, opening: Exchange) -> None:
        """Send `opening` next and alone. Its `on_end` must give the session its ID, or remove the session."""
        self.submit(opening)
        self._queued.move_to_end(opening, last=False)
        self.session = session

    def send_in_groups(self, trailer_for: Callable[[Iterable[Exchange]], Exchange | None]) -> None:
        """From now on, the function gets the exchanges that leave together. Its result, if any, leaves with them."""
        self._trailer_for = trailer_for

    def end_unsent(self, exchanges: Sequence[Exchange]) -> None:
        """End queued exchanges without replies."""
        for exchange in exchanges:
            del self._queued[exchange]
        for exchange in exchanges:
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
        if failure is not None or self._sent:
            self.farewell = b""
        self.is_closed, self.failure = True, failure
        if self._sent:
            self.has_kept_node_busy = self._busy_at == (self._sent[0], len(self._sent[0].replies))
        self._host.disconnect(self)
        if self.is_probe:
            self._host.tick_by(self._host.now())
        exchanges = [*self._sent, *self._queued]
        self._sent.clear()
        self._queued.clear()
        for callback in self.on_close:
            callback(self)
        for exchange in exchanges:
            exchange.failure = failure or ConnectionClosed("the client has closed the connection")
            if exchange.on_end is not None:
                exchange.on_end(exchange)

    def discard(self, failure: Exception) -> None:
        """Count as closed, and tell nobody. This is for `Machine.recover()`."""
        if not self.is_closed:
            self.is_closed, self.failure = True, failure

    def check_timeout(self, now: float) -> None:
        if self.is_ready:
            limit_s = self.response_timeout_s
        else:
            limit_s = self.options.connect_timeout_s + (self.lookup_s if self._handshake is None else 0.0)
        if self.is_writing or self._handshake is None:
            # The next step was ours. Otherwise the server has had the whole request, also during a stall.
            limit_s += self._host.stalls.between_s(self._progress_at, now)
        if self.overdue_s(now) >= limit_s:
            self.close(TimeoutError("no reply in time"))

    # Calls from the shell.

    def looking_up(self, lookup_s: float) -> None:
        self.lookup_s = lookup_s

    def connected(self) -> None:
        self._awaits_credentials = True
        self._login.supply(self)

    def take_output(self) -> bytes:
        """Return the next bytes to send. Their requests count as sent from now on."""
        if not self.is_ready:
            greeting, self._greeting = self._greeting, None
            return b"" if greeting is None else self._take(OrderedDict({greeting: None}), WINDOW, math.inf)
        if not self._queued:
            return b""
        window = WINDOW if self.session is None or self.session.id else 1
        if self._trailer_for is None:
            return self._take(self._queued, window, _WRITE_BYTES)
        if self._sent and self._sent[-1] is self._trailer:
            return b""
        earlier = len(self._sent)
        data = self._take(self._queued, window, math.inf)
        trailer = self._trailer = self._trailer_for(islice(self._sent, earlier, None))
        return data if trailer is None else data + self._take(OrderedDict({trailer: None}), math.inf, math.inf)

    def _take(self, queued: OrderedDict[Exchange, None], window: float, size_max: float) -> bytes:
        sent = self._sent
        if not sent:
            self._start_waiting()
            first = next(iter(queued))
            self._timed, self._timed_at = None if first.block_s else first, self._progress_at
        self.sent_at = self._progress_at
        parts = []
        size = 0
        session = self.session
        while queued and self._unanswered < window and size < size_max:
            exchange, _ = queued.popitem(False)
            parts.append(exchange.data)
            size += len(exchange.data)
            exchange.is_sent, exchange.data = True, b""
            if exchange.count:
                self._unanswered += exchange.count
                sent.append(exchange)
            elif exchange.on_end is not None:
                exchange.on_end(exchange)
        self.is_congested = self._unanswered >= WINDOW
        if session is not None and session.id and parts:
            parts.insert(0, session.number([sent[index] for index in range(-len(parts), 0)], self._unanswered))
        return b"".join(parts)

    def drained(self) -> None:
        """Note that a full socket takes bytes again: the server reads a long request."""
        self._progress_at, self.is_writing = self._host.now(), False

    def received(self, data: bytes) -> None:
        progress_at = self._progress_at
        self.heard_at = self._progress_at = self._host.now()
        if self.is_probe:
            self._host.tick_by(self.heard_at)
        self._reader.feed(data)
        next_reply, sent = self._reader.gets, self._sent
        while not self.is_closed:
            try:
                reply = next_reply()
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
                self._unanswered -= exchange.count
                if exchange.on_end is not None:
                    exchange.on_end(exchange)
        if (timed := self._timed) is not None and timed.replies:
            self._timed = None
            self._round_trip.note(self.heard_at - self._timed_at)
        if self._queued:
            self._host.flush_soon(self)

    def _take_push(self, push: Reply, progress_at: float) -> bool:
        """Return False if the push is for `intercept`."""
        if not self.wants_busy_notices or push != _BUSY_NOTICE:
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

    def _start_waiting(self) -> None:
        self._progress_at = now = self._host.now()
        self._host.tick_by(now + TICK_S)

    def _greet(self, answered: Exchange | None) -> None:
        if self.is_closed:
            return
        assert self._handshake is not None
        try:
            request = self._handshake.send(None if answered is None else answered.replies[0])
            self._greeting = Exchange(pack_command(request), 1, self._greet)
        except StopIteration:
            self.is_ready = True
            self._login.accepted(self)
            self.on_ready(self)
        except AuthenticationError as error:
            self._awaits_credentials = True
            self._login.refused(self, error.with_traceback(None))
        except (ConnectionRejected, ConnectionError) as error:
            self.close(error.with_traceback(None))
        except (TypeError, UnicodeError):
            self.close(ConnectionRejected("ERR username, password and client_name must be text"))
        self._host.flush_soon(self)
