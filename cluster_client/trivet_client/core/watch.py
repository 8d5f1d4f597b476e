"""The policies of a transaction with WATCH.

A watch lives on one link. If that link breaks or refuses a command, a `Continuation` watches the keys on a new link,
and asks the primary whether they have changed since the bookmark (see `bookmarks`). The commands wait for that answer,
because EXEC must not run if the primary cannot tell. Then, and without a bookmark, they fail with WatchError.
"""

from collections.abc import Sequence
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core import order
from trivet_client.core.batch import Batch, Policy
from trivet_client.core.bookmarks import can_continue_watch
from trivet_client.core.calls import RETRY_CODES, Call, Decision, TransactionCall
from trivet_client.core.flight import handle_error, without_endless
from trivet_client.core.link import Bookmarks, Exchange, Link
from trivet_client.errors import ClusterUnavailable, CrossSlotError, WatchError
from trivet_client.options import Options
from trivet_wire.bookmarks import WATCH
from trivet_wire.reply_reader import ErrorReply, Reply

_UNWATCH: Final = pack_command(("UNWATCH",))


class WatchUnavailable(WatchError, ClusterUnavailable):
    """A transaction has not run, because no primary has continued its watch within `retry_timeout_s`."""


class Watch(Policy):
    """`batch` runs WATCH on a borrowed link. If that succeeds, the watch holds the link until release()."""

    held: Link | None = None
    # EXEC ends the watch.
    has_executed = False
    # Why no primary has continued the watch.
    failure: Exception | None = None
    _continuation: Batch | None = None

    def __init__(self, call: Call, options: Options) -> None:
        self.call = call
        self.batch = Batch([call], options, [self])
        # The running batches of the transaction.
        self.users: dict[Batch, None] = {}

    def after_replies(self, batch: Batch) -> None:
        call, flight = self.call, batch.flight
        if call.outcome != b"OK" or not flight.borrowed:
            return
        (link,) = flight.borrowed
        is_checked = batch.machine.knows_replicas and can_continue_watch(call, batch.options)
        if is_checked and (refusal := _refusal_of_watch(link.bookmarks)) is not None:
            call.outcome, flight.needs_decisions = None, True
            batch.machine.nodes.at(link.address).retired.add(link)
            handle_error(flight, link, call, refusal)
        else:
            self.held, flight.borrowed = link, ()

    def continue_elsewhere(self) -> bool:
        """Begin to replace a closed link, unless that is under way. Return False if the watch cannot continue."""
        machine, options = self.batch.machine, self.batch.options
        if self.held is None or self.failure is not None or self.has_executed:
            return False
        bookmarks = self.held.bookmarks
        if bookmarks is None or not bookmarks.text or not can_continue_watch(self.call, options):
            return False
        if self.held.is_closed and not machine.has(self._continuation):
            self._continuation = Batch([_WatchAgain(self.call, bookmarks)], options, [Continuation(self)])
            self._continuation.start(machine)
        return True

    def release(self) -> None:
        if self._continuation is not None and not self._continuation.is_done:
            self._continuation.cancel()
        link, self.held = self.held, None
        if link is None or link.is_closed:
            return
        nodes = self.batch.machine.nodes
        if not self.has_executed and link.is_idle:
            link.submit(
                Exchange(_UNWATCH, 1, lambda it: nodes.give_back(link) if it.replies == [b"OK"] else link.close())
            )
        else:
            nodes.give_back(link)


class _WatchAgain(Call):
    """WATCH, and the question what has happened since the bookmark. The reply is the new bookmark."""

    reply_count = 2
    primary_only = borrows = True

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


class Continuation(Policy):
    """Gives `watch` a new link, or its `failure`. No caller waits for its batch: the watch's users do."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch

    def after_replies(self, batch: Batch) -> None:
        """A link whose question has failed may watch the keys, so nobody else can use it."""
        bookmark, borrowed, batch.flight.borrowed = batch.calls[0].outcome, batch.flight.borrowed, ()
        for link in borrowed:
            if isinstance(bookmark, bytes) and link.bookmarks is not None and not self._watch.has_executed:
                link.bookmarks.text, self._watch.held = bookmark, link
            else:
                link.close()

    def before_finish(self, batch: Batch) -> None:
        if isinstance(batch.calls[0].outcome, Exception):
            self._watch.failure = batch.calls[0].outcome
        for user in list(self._watch.users):
            if user in batch.machine.parked and not batch.machine.is_closed:
                user.resume()


class Watched(Policy):
    """Runs calls on the link of a watch. They get another attempt only if the watch continues."""

    _has_waited = False

    def __init__(self, watch: Watch, calls: Sequence[Call]) -> None:
        self._watch = watch
        if watch.held is None or watch.has_executed:
            raise RuntimeError("the keys are watched only inside the block of watch(), and until execute()")
        if watch.batch.machine.clustered and any(call.slot != watch.call.slot and call.keys for call in calls):
            raise CrossSlotError("CROSSSLOT the keys of a transaction must be in the slot of the watched keys")

    def admit(self, batch: Batch) -> None:
        batch.pin, self._watch.users[batch] = self._watch, None
        for call in batch.calls:
            call.asking_at = self._watch.call.asking_at
            if call.script is not None:
                call.send_source()

    def before_retry(self, batch: Batch) -> None:
        if (link := batch.open[0].link) is not None:
            link.close()
        is_repeatable = not any(call.may_have_written or call.asking_at for call in batch.open)
        if is_repeatable and self._watch.continue_elsewhere():
            self._has_waited = True
            return
        failure = self._watch.failure
        kind = WatchUnavailable if isinstance(failure, ClusterUnavailable) else WatchError
        # After a WatchError, the caller would run an endless transaction again.
        for call in without_endless(batch.open, None):
            if call.may_have_written:
                order.give_up(call, "was lost")
            else:
                cause = call.last_cause if failure is None else f"{call.last_cause}, then {failure}"
                call.decision, call.outcome = Decision.RETURN, kind(f"the keys are no longer watched: {cause}")

    def before_finish(self, batch: Batch) -> None:
        watch, first = self._watch, batch.calls[0]
        watch.users.pop(batch, None)
        for call in batch.calls:
            if self._has_waited and type(call.outcome) is ClusterUnavailable:
                call.outcome = WatchUnavailable(str(call.outcome))
        if isinstance(first, TransactionCall):
            watch.has_executed = True
            if isinstance(first.outcome, Exception) and watch.held is not None and not watch.held.is_closed:
                # EXEC may not have reached the server, so the link may still watch.
                batch.machine.nodes.at(watch.held.address).retired.add(watch.held)


def _refusal_of_watch(bookmarks: Bookmarks | None) -> ErrorReply | None:
    """A former primary accepts WATCH, but sends no bookmark and would refuse EXEC. Return the reason to ask again."""
    if bookmarks is None or bookmarks.text:
        return None
    if bookmarks.refusal is None:
        return ErrorReply("READONLY the node has become a replica")
    return bookmarks.refusal if bookmarks.refusal.code in RETRY_CODES else None
