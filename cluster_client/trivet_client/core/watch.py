"""The batches of a transaction with WATCH.

A watch lives on one link. If that link breaks or refuses a command, a `Continuation` watches the keys on a new link,
and asks the primary whether they have changed since the bookmark (see `bookmarks`). The commands wait for that answer,
because EXEC must not run if the primary cannot tell. Then, and without a bookmark, they fail with WatchError.
"""

from collections.abc import Sequence
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core import order
from trivet_client.core.batch import Batch
from trivet_client.core.bookmarks import ask_for_watch
from trivet_client.core.cached_batch import CachedBatch
from trivet_client.core.calls import RETRY_CODES, Call, Decision, TransactionCall
from trivet_client.core.link import Bookmarks, Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.errors import ClusterUnavailable, CrossSlotError, WatchError
from trivet_client.options import Options
from trivet_wire.addresses import Address
from trivet_wire.bookmarks import WATCH
from trivet_wire.reply_reader import ErrorReply, Reply

_UNWATCH: Final = pack_command(("UNWATCH",))


class WatchUnavailable(WatchError, ClusterUnavailable):
    """A transaction has not run, because no primary has continued its watch within `retry_timeout_s`."""


class WatchBatch(Batch):
    """Runs WATCH on a borrowed link. If that succeeds, the caller holds the link until release()."""

    _may_share = False
    held: Link | None = None
    # EXEC ends the watch.
    has_executed = False
    _continuation: "Continuation | None" = None
    # Why no primary has continued the watch.
    failure: Exception | None = None

    def can_continue(self) -> bool:
        bookmarks = None if self.held is None else self.held.bookmarks
        is_marked = bookmarks is not None and bool(bookmarks.text) and self._is_continuable()
        return is_marked and self.failure is None and not self.has_executed

    def continue_elsewhere(self) -> None:
        """Begin to replace the closed link, unless that is under way."""
        if not self.machine.has(self._continuation):
            self._continuation = Continuation(self, self._options)
            self._continuation.start(self.machine)

    def release(self) -> None:
        if self._continuation is not None and not self._continuation.is_done:
            self._continuation.cancel()
        link, self.held = self.held, None
        if link is None or link.is_closed:
            return
        nodes = self.machine.nodes
        if not self.has_executed and link.is_idle:
            link.submit(
                Exchange(_UNWATCH, 1, lambda it: nodes.give_back(link) if it.replies == [b"OK"] else link.close())
            )
        else:
            nodes.give_back(link)

    def _send(self, address: Address | None, calls: Sequence[Call], block_s: float) -> None:
        if address is None:
            super()._send(address, calls, block_s)
        else:
            self._submit(self._borrow(address), calls, block_s)

    def _submit(self, link: Link, calls: Sequence[Call], block_s: float, kind: type[Exchange] = Exchange) -> None:
        if self._is_continuable() and (bookmarks := ask_for_watch(self.machine, link, self._options)) is not None:
            bookmarks.text = b""
        super()._submit(link, calls, block_s, kind)

    def _part_ended(self, exchange: Exchange) -> None:
        link, _ = self._parts[exchange]
        if exchange.replies == [b"OK"] and self.machine.knows_replicas and self._is_continuable():
            refusal = _refusal_of_watch(link.bookmarks)
            if refusal is not None:
                exchange.replies[0], link.is_retired = refusal, True
        super()._part_ended(exchange)

    def _is_continuable(self) -> bool:
        """While a slot moves, the stream of neither node has all changes of its keys."""
        return (
            self._options.retry_lost == "auto" and bool(self._options.retry_timeout_s) and not self.calls[0].asking_at
        )

    def _give_back(self) -> None:
        if self.calls[0].outcome == b"OK" and self._borrowed:
            (self.held,), self._borrowed = self._borrowed, ()
        super()._give_back()


class _WatchAgain(Call):
    """WATCH, and the question what has happened since the bookmark. The reply is the new bookmark."""

    reply_count = 2
    primary_only = True

    def __init__(self, watch: Call, former: Bookmarks) -> None:
        super().__init__(watch.words, watch.slot, watch.info)
        self.request += pack_command(("RECEIPTS", "SINCE", WATCH, former.text))
        self._former = former

    def reply_from(self, replies: list[Reply]) -> Reply:
        watched, bookmark = replies
        if isinstance(watched, ErrorReply):
            return ErrorReply("NOHISTORY the slot is moving") if watched.code == "ASK" else watched
        assert self.link is not None and self.link.bookmarks is not None
        return self.link.bookmarks.obstacle(self._former) or bookmark


