"""The links to each server.

shared      one for each purpose; all ordinary calls use it at the same time. Confirmed writes have their own
borrowed    for one caller at a time: blocking commands, searches, WATCH, WAIT. Limited, and used again
dedicated   for one owner until it closes: the feed of all subscriptions, and raw connections

`max_connections_per_node` counts all of them. Borrowers may block for ever, so they leave a place for the plain shared
link, and one for confirmed writes once the node has had any. The first borrower and a dedicated link open in any case.
If that exceeds the limit, the next link that a borrower gives back is closed.

A crowd of borrowers gets its links gradually, because hundreds of TLS handshakes at once would all time out. Each waits
with a link that is not opened yet, until that one may open or another borrower gives back an open one.

A blocked link is rightly silent. To learn whether its server lives, the shared link sends heartbeats meanwhile.
"""

import math
from collections.abc import Callable, Container, Iterable
from functools import partial
from typing import Final, NamedTuple

from trivet_client.core.abandoned import AbandonedWrites
from trivet_client.core.handshake import Purpose
from trivet_client.core.link import HEARTBEAT_S, PING, TICK_S, Exchange, Host, Link, RoundTrip
from trivet_client.core.login import Login
from trivet_client.errors import describe
from trivet_client.events import ConnectionFailed
from trivet_client.options import Options
from trivet_client.topology import Topology
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply

# If an answer is this much later than usual, the server may have failed.
SUSPECT_AFTER_S: Final = 0.25
# A server that has left the topology has this long to answer or redirect its blocked commands.
_LEAVING_S: Final = 1.0
_UNUSED_S: Final = 30.0
# A proxy without RESP3 may close the connection at a command that it does not know. A node does that only by chance,
# so this counts only at a fixed address that has never accepted the command.
_HANG_UPS_MAX: Final = 2
# As many links for borrowers open at once as the node has accepted already, but within these limits.
_OPENING_MIN: Final = 8
_OPENING_MAX: Final = 64

# Moves a borrower's requests from its waiting link to an open one.
OnSpare = Callable[[Link, Link], None]


class _Writes(NamedTuple):
    """The key of a link for confirmed writes. A WAIT for too many replicas must not delay other writes."""

    replicas: int


class Offer:
    """What a server has answered when links have asked for a session, or for bookmarks."""

    are_refused = False
    was_accepted = False
    # How many links in a row it has closed instead of an answer.
    hang_ups = 0

    def note_no_answer(self, link: Link, question: Exchange, knows_replicas: bool) -> None:
        has_hung_up = question.is_sent and link.failure is not None and not isinstance(link.failure, TimeoutError)
        may_be_proxy = link.options.protocol == 2 and not knows_replicas and not self.was_accepted
        self.hang_ups = self.hang_ups + 1 if has_hung_up and may_be_proxy else 0
        self.are_refused = self.hang_ups >= _HANG_UPS_MAX


class Node:
    """The links to one server. Dicts serve as ordered sets, so that equal seeds give equal runs."""

    def __init__(self, address: Address) -> None:
        self.address = address
        # None before the first link.
        self.round_trip: RoundTrip | None = None
        self.links: dict[Link, None] = {}
        # By whether they read from a replica. The link for repetitions has the key None.
        self.shared: dict[bool | _Writes | None, Link] = {}
        # Opened links for borrowers, those of them that are not ready or that nobody uses, and links that wait to open.
        self.lent: set[Link] = set()
        self.opening: set[Link] = set()
        self.spare: dict[Link, None] = {}
        self.waiting: dict[Link, OnSpare] = {}
        # Lent links that close when their abandoned writes have replies.
        self.draining: dict[Link, None] = {}
        self.has_confirmed_writes = False
        self.is_listed = False
        self.left_at = math.inf
        self.pinged_at = -math.inf
        self.failed_at = -math.inf
        # No link has become ready since then.
        self.is_failing = False
        self.confirmed_at = -math.inf
        # A broken link makes the next one ask for a session again.
        self.sessions = Offer()
        self.bookmarks = Offer()

    def is_slow(self, now: float) -> bool:
        return any(link.late_s(now) >= SUSPECT_AFTER_S for link in self.links)

    @property
    def committing(self) -> list[Link]:
        return [link for key, link in self.shared.items() if isinstance(key, _Writes)]

    def close(self, failure: Exception | None, links: Iterable[Link] | None = None) -> None:
        """Close these links, by default all. The waiting ones close too, or they would open in the place of these."""
        waiting, self.waiting = self.waiting, {}
        for link in [*waiting, *(self.links if links is None else links)]:
            link.close(failure)


