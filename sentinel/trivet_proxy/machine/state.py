"""The state of a tunnel, and the small changes of which the other modules compose their work.

A request is in one of three queues until the client has its reply:

    unsent ---> in_flight --- the link breaks ---> in_doubt --- it has a receipt ---> the client gets that
       ^                                              |
       +------------------ it has not run ------------+--- nobody knows ---> the client's connection is closed

All state is that of the last reply that the client has got. A request that changes the connection is alone on the link,
so it is never in doubt together with others. The proxy's own requests are alone, too.

What outlasts a break is here. The rest, with the queue `in_flight`, is in link.py.
"""

from collections import deque
from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.bookmarks import Bookmarks
from trivet_proxy.machine.client_state import ClientState
from trivet_proxy.machine.link import ATTACHED, ENDED, UNATTACHED, Link
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.requests import Batch, RequestSplitter
from trivet_proxy.machine.session import Session, closing_request
from trivet_proxy.machine.transaction import DISCARD_REQUEST, Transaction, can_repeat

# The phases of a shutdown: see draining.py. Each request tests them, so they are no Enum.
SERVING: Final = 0
COLLECTING: Final = 1
FINISHING: Final = 2
LINGERING: Final = 3

# The proxy reads this much of a client before the primary has admitted it, unless the client has to wait.
UNAUTHENTICATED_MAX_BYTES: Final = 256 * 1024
# An error is larger than a small request, so only the first requests get one before the connection ends.
_ERRORS_MAX: Final = 10_000
_RETRY_STEP_MS: Final = 20
_RETRY_MAX_MS: Final = 100


@final
class Hold:
    """The time for which one client waits for a primary, and the pauses between its attempts to get a link.

    Clients whose attempts keep failing share one attempt in each _RETRY_STEP_MS, so that thousands of them cost the
    proxy and a loading primary no more than a few. When one of them is served, all try again.

    A hold keeps the ID of its tunnel in the sets of Proxy: `held`, `resubscribing` and `timed`.
    """

    def __init__(self, proxy: Proxy, tunnel_id: int) -> None:
        self.is_on: bool = False
        # The links that have failed since the client was last served.
        self.failures: int = 0
        self.retry_at_ms: int = 0
        self._proxy: Proxy = proxy
        self._id: int = tunnel_id
        self._since_ms: int = 0
        self._keeps_ticking: bool = False
        self._recoveries_at_failure: int = 0

    def begin(self) -> None:
        if not self.is_on:
            self.is_on = True
            self._since_ms = self._proxy.now_ms
            self._proxy.held.add(self._id)
            self._proxy.timed[self._id] = None

    def end(self) -> None:
        """Note that the client is served, or has nothing to wait for."""
        self.is_on = False
        self._proxy.held.discard(self._id)
        self._proxy.held_unauthenticated.pop(self._id, None)
        self._proxy.resubscribing.discard(self._id)
        if not self._keeps_ticking:
            self._proxy.timed.pop(self._id, None)

    def duration_ms(self) -> int:
        return self._proxy.now_ms - self._since_ms if self.is_on else 0

    def note_failure(self) -> None:
        self.retry_at_ms = self._proxy.now_ms + min(self.failures * _RETRY_STEP_MS, _RETRY_MAX_MS)
        self.failures += 1
        self._recoveries_at_failure = self._proxy.recoveries

    def note_success(self) -> None:
        if self.failures != 0:
            self._proxy.recoveries += 1
        self.failures = 0
        self.end()

    def retry_at_once(self) -> None:
        self.retry_at_ms, self._recoveries_at_failure = 0, -1

    def take_turn(self) -> bool:
        """Return whether the client may try to get a link now."""
        proxy = self._proxy
        if proxy.now_ms < self.retry_at_ms:
            return False
        if self.failures > 1 and self._recoveries_at_failure == proxy.recoveries:
            if proxy.now_ms < proxy.probe_at_ms:
                return False
            proxy.probe_at_ms = proxy.now_ms + _RETRY_STEP_MS
        return True

    def keep_ticking(self) -> None:
        """Ask for ticks until close(), also outside a hold."""
        self._keeps_ticking = True
        self._proxy.timed[self._id] = None

    def close(self) -> None:
        self._keeps_ticking = False
        self.end()


