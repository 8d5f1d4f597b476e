"""Subscriptions, which continue after failovers and resharding.

Outside a cluster, a node of Trivet sends the messages that were published during a break, if it has them all. Otherwise
they are lost, as always in Redis, and the subscription reports that gap.
"""

import math
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Generic, Self

from trivet_client.arguments import encode_argument
from trivet_client.clock import monotonic
from trivet_client.commands.base import Key, V
from trivet_client.core.feeds import CHANNEL, PATTERN, SHARD_CHANNEL, Topic
from trivet_client.core.machine import Until
from trivet_client.core.subscriber import Addition, Subscriber
from trivet_client.dispatcher import Dispatcher
from trivet_client.events import Gap
from trivet_client.messages import Message
from trivet_client.runtime import RunningShell, checked_callback
from trivet_wire.reply_reader import Reply

__all__ = ["Message", "Subscription"]


class Subscription(Generic[V]):
    """An async context manager and iterator of `Message`. A client's subscribe() returns one.

    Iteration ends when the subscription or its client closes. `gaps` counts the gaps that the reader has passed.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        channels: Sequence[Key],
        patterns: Iterable[Key],
        decode: Callable[[Reply], Any],
        *,
        shard_channels: Iterable[Key] = (),
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        self.gaps = 0
        self._first_topics = _topics(channels, patterns, shard_channels)
        self._dispatcher = dispatcher
        self._decode = decode
        self._on_gap = None if on_gap is None else checked_callback("on_gap", on_gap, awaits_task=False)
        self._is_after_gap = False
        self._started: tuple[RunningShell, Subscriber] | None = None

    async def __aenter__(self) -> Self:
        """Subscribe, and wait for the confirmations. Raises ClusterUnavailable or ServerError."""
        self.close()
        shell = self._dispatcher.runtime.shell()
        subscriber = Subscriber(self._dispatcher.options.retry_timeout_s, self._first_topics)
        subscriber.machine = shell.machine
        self._started = shell, subscriber
        try:
            shell.apply(subscriber.start, shell.machine)
            await self._add(self._first_topics)
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, kind: object, error: object, traceback: object) -> None:
        self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message[V]:
        message = await self.get_message()
        if message is None:
            raise StopAsyncIteration
        return message

    def close(self) -> None:
        """End the subscription. The end of its `async with` block does that too."""
        if self._started is not None:
            shell, subscriber = self._started
            shell.apply_soon(subscriber.cancel)

    async def subscribe(self, *channels: Key, patterns: Iterable[Key] = (), shard_channels: Iterable[Key] = ()) -> None:
        """Add channels or patterns, and wait for the confirmations. Raises ClusterUnavailable or ServerError."""
        await self._add(_topics(channels, patterns, shard_channels))

    async def unsubscribe(
        self, *channels: Key, patterns: Iterable[Key] = (), shard_channels: Iterable[Key] = ()
    ) -> None:
        """Remove channels or patterns. Messages that have arrived stay readable."""
        shell, subscriber = self._running()
        shell.apply_soon(subscriber.remove, _topics(channels, patterns, shard_channels))

    async def get_message(self, timeout_s: float | None = None) -> Message[V] | None:
        """Return the next message, or None after the timeout or close().

        Raises ClusterUnavailable if no node accepts the subscription within `retry_timeout_s`. The client keeps trying,
        so the caller can ask again.
        """
        shell, subscriber = self._running()
        deadline = math.inf if timeout_s is None else monotonic() + timeout_s
        has_waited = False
        while True:
            entry = shell.apply(subscriber.take)
            if isinstance(entry, list):
                return self._message(entry)
            if entry is not None:
                await self._pass_gap(entry)
                continue
            _raise_error(subscriber)
            if subscriber.is_done or (has_waited and monotonic() >= deadline):
                return None
            await self._wait(lambda: subscriber.inbox or subscriber.error, deadline - monotonic())
            has_waited = True

    async def _add(self, topics: list[Topic]) -> None:
        shell, subscriber = self._running()
        if shell.is_entered():
            shell.apply_soon(subscriber.add, topics)
            return
        addition = Addition(topics)
        try:
            shell.apply_soon(subscriber.add, topics, addition)
            await self._wait(lambda: addition.is_confirmed or addition.error, math.inf)
        finally:
            shell.apply_soon(subscriber.abandon, addition)
        if addition.error is not None:
            raise addition.error

    async def _wait(self, condition: Callable[[], object], timeout_s: float) -> None:
        shell, subscriber = self._running()
        shell.apply(subscriber.resume)
        await shell.run(Until(subscriber.signal, lambda: condition() or subscriber.is_done, timeout_s))

    def _running(self) -> tuple[RunningShell, Subscriber]:
        if self._started is None:
            raise RuntimeError("use the subscription inside `async with`")
        return self._started

    async def _pass_gap(self, gap: Gap) -> None:
        self.gaps += 1
        self._is_after_gap = True
        if self._on_gap is not None:
            await self._on_gap(gap)

    def _message(self, push: list[bytes]) -> Message[V]:
        *pattern, channel, data = map(self._decode, push[1:])
        after_gap, self._is_after_gap = self._is_after_gap, False
        return Message(channel, data, *pattern, after_gap=after_gap)


def _raise_error(subscriber: Subscriber) -> None:
    error = subscriber.error
    if error is not None:
        subscriber.error = None
        raise error


def _topics(channels: Iterable[Key], patterns: Iterable[Key], shard_channels: Iterable[Key]) -> list[Topic]:
    topics = [
        Topic(kind, encode_argument(name))
        for kind, names in ((CHANNEL, channels), (PATTERN, patterns), (SHARD_CHANNEL, shard_channels))
        for name in ([names] if isinstance(names, str | bytes) else names)
    ]
    if not topics:
        raise ValueError("at least one channel or pattern is needed")
    return topics