class Nodes:
    """All links that use the same options.

    `track` gets each new link on which the near cache reads. `on_refusal` runs when a node refuses a heartbeat that
    names a key. `wants_late_replies` says whether a link may outlast its response timeout while its node is busy.
    """

    def __init__(
        self,
        host: Host,
        options: Options,
        track: Callable[[Link], None] | None = None,
        on_refusal: Callable[[], None] = lambda: None,
        wants_late_replies: Callable[[Link], bool] = lambda _: False,
    ) -> None:
        self.options = options
        self.login = Login(host, options, self.retire)
        self.abandoned = AbandonedWrites()
        self._host = host
        self._track = track
        self._on_refusal = on_refusal
        self._wants_late_replies = wants_late_replies
        self._nodes: dict[Address, Node] = {}

    def shared(self, address: Address, replica_reads: bool = False) -> Link:
        node = self._nodes.get(address) or self._node(address)
        link = node.shared.get(replica_reads)
        if link is None or (self.options.health_check_interval_s and self._close_if_stale(link)):
            if self._track is None or replica_reads:
                link = self._new_link(node, Purpose.REPLICA_READS if replica_reads else Purpose.PLAIN)
            else:
                link = self._new_link(node, Purpose.TRACKING)
                self._track(link)
            node.shared[replica_reads] = link
            self._open_at_once(node, link)
        return link

    def committing(self, address: Address, replicas: int) -> Link:
        """Return the link for a write that this many replicas must confirm. At the limit, it has other uses too."""
        node, writes = self._node(address), _Writes(replicas)
        node.has_confirmed_writes = True
        link = node.shared.get(writes)
        if link is None or self._close_if_stale(link):
            # The first such link takes the place that is kept for it. One place must remain for borrowers.
            if not self.has_room(address, bool(node.committing) + (not node.lent)):
                return next(iter(node.committing), None) or self.shared(address)
            link = node.shared[writes] = self.dedicated(address)
        return link

    def for_repetitions(self, address: Address) -> Link:
        """Return a second shared link, for calls that may have broken the first. At the limit, return the first."""
        node = self._node(address)
        if None not in node.shared:
            if not self.has_room(address, 1):
                return self.shared(address)
            node.shared[None] = self.dedicated(address)
            node.shared[None].is_retired = True
        return node.shared[None]

    def has_room(self, address: Address, links: int) -> bool:
        """Return whether the limit allows this many further links, if necessary in the place of spare ones."""
        node = self._node(address)
        return self._free(node) + len(node.spare) >= links

    def borrow(self, address: Address, replica_reads: bool, on_spare: OnSpare) -> Link:
        """Return a link for the caller alone, who must give it back or close it. It may have to wait unopened."""
        node = self._node(address)
        purpose = Purpose.REPLICA_READS if replica_reads else Purpose.PLAIN
        if node.spare:
            link = node.spare.popitem()[0]
            if link.purpose is purpose and not self._close_if_stale(link):
                return link
            link.close()
        link = self._new_link(node, purpose)
        node.waiting[link] = on_spare
        self._open_waiting(node)
        return link

    def give_back(self, link: Link) -> None:
        if link.is_closed:
            return
        node = self._nodes[link.address]
        first = next(iter(node.waiting), link)
        if link in self.abandoned.links:
            node.draining[link] = None
            self._host.tick_by(self._host.now() + TICK_S)
        elif not link.is_idle or link.is_retired or first.purpose is not link.purpose or self._has_too_many(node):
            link.close()
        elif first is link:
            node.spare[link] = None
        else:
            link.is_retired, link.response_timeout_s = first.is_retired, first.response_timeout_s
            node.waiting.pop(first)(first, link)
            first.close()

    def dedicated(self, address: Address) -> Link:
        node = self._node(address)
        link = self._new_link(node)
        self._open_at_once(node, link)
        return link

    def retire(self, link: Link) -> None:
        """Send further calls for this link's address over new links: its name may lead to another server by now."""
        node = self._nodes.get(link.address)
        if node is None or link.is_retired:
            return
        for each in [link, *node.shared.values(), *node.lent]:
            each.is_retired = True
        node.shared = {}
        node.sessions.are_refused = False
        for each in list(node.spare):
            each.close()
        self._host.tick_by(self._host.now() + TICK_S)

    def sessions_at(self, address: Address) -> Offer:
        return self._node(address).sessions

    def bookmarks_at(self, address: Address) -> Offer:
        return self._node(address).bookmarks

    def round_trip_s(self, address: Address | None = None) -> float:
        """Return the server's usual round trip. One that was never asked is assumed to be as far as the nearest."""
        node = None if address is None else self._nodes.get(address)
        nodes = [node] if node is not None and node.round_trip else self._nodes.values()
        return min(filter(None, (each.round_trip.usual_s for each in nodes if each.round_trip)), default=0.0)

    def is_suspect(self, address: Address, now: float) -> bool:
        """Return whether the server is slow now, or a link to it has just failed."""
        node = self._nodes.get(address)
        return node is not None and (now - node.failed_at < _LEAVING_S or node.is_slow(now))

    def confirmed_at(self, address: Address) -> float:
        """Return when the latest answered heartbeat was sent. All that the server had pushed by then has arrived.

        The time of the answer would not do: the blocking shell reads it only at the next call.
        """
        return self._node(address).confirmed_at

    def send_heartbeat(self, address: Address, now: float, period_s: float = HEARTBEAT_S) -> None:
        """Send a heartbeat, unless one is under way or was sent within `period_s`."""
        node = self._node(address)
        if now - node.pinged_at >= period_s:
            node.pinged_at = math.inf
            link = self.shared(address)
            link.pending_heartbeat = Exchange(link.heartbeat, 1, partial(self._heartbeat_ended, node, link, now))
            link.submit(link.pending_heartbeat)

    def has_slow_node(self, now: float, besides: Container[Address]) -> bool:
        return any(node.is_listed and node.is_slow(now) and each not in besides for each, node in self._nodes.items())

    def is_shared(self, link: Link) -> bool:
        return self._node(link.address).shared.get(False) is link

    def is_connected(self, address: Address) -> bool:
        link = self._node(address).shared.get(False)
        return link is not None and link.is_ready

    def serves_reads(self, replica: Address, now: float) -> bool:
        link = self._node(replica).shared.get(True)
        return link is not None and link.is_ready and not link.is_silent(now)

    def owing_link(self, address: Address) -> Link | None:
        link = self._node(address).shared.get(False)
        return link if link is not None and link.expects_replies else None

    def silent_links(self, now: float) -> list[Link]:
        return [link for node in self._nodes.values() if (link := node.shared.get(False)) and link.is_silent(now)]

    def use_topology(self, topology: Topology, now: float) -> None:
        """Give up the servers that have failed or left: at once if they are slow, else after a moment."""
        alive = topology.addresses - topology.failed
        for address in sorted(alive):
            node = self._node(address)
            node.is_listed, node.left_at = True, math.inf
        for node in list(self._nodes.values()):
            if node.is_listed and node.address not in alive:
                node.left_at = min(node.left_at, now)
                if node.is_slow(now):
                    node.close(ConnectionError("the node has failed"))

    def tick(self, now: float) -> float:
        """Return the time of the next tick."""
        pause_s = math.inf
        self.abandoned.forget_answered()
        for node in list(self._nodes.values()):
            for link in list(node.links):
                self._check_timeout(link, now)
            self._drop_unused(node, now)
            if self._needs_heartbeat(node, now):
                self.send_heartbeat(node.address, now)
                pause_s = min(pause_s, HEARTBEAT_S)
            if not all(link.is_idle for link in node.links):
                pause_s = TICK_S
            elif node.spare or node.committing:
                pause_s = min(pause_s, _UNUSED_S)
        return min(now + pause_s, self.login.tick(now))

    def close(self) -> None:
        for node in list(self._nodes.values()):
            node.close(None)
        self.login.stop()

    def discard(self, failure: Exception) -> None:
        """Forget all links without calling their owners."""
        for node in self._nodes.values():
            for link in node.links:
                link.discard(failure)
        self._nodes = {}
        self.login.stop()

    def _node(self, address: Address) -> Node:
        if address not in self._nodes:
            self._nodes[address] = Node(address)
        return self._nodes[address]

    def _new_link(self, node: Node, purpose: Purpose = Purpose.PLAIN) -> Link:
        round_trip = node.round_trip = node.round_trip or RoundTrip(self.round_trip_s(), self.options.connect_timeout_s)
        link = Link(self._host, node.address, self.options, self.login, purpose=purpose, round_trip=round_trip)
        link.on_ready = partial(self._link_ready, node)
        link.on_close.append(partial(self._forget, node))
        node.links[link] = None
        return link

    def _free(self, node: Node) -> int:
        """Return how many further links the limit allows, besides those whose places are kept. It can be negative."""
        kept = (False not in node.shared) + (node.has_confirmed_writes and not node.committing)
        return self.options.max_connections_per_node - kept - len(node.links) + len(node.waiting)

    def _has_too_many(self, node: Node) -> bool:
        return len(node.lent) > 1 and self._free(node) < 0

    def _open_at_once(self, node: Node, link: Link) -> None:
        if node.spare and len(node.links) > self.options.max_connections_per_node:
            next(iter(node.spare)).close()
        link.open()

    def _open_waiting(self, node: Node) -> None:
        opening_max = min(max(_OPENING_MIN, len(node.lent) - len(node.opening)), _OPENING_MAX)
        while node.waiting and len(node.opening) < opening_max and (not node.lent or self._free(node) > 0):
            link = next(iter(node.waiting))
            del node.waiting[link]
            node.lent.add(link)
            node.opening.add(link)
            link.open()

    def _link_ready(self, node: Node, link: Link) -> None:
        node.is_failing = False
        node.opening.discard(link)
        self._open_waiting(node)

    def _close_if_stale(self, link: Link) -> bool:
        """A gateway may have forgotten an idle link. To find that out with a PING could take a whole timeout."""
        # The time of the last reply would not do: the blocking shell can read it long after its arrival.
        # For the same reason, the reply to a heartbeat can stay unread for hours.
        is_old = 0 < self.options.health_check_interval_s <= self._host.now() - link.sent_at
        if is_old and link.is_idle_but_for_heartbeat:
            link.close()
        return link.is_closed

    def _forget(self, node: Node, link: Link) -> None:
        for links in (node.links, node.spare, node.waiting, node.draining):
            links.pop(link, None)
        node.lent.discard(link)
        self.login.forget(link)
        node.shared = {purpose: each for purpose, each in node.shared.items() if each is not link}
        if link.failure is not None:
            now = self._host.now()
            # Report the first failure of a series, not each attempt to connect to a dead server.
            if now - node.failed_at > _LEAVING_S and (link.is_ready or not node.is_failing):
                self._host.report(ConnectionFailed(link.address, describe(link.failure)))
            node.failed_at, node.is_failing = now, True
            # A frozen node would take a write on each spare link. The handshake of a new link keeps it unsent.
            for spare in list(node.spare) if link.is_ready and isinstance(link.failure, TimeoutError) else ():
                spare.close()
            if link in node.opening:
                # Each waiting link would make the same attempt. Their borrowers wait behind the shard's probe instead.
                node.close(link.failure, ())
        node.opening.discard(link)
        if link.failure is not None or not node.links:
            node.sessions.are_refused = False
        self._open_waiting(node)

    def _check_timeout(self, link: Link, now: float) -> None:
        """A read cannot be repeated before the node answers a new link. By then, a busy node has answered the old."""
        if link.is_ready and link.overdue_s(now) >= link.response_timeout_s and self._wants_late_replies(link):
            self.retire(link)
            if not self.shared(link.address).is_ready:
                return
        link.check_timeout(now)

    def _drop_unused(self, node: Node, now: float) -> None:
        if now - node.left_at >= _LEAVING_S:
            node.is_listed, node.left_at = False, math.inf
            self._close_blocked(node, ConnectionError("the node has left the topology"))
        for link in [*node.spare, *(node.committing if node.is_listed else node.shared.values())]:
            if link.is_idle and now - link.heard_at >= _UNUSED_S:
                link.close()
        for link in [link for link in node.links if link.is_retired and link.is_idle and link not in node.lent]:
            link.close()
        for link in [link for link in node.draining if link not in self.abandoned.links]:
            link.close()
        if not node.links and not node.is_listed and now - node.failed_at >= _UNUSED_S:
            del self._nodes[node.address]

    def _needs_heartbeat(self, node: Node, now: float) -> bool:
        is_tracking = self._track is not None and node.is_listed and False in node.shared
        is_late = any(link.late_s(now) >= SUSPECT_AFTER_S for link in (*node.opening, *node.committing))
        return is_tracking or is_late or any(link.is_blocked for link in node.lent)

    def _heartbeat_ended(self, node: Node, link: Link, sent_at: float, exchange: Exchange) -> None:
        node.pinged_at, link.pending_heartbeat = sent_at, None
        if exchange.failure is None:
            if link.heartbeat is not PING and isinstance(exchange.replies[0], ErrorReply):
                link.heartbeat = PING
                self._on_refusal()
            node.confirmed_at = sent_at
        elif isinstance(exchange.failure, TimeoutError):
            self._close_blocked(node, exchange.failure)

    def _close_blocked(self, node: Node, failure: Exception) -> None:
        node.close(failure, [link for link in node.links if link.is_blocked])
