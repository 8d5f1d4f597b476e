"""The links that the subscriptions of a client share: one `Feed` for each node. `subscriber` chooses the nodes.

A subscriber asks the node for each of its topics, even if the link has that topic already, and receives from the
confirmation on. Otherwise it would get older messages that were still on their way, and the node would not check its
permission. The last subscriber that leaves a topic unsubscribes. A feed sends PING when it is silent, so that a hung
node makes the client look for a failover.

The subscribers that cannot use a node stand in its `_Queue`, which waits behind the shard's probe like one call. Then
only the first of them tries, and the others follow when the node has given a final answer.

Outside a cluster, one feed has all topics, and its node may send bookmarks (see `bookmarks`). Then a message is
delivered when a bookmark has followed it, and the end of the link is a `Break`. When the next link has the topics of
the broken one, it asks the node for the missed messages. There is a gap only if the node cannot send them.
"""

import math
from collections import OrderedDict, deque
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from trivet_client.arguments import pack_command
from trivet_client.core.bookmarks import ask_for_messages
from trivet_client.core.calls import RETRY_CODES, Call
from trivet_client.core.command_table import CommandInfo
from trivet_client.core.discovery import search_pause_s
from trivet_client.core.link import HEARTBEAT_S, PING, Exchange, Link
from trivet_client.core.machine import Job
from trivet_client.core.router import BACKOFF_MAX_S
from trivet_client.errors import ClientError, ConnectionRejected, describe, server_error
from trivet_client.events import Gap
from trivet_client.topology import EMPTY, NOWHERE, first_slots
from trivet_wire.addresses import Address
from trivet_wire.bookmarks import BOOKMARK, MESSAGES
from trivet_wire.reply_reader import ErrorReply, PushNotification, Reply

CHANNEL: Final = b"subscribe"
PATTERN: Final = b"psubscribe"
SHARD_CHANNEL: Final = b"ssubscribe"
_MESSAGE_KINDS: Final = {b"message": CHANNEL, b"pmessage": PATTERN, b"smessage": SHARD_CHANNEL}
_TEMPORARY_CODES: Final = RETRY_CODES | {"MOVED", "ASK", "BUSY"}
_REPORT_GAP_EVERY_S: Final = 1.0
# A node refuses missed messages above its hard output limit. Near that limit, it may still close each link that asks.
_UNANSWERED_MAX: Final = 5


class Topic(NamedTuple):
    """`kind` is the command that subscribes to it."""

    kind: bytes
    name: bytes


class Receiver(Protocol):
    """What the feeds tell a subscriber."""

    def confirmed(self, feed: "Feed", topic: Topic) -> None: ...
    def refused(self, topic: Topic, error: ClientError) -> None: ...
    def lost(self, feed: "Feed", topic: Topic, cause: str) -> None: ...
    def place(self, topics: Collection[Topic]) -> None: ...
    def follow_topology(self) -> None: ...
    def deliver(self, message: list[bytes], address: Address) -> None: ...
    def add_gap(self, cause: str) -> None: ...
    def fail(self, error: ClientError) -> None: ...
    def check_completion(self) -> None: ...


class _Request(NamedTuple):
    command: bytes
    topic: Topic
    exchange: Exchange
    subscribers: list[Receiver]


# The subscribers of each topic, with the request whose confirmation they await. None means that they receive.
_Topics = dict[Topic, dict[Receiver, _Request | None]]


