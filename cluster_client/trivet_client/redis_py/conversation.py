"""What one connection of redis-py has said, and the replies that it has not read yet.

Both forms of the classes share this code. So a method that waits is a generator: it yields each result of the client,
which the async form must await, and receives its value.
"""

import math
import sys
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, Final, cast

import hiredis
from attrs import evolve

from trivet_client.client import BaseClient
from trivet_client.clock import monotonic
from trivet_client.core.calls import Call, TransactionCall
from trivet_client.core.command_table import KNOWN_COMMANDS
from trivet_client.core.feeds import CHANNEL, PATTERN, SHARD_CHANNEL, Topic
from trivet_client.core.machine import Until
from trivet_client.core.sources import ClusterSource, FixedSource, SentinelSource, Source
from trivet_client.core.subscriber import Addition, Subscriber
from trivet_client.core.watch import Watch
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import ClusterUnavailable, ConnectionLost, ConnectionRejected, ServerError, WatchError
from trivet_client.redis_py import plans
from trivet_client.redis_py.plans import Plan, Steps, Words
from trivet_client.redis_py.replies import check_outcomes
from trivet_client.redis_py.settings import Settings, settings_of
from trivet_wire.addresses import Address
from trivet_wire.reply_parsing import as_dict
from trivet_wire.reply_reader import ErrorReply, Reply

