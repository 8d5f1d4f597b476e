"""One client, and its own connection to the primary: the link. This module has the events, and state.py the theory.

An application that gives up waiting closes its connection, and may send the request again. So the unsent requests of a
client that has left never run. The exception is a client that has not waited at all, such as `echo PING | nc -N`: it
closes its sending side right behind its requests. These run if the link is made quickly and at the first attempt.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_proxy.machine import answers, draining, handshake, notifications, snapshots
from trivet_proxy.machine.bookmarks import OF_MESSAGES, text_in
from trivet_proxy.machine.breaks import break_link, is_failed_disk
from trivet_proxy.machine.delivery import deliver, deliver_frame
from trivet_proxy.machine.link import RESUBSCRIBE, UNUSED, UP
from trivet_proxy.machine.proxy import Proxy
from trivet_proxy.machine.replies import NotResp
from trivet_proxy.machine.requests import may_block, may_take_element
from trivet_proxy.machine.sending import advance
from trivet_proxy.machine.state import COLLECTING, FINISHING, LINGERING, UNAUTHENTICATED_MAX_BYTES, TunnelState

# A client that leaves within the first time has not waited. The link for its requests may take the second.
AT_ONCE_MS: Final = 20
QUICK_LINK_MS: Final = 500
# A client gets no error while it is still sending, because closing would reset the connection and destroy the error.
QUIET_MS: Final = 100
# After a client has left or was refused, the proxy waits so long for each further reply.
ENDING_MS: Final = 5000


@final
class Tunnel(TunnelState):
    """After each call, the driver does these things, in this order:

    1. It sends and clears `to_client`, and the `output` of the Link for which it has a socket.
    2. If `link` is another object than that Link, it closes the socket.
    3. If the status of `link` is WANTED, it connects, and then calls connected() or broken().
    4. If `is_closed` is set, it closes the client's connection after the output.

    `is_remote`: protected mode applies to the client.
    """

    def __init__(self, proxy: Proxy, name: str, is_remote: bool) -> None:
        super().__init__(proxy, name, is_remote)
        self._heard_at_ms: int = proxy.now_ms

    def from_client(self, data: bytes) -> None:
        self._heard_at_ms = self.proxy.heard_at_ms = self.proxy.now_ms
        if self.is_closed or self.refusal or self.draining >= FINISHING or self.link.has_snapshot:
            return
        self.kept_bytes += self.splitter.split(data, self.unsent, self.proxy.now_ms)
        self.watch_lateness()
        if self._counted_bytes() > self.proxy.requests_max_bytes:
            self.warn("its waiting requests exceed client-query-buffer-limit")
            self.refuse(answers.REQUESTS_TOO_LARGE)
        self._advance()

    def client_left(self) -> None:
        """The client has closed its connection, or only its sending side."""
        self.has_left = True
        self.ending_since_ms = self.proxy.now_ms
        self.hold.keep_ticking()
        waited_ms = max(self.proxy.now_ms - self._heard_at_ms, self.hold.duration_ms())
        has_given_up = waited_ms >= AT_ONCE_MS or self.link.status == UNUSED or len(self.in_doubt) != 0
        waiting = self.link.in_flight + self.unsent
        if has_given_up:
            notifications.note_departure(self)
        if may_block(waiting) if has_given_up else may_take_element(waiting):
            # Otherwise a blocked command could take an element that nobody receives.
            self.fail(self.refusal or answers.CLIENT_LEFT)
        elif has_given_up:
            self.refuse(answers.CLIENT_LEFT)
        self._advance()

    def connected(self) -> None:
        handshake.begin(self)
        self._advance()

    def from_primary(self, data: bytes) -> None:
        if self.link.status != UP:
            return
        scanner = self.link.scanner
        self.proxy.is_primary_silent = False
        self.ending_since_ms = self.proxy.now_ms
        if self.link.is_for_snapshot and snapshots.pass_on(self, data):
            return
        try:
            frames = scanner.whole(data)
            _receive(self, frames, scanner.count, scanner.has_push_or_error)
        except NotResp:
            self.warn("the primary has sent bytes that are not RESP")
            self.close()
        if self.link.scanner.partial_bytes + self.link.held_bytes > self.proxy.reply_max_bytes:
            self.warn("a reply exceeds reply-buffer-limit")
            self.to_client.append(answers.error(answers.REPLY_TOO_LARGE))
            self.close()
        self._advance()

    def broken(self) -> None:
        """The link has ended, or could not be made."""
        break_link(self)
        self._advance()

    def primary_changed(self) -> None:
        if self.link.status != UNUSED:
            break_link(self)
        self.hold.retry_at_once()
        self._advance()

    def tick(self) -> None:
        """Call this often while the ID is in Proxy.timed."""
        held_ms = self.hold.duration_ms()
        is_overdue = (self.has_left or len(self.refusal) != 0) and self.proxy.now_ms - self.ending_since_ms >= ENDING_MS
        if is_overdue:
            self.fail(self.refusal or answers.CLIENT_LEFT)
        elif held_ms >= self.proxy.hold_timeout_ms:
            self.proxy.hold_timeouts += 1
            self.warn(f"no primary has served it for {held_ms} ms (hold-timeout)")
            self.fail(answers.HOLD_TIMEOUT)
        elif self.proxy.stopping_since_ms is not None:
            draining.step(self, self._heard_at_ms)
        self._advance()

    def check_lateness(self) -> bool:
        """Call this every notifications.CHECK_MS. Return whether there is output."""
        if self.announced != 0 or self.unsent or self.link.in_flight or self.in_doubt:
            notifications.check(self)
        return len(self.to_client) != 0

    def check_new_lateness(self) -> bool:
        """Call this at each tick while the ID is in Proxy.expecting. Return whether there is output."""
        if not notifications.check_new(self):
            self.is_expecting = False
            del self.proxy.expecting[self.id]
        return len(self.to_client) != 0

    def settle(self) -> None:
        """Call this when Proxy.stopping_since_ms is set."""
        if not self.is_closed:
            self.hold.keep_ticking()

    def shut_down(self) -> None:
        """End the connection as soon as each request that has run has its reply."""
        if not self.is_closed:
            draining.begin(self)

    def reads_link(self) -> bool:
        """Return whether the driver may read the link."""
        return self.draining != COLLECTING

    def reads_client(self) -> bool:
        """Return whether the driver should read more of the client."""
        if self.is_closed or self.has_left:
            return False
        if self.state.is_admitted or len(self.refusal) != 0 or self.size() <= UNAUTHENTICATED_MAX_BYTES:
            return True
        # A client that waits may leave, and the end of its connection comes behind all its requests.
        return self.hold.duration_ms() >= AT_ONCE_MS

    def _counted_bytes(self) -> int:
        """Return what counts towards the buffer limit. All held clients that are not admitted yet share one."""
        size = self.size()
        if self.state.is_admitted or size <= UNAUTHENTICATED_MAX_BYTES or not self.hold.is_on:
            return size
        self.proxy.held_unauthenticated[self.id] = size
        return sum(self.proxy.held_unauthenticated.values())

    def _advance(self) -> None:
        if self.link.has_snapshot:
            if self.has_left:
                self.close()
            return
        if self.has_left and not self.refusal and self.hold.duration_ms() >= QUICK_LINK_MS:
            self.refuse(answers.CLIENT_LEFT)
        if self.refusal:
            is_quiet = self.has_left or self.proxy.now_ms - self._heard_at_ms >= QUIET_MS
            if is_quiet and not self.is_closed and not self.has_request_in_flight():
                self.fail(self.refusal)
            return
        if self.draining not in (COLLECTING, LINGERING):
            advance(self)
        if self.has_left and not self.unsent and not self.link.in_flight:
            self.close()


def _receive(tunnel: TunnelState, frames: bytes, count: i64, has_push_or_error: bool) -> None:
    """Sort `count` whole frames: replies to the proxy, frames for the client, and those that wait for a bookmark."""
    if not (has_push_or_error or tunnel.link.is_alone or tunnel.state.is_subscribed):
        deliver(tunnel, frames, count)
        return
    link = tunnel.link
    position: i64 = 0
    while count > 0 and link.status == UP:
        start = position
        position = link.scanner.end_of(frames, start, 1)
        count -= 1
        frame = frames[start:position]
        if tunnel.bookmarks.are_sent and tunnel.state.is_message(frame):
            if not link.needs(RESUBSCRIBE):
                link.hold(frame)
        elif frame.startswith(OF_MESSAGES):
            if not link.needs(RESUBSCRIBE):
                _release(tunnel, text_in(frame, OF_MESSAGES))
        elif link.held:
            link.hold(frame)
        else:
            _take(tunnel, frame)


def _release(tunnel: TunnelState, bookmark: bytes) -> None:
    tunnel.bookmarks.text = bookmark
    for frame in tunnel.link.take_held():
        # A reply can break the link. The bookmark covers the messages after it, too.
        if tunnel.state.is_message(frame):
            tunnel.to_client.append(frame)
        elif tunnel.link.status == UP:
            _take(tunnel, frame)


def _take(tunnel: TunnelState, frame: bytes) -> None:
    if tunnel.awaits_own_replies() and not tunnel.state.is_unasked(frame):
        handshake.take_reply(tunnel, tunnel.link.in_flight[0], frame)
    elif tunnel.breaks == 0 and tunnel.has_request_in_flight() and is_failed_disk(tunnel, frame):
        # The node refuses the session too, which holds the client. If it does not, the next refusal is passed on.
        break_link(tunnel)
    else:
        deliver_frame(tunnel, frame)
