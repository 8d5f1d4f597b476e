"""The links to each server.

shared      one for each purpose; all ordinary calls use it at the same time. Confirmed and large writes have others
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
from weakref import WeakSet

from trivet_client.core.link import HEARTBEAT_S, PING, TICK_S, Exchange, Heartbeat, Host, Link, Purpose, RoundTrip
from trivet_client.core.login import Login
from trivet_client.core.near_cache import ReplyCache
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


class AbandonedWrite(NamedTuple):
    """It was sent, and its caller has stopped waiting. Later calls must not overtake it (P1 in `placement`)."""

    link: Link
    exchange: Exchange

    @property
    def is_pending(self) -> bool:
        return len(self.exchange.replies) < self.exchange.count and not self.link.is_closed


def wants_receipts(options: Options) -> bool:
    return options.retry_lost == "auto" and bool(options.retry_timeout_s)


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

    is_listed = is_primary = False
    left_at = math.inf
    replaced_at = -math.inf
    # When the latest answered heartbeat was sent. All that the server had pushed by then has arrived. The time of the
    # answer would not do: the blocking shell reads it only at the next call.
    confirmed_at = -math.inf
    # The script that the server has last lacked, and when a caller has begun to send its source.
    loading: tuple[bytes | None, float] = None, 0.0
    failed_at = _pinged_at = -math.inf
    # When the server has refused a link, unless it has accepted one since. A timeout is no refusal.
    _refused_at = -math.inf
    # Until then, no waiting link opens: a session has broken, and its question for the receipts needs the place.
    _held_until = -math.inf
    # No link has become ready since the last one has failed.
    _is_failing = False
    _has_confirmed_writes = False

    def __init__(self, nodes: "Nodes", address: Address, round_trip: RoundTrip) -> None:
        self.address = address
        self.round_trip = round_trip
        self.links: dict[Link, None] = {}
        # By whether they read from a replica. The link for repetitions has the key None. Those of link_for_writes()
        # have its arguments, because a WAIT for too many replicas must not delay other writes.
        self._shared: dict[bool | tuple[int, int] | None, Link] = {}
        # Opened links for borrowers, those of them that are not ready or that nobody uses, and links that wait to open.
        self.lent: set[Link] = set()
        self._opening: set[Link] = set()
        self.spare: dict[Link, None] = {}
        self._waiting: dict[Link, OnSpare] = {}
        # Lent links that close when their abandoned writes have replies.
        self._draining: dict[Link, None] = {}
        # These take no further calls, and close when they are idle.
        self.retired: WeakSet[Link] = WeakSet()
        # A broken link makes the next one ask for a session again.
        self.sessions = Offer()
        self.bookmarks = Offer()
        self._nodes, self._host, self._options, self._login = nodes, nodes.host, nodes.options, nodes.login

    @property
    def plain_link(self) -> Link | None:
        """The shared link for the primary's commands, if it exists."""
        return self._shared.get(False)

    @property
    def is_connected(self) -> bool:
        return self.plain_link is not None and self.plain_link.is_ready

    def late_s(self, now: float) -> float:
        return max((link.late_s(now) for link in self.links), default=0.0)

    def is_slow(self, now: float) -> bool:
        return self.late_s(now) >= SUSPECT_AFTER_S

    def has_vanished(self, now: float) -> bool:
        """Return whether a link has failed and the next one is late, as when a container was killed."""
        return self._is_failing and any(not link.is_ready and link.late_s(now) > 0 for link in self.links)

    def serves_reads(self, now: float) -> bool:
        link = self._shared.get(True)
        return link is not None and link.is_ready and not link.is_silent(now)

    def has_room(self, links: int) -> bool:
        """Return whether the limit allows this many further links, if necessary in the place of spare ones."""
        return self._free() + len(self.spare) >= links

    def shared_link(self, replica_reads: bool = False) -> Link:
        link = self._shared.get(replica_reads)
        if link is None or (self._options.health_check_interval_s and self._close_if_stale(link)):
            cache = None if replica_reads else self._nodes.cache
            purpose = Purpose.REPLICA_READS if replica_reads else Purpose.PLAIN if cache is None else Purpose.TRACKING
            link = self._shared[replica_reads] = self.dedicated_link(purpose)
            if cache is not None:
                cache.track(link)
        return link

    def link_for_writes(self, replicas: int, size_class: int) -> Link | None:
        """Return the link for writes of this size that this many replicas must confirm, or None at the limit."""
        self._has_confirmed_writes |= replicas > 0
        link = self._shared.get((replicas, size_class))
        if link is None or self._close_if_stale(link):
            # The first link for confirmed writes takes the place that is kept for it. Others leave one for borrowers.
            is_first = replicas > 0 and not self.links_for_writes(1)
            # A server at `maxclients` refuses new links, and serves the old ones.
            is_refused = size_class > 0 and self.is_connected and self._host.now() - self._refused_at < _LEAVING_S
            if is_refused or not self.has_room(0 if is_first else 1 + (not self.lent)):
                return None
            link = self._shared[replicas, size_class] = self.dedicated_link()
        return link

    def links_for_writes(self, least_replicas: int = 0) -> list[Link]:
        return [link for key, link in self._shared.items() if isinstance(key, tuple) and key[0] >= least_replicas]

    def link_for_repetitions(self) -> Link | None:
        """Return a second shared link, for calls that may have broken the first, or None at the limit."""
        if None not in self._shared and self.has_room(1):
            self._shared[None] = self.dedicated_link()
        return self._shared.get(None)

    def dedicated_link(self, purpose: Purpose = Purpose.PLAIN) -> Link:
        if self.spare and len(self.links) >= self._options.max_connections_per_node:
            next(iter(self.spare)).close()
        link = self._new_link(purpose)
        link.open()
        return link

    def borrow(self, replica_reads: bool, on_spare: OnSpare) -> Link:
        """Return a link for the caller alone, who must give it back or close it. It may have to wait unopened."""
        purpose = Purpose.REPLICA_READS if replica_reads else Purpose.PLAIN
        if self.spare:
            link = self.spare.popitem()[0]
            if link.purpose is purpose and not self._close_if_stale(link):
                return link
            link.close()
        link = self._new_link(purpose)
        self._waiting[link] = on_spare
        self._open_waiting()
        return link

    def take_back(self, link: Link) -> None:
        first, is_surplus = next(iter(self._waiting), link), len(self.lent) > 1 and self._free() < 0
        if link in self._nodes.abandoned:
            self._draining[link] = None
            self._host.tick_by(self._host.now() + TICK_S)
        elif not link.is_idle or link in self.retired or first.purpose is not link.purpose or is_surplus:
            link.close()
        elif first is link:
            self.spare[link] = None
        else:
            if first in self.retired:
                self.retired.add(link)
            link.allow_silence(first.response_timeout_s)
            self._waiting.pop(first)(first, link)
            first.close()

    def retire(self, link: Link) -> None:
        """Send further calls for this address over new links: its name may lead to another server by now."""
        if link not in self.retired:
            self.retired.update([link, *self._shared.values(), *self.lent])
            self._shared, self.sessions.are_refused = {}, False
            for each in list(self.spare):
                each.close()
            self._host.tick_by(self._host.now() + TICK_S)

    def close(self, failure: Exception | None, links: Iterable[Link] | None = None) -> None:
        """Close these links, by default all. The waiting ones close too, or they would open in the place of these."""
        waiting, self._waiting = self._waiting, {}
        for link in [*waiting, *(self.links if links is None else links)]:
            link.close(failure)

    def stop_reconnecting(self) -> None:
        """Let the calls that wait for a new link to a failed server choose again. None of them was sent."""
        if self._is_failing:
            self.close(ConnectionError("the node has failed"), [link for link in self.links if not link.is_ready])

    def send_heartbeat(self, now: float, period_s: float = HEARTBEAT_S) -> None:
        """Send a heartbeat, unless one is under way or was sent within `period_s`."""
        if now - self._pinged_at >= period_s:
            link, cache, self._pinged_at = self.shared_link(), self._nodes.cache, math.inf
            request = PING if cache is None else cache.heartbeats.get(link, PING)
            link.submit(Heartbeat(request, 1, partial(self._heartbeat_ended, request, now)))

    def tick(self, now: float) -> float:
        """Return the pause until the next tick."""
        for link in list(self.links):
            self._check_timeout(link, now)
        self._drop_unused(now)
        self._open_waiting()
        is_tracking = self._nodes.cache is not None and self.is_listed and False in self._shared
        is_late = any(link.late_s(now) >= SUSPECT_AFTER_S for link in (*self._opening, *self.links_for_writes()))
        pause_s = _UNUSED_S if self.spare or self.links_for_writes() else math.inf
        if is_tracking or is_late or any(link.is_blocked for link in self.lent):
            self.send_heartbeat(now)
            pause_s = HEARTBEAT_S
        return pause_s if all(link.is_idle for link in self.links) else TICK_S

    def link_ready(self, link: Link) -> None:
        self._is_failing, self._refused_at = False, -math.inf
        self._opening.discard(link)
        self._open_waiting()

    def _free(self) -> int:
        """Return how many further links the limit allows, besides those whose places are kept. It can be negative."""
        kept = (False not in self._shared) + (self._has_confirmed_writes and not self.links_for_writes(1))
        return self._options.max_connections_per_node - kept - len(self.links) + len(self._waiting)

    def _new_link(self, purpose: Purpose) -> Link:
        link = Link(self._host, self.address, self._options, purpose, trip=self.round_trip, log_in=self._login.supply)
        link.call_at_close(self._forget)
        self.links[link] = None
        return link

    def _open_waiting(self) -> None:
        if not self._waiting or self._host.now() < self._held_until:
            return
        opening_max = min(max(_OPENING_MIN, len(self.lent) - len(self._opening)), _OPENING_MAX)
        while self._waiting and len(self._opening) < opening_max and (not self.lent or self._free() > 0):
            link = next(iter(self._waiting))
            del self._waiting[link]
            self.lent.add(link)
            self._opening.add(link)
            link.open()

    def _close_if_stale(self, link: Link) -> bool:
        """A gateway may have forgotten an idle link. To find that out with a PING could take a whole timeout."""
        # The time of the last reply would not do: the blocking shell can read it long after its arrival.
        # For the same reason, the reply to a heartbeat can stay unread for hours.
        is_old = 0 < self._options.health_check_interval_s <= self._host.now() - link.sent_at
        if is_old and link.is_idle_but_for_heartbeats():
            link.close()
        return link.is_closed

    def _forget(self, link: Link) -> None:
        for links in (self.links, self.spare, self._waiting, self._draining):
            links.pop(link, None)
        self.lent.discard(link)
        self._login.forget(link)
        self._shared = {purpose: each for purpose, each in self._shared.items() if each is not link}
        if link.failure is not None:
            now = self._host.now()
            # Report the first failure of a series, not each attempt to connect to a dead server.
            if now - self.failed_at > _LEAVING_S and (link.was_ready or not self._is_failing):
                self._host.report(ConnectionFailed(link.address, describe(link.failure)))
            self.failed_at, self._is_failing = now, True
            if link.session is not None:
                self._held_until = now + TICK_S
            has_timed_out = isinstance(link.failure, TimeoutError)
            if not link.was_ready and not has_timed_out:
                self._refused_at = now
            # A frozen node would take a write on each spare link. The handshake of a new link keeps it unsent.
            for spare in list(self.spare) if link.was_ready and has_timed_out else ():
                spare.close()
            if link in self._opening:
                # Each waiting link would make the same attempt. Their borrowers wait behind the shard's probe instead.
                self.close(link.failure, ())
        self._opening.discard(link)
        if link.failure is not None or not self.links:
            self.sessions.are_refused = False
        self._open_waiting()

    def _check_timeout(self, link: Link, now: float) -> None:
        """A read cannot be repeated before the node answers a new link. By then, a busy node has answered the old."""
        if link.is_ready and link.overdue_s(now) >= link.response_timeout_s and self._nodes.wants_late_replies(link):
            self.retire(link)
            if not self.shared_link().is_ready:
                return
        link.check_timeout(now)

    def _drop_unused(self, now: float) -> None:
        if now - self.left_at >= _LEAVING_S:
            self.is_listed, self.left_at = False, math.inf
            self._close_blocked(ConnectionError("the node has left the topology"))
        unused = [*self.spare, *(self.links_for_writes() if self.is_listed else self._shared.values())]
        unused = [link for link in unused if now - link.heard_at >= _UNUSED_S]
        unused += [link for link in self.links if link not in self.lent and link in self.retired]
        drained = [link for link in self._draining if link not in self._nodes.abandoned]
        for link in [*(each for each in unused if each.is_idle), *drained]:
            link.close()

    def _heartbeat_ended(self, request: bytes, sent_at: float, exchange: Exchange) -> None:
        self._pinged_at, cache = sent_at, self._nodes.cache
        if exchange.failure is None:
            if cache is not None and request is not PING and isinstance(exchange.replies[0], ErrorReply):
                cache.clear()
                self._nodes.on_refusal()
            self.confirmed_at = sent_at
        elif isinstance(exchange.failure, TimeoutError):
            self._close_blocked(exchange.failure)

    def _close_blocked(self, failure: Exception) -> None:
        self.close(failure, [link for link in self.links if link.is_blocked])