_KINDS: Final = {b"": CHANNEL, b"P": PATTERN, b"S": SHARD_CHANNEL}
_TOPICS: Final = {start + verb: kind for start, kind in _KINDS.items() for verb in (b"SUBSCRIBE", b"UNSUBSCRIBE")}
# These commands change an argument of the connection, which then takes the client for its new arguments.
_CHANGES: Final = {b"SELECT": ("db",), b"CLIENT SETNAME": ("client_name",), b"AUTH": ("username", "password")}
_OWN: Final = frozenset({b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH", b"QUIT", b"SCAN", *_TOPICS, *_CHANGES})
_CROSS_SLOT: Final = "CROSSSLOT The keys of a transaction must share a slot: use a hash tag, or split_transactions=True"
# The clusters that this process has met. A later client must find the other nodes if the one in the URL is down.
_CLUSTERS: Final[dict[tuple[Address, ...], Source]] = {}


class Conversation:
    """`form` is the blocking or the async `BaseClient`."""

    def __init__(self, settings: Settings, form: type[Any]) -> None:
        self.client: Any = None
        self.replies: deque[Reply] = deque()
        self._settings = self._first_settings = settings
        self._form = form
        self._queued: list[Words] | None = None
        self._watch: tuple[Any, Watch] | None = None
        self._subscription: tuple[Any, Subscriber] | None = None
        self._topics: dict[Topic, None] = {}
        self._is_subscribing = False

    def connect(self) -> Steps[BaseClient[bytes]]:
        self.client = client = self.client or (yield from _client_for(self._settings, self._form))
        return cast(BaseClient[bytes], client)

    def shortcut(self, words: Sequence[Any], encode: Callable[[Any], bytes]) -> tuple[Any, Call] | None:
        """Return a dispatcher and a call, if the command has one key and any connection would run it alike."""
        client = None if self._settings.is_changed else self._settings.clients.get(self._form)
        if client is None or (name := encode(words[0])) not in client._dispatcher.calls._simple:
            return None
        return client._dispatcher, client._dispatcher.calls.call((name, *map(encode, words[1:])))

    def close(self) -> None:
        self._unwatch()
        if self._subscription is not None:
            self._subscription[0].apply_soon(self._subscription[1].cancel)
        self.client, self._queued, self._subscription, self._topics = None, None, None, {}
        self._settings = self._first_settings
        self.replies.clear()

    def send(self, command: Any) -> Steps[None]:
        """Run the commands, and keep their replies for the reader."""
        client, reader = (yield from self.connect()), hiredis.Reader()
        for piece in [command] if isinstance(command, bytes | str) else command:
            reader.feed(piece)
        replies: list[Reply] = []
        plain: list[Words] = []
        has_run, simple = False, client._dispatcher.calls._simple
        try:
            while words := reader.gets():
                name = words[0] if words[0] in simple else plans.name_of(words)
                if self._queued is not None and name not in (b"EXEC", b"DISCARD"):
                    self._queued.append(words)
                    replies.append(b"QUEUED")
                elif name == b"PING" and self._subscription is not None:
                    replies.append([b"pong", b"".join(words[1:])])
                elif name in _OWN:
                    replies += (yield from self._run(client, plain)) if plain else ()
                    has_run |= bool(plain)
                    yield from self._run_own(client, name, words[len(name.split()) :], replies)
                    client, plain, has_run = self.client or client, [], has_run or name == b"EXEC"
                else:
                    plain.append(words)
            replies += (yield from self._run(client, plain)) if plain else ()
        except BaseException as error:
            self._queued = None
            if isinstance(error, ClusterUnavailable) and has_run:
                raise ConnectionLost(f"some commands have run, but {error}") from None
            raise
        finally:
            self._is_subscribing = False
        self.replies += replies
        self._first_settings.is_changed |= self._queued is not None
        if self._subscription is not None:
            self._subscription[0].apply_soon(self._subscription[1].signal.notify)

    def wait(self, timeout: float | None) -> Steps[bool]:
        """Return whether there is a reply or a message within the time. None is no limit."""
        client = yield from self.connect()
        if self.replies or (timeout == 0 and self._subscription is None):
            return bool(self.replies)
        shell, subscriber = self._subscribed(client)
        deadline, has_waited = monotonic() + (math.inf if timeout is None else timeout), False

        def has_news() -> object:
            return self.replies or subscriber.is_done or (not self._is_subscribing and subscriber.inbox)

        while not self.replies:
            if subscriber.is_done or shell.is_closed:
                raise ClusterUnavailable("the connection was closed")
            if has_news():
                shell.apply(self._take, subscriber, 1)
            elif (error := subscriber.error) is not None:
                subscriber.error = None
                raise error
            elif has_waited and monotonic() >= deadline:
                return False
            else:
                shell.apply(subscriber.resume)
                (
                    yield shell.run(
                        Until(subscriber.signal, lambda: has_news() or subscriber.error, deadline - monotonic())
                    )
                )
                has_waited = True
        return True

    def _run(self, client: BaseClient[bytes], commands: list[Words]) -> Steps[list[Reply]]:
        dispatcher = client._dispatcher if self._watch is None else _on_primaries(client)
        maker, planned = dispatcher.calls, None
        if all(words[0] in maker._simple for words in commands):
            calls = [maker.call(tuple(words)) for words in commands]
        else:
            planned = yield from plans.plan_commands(dispatcher, commands, self._settings.splits_transactions)
            calls = [call for each in planned for call in each.calls]
        if calls:
            yield dispatcher.run(calls)
            check_outcomes(calls)
        return [each.reply() for each in planned] if planned else [call.outcome for call in calls]

    def _run_own(self, client: BaseClient[bytes], name: bytes, words: Words, replies: list[Reply]) -> Steps[None]:
        """Run a command that cannot join a batch, and append its replies."""
        if name in _TOPICS:
            replies += yield from self._subscribe(client, name, words)
            return
        reply: Reply = b"OK"
        try:
            if name in _CHANGES:
                yield from self._change(_CHANGES[name], words)
            elif name == b"SCAN":
                reply = yield client.execute(name, *words)
            elif name == b"QUIT":
                self.close()
            elif name == b"MULTI":
                self._queued = []
            elif name == b"WATCH":
                yield from self._add_watch(client, words)
            elif name != b"UNWATCH" and self._queued is None:
                raise ServerError(f"ERR {name.decode()} without MULTI")
            else:
                queued, self._queued = self._queued or [], None
                try:
                    reply = (yield from self._execute(client, queued, replies)) if name == b"EXEC" else reply
                finally:
                    self._unwatch()
        except ServerError as error:
            reply = error
        replies.append(reply)

    def _change(self, names: Sequence[str], words: Words) -> Steps[None]:
        if not 0 < len(words) <= len(names) or self._watch is not None:
            raise ServerError("ERR wrong number of arguments, or keys are watched")
        kept = {name: value for name, value in self._settings.arguments.items() if name not in names}
        try:
            settings = settings_of(kept | dict(zip(names[::-1], words[::-1], strict=False)))
        except ValueError as error:
            raise ServerError(f"ERR {error}") from None
        client = yield from _client_for(settings, self._form)
        yield client._dispatcher.reply(_hello(settings))
        self._settings, self.client, self._first_settings.is_changed = settings, client, True

    def _add_watch(self, client: BaseClient[bytes], keys: Words) -> Steps[None]:
        dispatcher = _on_primaries(client)
        call = dispatcher.calls.watch_call(keys)
        if self._watch is None:
            shell, watch = self._watch = dispatcher.runtime.shell(), Watch(call, dispatcher.options)
            try:
                yield shell.run(watch.batch)
                call.reply()
            except BaseException:
                self._unwatch()
                raise
        else:
            watch = dispatcher.watch = self._watch[1]
            call.borrows = False
            yield dispatcher.run([call])
            # EXEC tells of a watch that is lost.
            if not isinstance(call.outcome, WatchError):
                call.reply()
            watch.call.words += tuple(keys)

    def _unwatch(self) -> None:
        watched, self._watch = self._watch, None
        if watched is not None:
            watched[0].apply_soon(watched[1].release)

    def _execute(self, client: BaseClient[bytes], commands: list[Words], replies: list[Reply]) -> Steps[Reply]:
        """Return the reply to EXEC. The error of a refused command replaces its QUEUED at the end of `replies`."""
        dispatcher, watch = client._dispatcher, self._watch and self._watch[1]
        if dispatcher.clustered and any(words[0].upper() == b"SCAN" for words in commands):
            raise ServerError("CROSSSLOT SCAN cannot be part of a transaction in a cluster")
        planned = yield from plans.plan_commands(dispatcher, commands, self._settings.splits_transactions)
        parts = parts_of(planned, dispatcher.clustered, watch.call if watch else None)
        if all(each.calls for each in planned):
            if len(parts) > 1 and not self._settings.splits_transactions:
                raise ServerError(_CROSS_SLOT)
            if watch:
                # If a watched key has changed, no other slot may be written either.
                watched = _on_primaries(client)
                watched.watch = watch
                yield watched.run(parts[:1])
                if parts[0].outcome is None or isinstance(parts[0].outcome, WatchError):
                    return None
                del parts[len(parts) if isinstance(parts[0].outcome, list) else 1 :]
            if rest := parts[1:] if watch else parts:
                yield dispatcher.run(rest)
            check_outcomes(parts)
            if any(isinstance(part.outcome, list) for part in parts):
                for part in parts:
                    part.share_outcome()
                return [each.reply() for each in planned]
        for place, each in zip(range(len(replies) - 1, -1, -1), reversed(planned), strict=False):
            replies[place] = each.refusal() or b"QUEUED"
        return parts[0].outcome or ErrorReply("EXECABORT Transaction discarded because of previous errors.")

    def _subscribed(self, client: BaseClient[bytes], topics: Sequence[Topic] = ()) -> tuple[Any, Subscriber]:
        if self._subscription is None:
            shell, subscriber = client._dispatcher.runtime.shell(), Subscriber(client.options.retry_timeout_s, topics)
            shell.apply(subscriber.start, shell.machine)
            self._subscription = shell, subscriber
        return self._subscription

    def _take(self, subscriber: Subscriber, count: int) -> None:
        entries = [subscriber.take() for _ in range(min(count, len(subscriber.inbox)))]
        self.replies += [entry for entry in entries if isinstance(entry, list)]

    def _subscribe(self, client: BaseClient[bytes], name: bytes, words: Words) -> Steps[list[Reply]]:
        """Return the confirmations. They follow all earlier messages, and no later one is read before them."""
        kind, is_adding = _TOPICS[name], b"UN" not in name
        topics = [Topic(kind, word) for word in words]
        if not topics and not is_adding:
            topics = [topic for topic in self._topics if topic.kind == kind]
        shell, subscriber = self._subscribed(client, topics)
        self._is_subscribing = True
        shell.apply(self._take, subscriber, sys.maxsize)
        addition = Addition(topics)
        try:
            shell.apply(*((subscriber.add, topics, addition) if is_adding else (subscriber.remove, topics)))
            has_ended = lambda: subscriber.is_complete or subscriber.is_done or addition.error or not is_adding  # noqa: E731
            yield shell.run(Until(subscriber.signal, has_ended))
        finally:
            shell.apply_soon(subscriber.abandon, addition)
        if addition.error is not None:
            shell.apply(subscriber.remove, [topic for topic in topics if topic not in self._topics])
            raise addition.error
        return confirmations(name, topics, self._topics)


def _on_primaries(client: BaseClient[bytes]) -> Dispatcher:
    return client.with_options(read_from_replicas=False, use_near_cache=False)._dispatcher


def _hello(settings: Settings) -> Call:
    """Each user may send HELLO. It counts as a read, so that it is repeated after a lost reply."""
    return Call(("HELLO", settings.options.protocol), None, KNOWN_COMMANDS[b"dbsize"])


def _client_for(settings: Settings, form: type[Any]) -> Steps[BaseClient[bytes]]:
    client: BaseClient[bytes] | None = settings.clients.get(form)
    return client or settings.clients.setdefault(
        form, form((yield from _source(settings, form)), settings.options, False)
    )


def _source(settings: Settings, form: type[Any]) -> Steps[Source]:
    addresses, options = settings.url.addresses, settings.options
    if settings.url.group is not None:
        return SentinelSource(addresses, settings.url.group, settings.sentinel_options)
    if len(addresses) == 1:
        options = evolve(options, retry_timeout_s=0) if addresses in _CLUSTERS else options
        probe: BaseClient[bytes] = form(FixedSource(addresses[0]), evolve(options, on_event=None), False)
        try:
            is_cluster = as_dict((yield probe._dispatcher.reply(_hello(settings)))).get(b"mode") == b"cluster"
        except ClusterUnavailable:
            if not (is_cluster := addresses in _CLUSTERS):
                raise
        except ServerError as error:
            # A server without HELLO is no cluster. But redis-py would misread its replies if it expects RESP3.
            if isinstance(error, ConnectionRejected) or options.protocol == 3:
                raise
            is_cluster = False
        finally:
            probe._dispatcher.runtime.close()
        if not is_cluster:
            _CLUSTERS.pop(addresses, None)
            return FixedSource(addresses[0])
    return _CLUSTERS.setdefault(addresses, ClusterSource(addresses))


def confirmations(name: bytes, topics: Sequence[Topic], subscribed: dict[Topic, None]) -> list[Reply]:
    """Apply SUBSCRIBE or one of its kin to `subscribed`, and return the replies of a server."""
    is_sharded, replies = name in (b"SSUBSCRIBE", b"SUNSUBSCRIBE"), []
    count = sum((topic.kind == SHARD_CHANNEL) == is_sharded for topic in subscribed) - len(subscribed)
    for topic in topics:
        subscribed[topic] = None
        if b"UN" in name:
            del subscribed[topic]
        replies.append([name.lower(), topic.name, count + len(subscribed)])
    return replies or [[name.lower(), None, count + len(subscribed)]]


class Part(TransactionCall):
    """The transaction of one slot."""

    def reply_from(self, replies: list[Reply]) -> Reply:
        for call, reply in zip(self.calls, replies[1:], strict=False):
            call.outcome = reply
        return super().reply_from(replies)

    def share_outcome(self) -> None:
        """Give each call its reply, after at least one part has run. EXECABORT would then invite a repetition."""
        if isinstance(self.outcome, Exception) and str(self.outcome).startswith("EXECABORT"):
            self.outcome = ErrorReply("ERR this slot has refused its part of the transaction, but other parts have run")
        for index, call in enumerate(self.calls):
            call.outcome = self.outcome[index] if isinstance(self.outcome, list) else self.outcome


def parts_of(plans: Sequence[Plan], clustered: bool, watch: Call | None) -> list[Part]:
    """Return a transaction for each slot. The first has the watched slot, and the commands without keys."""
    calls = [(call.slot if call.keys or call.is_broadcast else None, call) for each in plans for call in each.calls]
    first = watch.slot if watch else next((slot for slot, _ in calls if slot is not None), None)
    groups: dict[int | None, list[Call]] = {first: []}
    for slot, call in calls:
        groups.setdefault(slot if clustered and slot is not None else first, []).append(call)
    return [Part(group, slot) for slot, group in groups.items()]
