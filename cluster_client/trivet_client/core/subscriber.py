"""Keeps the topics of one subscription on the right nodes, and collects their messages. `feeds` has the links.

    channels, patterns   on one node, the home: the nodes of a cluster forward messages to each other
    shard channels       on the primary of their slot
    keyspace events      on every primary, because each node publishes only its own
    patterns such as *   on every primary too, but their other messages count only if they come from the home

At each node where it belongs, a topic is waiting, requested or confirmed. A confirmed topic that loses its place may
miss messages. A `Gap` enters the inbox when all topics have their places again, and before that if one of them receives
again. During a `Break`, the feeds decide about the gap, and no subscriber is complete.
"""

import copy
import math
from collections import deque
from collections.abc import Collection, Iterable
from typing import Final

from trivet_client.core.deadline import Deadline
from trivet_client.core.feeds import PATTERN, SHARD_CHANNEL, Feed, Feeds, Topic
from trivet_client.core.machine import Job, Machine, Signal
from trivet_client.errors import ClientError, ClusterUnavailable, describe
from trivet_client.events import Gap
from trivet_client.routes import EVENT_CHANNELS, matches_events
from trivet_client.slots import key_slot
from trivet_client.topology import NOWHERE
from trivet_wire.addresses import Address

# Beyond this size of unread messages, the oldest are dropped.
INBOX_BYTES: Final = 64 * 1024 * 1024
_MESSAGE_BYTES: Final = 200


class Addition:
    """One call of subscribe(), whose caller waits for the confirmations of these topics only. It must raise `error`."""

    def __init__(self, topics: Iterable[Topic]) -> None:
        self.topics = frozenset(topics)
        self.error: ClientError | None = None
        self.is_confirmed = False
        # The topics that may still lack a confirmation.
        self.pending = list(self.topics)
        # The deadline that other topics had started before this call.
        self.earlier_deadline: Deadline | None = None


