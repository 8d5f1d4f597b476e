"""The handshake: the proxy's own requests on a new link, which make it equal to the link that the client has lost.

The client is held until the steps that its next request needs have ended. For example, a subscriber in RESP2 never gets
past RESUBSCRIBE, and a login repeats the steps that depend on the user.

    begin()           Check protected mode, ask for bookmarks, and restore user, protocol and database. These come first
                      because all later requests run with the rights of that user.
    SET_EVENTS        Switch keyspace events on. A node refuses to continue a subscription to events that are off.
    RESUBSCRIBE       Subscribe again, and give the client the messages that it has missed. This precedes the session,
                      which waits while writes are paused, and whose receipts may be younger than those messages.
    the session       Resume it and settle the requests in doubt, or open one. This precedes REPLAY: if a receipt shows
                      that EXEC has run, there is no transaction left to replay. A client's first reads need no session.
    WAIT_FOR_OTHERS   Load the user's scripts, and give the subscribers of this proxy a moment to return. Otherwise a
                      held EVALSHA would get NOSCRIPT, and a held PUBLISH would count no receivers.
    REPLAY            Continue the watch, and queue the requests of an open transaction again. This is late because the
                      primary would queue the requests of any step that followed MULTI.
    an answer         While the primary is silent, send a PING ahead of new requests, also on an old link. If it is
                      frozen, they stay unsent and run on its successor. Without synchronous replication, nobody could
                      tell whether a write that was sent has run.

The function of each step returns whether the next step may begin. If not, prepare() runs again at the next tick, or
when take_reply() has handled the replies.
"""

from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.breaks import NO_BOOKMARKS, break_link, invalidate_keys, is_failed_disk, take_receipts
from trivet_proxy.machine.link import (
    ATTACHED,
    DECLINED,
    DEFERRED,
    REPLAY,
    RESUBSCRIBE,
    SET_EVENTS,
    UNATTACHED,
    UNUSED,
    UP,
    WAIT_FOR_OTHERS,
    WANTED,
    Link,
)
from trivet_proxy.machine.replies import ERROR, NULLS, text_of
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_proxy.machine.state import UNAUTHENTICATED_MAX_BYTES, TunnelState
from trivet_wire.config_text import to_bytes, to_text

SUBSCRIBERS_FIRST_MS: Final = 300
# A longer pipeline is not searched for writes.
_READS_MAX: Final = 1000


def begin(tunnel: TunnelState) -> None:
    """Send the first requests of a link that the driver has just connected."""
    link = tunnel.link
    link.status = UP
    link.scripts_generation = tunnel.proxy.scripts.generation
    if tunnel.state.is_subscribed:
        link.require(RESUBSCRIBE)
    if tunnel.is_remote:
        # The primary sees only the proxy's address, so its own protected mode would admit this client. A PING before
        # the login tells whether the primary demands a password.
        tunnel.send_own(batch_of(commands.OWN_PROBE, [b"PING"]))
    tunnel.send_own(tunnel.bookmarks.ask())
    for batch in tunnel.state.restoration():
        tunnel.send_own(batch)


def prepare(tunnel: TunnelState) -> bool:
    """Take the next steps, with nothing in flight. Return whether the first unsent request may be sent."""
    link = tunnel.link
    link.is_ready = False
    if link.status != UP:
        _ask_for_link(tunnel)
        return False
    if not _set_events(tunnel, link) or not _resubscribe(tunnel, link):
        return False
    uses_data = _uses_data(tunnel)
    # An existing session is always resumed, because only that fences the old link and settles the requests in doubt.
    if (uses_data or len(tunnel.session.id) != 0) and not _attach_session(tunnel, link):
        return False
    if uses_data and not (_wait_for_others(tunnel, link) and _replay(tunnel, link) and _await_answer(tunnel, link)):
        return False
    _end_hold(tunnel)
    _decide_readiness(tunnel, link, uses_data)
    return True