class Nodes:
    """All links that use the same options.

    `on_refusal` runs when a node refuses a heartbeat that names a key of the `cache`. `wants_late_replies` says whether
    a link may outlast its response timeout while its node is busy.
    """

    def __init__(
        self,
        host: Host,
        options: Options,
        cache: ReplyCache | None = None,
        on_refusal: Callable[[], None] = lambda: None,
        wants_late_replies: Callable[[Link], bool] = lambda _: False,
    ) -> None:
        self.host, self.options, self.cache = host, options, cache
        self.on_refusal, self.wants_late_replies = on_refusal, wants_late_replies
        self.login = Login(host, options, self.retire, lambda link: self.at(link.address).link_ready(link))
        # A link answers in order, so its latest write to each key is enough. The key None stands for all keys.
        self.abandoned: dict[Link, dict[bytes | None, AbandonedWrite]] = {}
        self._nodes: dict[Address, Node] = {}

    def at(self, address: Address) -> Node:
        """Return the server's node. A new one is assumed to be as far away as the nearest."""
        node = self._nodes.get(address)
        if node is None:
            assumed_s = min(filter(None, (each.round_trip.usual_s for each in self._nodes.values())), default=0.0)
            node = self._nodes[address] = Node(self, address, RoundTrip(assumed_s, self.options.connect_timeout_s))
        return node

    def give_back(self, link: Link) -> None:
        if not link.is_closed:
            self._nodes[link.address].take_back(link)

    def retire(self, link: Link) -> None:
        self.at(link.address).retire(link)

    def is_suspect(self, address: Address, now: float) -> bool:
        """Return whether the server is slow now, or a link to it has just failed."""
        node = self._nodes.get(address)
        return node is not None and (now - node.failed_at < _LEAVING_S or node.is_slow(now))

    def late(self, now: float, besides: Container[Address]) -> list[Node]:
        """Return the nodes of the topology that are slow or have vanished."""
        listed = (node for node in self._nodes.values() if node.is_listed and node.address not in besides)
        return [node for node in listed if node.is_slow(now) or node.has_vanished(now)]

    def silent_links(self, now: float) -> list[Link]:
        return [link for node in self._nodes.values() if (link := node.plain_link) and link.is_silent(now)]

    def use_topology(self, topology: Topology, now: float) -> None:
        """Give up the servers that have failed or left: at once if they are slow, else after a moment.

        Sentinels still list a primary that was just replaced, as a replica. It is also given up if it is slow, unless
        its writes have no receipts: it may live, and then only its reply tells their outcome.
        """
        alive = topology.addresses - topology.failed
        for node in map(self.at, sorted(alive)):
            node.is_listed, node.left_at = True, math.inf
        for node in list(self._nodes.values()):
            if node.is_primary != (node.address in topology.primaries):
                node.is_primary, node.replaced_at = not node.is_primary, now if node.is_primary else -math.inf
            if has_left := node.is_listed and node.address not in alive:
                node.left_at = min(node.left_at, now)
            has_receipts = wants_receipts(self.options) and not node.sessions.are_refused
            if (has_left or (has_receipts and now - node.replaced_at < _LEAVING_S)) and node.is_slow(now):
                node.close(ConnectionError("the node has failed"))

    def tick(self, now: float) -> float:
        """Return the time of the next tick."""
        for link, writes in list(self.abandoned.items()):
            self.abandoned[link] = {key: write for key, write in writes.items() if write.is_pending}
            if not self.abandoned[link]:
                del self.abandoned[link]
        pause_s = math.inf
        for node in list(self._nodes.values()):
            pause_s = min(pause_s, node.tick(now))
            if not node.links and not node.is_listed and now - node.failed_at >= _UNUSED_S:
                del self._nodes[node.address]
        return min(now + pause_s, self.login.tick(now))

    def close(self) -> None:
        for node in list(self._nodes.values()):
            node.close(None)
        self.login.stop()

    def discard(self, failure: Exception) -> None:
        """Forget all links without calling their owners."""
        for link in [link for node in self._nodes.values() for link in node.links]:
            link.discard(failure)
        self._nodes = {}
        self.login.stop()