class Subscriber(Job):
    """Stays parked until it is cancelled. `signal` tells of messages, confirmations and errors."""

    _feeds: Feeds

    def __init__(self, timeout_s: float, first_topics: Iterable[Topic] = ()) -> None:
        self.signal = Signal()
        self.is_complete = True
        # The error that the reader must raise next. It gets those for which no addition waits.
        self.error: ClientError | None = None
        self._additions: list[Addition] = []
        self.inbox: deque[list[bytes] | Gap] = deque()
        self._inbox_bytes = 0
        self._timeout_s = timeout_s
        self._may_get_events = any(map(_may_match_events, first_topics))
        # For each topic, the feeds at which it is requested or confirmed. The feeds know where it waits.
        self._topics: dict[Topic, list[Feed]] = {}
        self._unconfirmed: set[tuple[Feed, Topic]] = set()
        self._home = NOWHERE
        self._has_begun = False
        self._has_gap = False
        # Since the latest `Gap`, a topic has got its place again.
        self._has_resumed = False
        self._cause = "no live node is known"
        # None while the subscription is complete.
        self._deadline: Deadline | None = None

    def start(self, machine: Machine) -> None:
        # After a break, a node sends no missed messages to a link that may have missed keyspace events (rule B5).
        # So such subscribers share another link, or they would give their gaps to all.
        is_apart = self._may_get_events and not machine.clustered
        feeds = machine.feeds.get(is_apart)
        if not isinstance(feeds, Feeds) or not machine.has(feeds):
            feeds = machine.feeds[is_apart] = Feeds()
            feeds.start(machine)
        self.machine, self._feeds = machine, feeds
        machine.park(self)
        feeds.subscribers[self] = None

    def add(self, topics: Iterable[Topic], addition: Addition | None = None) -> None:
        if self.is_done:
            return
        if addition is not None:
            addition.earlier_deadline = self._deadline
            self._additions.append(addition)
        added: dict[Topic, list[Feed]] = {topic: [] for topic in topics if topic not in self._topics}
        self._topics |= added
        self.place(added)

    def abandon(self, addition: Addition) -> None:
        """Its caller waits no longer. If that caller has got a refusal, further refusals of its topics are dropped."""
        if addition.error is None and addition in self._additions:
            self._additions.remove(addition)

    def remove(self, topics: Collection[Topic]) -> None:
        self._feeds.stop_waiting(self, topics)
        for topic in topics:
            if self._feeds.broken is not None:
                self._feeds.broken.forget(topic, self)
            for feed in self._topics.pop(topic, ()):
                self._unconfirmed.discard((feed, topic))
                feed.leave(self, topic)
        self._feeds.check_break()
        self.check_completion()

    def take(self) -> list[bytes] | Gap | None:
        """Return the oldest entry of the inbox, or None."""
        entry = self.inbox.popleft() if self.inbox else None
        if isinstance(entry, list):
            self._inbox_bytes -= _size_bytes(entry)
        return entry

    def resume(self) -> None:
        """Give an incomplete subscription its whole time again: its owner begins to wait."""
        if self._deadline is not None and self.machine.host.now() >= self._deadline.at:
            self._deadline = self._new_deadline()

    def tick(self, now: float) -> float:
        if self._deadline is None:
            return math.inf
        awaited = self._feeds.awaited_by(self)
        # While the subscriber waits for no node, only the application's stalls can have delayed the confirmations.
        due_at = self._deadline.at if awaited else self._deadline.after_stalls(self.machine.host.stalls, now)
        if now < due_at:
            return due_at
        expired, self._deadline = self._deadline, self._new_deadline()
        cause = self.machine.cause_of_delay(next(filter(None, map(self._feeds.causes.get, awaited)), self._cause))
        # An addition that has just asked a working node must not fail because the time of other topics is over.
        late = [each for each in self._additions if each.earlier_deadline is not expired or self._lacks_node(each)]
        self._fail(ClusterUnavailable(f"no node accepts the subscription; last: {cause}"), late)
        return self._deadline.at

    def recover(self, failure: Exception) -> None:
        """Trust only the topics and the inbox."""
        self._topics, self._unconfirmed = {topic: [] for topic in self._topics}, set()
        self._inbox_bytes = sum(_size_bytes(entry) for entry in self.inbox if isinstance(entry, list))
        self._has_gap, self._cause = self._has_begun, describe(failure)
        self.machine.park(self, self.machine.host.now())
        if self._topics:
            self._feeds.wait(self, NOWHERE, self._topics)
        self.check_completion()

    def finish(self) -> None:
        self.is_done = True
        if self.machine.has(self):
            self.machine.unpark(self)
            self.remove(list(self._topics))
            self._feeds.subscribers.pop(self, None)
            if not self._feeds.subscribers:
                self._feeds.finish()
        self.signal.notify()
        super().finish()

    # Calls from the feeds.

    def confirmed(self, feed: Feed, topic: Topic) -> None:
        self._unconfirmed.discard((feed, topic))
        self._has_resumed = self._has_gap
        self.check_completion()

    def refused(self, topic: Topic, error: ClientError) -> None:
        self._report(error, [each for each in self._additions if topic in each.topics])
        self.remove([topic])

    def lost(self, feed: Feed, topic: Topic, cause: str) -> None:
        self._has_gap |= (feed, topic) not in self._unconfirmed and self._feeds.broken is None
        self._cause = self._feeds.causes[feed.address] = cause
        self._unconfirmed.discard((feed, topic))
        self._topics[topic].remove(feed)
        self._feeds.wait(self, feed.address, [topic])
        self.check_completion()

    def follow_topology(self) -> None:
        places = self._places(self._topics)
        for topic, feeds in self._topics.items():
            for feed in [feed for feed in feeds if topic not in places.get(feed.address, ())]:
                self.lost(feed, topic, f"{feed.address} no longer serves the topic")
                feed.leave(self, topic)
        self.place(self._topics)
        is_missing = self._has_begun and not self.is_complete and self._feeds.broken is None
        if is_missing and any(map(_may_match_events, self._topics)):
            self._has_gap, self._cause = True, "the primaries have changed"

    def deliver(self, message: list[bytes], address: Address) -> None:
        if address != self._home and self.machine.clustered and _is_forwarded_to_all(message):
            return
        if self._inbox_bytes > INBOX_BYTES:
            while self._inbox_bytes > INBOX_BYTES * 0.9:
                self.take()
            self.inbox.appendleft(self._feeds.gap("the application reads too slowly"))
        if self._has_resumed:
            self._has_resumed = False
            self.add_gap(self._cause)
        self.inbox.append(message)
        self._inbox_bytes += _size_bytes(message)
        self.signal.notify()

    def add_gap(self, cause: str) -> None:
        self.inbox.append(self._feeds.gap(cause))
        self.signal.notify()

    def fail(self, error: ClientError) -> None:
        """Report that a node for which the subscriber waits has rejected the client."""
        self._fail(error, list(filter(self._lacks_node, self._additions)))

    def check_completion(self) -> None:
        if self.is_done:
            return
        self._confirm_additions()
        is_placed = not self._unconfirmed and not self._feeds.awaited_by(self)
        self.is_complete = is_placed and (self._feeds.broken is None or not self._topics)
        if not self.is_complete:
            if self._deadline is None:
                self._deadline = self._new_deadline()
                self.machine.park(self, self._deadline.at)
            return
        self._deadline = None
        self._has_begun |= bool(self._topics)
        self._additions.clear()
        if isinstance(self.error, ClusterUnavailable):
            self.error = None
        if self._has_gap:
            self._has_gap = self._has_resumed = False
            self.add_gap(self._cause)
        self.signal.notify()

    def _confirm_additions(self) -> None:
        for addition in self._additions:
            while addition.pending and self._is_settled(addition.pending[-1]):
                addition.pending.pop()
            if not addition.pending and not addition.is_confirmed:
                addition.is_confirmed = True
                self.signal.notify()

    def _is_settled(self, topic: Topic) -> bool:
        """Return whether the topic is confirmed at all its places, or has been removed."""
        if (feeds := self._topics.get(topic)) is None:
            return True
        is_confirmed = bool(feeds) and self._unconfirmed.isdisjoint((feed, topic) for feed in feeds)
        return is_confirmed and self._feeds.broken is None and not self._feeds.is_waiting(self, topic)

    def _lacks_node(self, addition: Addition) -> bool:
        return any(self._feeds.is_waiting(self, topic) for topic in addition.pending)

    # The places of the topics.

    def place(self, topics: Collection[Topic]) -> None:
        self._feeds.stop_waiting(self, topics)
        for address, wanted in self._places(topics).items():
            feed = self._feeds.feed_at(address)
            if feed is None:
                self._feeds.wait(self, address, wanted)
                if self.machine.clustered and (movable := list(filter(_belongs_at_home, wanted))):
                    # Another node may return before this one.
                    self._feeds.wait(self, NOWHERE, movable)
                continue
            for topic in wanted:
                if feed not in self._topics[topic]:
                    self._topics[topic].append(feed)
                    self._unconfirmed.add((feed, topic))
                    feed.join(self, topic)
        self.check_completion()

    def _places(self, topics: Iterable[Topic]) -> dict[Address, dict[Topic, None]]:
        """Return the topics that belong on each node, which may have failed. NOWHERE has those without a node."""
        places: dict[Address, dict[Topic, None]] = {}
        home, former_home = None, self._home
        for topic in topics:
            if _belongs_at_home(topic):
                home = self._home = home or self._choose_home(topic)
                addresses = [home]
            elif topic.kind == SHARD_CHANNEL:
                addresses = [self._primary_of(topic)]
            else:
                addresses = list(self.machine.router.fetched.primaries)
                if _matches_both_kinds(topic):
                    home = self._home = home or self._choose_home(topic)
                    # The new home has confirmed the topic long ago, so its next message is the first after the gap.
                    self._has_resumed |= self._has_gap and home != former_home and self.machine.clustered
            for address in addresses or [NOWHERE]:
                places.setdefault(address, {})[topic] = None
        return places

    def _primary_of(self, topic: Topic) -> Address:
        return self.machine.shards.primary_at(key_slot(topic.name))

    def _choose_home(self, first: Topic) -> Address:
        machine = self.machine
        alive = machine.router.live_primaries
        if self._home in alive and any(feed.address == self._home for each in self._topics.values() for feed in each):
            return self._home
        alive = list(filter(machine.shards.is_working, alive)) or alive
        # This client's PUBLISH goes to the primary of the channel's slot.
        nearest, now = self._primary_of(first), machine.host.now()
        return min(alive, key=lambda each: (machine.nodes.is_suspect(each, now), each != nearest), default=nearest)

    def _new_deadline(self) -> Deadline:
        return Deadline(self.machine.host.now(), self._timeout_s or self.machine.options.response_timeout_s)

    def _fail(self, error: ClientError, additions: list[Addition]) -> None:
        self._report(copy.copy(error), [each for each in additions if each.error is None])
        self._additions = [each for each in self._additions if each not in additions]

    def _report(self, error: ClientError, additions: list[Addition]) -> None:
        if not additions:
            self.error = error
        for addition in additions:
            addition.error = addition.error or copy.copy(error)
        self.signal.notify()


def _belongs_at_home(topic: Topic) -> bool:
    return topic.kind != SHARD_CHANNEL and not _may_match_events(topic)


def _may_match_events(topic: Topic) -> bool:
    return topic.name.startswith(EVENT_CHANNELS) or (topic.kind == PATTERN and matches_events(topic.name))


def _matches_both_kinds(topic: Topic) -> bool:
    """Return whether a topic can get keyspace events and also published messages."""
    return _may_match_events(topic) and not topic.name.startswith(EVENT_CHANNELS)


def _is_forwarded_to_all(message: list[bytes]) -> bool:
    """Return whether the subscriber gets this message once from each primary."""
    return message[0] == b"pmessage" and matches_events(message[1]) and not message[2].startswith(EVENT_CHANNELS)


def _size_bytes(message: list[bytes]) -> int:
    return _MESSAGE_BYTES + len(message[-1]) + len(message[-2])
