"""Keeps the topics of one subscription on the right nodes, and collects their messages.

    channels, patterns   on one node, the home: the nodes of a cluster forward messages to each other
    shard channels       on the primary of their slot
    keyspace events      on every primary, because each node publishes only its own

After each change of the nodes, _place() compares where the topics are with where they belong. A topic that loses its
place may miss messages. A `Gap` enters the inbox when all topics have their places again, and before that if one of
them receives again. Each link sends PING when it is silent, so that a hung node makes the client look for a failover.

Outside a cluster, one link has all topics, and its node may send bookmarks (see `bookmarks`). Then a message enters the
inbox when a bookmark has followed it, and the end of the link is a `Break`. When the next link has all topics, it asks
the node for the missed messages. There is a `Gap` only if the node cannot send them.
"""

import copy
import math
from collections import deque
from collections.abc import Iterable
from functools import partial
from typing import Final, NamedTuple

from trivet_client.arguments import pack_command
from trivet_client.core.bookmarks import Break, ask_for_messages
from trivet_client.core.calls import RETRY_CODES
from trivet_client.core.link import HEARTBEAT_S, PING, Bookmarks, Exchange, Link
from trivet_client.core.machine import Job, Signal
from trivet_client.errors import ClientError, ClusterUnavailable, ConnectionRejected, describe, server_error
from trivet_client.events import Gap
from trivet_client.slots import key_slot
from trivet_client.topology import EMPTY
from trivet_wire.addresses import Address
from trivet_wire.bookmarks import BOOKMARK
from trivet_wire.reply_reader import ErrorReply, PushNotification, Reply

CHANNEL: Final = b"subscribe"
PATTERN: Final = b"psubscribe"
SHARD_CHANNEL: Final = b"ssubscribe"
# Beyond this size of unread messages, the oldest are dropped.
INBOX_BYTES: Final = 64 * 1024 * 1024
_MESSAGE_BYTES: Final = 200
_MESSAGE_KINDS: Final = {b"message": CHANNEL, b"pmessage": PATTERN, b"smessage": SHARD_CHANNEL}
_LOCAL_PREFIXES: Final = (b"__keyspace@", b"__keyevent@", b"__keyspace*", b"__keyevent*", b"__key*")


class Topic(NamedTuple):
    """`kind` is the command that subscribes to it."""

    kind: bytes
    name: bytes


class Addition:
    """One call of subscribe(), whose caller waits for the confirmations. It must raise `error`."""

    def __init__(self, topics: Iterable[Topic]) -> None:
        self.topics = frozenset(topics)
        self.error: ClientError | None = None


class _Feed:
    """The link to one node."""

    def __init__(self, link: Link, bookmarks: Bookmarks) -> None:
        self.link = link
        self.bookmarks = bookmarks
        # The messages since the latest bookmark.
        self.held: list[list[bytes]] = []
        # The messages that have come during a break. They count only after a gap: the missed ones include them.
        self.early: list[list[bytes]] = []
        # The requested topics, and those of them that the node has not yet confirmed.
        self.topics: set[Topic] = set()
        self.unconfirmed: set[Topic] = set()
        # The command and the topic's name of each unanswered request. A confirmation begins with the same two.
        self.requests: deque[list[bytes]] = deque()


