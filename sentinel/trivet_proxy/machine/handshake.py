"""The proxy's own requests on a new link. The client is held until the last of these steps has ended:

1. For a client from outside, check that the primary demands a password (protected mode).
2. Restore user, protocol, database and subscriptions.
3. Resume the session, and settle the requests in doubt. Or open a session, before the first request on data.
4. Wait a moment for the subscribers of this proxy, so that they miss few messages. Load the user's scripts.
5. Queue the requests of an open transaction again.
"""

from typing import Final

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.breaks import break_link, invalidate_keys, take_receipts
from trivet_proxy.machine.delivery import deliver
from trivet_proxy.machine.replies import ERROR
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_proxy.machine.state import DOWN, STRANGER_MAX_BYTES, UP, WANTED, RelayState
from trivet_wire.config_text import to_text

SUBSCRIBERS_FIRST_MS: Final = 300


def begin(relay: RelayState) -> None:
    """Take steps 1 and 2."""
    relay.link = UP
    relay.generation = relay.proxy.scripts.generation
    if relay.is_outsider:
        relay.send_own(batch_of(commands.OWN_PROBE, [b"PING"]))
    for batch in relay.state.restoration():
        relay.send_own(batch)


def prepare(relay: RelayState) -> bool:
    """Take the next step, with nothing in flight. Return whether the first unsent request may be sent."""
    if relay.link != UP:
        _ask_for_link(relay)
        return False
    relay.proxy.resubscribing.discard(relay.id)
    session = relay.session
    if session.id and not session.is_attached:
        relay.send_own(session.resume())
        return False
    uses_data = _uses_data(relay)
    if uses_data and not _prepare_for_data(relay):
        return False
    if relay.hold.failures != 0:
        # The client may have cached replies from receipts.
        invalidate_keys(relay)
    relay.hold.failures = 0
    relay.hold.end()
    relay.is_ready = uses_data and relay.is_admitted
    if uses_data and not relay.is_admitted:
        # The primary may stop demanding a password, so the next request asks for a session again.
        session.is_declined = False
        if not relay.unsent and relay.splitter.partial_bytes > STRANGER_MAX_BYTES:
            relay.refuse(answers.NOT_AUTHENTICATED)
    return True


def _ask_for_link(relay: RelayState) -> None:
    proxy = relay.proxy
    if not (relay.unsent or relay.in_doubt or relay.state.listens() or relay.size() > STRANGER_MAX_BYTES):
        relay.hold.end()
        return
    relay.hold.begin()
    if relay.state.is_subscribed:
        proxy.resubscribing.add(relay.id)
    if relay.link == DOWN and proxy.primary is not None and proxy.now_ms >= relay.hold.retry_at_ms:
        relay.link = WANTED


def _uses_data(relay: RelayState) -> bool:
    if relay.state.only_listens():
        return False
    if relay.transaction.is_open or relay.caching is not None:
        return True
    if not relay.unsent:
        return relay.splitter.partial_bytes > STRANGER_MAX_BYTES
    kind = relay.unsent[0].kind
    return kind <= commands.UNWATCH or kind in (commands.SCRIPT, commands.CACHING)


def _prepare_for_data(relay: RelayState) -> bool:
    if not relay.session.is_attached and not relay.session.is_declined:
        relay.send_own(relay.session.open())
        return False
    if not relay.has_waited and relay.is_admitted and not _wait_for_others(relay):
        return False
    if not relay.has_replayed:
        relay.has_replayed = True
        if relay.hold.failures != 0 and relay.caching is not None:
            relay.send_own(batch_of(commands.OWN_REPLAY, relay.caching.arguments))
        if relay.transaction.is_open:
            # The queued requests wait for this reply. If the primary refused MULTI, they would run at once.
            relay.send_own(batch_of(commands.OWN_MULTI, [b"MULTI"]))
    return not relay.is_alone


def _wait_for_others(relay: RelayState) -> bool:
    """Take step 4. Return whether it has ended."""
    proxy, user = relay.proxy, relay.state.user
    if relay.waits_until_ms is None:
        relay.waits_until_ms = proxy.now_ms + SUBSCRIBERS_FIRST_MS
    if not proxy.scripts.are_loaded(user, relay.generation):
        batch = None if user in proxy.scripts.loading else proxy.scripts.begin_loading(user)
        if batch is not None:
            relay.generation = proxy.scripts.generation
            relay.send_own(batch)
    elif not proxy.resubscribing or proxy.now_ms >= relay.waits_until_ms:
        relay.has_waited = True
        return True
    relay.hold.begin()
    return False


def take_replies(relay: RelayState, frames: bytes, count: i64) -> None:
    """Handle `count` whole frames that have arrived while the proxy's own requests are in flight."""
    position: i64 = 0
    while count > 0 and relay.link == UP:
        start = position
        position = relay.scanner.end_of(frames, start, 1)
        count -= 1
        frame = frames[start:position]
        if relay.in_flight and not relay.state.is_unasked(frame):
            _take_reply(relay, relay.in_flight[0], frame)
        else:
            deliver(relay, frame, 1, True)


def _take_reply(relay: RelayState, batch: Batch, reply: bytes) -> None:
    kind = batch.kind
    is_error = reply[0] == ERROR
    if reply.startswith(answers.REFUSALS):
        _fail(relay, "it", reply)
        return
    if kind == commands.OWN_PROBE and not reply.startswith(b"-NOAUTH"):
        relay.fail(answers.PROTECTED_MODE)
        return
    if (
        reply.startswith(answers.TRANSIENT_ERRORS)
        or (kind == commands.OWN_CLOSE and is_error)
        or (kind == commands.OWN_ROLE and answers.REPLICA_ROLE in reply)
    ):
        break_link(relay)
        return
    is_done = relay.count_replies(batch, 1)
    if kind in (commands.OWN_RESTORE, commands.OWN_MULTI) and is_error:
        _fail(relay, f"to restore its {to_text(batch.arguments[0].upper())}", reply)
    elif kind == commands.OWN_MULTI:
        for queued in relay.transaction.replay():
            relay.send_own(queued)
    elif kind == commands.OWN_OPEN:
        _take_session(relay, reply)
    elif kind == commands.OWN_ROLE:
        relay.is_admitted = not reply.startswith(b"-NOAUTH")
    elif kind == commands.OWN_RESUME:
        take_receipts(relay, reply)
    elif kind == commands.OWN_SCRIPTS and is_done:
        relay.proxy.scripts.end_loading(relay.state.user, relay.generation)


def _take_session(relay: RelayState, reply: bytes) -> None:
    """Handle the reply to RECEIPTS OPEN. Only a server that does not know this command serves without a session."""
    if reply[0] != ERROR:
        relay.session.opened(reply)
        relay.is_admitted = True
    elif reply.startswith(b"-NOAUTH"):
        relay.session.is_declined = True
        relay.is_admitted = False
    elif reply.startswith(b"-ERR unknown command"):
        relay.session.is_declined = True
        # HELLO tells a replica, and every user may send it. PING tells a server that is still loading its data.
        relay.send_own(batch_of(commands.OWN_ROLE, [b"HELLO"]))
        relay.send_own(batch_of(commands.OWN_ROLE, [b"PING"]))
    else:
        _fail(relay, "it a session", reply)


def _fail(relay: RelayState, what: str, reply: bytes) -> None:
    """Pass an error of the primary on to the client."""
    relay.warn(f"the primary refuses {what} ({to_text(reply[1:-2])})")
    relay.fail(reply[1:-2])
