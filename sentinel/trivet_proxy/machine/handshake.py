"""The proxy's own requests on a new link. The client is held until the last of these steps has ended:

1. For a client from outside, check that the primary demands a password (protected mode). Ask for bookmarks.
2. Restore user, protocol and database.
3. Switch keyspace events on, if the user has done that at an earlier primary.
4. Subscribe again, and give the client the messages that it has missed.
5. Resume the session, and settle the requests in doubt. Or open a session, before the first request on data. While
   writes are paused, a node gives no session, and reads go without one.
6. Wait a moment for the subscribers of this proxy, so that PUBLISH counts them. Load the user's scripts.
7. Continue the watch, and queue the requests of an open transaction again.
"""

from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.breaks import NO_BOOKMARKS, invalidate_keys
from trivet_proxy.machine.requests import batch_of
from trivet_proxy.machine.state import DOWN, STRANGER_MAX_BYTES, UP, WANTED, RelayState

SUBSCRIBERS_FIRST_MS: Final = 300
# A longer pipeline is not searched for writes.
_READS_MAX: Final = 1000


def begin(relay: RelayState) -> None:
    """Take steps 1 and 2."""
    relay.link = UP
    relay.generation = relay.proxy.scripts.generation
    if relay.is_outsider:
        relay.send_own(batch_of(commands.OWN_PROBE, [b"PING"]))
    relay.send_own(relay.bookmarks.ask())
    for batch in relay.state.restoration():
        relay.send_own(batch)


def prepare(relay: RelayState) -> bool:
    """Take the next step, with nothing in flight. Return whether the first unsent request may be sent."""
    if relay.link != UP:
        _ask_for_link(relay)
        return False
    if not _set_events(relay) or not _subscribe_again(relay):
        return False
    session = relay.session
    uses_data = _uses_data(relay)
    if (uses_data or len(session.id) != 0) and not _attach_session(relay):
        return False
    if uses_data and not _prepare_for_data(relay):
        return False
    if relay.hold.failures != 0:
        # The client may have cached replies from receipts.
        invalidate_keys(relay)
    relay.hold.failures = 0
    relay.hold.end()
    relay.is_ready = uses_data and relay.is_admitted and not session.is_deferred
    if relay.unsent:
        session.is_deferred = False
    if uses_data and not relay.is_admitted:
        # The primary may stop demanding a password, so the next request asks for a session again.
        session.is_declined = False
        if not relay.unsent and relay.splitter.partial_bytes > STRANGER_MAX_BYTES:
            relay.refuse(answers.NOT_AUTHENTICATED)
    return True


def ends_session(relay: RelayState, kind: i64) -> bool:
    """A session belongs to one user. And a connection that only listens could not resume it."""
    if relay.transaction.is_open:
        return False
    return kind in (commands.LOGIN, commands.MONITOR) or (kind == commands.SUBSCRIPTION and not relay.state.is_resp3)


def _ask_for_link(relay: RelayState) -> None:
    proxy = relay.proxy
    # A bookmark leaves the backlog after a while, so a watch does not wait for the client's next request.
    needs_link = relay.state.listens() or _has_watch(relay) or relay.id == proxy.events.relay_id
    if not (relay.unsent or relay.in_doubt or needs_link or relay.size() > STRANGER_MAX_BYTES):
        relay.hold.end()
        return
    relay.hold.begin()
    if relay.state.is_subscribed or _reads_from_end(relay):
        proxy.resubscribing.add(relay.id)
    if relay.link == DOWN and proxy.primary is not None and proxy.now_ms >= relay.hold.retry_at_ms:
        relay.link = WANTED


def _has_watch(relay: RelayState) -> bool:
    return len(relay.transaction.watches) != 0 and not relay.transaction.has_lost_watch


def _reads_from_end(relay: RelayState) -> bool:
    """Return whether the next request is an XREAD that would miss the entries that others add before it arrives."""
    first = relay.first_waiting()
    return first is not None and first.wait is not None and first.wait.reads_from_end()


