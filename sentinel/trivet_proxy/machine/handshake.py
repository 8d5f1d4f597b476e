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
from trivet_proxy.machine.state import DOWN, UNAUTHENTICATED_MAX_BYTES, UP, WANTED, TunnelState

SUBSCRIBERS_FIRST_MS: Final = 300
# A longer pipeline is not searched for writes.
_READS_MAX: Final = 1000


def begin(tunnel: TunnelState) -> None:
    """Take steps 1 and 2."""
    tunnel.link = UP
    tunnel.generation = tunnel.proxy.scripts.generation
    if tunnel.is_remote:
        tunnel.send_own(batch_of(commands.OWN_PROBE, [b"PING"]))
    tunnel.send_own(tunnel.bookmarks.ask())
    for batch in tunnel.state.restoration():
        tunnel.send_own(batch)


def prepare(tunnel: TunnelState) -> bool:
    """Take the next step, with nothing in flight. Return whether the first unsent request may be sent."""
    if tunnel.link != UP:
        _ask_for_link(tunnel)
        return False
    if not _set_events(tunnel) or not _subscribe_again(tunnel):
        return False
    session = tunnel.session
    uses_data = _uses_data(tunnel)
    if (uses_data or len(session.id) != 0) and not _attach_session(tunnel):
        return False
    if uses_data and not _prepare_for_data(tunnel):
        return False
    if tunnel.hold.failures != 0:
        # The client may have cached replies from receipts.
        invalidate_keys(tunnel)
    tunnel.hold.failures = 0
    tunnel.hold.end()
    tunnel.is_ready = uses_data and tunnel.is_admitted and not session.is_deferred
    if tunnel.unsent:
        session.is_deferred = False
    if uses_data and not tunnel.is_admitted:
        # The primary may stop demanding a password, so the next request asks for a session again.
        session.is_declined = False
        if not tunnel.unsent and tunnel.splitter.partial_bytes > UNAUTHENTICATED_MAX_BYTES:
            tunnel.refuse(answers.NOT_AUTHENTICATED)
    return True


def ends_session(tunnel: TunnelState, kind: i64) -> bool:
    """A session belongs to one user. And a connection that only listens could not resume it."""
    if tunnel.transaction.is_open:
        return False
    return kind in (commands.LOGIN, commands.MONITOR) or (kind == commands.SUBSCRIPTION and not tunnel.state.is_resp3)


def _ask_for_link(tunnel: TunnelState) -> None:
    proxy = tunnel.proxy
    # A bookmark leaves the backlog after a while, so a watch does not wait for the client's next request.
    needs_link = tunnel.state.listens() or _has_watch(tunnel) or tunnel.id == proxy.events.tunnel_id
    if not (tunnel.unsent or tunnel.in_doubt or needs_link or tunnel.size() > UNAUTHENTICATED_MAX_BYTES):
        tunnel.hold.end()
        return
    tunnel.hold.begin()
    if tunnel.state.is_subscribed or _reads_from_end(tunnel):
        proxy.resubscribing.add(tunnel.id)
    if tunnel.link == DOWN and proxy.primary is not None and proxy.now_ms >= tunnel.hold.retry_at_ms:
        tunnel.link = WANTED


def _has_watch(tunnel: TunnelState) -> bool:
    return len(tunnel.transaction.watches) != 0 and not tunnel.transaction.has_lost_watch


def _reads_from_end(tunnel: TunnelState) -> bool:
    """Return whether the next request is an XREAD that would miss the entries that others add before it arrives."""
    first = tunnel.first_waiting()
    return first is not None and first.wait is not None and first.wait.reads_from_end()


def _set_events(tunnel: TunnelState) -> bool:
    """Take step 3. Return whether it has ended."""
    batch = None if tunnel.has_set_events else tunnel.proxy.events.question(tunnel.state.user, tunnel.bookmarks.process)
    tunnel.has_set_events = True
    if batch is not None:
        tunnel.send_own(batch)
    return batch is None


