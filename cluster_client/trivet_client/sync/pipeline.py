# Generated from trivet_client/pipeline.py by generate.py. Do not edit.
"""Pipelines: queue commands, send them to all nodes at the same time, and return the replies in order.

The commands on one key take effect in the order of the pipeline (`core/order.py`), and a push or a message waits for
the writes before it (`core/stages.py`). Other clients' commands can run in between, unless it is a transaction.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Self, TypeVar

from trivet_client.arguments import Argument, encode_argument
from trivet_client.commands.base import Key, V, unchanged
from trivet_client.commands.queued import QueuedCommands
from trivet_client.commands.times import Duration, to_milliseconds
from trivet_client.core.calls import Call, TransactionCall, WaitCall
from trivet_client.errors import WatchError, server_error
from trivet_client.porting import advise, as_in_redis_py
from trivet_client.promise import Promise
from trivet_client.replies import outcome_as_text
from trivet_client.sync.dispatcher import Dispatcher
from trivet_client.sync.scan_marks import with_mark, without_mark
from trivet_client.sync.scripts import Script
from trivet_wire.reply_reader import ErrorReply, Reply

__all__ = ["Pipeline", "Promise"]

T = TypeVar("T")


class Pipeline(QueuedCommands[V]):
    """A queue of commands. Methods add a command; execute() sends all and returns the replies.

    A client's pipeline() returns one. Without execute(), the end of the `with` block discards the commands.
    """

    def __init__(self, dispatcher: Dispatcher, decode: Callable[[Reply], Reply], transaction: bool = False) -> None:
        self._dispatcher = dispatcher
        self._make_call = dispatcher.calls.call
        self._decode = decode
        self._is_transaction = transaction
        self._promises: list[Promise[Any]] = []
        # The commands whose keys the client must first ask a server for.
        self._undescribed: list[Promise[Any]] = []
        self._wait: Promise[Any] | None = None
        # The steps of scans, each with its caller's cursor.
        self._scans: list[tuple[Call, Argument]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self.reset()

    def __len__(self) -> int:
        """Return how many commands are queued."""
        return len(self._promises) + (self._wait is not None)

    def reset(self) -> None:
        """Discard the queued commands."""
        self._promises, self._undescribed, self._wait, self._scans = [], [], None, []

    def command(self, *arguments: Argument) -> Promise[Any]:
        """Queue any command. Its reply is not converted. Raises CrossSlotError."""
        return self._queue_any(unchanged, *arguments)

    def execute_command(self, name: Argument, *arguments: Argument) -> Promise[Any]:
        """Like command(), but as in redis-py: `name` can have two words, and replies such as OK are converted."""
        words, convert = as_in_redis_py(name)
        return self._queue_any(convert, *words, *arguments)

    def _queue_any(self, convert: Callable[[Reply], Any], *arguments: Argument) -> Promise[Any]:
        promise = self._run(convert, *arguments)
        if not self._dispatcher.calls.table.describes(encode_argument(arguments[0])):
            self._undescribed.append(promise)
        return promise

    def run_script(self, script: Script, keys: Sequence[Key] = (), args: Sequence[Argument] = ()) -> Promise[Any]:
        """Queue a script of register_script(). A pipeline always sends its source."""
        promise = Promise(script.make_call(keys, args), self._decode)
        self._promises.append(promise)
        return promise

    def wait(self, num_replicas: int, timeout: Duration) -> Promise[int]:
        """WAIT after all other commands, on their connection: return how many replicas have their writes.

        It waits for `num_replicas`, for up to `timeout` milliseconds (0: for ever). All keys must share a slot.
        """
        return self._end_with_wait(None, num_replicas, timeout)

    def waitaof(self, num_local: int, num_replicas: int, timeout: Duration) -> Promise[tuple[int, int]]:
        """WAITAOF: like wait(), but until the writes are on disk, also on the primary if `num_local` is 1.

        Return how many primaries (0 or 1) and how many replicas have synced them. Redis has it since 7.2.
        """
        return self._end_with_wait(num_local, num_replicas, timeout)

    def _end_with_wait(self, num_local: int | None, num_replicas: int, timeout: Duration) -> Promise[Any]:
        timeout_ms = to_milliseconds(timeout)
        if self._wait is not None or timeout_ms < 0:
            raise ValueError("a pipeline can have one WAIT or WAITAOF, with a timeout that is not negative")
        self._wait = Promise(WaitCall(num_replicas, timeout_ms, num_local), int if num_local is None else tuple)
        return self._wait

    def execute(self, raise_on_error: bool = True) -> list[Any]:
        """Send all queued commands, empty the queue, and return the replies in order.

        With `raise_on_error`, raise the first error after all replies have arrived. Without, errors are among the
        replies. The error of a whole transaction, such as WatchError, is always raised.
        """
        promises, undescribed, wait, scans = self._promises, self._undescribed, self._wait, self._scans
        self.reset()
        for promise in undescribed:
            self._dispatcher.learn(promise.call.arguments[0])
            promise.call = self._make_call(promise.call.words)
        calls = self._calls_to_send([promise.call for promise in promises], wait)
        if not calls:
            return []
        self._dispatcher.run(calls)
        failure = _unpack(calls[0]) if isinstance(calls[0], TransactionCall) else None
        for step, cursor in scans:
            carrier = calls[0] if self._is_transaction else step
            step.outcome = with_mark(self._dispatcher, cursor, step.outcome, carrier)
        if wait is not None:
            promises.append(wait)
        results = [promise.set_outcome(promise.call.outcome) for promise in promises]
        if failure is not None:
            raise failure
        if raise_on_error:
            for result in results:
                if isinstance(result, Exception):
                    raise result
        return results

    def _calls_to_send(self, calls: Sequence[Call], wait: Promise[int] | None) -> Sequence[Call]:
        if not self._is_transaction and wait is None:
            return calls
        slot = self._dispatcher.calls.slot_of([key for call in calls for key in call.keys or ()])
        if self._is_transaction:
            calls = [TransactionCall(calls, slot)]
        if wait is not None:
            calls = [*calls, wait.call]
            for call in calls:
                call.slot, call.primary_only = slot or 0, True
        return calls

    def _run(self, convert: Callable[[Reply], T], *arguments: Argument) -> Promise[T]:
        call = self._make_call(arguments)
        if self._decode is not unchanged and not call.is_binary:
            call.wants_text, convert = True, partial(_decode_and_convert, convert)
        promise = Promise(call, convert)
        self._promises.append(promise)
        return promise

    def _run_scan(
        self, convert: Callable[[Reply], T], command: tuple[Argument, ...], cursor: Argument, *options: Argument
    ) -> Promise[T]:
        promise = self._run(convert, *command, without_mark(cursor), *options)
        # with_mark() works on bytes.
        promise.call.wants_text = False
        self._scans.append((promise.call, cursor))
        return promise


advise(Pipeline, ("watch", "unwatch"), "use client.watch(key) or client.transaction(function, key)")
advise(Pipeline, ("multi",), "use client.pipeline(transaction=True)")
advise(
    Promise,
    [name for name in vars(Pipeline).keys() | dir(QueuedCommands) if not name.startswith("_")],
    "the calls of a pipeline cannot be chained, so use one statement for each",
)


def _decode_and_convert(convert: Callable[[Reply], T], reply: Reply) -> T:
    return convert(outcome_as_text(reply))


def _unpack(transaction: TransactionCall) -> Exception | None:
    """Give each command of the transaction its outcome. Return the error of the whole transaction, or None."""
    outcome: Any = WatchError("a watched key has changed") if transaction.outcome is None else transaction.outcome
    failure = outcome if isinstance(outcome, Exception) else None
    for index, call in enumerate(transaction.calls):
        reply = failure or outcome[index]
        call.outcome = server_error(reply) if isinstance(reply, ErrorReply) else reply
    return failure