class Feed:
    """The link to one node."""

    def __init__(self, feeds: "Feeds", address: Address) -> None:
        self.address = address
        self.link = feeds.machine.nodes.at(address).dedicated_link()
        self.link.pass_replies_to(self._intercept)
        self.bookmarks = ask_for_messages(feeds.machine, self.link)
        # The messages since the latest bookmark.
        self.held: list[list[bytes]] = []
        self.topics: _Topics = {}
        # The unanswered requests, and the latest of them for each topic.
        self.requests: deque[_Request] = deque()
        self._latest: dict[Topic, _Request] = {}
        self._feeds = feeds

    def join(self, subscriber: Receiver, topic: Topic) -> None:
        request = self._latest.get(topic)
        if request is None or request.command != topic.kind or request.exchange.is_sent:
            request = self._request(topic.kind, topic)
        request.subscribers.append(subscriber)
        self.topics.setdefault(topic, {})[subscriber] = request

    def leave(self, subscriber: Receiver, topic: Topic) -> None:
        _discard(self.topics, topic, subscriber)
        if not self.topics:
            self.link.close()
        elif topic not in self.topics and not self.link.is_closed:
            self._unsubscribe(topic)

    def _unsubscribe(self, topic: Topic) -> None:
        self._request(topic.kind.replace(b"sub", b"unsub"), topic)

    def _request(self, command: bytes, topic: Topic) -> _Request:
        exchange = Exchange(pack_command((command.upper(), topic.name)), 1, self._answered)
        request = self._latest[topic] = _Request(command, topic, exchange, [])
        self.requests.append(request)
        self.link.submit(exchange)
        return request

    def _answered(self, exchange: Exchange) -> None:
        request = self.requests.popleft()
        topic = request.topic
        if self._latest[topic] is request:
            del self._latest[topic]
        if exchange.failure is not None or request.command != topic.kind:
            return
        refusal = exchange.replies[0] if isinstance(exchange.replies[0], ErrorReply) else None
        if refusal is None or refusal.code not in _TEMPORARY_CODES:
            self._feeds.release(self.address)
            if refusal and self.link.options.protocol == 2 and self._feeds.machine.nodes.login.has_new_user(self.link):
                # RESP2 allows a subscriber no AUTH, and the new user may have the permission.
                self.link.close(ConnectionError("it is logged in as a former user"))
        for subscriber in request.subscribers:
            if self.topics.get(topic, {}).get(subscriber) is not request:
                continue
            if refusal is None:
                self.topics[topic][subscriber] = None
                if self._feeds.broken is not None:
                    self._feeds.broken.unconfirmed.discard((topic, subscriber))
                subscriber.confirmed(self, topic)
            elif refusal.code in _TEMPORARY_CODES:
                _discard(self.topics, topic, subscriber)
                subscriber.lost(self, topic, f"{self.address} answered {str(refusal)!r}")
            else:
                subscriber.refused(topic, server_error(refusal))
        self._feeds.check_break()

    def _intercept(self, reply: Reply) -> bool:
        if isinstance(reply, ErrorReply):
            # The notice that a slot has moved can pass for the answer to SUNSUBSCRIBE. Then the true answer is left.
            return reply.code == "MOVED" and not self.requests
        if not isinstance(reply, list) or len(reply) < 3 or not isinstance(reply[0], bytes):
            return type(reply) is PushNotification
        if reply[0] in _MESSAGE_KINDS:
            topic = (_MESSAGE_KINDS[reply[0]], reply[1])
            if topic in self.topics:
                self.held.append(reply)
                if not self.bookmarks.text:
                    self._release()
            elif topic not in self._latest:
                # The node has refused to unsubscribe, as it does while it is busy.
                self._unsubscribe(Topic(*topic))
        elif reply[0] == BOOKMARK:
            self.bookmarks.take(reply)
            self._release()
        elif self.requests and reply[:2] == [self.requests[0].command, self.requests[0].topic.name]:
            return False
        elif reply[0] in (b"sunsubscribe", b"unsubscribe"):
            # The slot has moved. Early versions of Redis 7.0 say `unsubscribe`.
            moved = Topic(SHARD_CHANNEL, reply[1])
            for subscriber in self.topics.pop(moved, ()):
                subscriber.lost(self, moved, f"the slot has left {self.address}")
        return True

    def _release(self) -> None:
        held, self.held = self.held, []
        if self._feeds.broken is None:
            _deliver(held, self.topics, self.address)
        else:
            self._feeds.broken.early += held


class Break:
    """What subscribers keep from a broken link, until a primary has sent the messages that they have missed (B2)."""

    def __init__(self, feed: Feed, confirmed: Iterable[tuple[Topic, Receiver]], cause: str) -> None:
        self.feed = feed
        self.topics: _Topics = {}
        for topic, subscriber in confirmed:
            self.topics.setdefault(topic, {})[subscriber] = None
        self.cause = cause
        self.unanswered = 0
        self.await_next_link()

    def await_next_link(self) -> None:
        # The question waits only for these. If it waited for newcomers too, a steady flow of them would prevent it.
        self.unconfirmed = set(_pairs(self.topics))
        self.has_asked = False
        # The messages that the next link gets meanwhile. They count only after a gap: the missed ones include them.
        self.early: list[list[bytes]] = []

    def forget(self, topic: Topic, subscriber: Receiver) -> None:
        _discard(self.topics, topic, subscriber)
        self.unconfirmed.discard((topic, subscriber))


class _Queue:
    """The subscribers that wait for one node, or with NOWHERE for any. It is a `shards.Waiter`."""

    def __init__(self, feeds: "Feeds", address: Address) -> None:
        self.started_at = feeds.machine.host.now()
        self.calls: Sequence[Call] = ()
        self.topics_of: OrderedDict[Receiver, dict[Topic, None]] = OrderedDict()
        self._feeds = feeds
        self._address = address

    def pause(self) -> None:
        feeds = self._feeds
        if self not in feeds.machine.shards.awaited:
            feeds.attempts += 1
            self.calls = [feeds.call_for(self._address)]
            feeds.machine.shards.join(self, self.calls)
            feeds.machine.discovery.request(search_pause_s(feeds.attempts * BACKOFF_MAX_S))

    def resume(self) -> None:
        """Let subscribers try until one of them waits again, or has asked the node. The others have gone elsewhere."""
        feeds = self._feeds
        feeds.close_outdated()
        feeds.machine.shards.leave(self)
        while self.topics_of and self not in feeds.machine.shards.awaited:
            self.retry(next(iter(self.topics_of)))
            if self.topics_of and (feed := feeds.open.get(self._address)) and feed.requests:
                self.pause()

    def retry(self, subscriber: Receiver) -> None:
        subscriber.place(list(self.topics_of.get(subscriber, ())))