def _subscribe_again(tunnel: TunnelState) -> bool:
    """Take step 4. Return whether it has ended."""
    if not tunnel.bookmarks.is_behind:
        if not _reads_from_end(tunnel):
            tunnel.proxy.resubscribing.discard(tunnel.id)
        return True
    for batch in tunnel.state.resubscription():
        tunnel.send_own(batch)
    tunnel.send_own(tunnel.bookmarks.ask_for_missed())
    return False


def _attach_session(tunnel: TunnelState) -> bool:
    """Take step 5. Return whether it has ended."""
    session = tunnel.session
    if session.is_attached or session.is_declined:
        return True
    may_defer = tunnel.bookmarks.are_sent and _needs_no_receipt(tunnel)
    if may_defer and session.is_deferred:
        return True
    session.is_deferred = False
    tunnel.send_own(session.attachment(may_defer))
    return False


def _needs_no_receipt(tunnel: TunnelState) -> bool:
    if tunnel.in_doubt or tunnel.transaction.is_open or tunnel.caching is not None:
        return False
    if not tunnel.unsent:
        return True
    batch = tunnel.unsent[0]
    if batch.kind == commands.PLAIN:
        return batch.count <= _READS_MAX and commands.READS.issuperset(batch.names())
    return batch.kind not in (commands.MULTI, commands.CACHING)


def _uses_data(tunnel: TunnelState) -> bool:
    if tunnel.state.only_listens() or (tunnel.unsent and ends_session(tunnel, tunnel.unsent[0].kind)):
        return False
    if tunnel.transaction.is_open or tunnel.caching is not None or _has_watch(tunnel):
        return True
    if not tunnel.unsent:
        return tunnel.splitter.partial_bytes > UNAUTHENTICATED_MAX_BYTES
    kind = tunnel.unsent[0].kind
    return kind <= commands.UNWATCH or kind in (commands.SCRIPT, commands.CACHING)


def _prepare_for_data(tunnel: TunnelState) -> bool:
    if not tunnel.has_waited and tunnel.is_admitted and not _wait_for_others(tunnel):
        return False
    if not tunnel.has_replayed:
        tunnel.has_replayed = True
        if _has_watch(tunnel):
            _watch_again(tunnel)
        if tunnel.hold.failures != 0 and tunnel.caching is not None:
            tunnel.send_own(batch_of(commands.OWN_REPLAY, tunnel.caching.arguments))
        if tunnel.transaction.is_open:
            # The queued requests wait for this reply. If the primary refused MULTI, they would run at once.
            tunnel.send_own(batch_of(commands.OWN_MULTI, [b"MULTI"]))
    return not tunnel.is_alone


def _watch_again(tunnel: TunnelState) -> None:
    transaction = tunnel.transaction
    if not tunnel.bookmarks.are_sent or not transaction.bookmark:
        tunnel.lose_watch(NO_BOOKMARKS)
        return
    transaction.is_behind = True
    for batch in transaction.watch_again(tunnel.state.database):
        tunnel.send_own(batch)


def _wait_for_others(tunnel: TunnelState) -> bool:
    """Take step 6. Return whether it has ended."""
    proxy, user = tunnel.proxy, tunnel.state.user
    if tunnel.waits_until_ms is None:
        tunnel.waits_until_ms = proxy.now_ms + SUBSCRIBERS_FIRST_MS
    scripts = proxy.scripts
    if not scripts.are_loaded(user, tunnel.generation) and user not in scripts.loading:
        batch = scripts.begin_loading(user, tunnel.bookmarks.are_sent)
        if batch is not None:
            tunnel.generation = scripts.generation
            tunnel.send_own(batch)
    is_next = not proxy.resubscribing or tunnel.id in proxy.resubscribing or proxy.now_ms >= tunnel.waits_until_ms
    if is_next and scripts.are_loaded(user, tunnel.generation):
        tunnel.has_waited = True
        return True
    tunnel.hold.begin()
    return False
