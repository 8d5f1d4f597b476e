"""Transactions with WATCH: read keys, then change them only if nobody else has changed them meanwhile."""

import weakref
from collections.abc import Awaitable, Callable, Generator, Sequence
from typing import Any, Self, TypeVar, cast

from attrs import evolve

from trivet_client.arguments import Argument
from trivet_client.clock import monotonic
from trivet_client.commands.base import Key, Result, V
from trivet_client.core.router import backoff_s
from trivet_client.core.watch import Watch
from trivet_client.dispatcher import Dispatcher
from trivet_client.errors import WatchError
from trivet_client.pipeline import Pipeline
from trivet_client.porting import advise, as_in_redis_py
from trivet_client.runner import Runner
from trivet_client.runtime import checked_callback, sleep
from trivet_wire.reply_reader import Reply

T = TypeVar("T")


class Transaction(Runner[V]):
    """Watches keys during an `async with` block. A client's watch() returns one.

    Its commands run at once. Those of multi() are queued, and run atomically at their execute(), or else at the end of
    the block. Both raise WatchError if the transaction has not run and can start again. The watch continues
    after a broken connection or a failover, if the primary can tell whether the keys have changed meanwhile.

    After multi(), the transaction's own writes are queued too. If the caller ignores the result of multi(), as code
    for redis-py does, so are its reads. A queued command returns the transaction, and execute() returns the replies.
    """

    def __init__(self, dispatcher: Dispatcher, decode: Callable[[Reply], Reply], keys: Sequence[Key]) -> None:
        if not keys:
            raise ValueError("at least one key is needed; without WATCH, use pipeline(transaction=True)")
        self._decode = decode
        self._watch = Watch(dispatcher.calls.watch_call(keys), dispatcher.options)
        self._dispatcher = dispatcher.with_options(
            evolve(dispatcher.options, near_cache=None, read_from_replicas=False)
        )
        self._dispatcher.watch = self._watch
        self._queue: Pipeline[V] = Pipeline(self._dispatcher, decode, transaction=True)
        # The latest result of multi().
        self._handle: weakref.ref[Pipeline[V]] | None = None
        self._is_in_style_of_redis_py = False
        self._replies: list[Any] | None = None

    async def __aenter__(self) -> Self:
        if self._watch.batch.is_done:
            raise RuntimeError("this transaction has been used: call watch() again")
        self._shell = self._dispatcher.runtime.shell()
        try:
            await self._shell.run(self._watch.batch)
            self._watch.call.reply()
        except BaseException:
            self._shell.apply_soon(self._watch.release)
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *exception: object) -> None:
        try:
            if kind is None and len(self._queue):
                self._replies = await self._queue.execute()
        finally:
            self._shell.apply_soon(self._watch.release)

    def __await__(self) -> Generator[Any, Any, Self]:
        """In redis-py's async client, the caller may await a queued command or not."""
        yield from ()
        return self

    def multi(self) -> Pipeline[V]:
        """Return the queue of the commands between MULTI and EXEC."""
        # A second object with the same state shows whether the caller keeps it.
        handle: Pipeline[V] = object.__new__(Pipeline)
        handle.__dict__ = self._queue.__dict__
        self._handle = weakref.ref(handle)
        return handle

    def execute(self, *arguments: Argument, raise_on_error: bool = True) -> Result[Any]:
        """Run or queue any command. Without arguments, run the queued commands and return their replies."""
        if not arguments:
            return self._queue.execute(raise_on_error)
        if not self._is_queued(arguments):
            return super().execute(*arguments)
        self._queue.command(*arguments)
        return cast(Result[Any], self)

    def execute_command(self, name: Argument, *arguments: Argument) -> Result[Any]:
        if not self._is_queued((*as_in_redis_py(name)[0], *arguments)):
            return super().execute_command(name, *arguments)
        self._queue.execute_command(name, *arguments)
        return cast(Result[Any], self)

    def _run(self, convert: Callable[[Reply], T], *arguments: Argument) -> Result[T]:
        if not self._is_queued(arguments):
            return super()._run(convert, *arguments)
        self._queue._run(convert, *arguments)
        return cast(Result[T], self)

    def _run_scan(
        self, convert: Callable[[Reply], T], command: tuple[Argument, ...], cursor: Argument, *options: Argument
    ) -> Result[T]:
        if not self._is_queued((*command, cursor)):
            return super()._run_scan(convert, command, cursor, *options)
        self._queue._run_scan(convert, command, cursor, *options)
        return cast(Result[T], self)

    def _is_queued(self, arguments: tuple[Argument, ...]) -> bool:
        if self._handle is None:
            return False
        if self._handle() is None and not len(self._queue):
            self._is_in_style_of_redis_py = True
        return self._is_in_style_of_redis_py or not self._dispatcher.calls.call(arguments).info.reads_only


advise(Transaction, ("watch", "unwatch", "reset"), "name all keys in client.watch(...); the end of its block unwatches")


async def retry_transaction(
    dispatcher: Dispatcher, watch: Callable[[], Transaction[V]], body: Callable[[Transaction[V]], Awaitable[T]]
) -> tuple[T, list[Any] | None]:
    """Run `body` in new transactions until one succeeds. Raises WatchError after `retry_timeout_s`.

    Return the result of `body`, and the replies of EXEC if `body` is written as for redis-py.
    """
    deadline = monotonic() + dispatcher.options.retry_timeout_s
    attempts, body = 0, checked_callback("body", body)
    while True:
        try:
            async with watch() as transaction:
                result = await body(transaction)
            return result, transaction._replies if transaction._is_in_style_of_redis_py else None
        except WatchError:
            pause_s = backoff_s(attempts, dispatcher.rng)
            if monotonic() + pause_s >= deadline:
                raise
        attempts += 1
        await sleep(pause_s)