def ends_session(tunnel: TunnelState, kind: i64) -> bool:
    """Return whether the session must be closed before a request of this kind.

    A session belongs to one user, so a login ends it. After MONITOR, or SUBSCRIBE in RESP2, the primary would refuse to
    resume it, and a snapshot is no reply with a receipt. Inside a transaction, the proxy refuses all these requests.
    """
    if tunnel.transaction.is_open:
        return False
    if kind == commands.SUBSCRIPTION:
        return not tunnel.state.is_resp3
    return kind in (commands.LOGIN, commands.MONITOR, commands.SNAPSHOT)


def awaits_answer(tunnel: TunnelState) -> bool:
    """Return whether unsent requests wait for a silent primary. The first bytes on the link end that wait."""
    is_silent = tunnel.proxy.is_primary_silent and tunnel.link.is_read
    return is_silent and len(tunnel.unsent) != 0 and not tunnel.bookmarks.is_synchronous


def _ask_for_link(tunnel: TunnelState) -> None:
    if not _needs_link(tunnel):
        tunnel.hold.end()
        return
    proxy = tunnel.proxy
    tunnel.hold.begin()
    if tunnel.state.is_subscribed or _reads_from_end(tunnel):
        proxy.resubscribing.add(tunnel.id)
    if tunnel.link.status == UNUSED and proxy.primary is not None and tunnel.hold.take_turn():
        tunnel.link.status = WANTED


def _needs_link(tunnel: TunnelState) -> bool:
    """Most idle clients get no link before their next request, so that large pools do not delay the busy clients."""
    # The proxy reads the rest of a large request only after the primary has admitted the client.
    if tunnel.unsent or tunnel.in_doubt or tunnel.size() > UNAUTHENTICATED_MAX_BYTES:
        return True
    # A bookmark leaves the backlog after a while, so a watch does not wait for the client's next request.
    return tunnel.state.listens() or _has_watch(tunnel) or tunnel.id == tunnel.proxy.events.tunnel_id


def _has_watch(tunnel: TunnelState) -> bool:
    return len(tunnel.transaction.watches) != 0 and not tunnel.transaction.has_lost_watch


def _reads_from_end(tunnel: TunnelState) -> bool:
    """Return whether the next request is an XREAD that would miss the entries that others add before it arrives."""
    first = tunnel.first_waiting()
    return first is not None and first.wait is not None and first.wait.reads_from_end()


def _uses_data(tunnel: TunnelState) -> bool:
    """Return whether the client needs the steps from the session on.

    Requests such as HELLO, SELECT and CONFIG do not. So CLIENT UNPAUSE works while a pause keeps sessions from opening.
    """
    if tunnel.state.only_listens() or (tunnel.unsent and ends_session(tunnel, tunnel.unsent[0].kind)):
        return False
    if tunnel.transaction.is_open or tunnel.state.caching is not None or _has_watch(tunnel):
        return True
    if not tunnel.unsent:
        # The reply to the request for a session tells whether this client may send so large a request.
        return tunnel.splitter.partial_bytes > UNAUTHENTICATED_MAX_BYTES
    kind = tunnel.unsent[0].kind
    return kind <= commands.UNWATCH or kind in (commands.SCRIPT, commands.CACHING)


def _set_events(tunnel: TunnelState, link: Link) -> bool:
    if not link.needs(SET_EVENTS):
        return True
    link.finish(SET_EVENTS)
    batch = tunnel.proxy.events.question(tunnel.state.user, tunnel.bookmarks.process)
    if batch is not None:
        tunnel.send_own(batch)
    return batch is None


def _resubscribe(tunnel: TunnelState, link: Link) -> bool:
    """The question for missed messages follows the subscriptions, so that no message can fall between the two."""
    if not link.needs(RESUBSCRIBE):
        if not _reads_from_end(tunnel):
            tunnel.proxy.resubscribing.discard(tunnel.id)
        return True
    for batch in tunnel.state.resubscription():
        tunnel.send_own(batch)
    tunnel.send_own(tunnel.bookmarks.ask_for_missed())
    return False


