# Generated from trivet_client/redis_py/transactions.py by generate.py. Do not edit.
"""WATCH and EXEC of one connection. A transaction runs as one part for each slot, usually as only one."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from trivet_client.core.calls import Call, TransactionCall
from trivet_client.core.watch import Watch
from trivet_client.errors import ServerError, WatchError
from trivet_client.redis_py.blocking.runner import Runner
from trivet_client.redis_py.cancellation import end_batch
from trivet_client.redis_py.plans import CROSS_SLOT_REMEDY, Plan, Words
from trivet_client.redis_py.replies import check_outcomes
from trivet_wire.reply_reader import ErrorReply, Reply

_CROSS_SLOT: Final = f"CROSSSLOT The keys of a transaction must share a slot: {CROSS_SLOT_REMEDY}"
_ABORTED: Final = "EXECABORT Transaction discarded because of previous errors."


class Discarded(NamedTuple):
    """No part has run. `refusals` has for each command why it was not queued, or None."""

    error: Reply
    refusals: list[Reply]


class WatchedKeys:
    """The keys of WATCH, from begin() until release()."""

    def __init__(self, runner: Runner, keys: Words) -> None:
        primaries = runner.on_primaries
        self.watch = Watch(primaries.calls.watch_call(keys), primaries.options)
        # Its calls use the link that watches.
        self.dispatcher = primaries.with_options(primaries.options)
        self.dispatcher.watch = self.watch
        self._shell = primaries.runtime.shell()

    def begin(self) -> None:
        self._shell.run(self.watch.batch)
        self.watch.call.reply()

    def add(self, keys: Words) -> None:
        call = self.dispatcher.calls.watch_call(keys)
        call.borrows = False
        self.dispatcher.run([call])
        # EXEC tells of a watch that is lost.
        if not isinstance(call.outcome, WatchError):
            call.reply()
        self.watch.call.words += tuple(keys)

    def release(self) -> None:
        self._shell.apply_soon(self._release)

    def _release(self) -> None:
        end_batch(self._shell, self.watch.batch)
        self.watch.release()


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
            call.link = self.link


def execute(runner: Runner, commands: list[Words], watched: WatchedKeys | None) -> list[Reply] | Discarded | None:
    """Return the replies of the commands, or None if a watched key has changed. Raises ClientError."""
    dispatcher = runner.dispatcher
    if dispatcher.clustered and any(words[0].upper() == b"SCAN" for words in commands):
        raise ServerError("CROSSSLOT SCAN cannot be part of a transaction in a cluster")
    plans = runner.plan(commands, dispatcher, in_transaction=True)
    if not all(plan.calls for plan in plans):
        return Discarded(ErrorReply(_ABORTED), [plan.refusal() for plan in plans])
    parts = _parts(plans, dispatcher.clustered, watched.watch.call if watched else None)
    if len(parts) > 1 and not runner.settings.splits_transactions:
        raise ServerError(_CROSS_SLOT)
    if watched is None:
        dispatcher.run(parts)
    else:
        # If a watched key has changed, no other slot may be written either.
        first, *others = parts
        watched.dispatcher.run([first])
        if first.outcome is None or isinstance(first.outcome, WatchError):
            return None
        if not isinstance(first.outcome, list):
            parts = [first]
        elif others:
            dispatcher.run(others)
    check_outcomes(parts)
    if not any(isinstance(part.outcome, list) for part in parts):
        return Discarded(parts[0].outcome or ErrorReply(_ABORTED), [plan.refusal() for plan in plans])
    for part in parts:
        part.share_outcome()
    return runner.replies(commands, plans)


def _parts(plans: Sequence[Plan], clustered: bool, watch: Call | None) -> list[Part]:
    """Return a transaction for each slot. The first has the watched slot, and the commands without keys."""
    calls = [(call.slot if call.keys or call.is_broadcast else None, call) for plan in plans for call in plan.calls]
    first = watch.slot if watch else next((slot for slot, _ in calls if slot is not None), None)
    groups: dict[int | None, list[Call]] = {first: []}
    for slot, call in calls:
        groups.setdefault(slot if clustered and slot is not None else first, []).append(call)
    return [Part(group, slot) for slot, group in groups.items()]
