# Generated from trivet_client/redis_py/subscriptions.py by generate.py. Do not edit.
"""The subscriptions of one connection. One thread or task can wait for messages while another one subscribes."""

import math
from collections import deque
from collections.abc import Sequence
from typing import Final

from trivet_client.clock import monotonic
from trivet_client.core.feeds import CHANNEL, PATTERN, SHARD_CHANNEL, Topic
from trivet_client.core.machine import Until
from trivet_client.core.subscriber import Addition, Subscriber
from trivet_client.errors import ClusterUnavailable
from trivet_client.redis_py.plans import Words
from trivet_client.redis_py.prefixes import KeyPrefix, PrefixedTopics
from trivet_client.sync.dispatcher import Dispatcher
from trivet_client.sync.runtime import catch_up
from trivet_wire.reply_reader import Reply

# The kind of the topics of each command.
KINDS: Final = {
    **dict.fromkeys((b"SUBSCRIBE", b"UNSUBSCRIBE"), CHANNEL),
    **dict.fromkeys((b"PSUBSCRIBE", b"PUNSUBSCRIBE"), PATTERN),
    **dict.fromkeys((b"SSUBSCRIBE", b"SUNSUBSCRIBE"), SHARD_CHANNEL),
}


class Confirmations(list[Reply]):
    """The replies to one command, which a server sends one by one."""


class Subscriptions:
    """Appends messages to `replies`, the unread replies of the connection."""

    def __init__(
        self, dispatcher: Dispatcher, replies: deque[Reply], first_topics: Sequence[Topic], prefix: KeyPrefix | None
    ) -> None:
        self._prefixed = None if prefix is None else PrefixedTopics(prefix)
        self._replies = replies
        self._topics: dict[Topic, None] = {}
        # From change() until resume(), so that no message overtakes the confirmation of its topic.
        self._is_paused = False
        self._shell = dispatcher.runtime.shell()
        self._subscriber = Subscriber(dispatcher.options.retry_timeout_s, self._at_server(first_topics))
        self._shell.apply(self._subscriber.start, self._shell.machine)

    def close(self) -> None:
        self._shell.apply_soon(self._subscriber.cancel)

    def change(self, name: bytes, topics: list[Topic]) -> Confirmations:
        """Run SUBSCRIBE or one of its kin. Call resume() when the confirmations are among the replies."""
        self._is_paused = True
        self._shell.apply(self._take, math.inf)
        if is_removal := b"UN" in name:
            topics = topics or [topic for topic in self._topics if topic.kind == KINDS[name]]
            self._remove(topics)
        else:
            self._add(topics)
        # A server counts shard channels apart from the other topics.
        is_sharded = KINDS[name] == SHARD_CHANNEL
        others = sum((topic.kind == SHARD_CHANNEL) != is_sharded for topic in self._topics)
        confirmations = Confirmations()
        for topic in topics:
            if is_removal:
                self._topics.pop(topic, None)
            else:
                self._topics[topic] = None
            confirmations.append([name.lower(), topic.name, len(self._topics) - others])
        return confirmations or Confirmations([[name.lower(), None, len(self._topics) - others]])

    def resume(self) -> None:
        """Let a waiting reader see the new replies, and the messages after them."""
        self._is_paused = False
        self._shell.apply_soon(self._subscriber.signal.notify)

    def wait(self, timeout_s: float) -> bool:
        """Return whether there is a reply or a message within the time. Raises ClientError."""
        shell, subscriber = self._shell, self._subscriber
        deadline, has_waited = monotonic() + timeout_s, False
        while not self._replies:
            if subscriber.is_done or shell.is_closed:
                raise ClusterUnavailable("the connection was closed")
            if subscriber.inbox and not self._is_paused:
                shell.apply(self._take, 1)
            elif (error := subscriber.error) is not None:
                subscriber.error = None
                raise error
            elif has_waited and monotonic() >= deadline:
                return False
            else:
                if not subscriber.is_complete:
                    shell.apply(subscriber.resume)
                if timeout_s > 0:
                    shell.run(Until(subscriber.signal, self._has_news, deadline - monotonic()))
                else:
                    catch_up(shell)
                has_waited = True
        return True

    def _add(self, topics: list[Topic]) -> None:
        sources = self._at_server(topics)
        shell, subscriber, addition = self._shell, self._subscriber, Addition(sources)

        def has_ended() -> bool:
            return addition.is_confirmed or subscriber.is_done or addition.error is not None

        try:
            shell.apply(subscriber.add, sources, addition)
            shell.run(Until(subscriber.signal, has_ended))
        finally:
            shell.apply_soon(subscriber.abandon, addition)
        if addition.error is not None:
            self._remove([topic for topic in topics if topic not in self._topics])
            raise addition.error
        if self._prefixed is not None:
            self._prefixed.add(topics)

    def _remove(self, topics: list[Topic]) -> None:
        self._shell.apply(self._subscriber.remove, topics if self._prefixed is None else self._prefixed.remove(topics))

    def _at_server(self, topics: Sequence[Topic]) -> list[Topic]:
        return list(topics) if self._prefixed is None else self._prefixed.at_server(topics)

    def _has_news(self) -> bool:
        subscriber = self._subscriber
        has_message = subscriber.inbox and not self._is_paused
        return bool(self._replies or has_message or subscriber.is_done or subscriber.error)

    def _take(self, limit: float) -> None:
        """Move entries of the inbox to the replies. redis-py has no way to tell of a gap."""
        while self._subscriber.inbox and limit > 0:
            limit -= 1
            if isinstance(entry := self._subscriber.take(), list):
                self._replies += (entry,) if self._prefixed is None else self._prefixed.messages(entry)


def topics_of(name: bytes, words: Words) -> list[Topic]:
    return [Topic(KINDS[name], word) for word in words]