def _attach_session(tunnel: TunnelState, link: Link) -> bool:
    """Attaching is a write, so CLIENT PAUSE WRITE delays it. Redis would serve a GET meanwhile, so reads go without."""
    if link.session in (ATTACHED, DECLINED) or _take_first_reads(tunnel):
        return True
    may_defer = tunnel.bookmarks.are_sent and _needs_no_receipt(tunnel)
    if may_defer and link.session == DEFERRED:
        return True
    link.session = UNATTACHED
    tunnel.send_own(tunnel.session.attachment(may_defer))
    return False


def _take_first_reads(tunnel: TunnelState) -> bool:
    """Return whether the next request is one of the reads that may precede the client's session, and count it.

    To open and to close a session are two writes, which each member fsyncs. Many clients connect only for a few reads,
    and those can be repeated without receipts. But each is parsed here, and the next request waits for its reply. So a
    client that stays, or sends a pipeline, gets its session after all.
    """
    # Of a server without bookmarks, only the refusal of a session reveals whether it is a replica.
    if not tunnel.bookmarks.are_sent or len(tunnel.unsent) != 1 or tunnel.transaction.is_open:
        return False
    batch, session = tunnel.unsent[0], tunnel.session
    if batch.kind != commands.PLAIN or batch.count != 1 or tunnel.state.caching is not None:
        return False
    if session.first_reads_left == 0 or not commands.FIRST_READS.issuperset(batch.names()):
        return False
    session.first_reads_left -= 1
    return True


def _needs_no_receipt(tunnel: TunnelState) -> bool:
    # After MULTI or CLIENT CACHING, the proxy could not insert the request for a session before a later write.
    if tunnel.in_doubt or tunnel.transaction.is_open or tunnel.state.caching is not None:
        return False
    # A node with a failed disk would refuse a repeated read again. Its refusal of a session holds the client.
    if tunnel.breaks != 0:
        return False
    if not tunnel.unsent:
        return True
    batch = tunnel.unsent[0]
    if batch.kind == commands.PLAIN:
        return batch.count <= _READS_MAX and commands.READS.issuperset(batch.names())
    return batch.kind not in (commands.MULTI, commands.CACHING)


def _wait_for_others(tunnel: TunnelState, link: Link) -> bool:
    # A client without a login could not load the scripts, but others would take them for loaded.
    if not link.needs(WAIT_FOR_OTHERS) or not tunnel.state.is_admitted:
        return True
    follows_subscribers = _follows_subscribers(tunnel, link)
    if _load_scripts(tunnel, link) and follows_subscribers:
        link.finish(WAIT_FOR_OTHERS)
        return True
    tunnel.hold.begin()
    return False


def _follows_subscribers(tunnel: TunnelState, link: Link) -> bool:
    """Return whether the subscribers are back, or have had their time. A client for which others wait never waits."""
    proxy = tunnel.proxy
    if link.waits_until_ms is None:
        link.waits_until_ms = proxy.now_ms + SUBSCRIBERS_FIRST_MS
    return not proxy.resubscribing or tunnel.id in proxy.resubscribing or proxy.now_ms >= link.waits_until_ms


def _load_scripts(tunnel: TunnelState, link: Link) -> bool:
    """Return whether the primary has the user's scripts. If not, send them, unless another link is doing so."""
    scripts, user = tunnel.proxy.scripts, tunnel.state.user
    if not scripts.are_loaded(user, link.scripts_generation) and user not in scripts.loading:
        batch = scripts.begin_loading(user, tunnel.bookmarks.are_sent)
        if batch is not None:
            link.scripts_generation = scripts.generation
            tunnel.send_own(batch)
    return scripts.are_loaded(user, link.scripts_generation)


def _replay(tunnel: TunnelState, link: Link) -> bool:
    """CLIENT CACHING applies to the next request or transaction, so it stands between WATCH and MULTI."""
    if link.needs(REPLAY):
        link.finish(REPLAY)
        if _has_watch(tunnel):
            _watch_again(tunnel, link)
        if tunnel.hold.failures != 0 and tunnel.state.caching is not None:
            tunnel.send_own(batch_of(commands.OWN_REPLAY, tunnel.state.caching.arguments))
        if tunnel.transaction.is_open:
            # The queued requests wait for this reply. If the primary refused MULTI, they would run at once.
            tunnel.send_own(batch_of(commands.OWN_MULTI, [b"MULTI"]))
    return not link.is_alone