class TunnelState:
    def __init__(self, proxy: Proxy, name: str, is_remote: bool) -> None:
        proxy.clients += 1
        proxy.connections_received += 1
        self.proxy: Proxy = proxy
        self.id: int = proxy.connections_received
        self.name: str = name
        self.hold: Hold = Hold(proxy, self.id)
        self.link: Link = Link()

        # The client.
        self.to_client: list[bytes] = []
        self.is_closed: bool = False
        self.is_remote: bool = is_remote
        self.has_left: bool = False
        self.state: ClientState = ClientState()
        self.transaction: Transaction = Transaction()
        self.bookmarks: Bookmarks = Bookmarks()
        # The number of the FAILING_OVER that no FAILED_OVER has followed, or 0.
        self.announced: i64 = 0
        self.announced_at_ms: int = 0
        # Whether the ID is in Proxy.expecting.
        self.is_expecting: bool = False
        # For outdated.py: the client's result of CLIENT ID, and whether its next WAIT gets an error.
        self.known_id: bytes = b""
        self.may_have_lost_writes: bool = False
        self.draining: i64 = SERVING
        self.draining_since_ms: int = 0

        # Its requests.
        self.splitter: RequestSplitter = RequestSplitter()
        self.unsent: deque[Batch] = deque()
        self.in_doubt: deque[Batch] = deque()
        self.kept_bytes: i64 = 0
        self.session: Session = Session()
        # The time of the client's last reply, and the breaks since.
        self.replied_at_ms: int = 0
        self.breaks: i64 = 0
        # When a primary has last said that these requests keep it busy.
        self.busy_at_ms: int = 0
        # Further requests were waiting at the client's last reply.
        self.is_inside_pipeline: bool = False
        # Unless this is empty, no further request is sent, and the unsent ones get this error.
        self.refusal: bytes = b""
        # When the client has left or was refused.
        self.ending_since_ms: int = 0

    def size(self) -> i64:
        """Return the bytes of all requests that the proxy keeps for this client."""
        return self.kept_bytes + self.splitter.partial_bytes + self.transaction.queued_bytes

    def has_request_in_flight(self) -> bool:
        """Return whether a request of the client is on the link."""
        return len(self.link.in_flight) != 0 and self.link.in_flight[0].kind < commands.OWN_PROBE

    def awaits_own_replies(self) -> bool:
        return self.link.is_alone and not self.has_request_in_flight()

    def sent(self) -> deque[Batch]:
        """Return the client's unanswered requests that were sent, on this link or on a broken one."""
        return self.link.in_flight if self.has_request_in_flight() else self.in_doubt

    def first_waiting(self) -> Batch | None:
        """Return the client's requests that are answered next."""
        waiting = self.sent() or self.unsent
        return waiting[0] if waiting else None

    def waited_ms(self, first: Batch) -> int:
        """Return for how long these requests have been the next to be answered."""
        return self.proxy.now_ms - max(first.arrived_ms, self.replied_at_ms)

    def send(self, batch: Batch, instead: bytes) -> None:
        session, link = self.session, self.link
        # A request between CLIENT CACHING and the next one could use it up.
        if link.session == ATTACHED and session.received != session.acknowledged and self.state.caching is None:
            link.output.append(session.acknowledge())
        link.output.append(instead or batch.data)
        link.in_flight.append(batch)

    def send_own(self, batch: Batch) -> None:
        self.hold.begin()
        self.send(batch, b"")
        self.link.is_alone = True

    def reply(self, batch: Batch, frames: bytes) -> None:
        if not batch.is_muted:
            self.end_announcement()
            self.to_client.append(frames)

    def end_announcement(self) -> None:
        if self.announced != 0:
            self.to_client.append(answers.failed_over(self.announced))
            self.announced = 0
            self.watch_lateness()

    def watch_lateness(self) -> None:
        """Ask for a check at each tick, if the client wants notifications or may be about to ask for them."""
        if not self.is_expecting and (self.state.wants_notifications or not self.link.is_ready) and not self.is_closed:
            self.is_expecting = True
            self.proxy.expecting[self.id] = None

    def count_replies(self, batch: Batch, count: i64) -> bool:
        """Count replies to the first batch in flight. Return whether it has all."""
        link = self.link
        batch.answered += count
        if link.session == ATTACHED:
            self.session.received += count
        is_own = batch.kind >= commands.OWN_PROBE
        if not is_own:
            self.breaks, self.replied_at_ms = 0, self.proxy.now_ms
        if batch.answered < batch.count:
            return False
        link.in_flight.popleft()
        if not is_own:
            self.kept_bytes -= len(batch.data)
            self.is_inside_pipeline = len(link.in_flight) != 0 or len(self.unsent) != 0
        if link.is_alone and not link.in_flight:
            link.is_alone = False
        return True

    def end_session(self) -> None:
        self.session.id, self.link.session = b"", UNATTACHED

    def end_link(self) -> None:
        """Replace the link by an unused one. The driver still sends the output of the old one."""
        link = self.link
        if link.session == ATTACHED:
            link.output += [DISCARD_REQUEST] if self.transaction.is_open else []
            link.output.append(closing_request().data)
            self.end_session()
        if link.in_flight and link.in_flight[0].kind == commands.OWN_SCRIPTS:
            self.proxy.scripts.loading.discard(self.state.user)
        if self.known_id:
            self.proxy.outdated_ids[self.id] = self.known_id
        link.status = ENDED
        self.link = Link()

    def may_have_run(self, has_receipts: bool) -> bool:
        """Return whether a sent request can have changed the server. See can_repeat() for `has_receipts`."""
        return not self.state.only_listens() and not can_repeat(self.sent(), self.transaction, has_receipts)

    def refuse(self, error: bytes) -> None:
        """Send no further request. The tunnel fails with `error` once the requests in flight have their replies."""
        self.refusal = self.refusal or error
        self.ending_since_ms = self.proxy.now_ms
        self.hold.keep_ticking()

    def fail(self, error: bytes) -> None:
        """Answer the waiting requests with an error, if none can have run, and close the client's connection."""
        if self.has_request_in_flight() or self.may_have_run(has_receipts=False):
            self.give_up()
            return
        self._close_with(error)

    def give_up(self) -> None:
        """Tell the client that its requests may have run. After a mere closing, its library might repeat them."""
        if not self.has_left:
            self.proxy.unknown_outcomes += 1
            self.warn("its request may have run, and the reply is lost")
        self._close_with(answers.OUTCOME_UNKNOWN)

    def end(self) -> None:
        """Close the client's connection, with errors only if it would not be safe to repeat its requests."""
        if self.may_have_run(has_receipts=False):
            self.give_up()
        self.close()

    def _close_with(self, error: bytes) -> None:
        waiting = sum([batch.count - batch.answered for batch in self.sent() + self.unsent if not batch.is_muted])
        if not self.state.replies_are_off and not self.is_closed:
            waiting += min(1, self.splitter.partial_bytes)
            self.end_announcement()
            self.to_client.append(answers.error(error) * min(waiting, _ERRORS_MAX))
        self.close()

    def lose_watch(self, reason: str) -> None:
        """Let the client's next EXEC fail with an error."""
        self.link.is_watch_behind = False
        if not self.transaction.has_lost_watch:
            self.transaction.has_lost_watch = True
            self.proxy.lost_watches += 1
            self.proxy.warnings.append(f"The next EXEC of client {self.name} fails: its WATCH is lost ({reason}).")

    def lose_messages(self, reason: str) -> None:
        """Close a subscriber's connection, so that its library knows of the gap."""
        self.proxy.lost_subscriptions += 1
        self.warn(f"it may have missed messages ({reason})")
        self.end()

    def close(self) -> None:
        """End the client's connection. Its unsent requests never run."""
        if self.is_closed:
            return
        self.is_closed = True
        self.end_link()
        self.unsent.clear()
        self.in_doubt.clear()
        self.hold.close()
        self.proxy.outdated_ids.pop(self.id, None)
        self.proxy.expecting.pop(self.id, None)
        self.proxy.clients -= 1

    def warn(self, reason: str) -> None:
        self.proxy.warnings.append(f"Closing the connection of client {self.name}: {reason}.")
