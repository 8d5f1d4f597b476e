"""One client, and its own connection to the primary: the link.

A request is in one of three queues until the client has its reply:

    _unsent ---> _in_flight --- the link breaks ---> _in_doubt --- it has a receipt ---> the client gets that
       ^                                                 |
       +------------------- it has not run --------------+--- nobody knows ---> the client's connection is closed

All state is that of the last reply that the client has got. A request that changes the connection is alone on the link,
so it is never in doubt together with others. The proxy's own requests are alone, too. A new link takes these steps:

    1. For a client from outside, check that the primary demands a password (protected mode).
    2. Restore user, protocol, database and subscriptions.
    3. Resume the session, and settle the requests in doubt. Or open a session, before the first request on data.
    4. Wait a moment for the subscribers of this proxy, so that they miss few messages. Load the user's scripts.
    5. Queue the requests of an open transaction again.

The client is held until the last step has ended.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.client_state import ClientState
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.outcomes import can_repeat, may_block
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.replies import ERROR, PUSH, NotResp, ReplyScanner
from trivet_proxy.machine.requests import Batch, RequestSplitter, batch_of
from trivet_proxy.machine.session import Session
from trivet_proxy.machine.transaction import DISCARD_REQUEST, SPOILER, Transaction
from trivet_wire.http_requests import HTTP_WARNING

# The states of the link. The driver changes WANTED to CONNECTING.
DOWN: Final = 0
WANTED: Final = 1
CONNECTING: Final = 2
UP: Final = 3

_RETRY_STEP_MS: Final = 20
_RETRY_MAX_MS: Final = 100
SUBSCRIBERS_FIRST_MS: Final = 300
# A client may send requests and close its side at once. They still run, if the link is made within the first time and
# nothing fails. The proxy waits for their replies for the second time.
LEAVING_UNSENT_MS: Final = 500
LEAVING_MS: Final = 5000
# A request can be the cause of a break, for example by exceeding a limit of the node.
BREAKS_MAX: Final = 16
# The proxy reads so much of a client before the primary has admitted it.
STRANGER_MAX_BYTES: Final = 256 * 1024
_NEVER: Final = -1


@final
class Relay:
    """After each call, the driver does these things, in this order:

    1. It sends and clears `to_primary` and `to_client`.
    2. If `drops_link` is set, it closes the link and clears the flag.
    3. If `link` is WANTED, it connects, and then calls connected() or broken().
    4. If `is_closed` is set, it closes the client's connection after the output.

    `is_outsider`: protected mode applies to the client.
    """

    def __init__(self, proxy: Proxy, name: str, is_outsider: bool) -> None:
        proxy.clients += 1
        proxy.connections_received += 1
        self.id: int = proxy.connections_received
        self.name: str = name
        self.to_primary: list[bytes] = []
        self.to_client: list[bytes] = []
        self.link: i64 = DOWN
        self.drops_link: bool = False
        self.is_closed: bool = False
        # Whether the primary has let the client send requests on data.
        self.is_admitted: bool = False
        self.state: ClientState = ClientState()
        self._proxy: Proxy = proxy
        self._is_outsider: bool = is_outsider
        self._splitter: RequestSplitter = RequestSplitter()
        self._scanner: ReplyScanner = ReplyScanner()
        self._session: Session = Session()
        self._transaction: Transaction = Transaction()
        self._unsent: deque[Batch] = deque()
        self._in_flight: deque[Batch] = deque()
        self._in_doubt: deque[Batch] = deque()
        self._kept_bytes: i64 = 0
        # Later requests wait for those in flight.
        self._is_alone: bool = False
        # The confirmations so far of a request such as SUBSCRIBE. The client gets all or none.
        self._confirmations: list[bytes] = []
        # CLIENT CACHING, until the request to which it applies has its reply.
        self._caching: Batch | None = None
        self._replies_are_off: bool = False
        self._skips_reply: bool = False
        # The progress of the link: all steps are done, step 4 is, and step 5 is.
        self._is_ready: bool = False
        self._has_waited: bool = False
        self._has_replayed: bool = False
        self._generation: int = 0
        self._waits_until_ms: int = _NEVER
        self._held_since_ms: int = _NEVER
        self._left_at_ms: int = _NEVER
        self._retry_at_ms: int = 0
        # The failed links since the client was last served, and the breaks since its last reply.
        self._failures: int = 0
        self._breaks: i64 = 0

    # Events.

    def from_client(self, data: bytes) -> None:
        if self.is_closed:
            return
        self._kept_bytes += self._splitter.split(data, self._unsent)
        if self._size() > self._proxy.requests_max_bytes:
            self._warn("its waiting requests exceed client-query-buffer-limit")
            self._fail(answers.REQUESTS_TOO_LARGE)
        self._advance()

    def client_left(self) -> None:
        """The client has closed its connection, or only its sending side."""
        self._left_at_ms = self._proxy.now_ms
        if self._failures != 0 or self._proxy.primary is None or may_block(self._in_flight + self._unsent):
            self.close()
        else:
            self._proxy.timed[self.id] = None
            self.tick()

    def connected(self) -> None:
        self.link = UP
        self._generation = self._proxy.scripts.generation
        if self._is_outsider:
            self._send_own(batch_of(commands.OWN_PROBE, [b"PING"]))
        for batch in self.state.restoration():
            self._send_own(batch)
        self._advance()

    def from_primary(self, data: bytes) -> None:
        if self.link != UP:
            return
        try:
            frames = self._scanner.whole(data)
            if frames:
                self._take(frames, self._scanner.count, self._scanner.has_push)
        except NotResp:
            self._warn("the primary has sent bytes that are not RESP")
            self.close()
        if self._scanner.partial_bytes > self._proxy.reply_max_bytes:
            self._warn("a reply exceeds reply-buffer-limit")
            self.to_client.append(answers.error(answers.REPLY_TOO_LARGE))
            self.close()
        self._advance()

    def broken(self) -> None:
        """The link has ended, or could not be made."""
        self._break()
        self._advance()

    def primary_changed(self) -> None:
        if self.link != DOWN:
            self._break()
        self._retry_at_ms = 0
        self._advance()

    def tick(self) -> None:
        """Call this often while the ID is in Proxy.timed."""
        now_ms = self._proxy.now_ms
        held_ms = 0 if self._held_since_ms == _NEVER else now_ms - self._held_since_ms
        if self._left_at_ms != _NEVER and (held_ms >= LEAVING_UNSENT_MS or now_ms - self._left_at_ms >= LEAVING_MS):
            self.close()
        elif held_ms >= self._proxy.hold_timeout_ms:
            self._proxy.hold_timeouts += 1
            self._warn(f"no primary has served it for {held_ms} ms (hold-timeout)")
            self._fail(answers.HOLD_TIMEOUT)
        self._advance()

    def close(self) -> None:
        """End the client's connection. Its unsent requests never run."""
        if self.is_closed:
            return
        self.is_closed = True
        self._end_link()
        self._unsent.clear()
        self._in_doubt.clear()
        self._release()
        self._proxy.timed.pop(self.id, None)
        self._proxy.clients -= 1

    def reads_client(self) -> bool:
        """Return whether the driver should read more of the client."""
        if self.is_closed or self._left_at_ms != _NEVER:
            return False
        return self.is_admitted or self._size() <= STRANGER_MAX_BYTES

    def _size(self) -> i64:
        return self._kept_bytes + self._splitter.partial_bytes + self._transaction.queued_bytes

    # Requests.

    def _advance(self) -> None:
        """Send or answer the requests that need not wait."""
        while not self.is_closed and not self._is_alone:
            if self._is_ready:
                if not self._unsent:
                    break
            elif self._answers_without_link():
                self._start_alone(self._next_unsent())
                continue
            elif self._in_flight or not self._prepare() or not self._unsent:
                break
            kind = self._unsent[0].kind
            if kind == PLAIN or (kind <= commands.UNWATCH and not self._transaction.has_lost_watch):
                self._send(self._next_unsent(), b"")
            elif self._in_flight:
                break
            elif self._session.is_attached and self._ends_session(kind):
                self._is_ready = False
                self._send_own(self._session.close())
            else:
                self._start_alone(self._next_unsent())
        if self._left_at_ms != _NEVER and not self._unsent and not self._in_flight:
            self.close()

    def _answers_without_link(self) -> bool:
        if not self._unsent or self._in_flight or self._in_doubt:
            return False
        kind = self._unsent[0].kind
        return kind >= commands.RESET or (kind >= commands.REPLY_MODE and not self._transaction.is_open)

    def _ends_session(self, kind: i64) -> bool:
        """A session belongs to one user. And a connection that only listens could not resume it."""
        if self._transaction.is_open:
            return False
        return kind in (commands.LOGIN, commands.MONITOR) or (kind == commands.SUBSCRIPTION and not self.state.is_resp3)

    def _next_unsent(self) -> Batch:
        batch = self._unsent[0]
        if self._skips_reply and batch.count > 1:
            batch = batch.take_first(1)
        else:
            self._unsent.popleft()
        if self._skips_reply or self._replies_are_off:
            batch.is_muted = True
            self._skips_reply = False
        return batch

    def _send(self, batch: Batch, instead: bytes) -> None:
        session = self._session
        # A request between CLIENT CACHING and the next one could use it up.
        if session.is_attached and session.received != session.acknowledged and self._caching is None:
            self.to_primary.append(session.acknowledge())
        self.to_primary.append(instead or batch.data)
        self._in_flight.append(batch)

    def _send_own(self, batch: Batch) -> None:
        self._hold()
        self._send(batch, b"")
        self._is_alone = True

    def _start_alone(self, batch: Batch) -> None:
        transaction = self._transaction
        kind = batch.kind
        if kind >= commands.RESET or (kind >= commands.REPLY_MODE and not transaction.is_open):
            self._kept_bytes -= len(batch.data)
            self._answer_itself(batch)
            return
        instead = batch.substitute = b""
        if transaction.is_open and (kind >= commands.LOGIN or batch.arguments[0].lower() == b"hello"):
            instead, batch.substitute = SPOILER, answers.refusal(batch)
        elif kind == commands.EXEC and len(batch.arguments) == 1 and transaction.is_open and not transaction.is_spoiled:
            # EXEC is alone only after a lost WATCH.
            instead, batch.substitute = DISCARD_REQUEST, b"_\r\n" if self.state.is_resp3 else b"*-1\r\n"
        self._send(batch, instead)
        self._is_alone = True

    def _answer_itself(self, batch: Batch) -> None:
        kind = batch.kind
        if kind == commands.REPLY_MODE:
            self._set_reply_mode(batch)
        elif kind == commands.PROXY:
            self._reply(batch, answers.proxy_command(self._proxy, batch.arguments, self.state.is_resp3))
        elif kind == commands.REFUSED:
            self._reply(batch, answers.refusal(batch))
        elif kind == commands.RESET:
            self._reset(batch)
        else:
            if kind == commands.HTTP:
                self._proxy.warnings.append(HTTP_WARNING)
            else:
                self._reply(batch, answers.OK if kind == commands.QUIT else answers.error(batch.arguments[0]))
            self.close()

    def _set_reply_mode(self, batch: Batch) -> None:
        """The primary always replies, so that the proxy knows which requests have run."""
        mode = batch.arguments[2].lower() if len(batch.arguments) == 3 else None
        if mode is None:
            self._reply(batch, answers.error(b"ERR wrong number of arguments for 'client|reply' command"))
        elif mode == b"on":
            self._replies_are_off = False
            self.to_client.append(answers.OK)
        elif mode == b"off":
            self._replies_are_off = True
        elif mode == b"skip":
            self._skips_reply = True
        else:
            self._reply(batch, answers.error(b"ERR syntax error"))

    def _reset(self, batch: Batch) -> None:
        """A new link is in the state that RESET asks for."""
        if len(batch.arguments) != 1:
            self._reply(batch, answers.error(b"ERR wrong number of arguments for 'reset' command"))
            return
        self._end_link()
        self._session.forget()
        self.state, self._transaction, self._caching = ClientState(), Transaction(), None
        self._replies_are_off = self.is_admitted = False
        self.to_client.append(b"+RESET\r\n")

    # Replies.

    def _take(self, frames: bytes, count: i64, has_push: bool) -> None:
        """Handle `count` whole frames."""
        may_be_unasked = has_push or self.state.only_listens()
        if self._in_flight and not may_be_unasked:
            batch = self._in_flight[0]
            if batch.kind == PLAIN and count <= batch.count - batch.answered:
                self._take_plain(batch, frames, count)
                return
        scanner = self._scanner
        position: i64 = 0
        while count > 0 and self.link == UP:
            taken: i64 = 1
            if self._in_flight and not may_be_unasked and self._in_flight[0].kind == PLAIN:
                taken = min(count, self._in_flight[0].count - self._in_flight[0].answered)
            start = position
            for _ in range(taken):
                position = scanner.frame_end(frames, position)
            count -= taken
            self._take_part(frames[start:position], taken)
            may_be_unasked = has_push or self.state.only_listens()

    def _take_part(self, frames: bytes, count: i64) -> None:
        """Handle one frame, or `count` replies to the first batch."""
        if self.state.is_unasked(frames):
            self.to_client.append(frames)
            return
        if not self._in_flight:
            # A refusal of the connection, or a push that only looks like a confirmation.
            self.to_client.append(frames)
            if frames[0] != PUSH:
                self.close()
            return
        batch = self._in_flight[0]
        if batch.kind >= commands.OWN_PROBE:
            self._take_own(batch, frames)
        elif batch.kind == commands.SUBSCRIPTION and frames[0] != ERROR:
            self._take_confirmation(batch, frames)
        elif frames[0] == PUSH:
            self.to_client.append(frames)
        elif batch.kind == PLAIN:
            self._take_plain(batch, frames, count)
        else:
            self._take_special(batch, frames)

    def _take_plain(self, batch: Batch, frames: bytes, count: i64) -> None:
        self._reply(batch, frames)
        transaction = self._transaction
        if transaction.is_open:
            transaction.note_plain(len(frames), count)
        else:
            self._caching = None
        if self._count(batch, count) and transaction.is_open:
            transaction.add(batch)

    def _take_confirmation(self, batch: Batch, frame: bytes) -> None:
        self._confirmations.append(frame)
        if len(self._confirmations) >= self.state.confirmations(batch.arguments):
            self.to_client += self._confirmations
            self._confirmations = []
            self._count(batch, 1)
            self.state.apply(batch.arguments)

    def _take_special(self, batch: Batch, reply: bytes) -> None:
        transaction = self._transaction
        self._reply(batch, batch.substitute or reply)
        self._count(batch, 1)
        if batch.kind == commands.EXEC and any(queued.kind != PLAIN for queued in transaction.queued):
            self._apply_queued(reply)
        elif batch.kind >= commands.SETTING and not transaction.is_open:
            self._apply(batch, reply)
        transaction.note(batch, reply)
        if not transaction.is_open and batch.kind != commands.CACHING:
            self._caching = None

    def _apply_queued(self, reply: bytes) -> None:
        """Note the requests of a transaction that have changed the connection. `reply` is that of EXEC."""
        replies = self._scanner.elements(reply)
        index = 0
        for batch in self._transaction.queued:
            if batch.kind >= commands.SETTING and index < len(replies):
                self._apply(batch, replies[index])
            index += batch.count

    def _apply(self, batch: Batch, reply: bytes) -> None:
        if reply[0] == ERROR:
            return
        self.state.apply(batch.arguments)
        self._proxy.scripts.apply(self.state.user, batch.arguments)
        if batch.kind == commands.CACHING:
            self._caching = batch
        elif batch.kind == commands.LOGIN:
            self._session.forget()
            self._is_ready = self._has_waited = False

    def _reply(self, batch: Batch, frames: bytes) -> None:
        if not batch.is_muted:
            self.to_client.append(frames)

    def _count(self, batch: Batch, count: i64) -> bool:
        """Count replies to the first batch in flight. Return whether it has all."""
        batch.answered += count
        if self._session.is_attached:
            self._session.received += count
        is_own = batch.kind >= commands.OWN_PROBE
        if not is_own:
            self._breaks = 0
        if batch.answered < batch.count:
            return False
        self._in_flight.popleft()
        if not is_own:
            self._kept_bytes -= len(batch.data)
        if self._is_alone and not self._in_flight:
            self._is_alone = False
        return True

    # The steps of a new link.

    def _prepare(self) -> bool:
        """Take the next step, with nothing in flight. Return whether the first unsent request may be sent."""
        if self.link != UP:
            self._ask_for_link()
            return False
        self._proxy.resubscribing.discard(self.id)
        session = self._session
        if session.id and not session.is_attached:
            self._send_own(session.resume())
            return False
        uses_data = self._uses_data()
        if uses_data and not self._prepare_for_data():
            return False
        if self._failures != 0 and self.state.tracking and self.state.is_resp3:
            self.to_client.append(answers.INVALIDATE_ALL)
        self._release()
        self._is_ready = uses_data and not self._is_refused_stranger()
        return not self.is_closed

    def _uses_data(self) -> bool:
        if self.state.only_listens():
            return False
        if self._transaction.is_open or self._caching is not None:
            return True
        if not self._unsent:
            return self._splitter.partial_bytes > STRANGER_MAX_BYTES
        kind = self._unsent[0].kind
        return kind <= commands.UNWATCH or kind in (commands.SCRIPT, commands.CACHING)

    def _is_refused_stranger(self) -> bool:
        """Return whether the client must still log in. If its incomplete request is large, close its connection."""
        if not self.is_admitted and not self._unsent and self._splitter.partial_bytes > STRANGER_MAX_BYTES:
            self._fail(answers.NOT_AUTHENTICATED)
        return not self.is_admitted

    def _prepare_for_data(self) -> bool:
        if not self._session.is_attached and not self._session.is_declined:
            self._send_own(self._session.open())
            return False
        if not self._has_waited and self.is_admitted and not self._wait_for_others():
            return False
        if not self._has_replayed:
            self._has_replayed = True
            if self._failures != 0 and self._caching is not None:
                self._send_own(batch_of(commands.OWN_REPLAY, self._caching.arguments))
            if self._transaction.is_open:
                self._send_own(self._transaction.replay())
        return not self._is_alone

    def _wait_for_others(self) -> bool:
        """Take step 4. Return whether it has ended."""
        proxy, user = self._proxy, self.state.user
        if self._waits_until_ms == _NEVER:
            self._waits_until_ms = proxy.now_ms + SUBSCRIBERS_FIRST_MS
        if not proxy.scripts.are_loaded(user, self._generation):
            batch = None if user in proxy.scripts.loading else proxy.scripts.begin_loading(user)
            if batch is not None:
                self._generation = proxy.scripts.generation
                self._send_own(batch)
        elif not proxy.resubscribing or proxy.now_ms >= self._waits_until_ms:
            self._has_waited = True
            return True
        self._hold()
        return False

    def _ask_for_link(self) -> None:
        if not (self._unsent or self._in_doubt or self.state.listens() or self._size() > STRANGER_MAX_BYTES):
            self._release_idle()
            return
        self._hold()
        if self.state.is_subscribed:
            self._proxy.resubscribing.add(self.id)
        if self.link == DOWN and self._proxy.primary is not None and self._proxy.now_ms >= self._retry_at_ms:
            self.link = WANTED

    def _take_own(self, batch: Batch, reply: bytes) -> None:
        kind = batch.kind
        is_error = reply[0] == ERROR
        if reply.startswith(answers.REFUSALS) or (kind == commands.OWN_PROBE and not reply.startswith(b"-NOAUTH")):
            self._fail(reply[1:-2] if reply.startswith(answers.REFUSALS) else answers.PROTECTED_MODE)
            return
        if (
            reply.startswith(answers.TRANSIENT_ERRORS)
            or (kind == commands.OWN_CLOSE and is_error)
            or (kind == commands.OWN_ROLE and answers.REPLICA_ROLE in reply)
        ):
            self._break()
            return
        is_done = self._count(batch, 1)
        if kind == commands.OWN_RESTORE and is_error:
            self._warn(f"the primary refuses to restore its {batch.arguments[0].upper().decode()}")
            self._fail(reply[1:-2])
        elif kind == commands.OWN_OPEN:
            self._take_session(reply)
        elif kind == commands.OWN_ROLE:
            self.is_admitted = not reply.startswith(b"-NOAUTH")
        elif kind == commands.OWN_RESUME:
            self._take_receipts(reply)
        elif kind == commands.OWN_SCRIPTS and is_done:
            self._proxy.scripts.end_loading(self.state.user, self._generation)

    def _take_session(self, reply: bytes) -> None:
        if reply[0] != ERROR:
            self._session.opened(reply)
            self.is_admitted = True
            return
        self._session.is_declined = True
        # Without receipts, only this tells a replica. Every user who has logged in may send it.
        self._send_own(batch_of(commands.OWN_ROLE, [b"HELLO"]))

    # Breaks.

    def _break(self) -> None:
        """Give the link up, and decide what can be decided without a new one."""
        proxy = self._proxy
        in_flight = self._in_flight
        if self.link == UP and self._failures == 0:
            proxy.scripts.generation += 1
            if self.state.tracking and self.state.is_resp3:
                self.to_client.append(answers.INVALIDATE_ALL)
        self._session.detach(sum([batch.count - batch.answered for batch in in_flight]))
        if in_flight and in_flight[0].kind < commands.OWN_PROBE:
            self._in_doubt, self._in_flight = in_flight, deque()
            self._breaks += 1
        self._end_link()
        self.to_primary.clear()
        self._retry_at_ms = proxy.now_ms + min(self._failures * _RETRY_STEP_MS, _RETRY_MAX_MS)
        self._failures += 1
        if self._left_at_ms != _NEVER or not self.state.can_be_restored():
            self.close()
        elif not self._session.id:
            self._repeat(has_receipts=False)

    def _end_link(self) -> None:
        if self._session.is_attached:
            self.to_primary += [DISCARD_REQUEST] if self._transaction.is_open else []
            self.to_primary.append(self._session.close().data)
        if self._in_flight and self._in_flight[0].kind == commands.OWN_SCRIPTS:
            self._proxy.scripts.loading.discard(self.state.user)
        self._in_flight.clear()
        self.link, self.drops_link = DOWN, True
        self._scanner, self._confirmations = ReplyScanner(), []
        self._is_alone = self._is_ready = self._has_waited = self._has_replayed = False
        self._waits_until_ms = _NEVER

    def _take_receipts(self, reply: bytes) -> None:
        if reply[0] == ERROR:
            self._session.forget()
            self._repeat(has_receipts=False)
            return
        self._proxy.resumed_sessions += 1
        self._in_flight, self._in_doubt = self._in_doubt, self._in_flight
        for receipt in self._session.receipts(reply):
            if receipt is None:
                self._give_up()
                return
            self._proxy.receipts_used += 1
            scanner = ReplyScanner()
            self._take(scanner.whole(receipt), scanner.count, scanner.has_push)
        self._in_flight, self._in_doubt = self._in_doubt, self._in_flight
        self._session.attach()
        self._repeat(has_receipts=True)

    def _repeat(self, has_receipts: bool) -> None:
        """Make the requests in doubt the next to send, unless one of them may have run."""
        in_doubt, transaction = self._in_doubt, self._transaction
        if not can_repeat(in_doubt, transaction, has_receipts):
            self._give_up()
            return
        transaction.has_lost_watch = transaction.is_watching
        if not in_doubt:
            return
        if in_doubt[0].answered != 0:
            answered = in_doubt[0].take_first(in_doubt[0].answered)
            self._kept_bytes -= len(answered.data)
            if transaction.is_open:
                transaction.add(answered)
        is_hopeless = self._breaks >= BREAKS_MAX and not may_block(in_doubt)
        self._proxy.repeated_requests += sum([batch.count for batch in in_doubt])
        self._unsent.extendleft(reversed(in_doubt))
        in_doubt.clear()
        if is_hopeless:
            self._warn(f"the primary has closed the connection {BREAKS_MAX} times at the same request")
            self._fail(answers.TOO_MANY_BREAKS)

    def _give_up(self) -> None:
        """Close the client's connection without an error, which the client could read as "has not run"."""
        self._proxy.unknown_outcomes += 1
        self._warn("its request may have run, and the reply is lost")
        self.close()

    def _fail(self, error: bytes) -> None:
        """Answer all waiting requests with an error, if none can have run, and close the client's connection."""
        is_flying = len(self._in_flight) != 0 and self._in_flight[0].kind < commands.OWN_PROBE
        if is_flying or not can_repeat(self._in_doubt, self._transaction, False):
            self._give_up()
            return
        waiting = sum([batch.count - batch.answered for batch in self._in_doubt + self._unsent if not batch.is_muted])
        if not self._replies_are_off:
            self.to_client.append(answers.error(error) * (waiting or min(1, self._splitter.partial_bytes)))
        self.close()

    def _hold(self) -> None:
        if self._held_since_ms == _NEVER:
            self._held_since_ms = self._proxy.now_ms
            self._proxy.held.add(self.id)
            self._proxy.timed[self.id] = None

    def _release(self) -> None:
        self._failures = 0
        self._release_idle()

    def _release_idle(self) -> None:
        """End the hold of a client that is served, or has nothing to wait for."""
        self._held_since_ms = _NEVER
        self._proxy.held.discard(self.id)
        self._proxy.resubscribing.discard(self.id)
        if self._left_at_ms == _NEVER:
            self._proxy.timed.pop(self.id, None)

    def _warn(self, reason: str) -> None:
        self._proxy.warnings.append(f"Closing the connection of client {self.name}: {reason}.")