class Continuation(WatchBatch):
    """Gives `watch` a new link, or its `failure`. No caller waits for this job: the watch's batches do."""

    def __init__(self, watch: WatchBatch, options: Options) -> None:
        assert watch.held is not None and watch.held.bookmarks is not None
        super().__init__([_WatchAgain(watch.calls[0], watch.held.bookmarks)], options)
        self._watch = watch

    def finish(self) -> None:
        if isinstance(self.calls[0].outcome, Exception):
            self._watch.failure = self.calls[0].outcome
        super().finish()
        for job in list(self.machine.parked):
            if isinstance(job, WatchedBatch):
                job.hurry(self._watch)

    def _give_back(self) -> None:
        """A link whose question has failed may watch the keys, so nobody else can use it."""
        borrowed, self._borrowed = self._borrowed, ()
        for link in borrowed:
            if isinstance(self.calls[0].outcome, bytes) and link.bookmarks is not None and not self._watch.has_executed:
                link.bookmarks.text = self.calls[0].outcome
                self._watch.held = link
            else:
                link.close()


class WatchedBatch(CachedBatch):
    """Runs calls on the link of a watch. They get another attempt only if the watch continues."""

    _may_share = False
    _has_waited = False

    def __init__(self, calls: Sequence[Call], options: Options, watch: WatchBatch) -> None:
        super().__init__(calls, options)
        self._watch = watch
        if watch.held is None or watch.has_executed:
            raise RuntimeError("the keys are watched only inside the block of watch(), and until execute()")
        slot = watch.calls[0].slot
        if watch.machine.clustered and any(call.slot != slot and call.keys for call in calls):
            raise CrossSlotError("CROSSSLOT the keys of a transaction must be in the slot of the watched keys")

    def start(self, machine: Machine) -> None:
        for call in self.calls:
            call.asking_at = self._watch.calls[0].asking_at
            if call.script is not None:
                call.send_source()
        super().start(machine)

    def hurry(self, watch: WatchBatch) -> None:
        """End the pause before the next round, if the calls wait for this watch."""
        if watch is self._watch and self._is_waiting and not self.machine.is_closed:
            self.resume()

    def finish(self) -> None:
        for call in self.calls:
            if self._has_waited and type(call.outcome) is ClusterUnavailable:
                call.outcome = WatchUnavailable(str(call.outcome))
        first = self.calls[0]
        if isinstance(first, TransactionCall):
            self._watch.has_executed = True
            if isinstance(first.outcome, Exception) and self._watch.held is not None:
                # EXEC may not have reached the server, so the link may still watch.
                self._watch.held.is_retired = True
        super().finish()

    def _send_round(self) -> None:
        if self._earlier and self._waits_for_earlier():
            return
        link = self._watch.held
        if self.machine.shards.troubled and link is not None and not link.is_closed and self._held(self._open):
            self._wait()
            return
        self.rounds += 1
        if link is None or link.is_closed:
            self._refuse(self._open, self._open[0].last_cause or "the connection is closed")
        else:
            self._submit(link, self._open, sum(call.block_s for call in self._open))
        if not self._parts:
            self._end_round()

    def _plan_round(self) -> None:
        watch, link = self._watch, self._open[0].link
        if link is not None:
            link.close()
        if not watch.can_continue() or any(call.may_have_written or call.asking_at for call in self._open):
            self._end_calls()
            return
        self._has_waited = True
        if watch.held is not None and watch.held.is_closed:
            watch.continue_elsewhere()
        super()._plan_round()

    def _end_calls(self) -> None:
        failure = self._watch.failure
        kind = WatchUnavailable if isinstance(failure, ClusterUnavailable) else WatchError
        # After a WatchError, the caller would run an endless transaction again.
        for call in self._without_endless(self._open, None):
            if call.may_have_written:
                order.give_up(call, "was lost")
            else:
                cause = call.last_cause if failure is None else f"{call.last_cause}, then {failure}"
                call.decision, call.outcome = Decision.RETURN, kind(f"the keys are no longer watched: {cause}")
        self.finish()


def _refusal_of_watch(bookmarks: Bookmarks | None) -> ErrorReply | None:
    """A former primary accepts WATCH, but sends no bookmark and would refuse EXEC. Return the reason to ask again."""
    if bookmarks is None or bookmarks.text:
        return None
    if bookmarks.refusal is None:
        return ErrorReply("READONLY the node has become a replica")
    return bookmarks.refusal if bookmarks.refusal.code in RETRY_CODES else None
