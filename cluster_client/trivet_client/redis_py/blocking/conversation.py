# Generated from trivet_client/redis_py/conversation.py by generate.py. Do not edit.
"""Plays the server for one connection of redis-py, from its connect() to its disconnect().

Every command passes `Conversation.send`, and gets its reply there. Most commands leave no state on a connection, and
`runner` runs them in batches. The conversation keeps the state that the others leave: the queue of MULTI, the watched
keys, the subscriptions, and the settings of commands such as SELECT.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final

from trivet_client.core.calls import full_name
from trivet_client.core.feeds import Topic
from trivet_client.errors import ClusterUnavailable, ConnectionLost, ServerError
from trivet_client.redis_py.blocking.runner import KeyIteration, Runner
from trivet_client.redis_py.blocking.sources import handshake, shared_dispatcher
from trivet_client.redis_py.blocking.subscriptions import KINDS, Confirmations, Subscriptions, topics_of
from trivet_client.redis_py.blocking.transactions import Discarded, WatchedKeys, execute
from trivet_client.redis_py.cancellation import Cancellation
from trivet_client.redis_py.plans import Words
from trivet_client.redis_py.prefixes import FLUSHES, OVER_ALL_KEYS
from trivet_client.redis_py.settings import Settings
from trivet_client.sync.dispatcher import Dispatcher
from trivet_wire.reply_reader import Reply

# These commands change arguments of the connection. If one has fewer words, they are for the last arguments.
_CHANGES: Final = {b"SELECT": ("db",), b"CLIENT SETNAME": ("client_name",), b"AUTH": ("username", "password")}
_TRANSACTION_ENDS: Final = frozenset({b"EXEC", b"DISCARD"})
# These commands cannot join a batch.
_ALONE: Final = frozenset({b"MULTI", b"WATCH", b"UNWATCH", b"QUIT", b"SCAN", *_TRANSACTION_ENDS, *KINDS, *_CHANGES})
_ALONE_WITH_PREFIX: Final = _ALONE | OVER_ALL_KEYS


class Conversation:
    """`replies` has those that redis-py has not read yet. `shared` is the result of shared_dispatcher()."""

    def __init__(self, settings: Settings, shared: Dispatcher) -> None:
        self.replies: deque[Reply] = deque()
        self.is_closed = False
        self.subscriptions: Subscriptions | None = None
        self._cancellation = Cancellation()
        self._runner = Runner(settings, shared, self._cancellation)
        self._alone = _ALONE if settings.prefix is None else _ALONE_WITH_PREFIX
        self._queued: list[Words] | None = None
        self._watched: WatchedKeys | None = None

    def close(self) -> None:
        """Any thread or task may call this. A command that is under way then raises an error."""
        self.is_closed = True
        self._cancellation.cancel()
        self._unwatch()
        if self.subscriptions is not None:
            self.subscriptions.close()

    def abandon_replies(self) -> None:
        """Close, as redis-py does if it cannot read a reply. But keep a watch, or the next EXEC would run unguarded."""
        self.replies.clear()
        if self._watched is None:
            self.close()

    def send(self, commands: Sequence[Words], iteration: KeyIteration | None = None) -> None:
        """Run the commands, and keep their replies for the reader. Raises ClientError, and then keeps no reply."""
        try:
            for reply in self._answer(commands, iteration):
                if type(reply) is Confirmations:
                    self.replies += reply
                else:
                    self.replies.append(reply)
        except BaseException:
            self._queued = None
            raise
        finally:
            if self.subscriptions is not None:
                self.subscriptions.resume()

    def wait(self, timeout_s: float) -> bool:
        """Return whether there is a reply or a message within the time."""
        if self.replies or (timeout_s == 0 and self.subscriptions is None):
            return bool(self.replies)
        return self._subscribed(()).wait(timeout_s)

    def _answer(self, commands: Sequence[Words], iteration: KeyIteration | None) -> list[Reply]:
        """Return one reply for each command."""
        replies: list[Reply] = []
        batch: list[Words] = []
        has_run = False
        try:
            for words in commands:
                name = full_name(words)
                if self._queued is not None and name not in _TRANSACTION_ENDS:
                    self._queued.append(words)
                    replies.append(b"QUEUED")
                elif name in self._alone or (name == b"PING" and self.subscriptions is not None):
                    if batch:
                        replies += self._run(batch)
                        batch, has_run = [], True
                    try:
                        replies.append(self._run_alone(name, words, replies, iteration))
                    except ServerError as error:
                        replies.append(error)
                    has_run |= name == b"EXEC" or name in FLUSHES
                else:
                    batch.append(words)
            if batch:
                replies += self._run(batch)
        except ClusterUnavailable as error:
            if has_run:
                raise ConnectionLost(f"some commands have run, but {error}") from None
            raise
        return replies

    def _run(self, batch: list[Words]) -> list[Reply]:
        runner = self._runner
        return runner.run(batch, runner.dispatcher if self._watched is None else runner.on_primaries)

    def _run_alone(self, name: bytes, words: Words, earlier: list[Reply], iteration: KeyIteration | None) -> Reply:
        """Return the reply, or raise it if it is an error. `earlier` has the replies to the commands before it."""
        if self.is_closed:
            raise ClusterUnavailable("the connection was closed")
        arguments = words[len(name.split()) :]
        if name in _TRANSACTION_ENDS:
            return self._end_transaction(name, earlier)
        if name in KINDS:
            topics = topics_of(name, arguments)
            return self._subscribed(topics).change(name, topics)
        if name == b"PING":
            return [b"pong", b"".join(arguments)]
        if name == b"SCAN":
            return self._runner.scan(words, iteration)
        if name in OVER_ALL_KEYS:
            return self._runner.over_all_keys(words)
        if name == b"MULTI":
            self._queued = []
        elif name == b"WATCH":
            self._watch(arguments)
        elif name == b"UNWATCH":
            self._unwatch()
        elif name == b"QUIT":
            self.close()
        else:
            self._change(_CHANGES[name], arguments)
        return b"OK"

    def _end_transaction(self, name: bytes, earlier: list[Reply]) -> Reply:
        commands, self._queued = self._queued, None
        if commands is None:
            raise ServerError(f"ERR {name.decode()} without MULTI")
        try:
            outcome = execute(self._runner, commands, self._watched) if name == b"EXEC" else b"OK"
        finally:
            self._unwatch()
        if not isinstance(outcome, Discarded):
            return outcome
        # A server refuses a command in place of queuing it. If redis-py has read its QUEUED already, that is too late.
        for place, refusal in zip(reversed(range(len(earlier))), reversed(outcome.refusals), strict=False):
            earlier[place] = refusal or b"QUEUED"
        return outcome.error

    def _watch(self, keys: Words) -> None:
        if (prefix := self._runner.settings.prefix) is not None:
            keys = prefix.added(keys)
        if self._watched is not None:
            self._watched.add(keys)
            return
        watched = self._watched = WatchedKeys(self._runner, keys)
        try:
            watched.begin()
            if self.is_closed:
                raise ClusterUnavailable("the connection was closed")
        except BaseException:
            self._watched = None
            watched.release()
            raise

    def _unwatch(self) -> None:
        watched, self._watched = self._watched, None
        if watched is not None:
            watched.release()

    def _change(self, names: Sequence[str], values: Words) -> None:
        """Continue with the dispatcher for the changed arguments, if the server accepts them."""
        if not 0 < len(values) <= len(names) or self._watched is not None:
            raise ServerError("ERR wrong number of arguments, or keys are watched")
        try:
            changes = dict.fromkeys(names) | dict(zip(names[-len(values) :], values, strict=True))
            settings = self._runner.settings.changed(changes)
        except ValueError as error:
            raise ServerError(f"ERR {error}") from None
        runner = Runner(settings, shared_dispatcher(settings), self._cancellation)
        handshake(runner.dispatcher)
        self._runner = runner

    def _subscribed(self, first_topics: Sequence[Topic]) -> Subscriptions:
        if self.subscriptions is None:
            runner = self._runner
            self.subscriptions = Subscriptions(runner.dispatcher, self.replies, first_topics, runner.settings.prefix)
            if self.is_closed:
                self.subscriptions.close()
        return self.subscriptions