class Subscriber(Job):
    """Runs until it is cancelled. `signal` tells of messages, confirmations and errors."""

    def __init__(self, timeout_s: float) -> None:
        self.signal = Signal()
        self.is_complete = True
        # The error that the reader must raise next. It gets those for which no addition waits.
        self.error: ClientError | None = None
        self._additions: list[Addition] = []
        self.inbox: deque[list[bytes] | Gap] = deque()
        self._inbox_bytes = 0
        self._timeout_s = timeout_s
        self._topics: dict[Topic, None] = {}
        self._feeds: dict[Address, _Feed] = {}
        self._home: Address | None = None
        self._break: Break[Topic] | None = None
        self._has_begun = False
        self._has_gap = False
        # Since the latest `Gap`, a topic has got its place again.
        self._has_resumed = False
        self._cause = "no live node is known"
        self._attempts = 0
        self._place_at = math.inf
        self._deadline = math.inf

    def add(self, topics: Iterable[Topic], addition: Addition | None = None) -> None:
        if addition is not None:
            self._additions.append(addition)
        added = dict.fromkeys(topics)
        self._topics |= added
        if not self.is_done:
            self._settle(self._places(added))

    def abandon(self, addition: Addition) -> None:
        """Its caller waits no longer. If that caller has got a refusal, further refusals of its topics are dropped."""
        if addition.error is None and addition in self._additions:
            self._additions.remove(addition)

    def remove(self, topics: Iterable[Topic]) -> None:
        for topic in topics:
            self._topics.pop(topic, None)
            if self._break is not None:
                self._break.topics.discard(topic)
            for feed in self._feeds.values():
                if topic in feed.topics:
                    self._leave(feed, [topic])
        for address in [address for address, feed in self._feeds.items() if not feed.topics]:
            self._close(address)
        self._check_completion()

    def take(self) -> list[bytes] | Gap | None:
        """Return the oldest entry of the inbox, or None."""
        entry = self.inbox.popleft() if self.inbox else None
        if isinstance(entry, list):
            self._inbox_bytes -= _size_bytes(entry)
        return entry

    def resume(self) -> None:
        """Give an incomplete subscription its whole time again: its owner begins to wait."""
        if not self.is_complete and self.machine.host.now() >= self._deadline:
            self._deadline = self._new_deadline()

    def tick(self, now: float) -> float:
        if now >= self._place_at:
            self._place()
        if now >= self._deadline:
            self._deadline = self._new_deadline()
            cause = self.machine.cause_of_delay(self._cause)
            self._fail(ClusterUnavailable(f"no node accepts the subscription; last: {cause}"))
        for feed in self._feeds.values():
            if feed.link.is_idle and now - feed.link.heard_at >= HEARTBEAT_S:
                feed.link.submit(Exchange(PING, 1, None))
        return min(self._place_at, self._deadline, now + HEARTBEAT_S / 4)

    def search_ended(self, has_changed: bool) -> None:
        failure = self.machine.discovery.failure
        if has_changed:
            self._place()
            if self._has_begun and not self.is_complete and self._break is None and any(map(_is_local, self._topics)):
                self._has_gap, self._cause = True, "the primaries have changed"
        elif failure is not None and self.machine.router.fetched is EMPTY:
            self._cause = str(failure)
            if isinstance(failure, ConnectionRejected):
                self._fail(copy.copy(failure))

    def recover(self, failure: Exception) -> None:
        self._feeds.clear()
        self._break = None
        self._inbox_bytes = sum(_size_bytes(entry) for entry in self.inbox if isinstance(entry, list))
        self._has_gap, self._cause = self._has_begun, describe(failure)
        self._retry()

    def finish(self) -> None:
        super().finish()
        for address in list(self._feeds):
            self._close(address)
        self.signal.notify()

    def _place(self) -> None:
        if self.is_done:
            return
        self._place_at = math.inf
        places = self._places(self._topics)
        for address, feed in list(self._feeds.items()):
            if address in places:
                self._leave(feed, sorted(feed.topics.difference(places[address])))
            else:
                self._lose_link(feed, f"{address} no longer serves the topic")
                self._feeds.pop(address).link.close()
        self._settle(places)

    def _leave(self, feed: _Feed, topics: list[Topic]) -> None:
        self._lose(feed, topics, f"{feed.link.address} no longer serves the topic")
        for topic in topics:
            self._request(feed, topic.kind.replace(b"sub", b"unsub"), topic)

    def _settle(self, places: dict[Address | None, list[Topic]]) -> None:
        for place, topics in places.items():
            if place is None:
                self._retry()
            else:
                self._subscribe(self._feeds.get(place) or self._open(place), topics)
        self._check_completion()

    def _places(self, topics: Iterable[Topic]) -> dict[Address | None, list[Topic]]:
        """Return the topics that belong on each node. None has those that lack a live node."""
        router = self.machine.router
        places: dict[Address | None, list[Topic]] = {}
        home = None
        for topic in topics:
            addresses: list[Address | None]
            if topic.kind == SHARD_CHANNEL:
                addresses = [router.primary_of[key_slot(topic.name)]]
            elif _is_local(topic):
                addresses = [None if each in router.fetched.failed else each for each in router.fetched.primaries]
            else:
                home = self._home = home or self._choose_home(topic)
                addresses = [home]
            for address in addresses or [None]:
                places.setdefault(address, []).append(topic)
        return places

    def _choose_home(self, first: Topic) -> Address | None:
        machine = self.machine
        alive = machine.router.live_primaries
        if self._home in self._feeds and self._home in alive:
            return self._home
        now = machine.host.now()
        # This client's PUBLISH goes to the primary of the channel's slot.
        nearest = machine.router.primary_of[key_slot(first.name)]
        return min(alive, key=lambda each: (machine.nodes.is_suspect(each, now), each != nearest), default=None)

    def _open(self, address: Address) -> _Feed:
        link = self.machine.nodes.dedicated(address)
        feed = self._feeds[address] = _Feed(link, ask_for_messages(self.machine, link))
        feed.link.intercept = partial(self._intercept, feed)
        feed.link.on_close.append(partial(self._link_closed, feed))
        return feed

    def _close(self, address: Address) -> None:
        feed = self._feeds.pop(address)
        self._release(feed)
        feed.link.close()

    def _subscribe(self, feed: _Feed, topics: list[Topic]) -> None:
        for topic in topics:
            if topic not in feed.topics:
                feed.topics.add(topic)
                feed.unconfirmed.add(topic)
                self._request(feed, topic.kind, topic)

    def _request(self, feed: _Feed, command: bytes, topic: Topic) -> None:
        feed.requests.append([command, topic.name])
        feed.link.submit(Exchange(pack_command((command.upper(), topic.name)), 1, partial(self._answered, feed, topic)))

    def _answered(self, feed: _Feed, topic: Topic, exchange: Exchange) -> None:
        command, _ = feed.requests.popleft()
        if exchange.failure is not None or command != topic.kind:
            return
        (reply,) = exchange.replies
        if not isinstance(reply, ErrorReply):
            feed.unconfirmed.discard(topic)
            self._has_resumed = self._has_gap
        elif reply.code in RETRY_CODES or reply.code in ("MOVED", "ASK", "BUSY"):
            self._lose(feed, [topic], f"{feed.link.address} answered {str(reply)!r}")
            self._retry()
        else:
            self._report(server_error(reply), [each for each in self._additions if topic in each.topics])
            self.remove([topic])
        self._check_completion()

    def _intercept(self, feed: _Feed, reply: Reply) -> bool:
        if not isinstance(reply, list) or len(reply) < 3 or not isinstance(reply[0], bytes):
            return type(reply) is PushNotification
        kind = _MESSAGE_KINDS.get(reply[0])
        if kind is not None:
            # Before the confirmation, a message belongs to an earlier subscription, and can be older than others.
            if (kind, reply[1]) in feed.topics and (kind, reply[1]) not in feed.unconfirmed:
                feed.held.append(reply)
                if not feed.bookmarks.text:
                    self._release(feed)
        elif reply[0] == BOOKMARK:
            feed.bookmarks.take(reply)
            self._release(feed)
        elif feed.requests and reply[:2] == feed.requests[0]:
            return False
        elif reply[0] in (b"sunsubscribe", b"unsubscribe"):
            # The slot has moved. Early versions of Redis 7.0 say `unsubscribe`.
            self._lose(feed, [Topic(SHARD_CHANNEL, reply[1])], f"the slot has left {feed.link.address}")
            self._retry()
        return True

    def _release(self, feed: _Feed) -> None:
        held, feed.held = feed.held, []
        if self._break is None:
            self._deliver_all(held)
        else:
            feed.early += held

    def _deliver_all(self, messages: Iterable[list[bytes]]) -> None:
        for message in messages:
            self._deliver(message)

    def _catch_up(self, pending: Break[Topic], feed: _Feed, answer: Reply) -> None:
        """End the break, with the missed messages or with a gap."""
        is_refused = isinstance(answer, ErrorReply)
        if is_refused and (answer.code == "BUSY" or (answer.code in RETRY_CODES and self.machine.knows_replicas)):
            # The sentinels may name another primary soon.
            pending.postpone()
            feed.link.close(ConnectionError(f"it answered {str(answer)!r}"))
            return
        early, feed.early, self._break = feed.early, [], None
        if is_refused:
            self._deliver_all(pending.held)
            if pending.topics:
                self.inbox.append(self._gap(f"{self._cause}, then {answer}"))
                self.signal.notify()
            self._deliver_all(early)
        else:
            (feed.bookmarks.text, missed), feed.held = answer, []
            self._deliver_all(each for each in missed if (_MESSAGE_KINDS[each[0]], each[1]) in pending.topics)
        self._check_completion()

    def _deliver(self, message: list[bytes]) -> None:
        if self._inbox_bytes > INBOX_BYTES:
            while self._inbox_bytes > INBOX_BYTES * 0.9:
                self.take()
            self.inbox.appendleft(self._gap("the application reads too slowly"))
        if self._has_resumed:
            self._has_resumed = False
            self.inbox.append(self._gap(self._cause))
        self.inbox.append(message)
        self._inbox_bytes += _size_bytes(message)
        self.signal.notify()

    def _link_closed(self, feed: _Feed, link: Link) -> None:
        if self._feeds.get(link.address) is feed:
            del self._feeds[link.address]
            self._lose_link(feed, f"{link.address}: {describe(link.failure or ConnectionError())}")
            if isinstance(link.failure, ConnectionRejected):
                self._fail(copy.copy(link.failure))
            self._retry()

    def _lose_link(self, feed: _Feed, cause: str) -> None:
        if self._break is None and feed.bookmarks.text:
            self._break = Break(feed.bookmarks, feed.topics - feed.unconfirmed, feed.held)
        self._lose(feed, list(feed.topics), cause)

    def _lose(self, feed: _Feed, topics: list[Topic], cause: str) -> None:
        for topic in topics:
            if topic in self._topics and topic in feed.topics:
                self._has_gap |= topic not in feed.unconfirmed and self._break is None
                self._cause = cause
            feed.topics.discard(topic)
            feed.unconfirmed.discard(topic)

    def _retry(self) -> None:
        if self._place_at == math.inf:
            self._attempts += 1
            self._place_at = self.machine.host.now() + self.machine.router.backoff_s(self._attempts)
            self.machine.host.tick_by(self._place_at)
        self.machine.discovery.request()
        self._check_completion()

    def _check_completion(self) -> None:
        is_placed = self._place_at == math.inf and not any(feed.unconfirmed for feed in self._feeds.values())
        if not self._topics:
            self._break = None
        self.is_complete = is_placed and self._break is None
        if not self.is_complete:
            self._deadline = min(self._deadline, self._new_deadline())
            if is_placed and self._break is not None and self._feeds:
                (feed,) = self._feeds.values()
                self._break.ask(feed.link, feed.bookmarks, partial(self._catch_up, self._break, feed))
            return
        self._attempts, self._deadline, self._has_begun = 0, math.inf, True
        self._additions.clear()
        if isinstance(self.error, ClusterUnavailable):
            self.error = None
        if self._has_gap:
            self._has_gap = self._has_resumed = False
            self.inbox.append(self._gap(self._cause))
        self.signal.notify()

    def _new_deadline(self) -> float:
        return self.machine.host.now() + (self._timeout_s or self.machine.options.response_timeout_s)

    def _gap(self, cause: str) -> Gap:
        gap = Gap(cause)
        self.machine.host.report(gap)
        return gap

    def _fail(self, error: ClientError) -> None:
        """Report an error that concerns all topics."""
        self._report(error, [each for each in self._additions if each.error is None])
        self._additions.clear()

    def _report(self, error: ClientError, additions: list[Addition]) -> None:
        if not additions:
            self.error = error
        for addition in additions:
            addition.error = addition.error or copy.copy(error)
        self.signal.notify()


def _is_local(topic: Topic) -> bool:
    return topic.name.startswith(_LOCAL_PREFIXES)


def _size_bytes(message: list[bytes]) -> int:
    return _MESSAGE_BYTES + len(message[-1]) + len(message[-2])