class Feeds(Job):
    """Runs while it has subscribers. Its tick visits nodes, and no subscriber."""

    def __init__(self) -> None:
        self.subscribers: dict[Receiver, None] = {}
        self.open: dict[Address, Feed] = {}
        self.queues: dict[Address, _Queue] = {}
        self.broken: Break | None = None
        self.attempts = 0
        # The latest reason why subscribers have had to wait for each node.
        self.causes: dict[Address, str] = {}
        self._gap_reported_at = -math.inf

    def feed_at(self, address: Address) -> Feed | None:
        """Return the node's feed, which opens if necessary. None means that the caller must wait()."""
        if address not in self.open:
            shards = self.machine.shards
            if shard := shards.obstacle(self.call_for(address)):
                self.causes[address] = shard.cause
            if shard or not self._is_primary(address) or self.queues.get(address) in shards.awaited:
                return None
            self.open[address] = Feed(self, address)
            self.open[address].link.call_at_close(self._link_closed)
        return self.open[address]

    def close_outdated(self) -> None:
        """This precedes any use of a new topology. If subscribers left a feed one by one, there would be no `Break`."""
        for feed in [feed for address, feed in self.open.items() if not self._is_primary(address)]:
            feed.link.close()

    def wait(self, subscriber: Receiver, address: Address, topics: Iterable[Topic]) -> None:
        queue = self.queues[address] = self.queues.get(address) or _Queue(self, address)
        queue.topics_of.setdefault(subscriber, {}).update(dict.fromkeys(topics))
        queue.pause()

    def awaited_by(self, subscriber: Receiver) -> list[Address]:
        return [address for address, queue in self.queues.items() if subscriber in queue.topics_of]

    def is_waiting(self, subscriber: Receiver, topic: Topic) -> bool:
        return any(topic in queue.topics_of.get(subscriber, ()) for queue in self.queues.values())

    def stop_waiting(self, subscriber: Receiver, topics: Collection[Topic]) -> None:
        for queue in self.queues.values():
            for topic in topics if subscriber in queue.topics_of else ():
                _discard(queue.topics_of, subscriber, topic)

    def release(self, address: Address) -> None:
        for subscriber in list(self.queues[address].topics_of) if address in self.queues else ():
            self.queues[address].retry(subscriber)

    def call_for(self, address: Address) -> Call:
        """Return what stands for the node's subscribers in `shards`: a read that blocks on a link of its own."""
        slots = (slot for shard, slot in first_slots(self.machine.router.fetched).items() if shard.primary == address)
        call = Call(("SUBSCRIBE",), next(slots, None), CommandInfo((), frozenset({"readonly"})))
        call.block_s, call.attempts, call.last_cause = math.inf, self.attempts, self.causes.get(address, "")
        return call

    def gap(self, cause: str) -> Gap:
        """One fault gives a gap to thousands of subscribers, so not each of them is reported."""
        now = self.machine.host.now()
        if now - self._gap_reported_at >= _REPORT_GAP_EVERY_S:
            self._gap_reported_at = now
            self.machine.host.report(Gap(cause))
        return Gap(cause)

    def tick(self, now: float) -> float:
        for address, queue in list(self.queues.items()):
            if not queue.topics_of:
                self.machine.shards.leave(self.queues.pop(address))
        for address, feed in list(self.open.items()):
            if not feed.topics and address not in self.queues:
                feed.link.close()
            elif feed.link.is_idle and now - feed.link.heard_at >= HEARTBEAT_S:
                feed.link.submit(Exchange(PING, 1, None))
        if not self.queues and self.broken is None and not any(feed.requests for feed in self.open.values()):
            self.attempts, self.causes = 0, {}
        return now + HEARTBEAT_S / 4

    def search_ended(self, has_changed: bool) -> None:
        failure = self.machine.discovery.failure
        if has_changed:
            self.close_outdated()
            for subscriber in list(self.subscribers):
                subscriber.follow_topology()
        elif failure is not None and self.machine.router.fetched is EMPTY:
            self.causes[NOWHERE] = str(failure)
            self._pass_on_rejection(NOWHERE, failure)

    def recover(self, failure: Exception) -> None:
        """This job is older than its subscribers, so they recover after it."""
        self.open, self.queues, self.broken = {}, {}, None
        if not self.subscribers:
            self.finish()

    def finish(self) -> None:
        self.is_done, self.broken = True, None
        for queue in self.queues.values():
            self.machine.shards.leave(queue)
        feeds, self.open = self.open, {}
        for feed in feeds.values():
            feed.link.close()
        super().finish()

    def _is_primary(self, address: Address) -> bool:
        return address in self.machine.router.live_primaries or address in self.machine.router.moves.values()

    def _link_closed(self, link: Link) -> None:
        address, failure = link.address, link.failure
        if (feed := self.open.pop(address, None)) is None:
            return
        cause = f"{address} no longer serves the topic" if failure is None else f"{address}: {describe(failure)}"
        if failure is not None:
            self.causes[address] = cause
            if not link.was_ready and not isinstance(failure, ConnectionRejected):
                self.machine.shards.note_unreachable(self.call_for(address), address)
        topics, feed.topics = feed.topics, {}
        pairs = _pairs(topics)
        confirmed = [(topic, subscriber) for topic, subscriber in pairs if topics[topic][subscriber] is None]
        if self.broken is not None:
            self.broken.await_next_link()
        elif confirmed and feed.bookmarks.text:
            self.broken = Break(feed, confirmed, cause)
        for topic, subscriber in pairs:
            subscriber.lost(feed, topic, cause)
        self._pass_on_rejection(address, failure)
        # Channels and patterns need not wait for this node.
        for subscriber in dict.fromkeys(subscriber for _, subscriber in pairs):
            self.queues[address].retry(subscriber)

    def _pass_on_rejection(self, address: Address, failure: Exception | None) -> None:
        if isinstance(failure, ConnectionRejected) and address in self.queues:
            for subscriber in self.queues[address].topics_of:
                subscriber.fail(failure)

    # The end of a break.

    def check_break(self) -> None:
        """Ask for the missed messages, once on each link that has got all topics of the broken one."""
        broken = self.broken
        if broken is not None and not broken.topics:
            self._end_break()
        elif broken is not None and not broken.unconfirmed and not broken.has_asked:
            broken.has_asked = True
            (feed,) = self.open.values()
            catch_up = partial(self._catch_up, broken, feed)
            if (obstacle := feed.bookmarks.obstacle(broken.feed.bookmarks)) is not None:
                catch_up(obstacle)
            elif broken.unanswered >= _UNANSWERED_MAX:
                catch_up(ErrorReply("ERR the node does not send the missed messages (client-output-buffer-limit)"))
            else:
                request = pack_command(("RECEIPTS", "SINCE", MESSAGES, broken.feed.bookmarks.text))
                broken.unanswered += 1
                feed.link.submit(Exchange(request, 1, lambda it: catch_up(it.replies[0]) if it.replies else None))

    def _catch_up(self, broken: Break, feed: Feed, answer: Reply) -> None:
        """End the break, with the missed messages or with a gap. Topics that were added meanwhile get neither."""
        if broken is not self.broken:
            return
        if not isinstance(answer, ErrorReply):
            (feed.bookmarks.text, missed), feed.held = answer, []
            _deliver(missed, broken.topics, feed.address)
        elif answer.code == "BUSY" or (answer.code in RETRY_CODES and self.machine.knows_replicas):
            # The sentinels may name another primary soon.
            broken.unanswered -= 1
            feed.link.close(ConnectionError(f"it answered {str(answer)!r}"))
            return
        else:
            # No bookmark has followed the broken link's last messages.
            _deliver(broken.feed.held, broken.topics, broken.feed.address)
            for subscriber in dict.fromkeys(subscriber for _, subscriber in _pairs(broken.topics)):
                subscriber.add_gap(f"{broken.cause}, then {answer}")
            _deliver(broken.early, broken.topics, feed.address)
        self._end_break()

    def _end_break(self) -> None:
        self.broken = None
        for subscriber in self.subscribers:
            subscriber.check_completion()


def _pairs(topics: _Topics) -> list[tuple[Topic, Receiver]]:
    return [(topic, subscriber) for topic, subscribers in topics.items() for subscriber in subscribers]


def _deliver(messages: Iterable[list[bytes]], topics: _Topics, address: Address) -> None:
    for message in messages:
        for subscriber, request in topics.get(Topic(_MESSAGE_KINDS[message[0]], message[1]), {}).items():
            if request is None:
                subscriber.deliver(message, address)


def _discard(groups: dict[Any, dict[Any, Any]], key: object, member: object) -> None:
    """A group goes with its last member."""
    groups.get(key, {}).pop(member, None)
    if not groups.get(key):
        groups.pop(key, None)