def _await_answer(tunnel: TunnelState, link: Link) -> bool:
    # A PING would become a part of an open transaction, or use up CLIENT CACHING.
    if awaits_answer(tunnel) and not tunnel.transaction.is_open and tunnel.state.caching is None:
        tunnel.send_own(batch_of(commands.OWN_PING, [b"PING"]))
    return not link.is_alone


def _watch_again(tunnel: TunnelState, link: Link) -> None:
    if not tunnel.bookmarks.are_sent or not tunnel.transaction.bookmark:
        tunnel.lose_watch(NO_BOOKMARKS)
        return
    # Each WATCH causes a fresh bookmark. If the proxy kept that one, a second break would hide the earlier changes.
    link.is_watch_behind = True
    for batch in tunnel.transaction.watch_again(tunnel.state.database):
        tunnel.send_own(batch)


def _end_hold(tunnel: TunnelState) -> None:
    if tunnel.hold.failures != 0:
        # The client may have cached replies from receipts, whose keys the new link does not track.
        invalidate_keys(tunnel)
    tunnel.hold.note_success()


def _decide_readiness(tunnel: TunnelState, link: Link, uses_data: bool) -> None:
    """Decide whether later requests skip the handshake. They do not if they could get a session that this one lacks."""
    link.is_ready = uses_data and tunnel.state.is_admitted and link.session in (ATTACHED, DECLINED)
    if link.session == DEFERRED and tunnel.unsent:
        # The pause may have ended before the next request.
        link.session = UNATTACHED
    if uses_data and not tunnel.state.is_admitted:
        if link.session == DECLINED:
            # The primary may stop demanding a password, and would then run writes without receipts.
            link.session = UNATTACHED
        if not tunnel.unsent and tunnel.splitter.partial_bytes > UNAUTHENTICATED_MAX_BYTES:
            tunnel.refuse(answers.NOT_AUTHENTICATED)


def take_reply(tunnel: TunnelState, batch: Batch, reply: bytes) -> None:
    """Handle a reply to a request of the proxy itself."""
    kind = batch.kind
    is_error = reply[0] == ERROR
    if kind == commands.OWN_PING:
        # An error is an answer, too. After BUSY, the client's request may be the SCRIPT KILL that ends it.
        tunnel.count_replies(batch, 1)
    elif reply.startswith(answers.REFUSALS):
        _fail(tunnel, "it", reply)
    elif kind == commands.OWN_PROBE and not reply.startswith(b"-NOAUTH"):
        tunnel.warn("it is on another host, and the primary has no password (protected-mode)")
        tunnel.fail(answers.PROTECTED_MODE)
    elif (
        reply.startswith(answers.TRANSIENT_ERRORS)
        or is_failed_disk(tunnel, reply)
        or (kind == commands.OWN_CLOSE and is_error)
        or (kind == commands.OWN_ROLE and answers.REPLICA_ROLE in reply)
    ):
        # This server cannot serve now. The client stays held, and the next link may reach another server.
        break_link(tunnel)
    elif kind in (commands.OWN_RESTORE, commands.OWN_MULTI) and is_error:
        # For example, the requests of a client whose SELECT has failed would change the wrong database.
        _fail(tunnel, f"to restore its {to_text(batch.arguments[0].upper())}", reply)
    elif tunnel.count_replies(batch, 1):
        _take_result(tunnel, kind, reply)