def _set_events(relay: RelayState) -> bool:
    """Take step 3. Return whether it has ended."""
    batch = None if relay.has_set_events else relay.proxy.events.question(relay.state.user, relay.bookmarks.process)
    relay.has_set_events = True
    if batch is not None:
        relay.send_own(batch)
    return batch is None


def _subscribe_again(relay: RelayState) -> bool:
    """Take step 4. Return whether it has ended."""
    if not relay.bookmarks.is_behind:
        if not _reads_from_end(relay):
            relay.proxy.resubscribing.discard(relay.id)
        return True
    for batch in relay.state.resubscription():
        relay.send_own(batch)
    relay.send_own(relay.bookmarks.ask_for_missed())
    return False


def _attach_session(relay: RelayState) -> bool:
    """Take step 5. Return whether it has ended."""
    session = relay.session
    if session.is_attached or session.is_declined:
        return True
    may_defer = relay.bookmarks.are_sent and _needs_no_receipt(relay)
    if may_defer and session.is_deferred:
        return True
    session.is_deferred = False
    relay.send_own(session.attachment(may_defer))
    return False


def _needs_no_receipt(relay: RelayState) -> bool:
    if relay.in_doubt or relay.transaction.is_open or relay.caching is not None:
        return False
    if not relay.unsent:
        return True
    batch = relay.unsent[0]
    if batch.kind == commands.PLAIN:
        return batch.count <= _READS_MAX and commands.READS.issuperset(batch.names())
    return batch.kind not in (commands.MULTI, commands.CACHING)


def _uses_data(relay: RelayState) -> bool:
    if relay.state.only_listens() or (relay.unsent and ends_session(relay, relay.unsent[0].kind)):
        return False
    if relay.transaction.is_open or relay.caching is not None or _has_watch(relay):
        return True
    if not relay.unsent:
        return relay.splitter.partial_bytes > STRANGER_MAX_BYTES
    kind = relay.unsent[0].kind
    return kind <= commands.UNWATCH or kind in (commands.SCRIPT, commands.CACHING)


def _prepare_for_data(relay: RelayState) -> bool:
    if not relay.has_waited and relay.is_admitted and not _wait_for_others(relay):
        return False
    if not relay.has_replayed:
        relay.has_replayed = True
        if _has_watch(relay):
            _watch_again(relay)
        if relay.hold.failures != 0 and relay.caching is not None:
            relay.send_own(batch_of(commands.OWN_REPLAY, relay.caching.arguments))
        if relay.transaction.is_open:
            # The queued requests wait for this reply. If the primary refused MULTI, they would run at once.
            relay.send_own(batch_of(commands.OWN_MULTI, [b"MULTI"]))
    return not relay.is_alone


def _watch_again(relay: RelayState) -> None:
    transaction = relay.transaction
    if not relay.bookmarks.are_sent or not transaction.bookmark:
        relay.lose_watch(NO_BOOKMARKS)
        return
    transaction.is_behind = True
    for batch in transaction.watch_again(relay.state.database):
        relay.send_own(batch)


def _wait_for_others(relay: RelayState) -> bool:
    """Take step 6. Return whether it has ended."""
    proxy, user = relay.proxy, relay.state.user
    if relay.waits_until_ms is None:
        relay.waits_until_ms = proxy.now_ms + SUBSCRIBERS_FIRST_MS
    scripts = proxy.scripts
    if not scripts.are_loaded(user, relay.generation) and user not in scripts.loading:
        batch = scripts.begin_loading(user, relay.bookmarks.are_sent)
        if batch is not None:
            relay.generation = scripts.generation
            relay.send_own(batch)
    is_next = not proxy.resubscribing or relay.id in proxy.resubscribing or proxy.now_ms >= relay.waits_until_ms
    if is_next and scripts.are_loaded(user, relay.generation):
        relay.has_waited = True
        return True
    relay.hold.begin()
    return False