def _take_result(tunnel: TunnelState, kind: i64, reply: bytes) -> None:
    if kind == commands.OWN_BOOKMARKS:
        _take_process(tunnel, reply)
    elif kind in (commands.OWN_GET_EVENTS, commands.OWN_SET_EVENTS):
        _take_events(tunnel, kind, reply)
    elif kind == commands.OWN_MESSAGES_SINCE:
        _take_missed_messages(tunnel, reply)
    elif kind in (commands.OWN_OPEN, commands.OWN_RESUME) and reply.startswith(NULLS):
        tunnel.link.session, tunnel.state.is_admitted = DEFERRED, True
    elif kind == commands.OWN_OPEN:
        _take_session(tunnel, reply)
    elif kind == commands.OWN_RESUME:
        take_receipts(tunnel, reply)
    elif kind == commands.OWN_ROLE:
        tunnel.state.is_admitted = not reply.startswith(b"-NOAUTH")
    elif kind == commands.OWN_SCRIPTS:
        tunnel.proxy.scripts.end_loading(tunnel.state.user, tunnel.link.scripts_generation)
    elif kind in (commands.OWN_WATCH, commands.OWN_WATCH_SINCE):
        _take_watch(tunnel, kind, reply)
    elif kind == commands.OWN_MULTI:
        for queued in tunnel.transaction.replay():
            tunnel.send_own(queued)


def _take_process(tunnel: TunnelState, reply: bytes) -> None:
    """Handle the reply to RECEIPTS BOOKMARKS."""
    bookmarks = tunnel.bookmarks
    former, was_synchronous = bookmarks.process, bookmarks.is_synchronous
    bookmarks.take_answer(reply, to_bytes(str(tunnel.proxy.primary)))
    if former and bookmarks.process != former and not (was_synchronous and bookmarks.is_synchronous):
        tunnel.may_have_lost_writes = True
        if tunnel.transaction.watches:
            tunnel.lose_watch(
                "without synchronous replication, the new primary may lack a write that the client has read"
            )
    if tunnel.link.needs(RESUBSCRIBE) and not bookmarks.are_sent:
        tunnel.lose_messages(NO_BOOKMARKS)


def _take_events(tunnel: TunnelState, kind: i64, reply: bytes) -> None:
    events = tunnel.proxy.events
    # A user may have the right to CONFIG SET without the right to CONFIG GET.
    if kind == commands.OWN_GET_EVENTS and (reply[0] == ERROR or reply.endswith(b"$0\r\n\r\n")):
        tunnel.send_own(events.setting())
    elif reply[0] != ERROR:
        events.process = tunnel.bookmarks.process


def _take_missed_messages(tunnel: TunnelState, reply: bytes) -> None:
    if reply[0] == ERROR:
        tunnel.lose_messages(to_text(reply[1:-2]))
        return
    tunnel.link.finish(RESUBSCRIBE)
    missed = tunnel.bookmarks.take_missed(reply, tunnel.state.is_resp3)
    tunnel.proxy.recovered_messages += len(missed)
    tunnel.to_client += missed


def _take_watch(tunnel: TunnelState, kind: i64, reply: bytes) -> None:
    if reply[0] == ERROR:
        tunnel.lose_watch(to_text(reply[1:-2]))
    elif kind == commands.OWN_WATCH_SINCE:
        tunnel.transaction.bookmark, tunnel.link.is_watch_behind = text_of(reply) or b"", False


def _take_session(tunnel: TunnelState, reply: bytes) -> None:
    """Handle the reply to RECEIPTS OPEN. Only a server that does not know this command serves without a session."""
    if reply[0] != ERROR:
        tunnel.session.opened(reply)
        tunnel.link.session = ATTACHED
        tunnel.state.is_admitted = True
    elif reply.startswith(b"-NOAUTH"):
        tunnel.link.session = DECLINED
        tunnel.state.is_admitted = False
    elif reply.startswith(b"-ERR unknown command"):
        tunnel.link.session = DECLINED
        # HELLO tells a replica, and every user may send it. PING tells a server that is still loading its data.
        tunnel.send_own(batch_of(commands.OWN_ROLE, [b"HELLO"]))
        tunnel.send_own(batch_of(commands.OWN_ROLE, [b"PING"]))
    else:
        _fail(tunnel, "it a session", reply)


def _fail(tunnel: TunnelState, what: str, reply: bytes) -> None:
    """Pass an error of the primary on to the client."""
    tunnel.warn(f"the primary refuses {what} ({to_text(reply[1:-2])})")
    tunnel.fail(reply[1:-2])
