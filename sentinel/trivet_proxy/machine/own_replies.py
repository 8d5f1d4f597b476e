"""Handles the replies to the proxy's own requests, which handshake.py sends."""

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.breaks import NO_BOOKMARKS, break_link, take_receipts
from trivet_proxy.machine.replies import ERROR, NULLS, text_of
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_proxy.machine.state import RelayState
from trivet_wire.config_text import to_bytes, to_text


def take_reply(relay: RelayState, batch: Batch, reply: bytes) -> None:
    """Handle a reply to a request of the proxy itself."""
    kind = batch.kind
    is_error = reply[0] == ERROR
    if reply.startswith(answers.REFUSALS):
        _fail(relay, "it", reply)
    elif kind == commands.OWN_PROBE and not reply.startswith(b"-NOAUTH"):
        relay.warn("it is on another host, and the primary has no password (protected-mode)")
        relay.fail(answers.PROTECTED_MODE)
    elif (
        reply.startswith(answers.TRANSIENT_ERRORS)
        or (kind == commands.OWN_CLOSE and is_error)
        or (kind == commands.OWN_ROLE and answers.REPLICA_ROLE in reply)
    ):
        break_link(relay)
    elif kind in (commands.OWN_RESTORE, commands.OWN_MULTI) and is_error:
        _fail(relay, f"to restore its {to_text(batch.arguments[0].upper())}", reply)
    elif relay.count_replies(batch, 1):
        _take_result(relay, kind, reply)


def _take_result(relay: RelayState, kind: i64, reply: bytes) -> None:
    if kind == commands.OWN_BOOKMARKS:
        _take_process(relay, reply)
    elif kind in (commands.OWN_GET_EVENTS, commands.OWN_SET_EVENTS):
        _take_events(relay, kind, reply)
    elif kind == commands.OWN_MESSAGES_SINCE:
        _take_missed_messages(relay, reply)
    elif kind in (commands.OWN_OPEN, commands.OWN_RESUME) and reply.startswith(NULLS):
        relay.session.is_deferred = relay.is_admitted = True
    elif kind == commands.OWN_OPEN:
        _take_session(relay, reply)
    elif kind == commands.OWN_RESUME:
        take_receipts(relay, reply)
    elif kind == commands.OWN_ROLE:
        relay.is_admitted = not reply.startswith(b"-NOAUTH")
    elif kind == commands.OWN_SCRIPTS:
        relay.proxy.scripts.end_loading(relay.state.user, relay.generation)
    elif kind in (commands.OWN_WATCH, commands.OWN_WATCH_SINCE):
        _take_watch(relay, kind, reply)
    elif kind == commands.OWN_MULTI:
        for queued in relay.transaction.replay():
            relay.send_own(queued)


def _take_process(relay: RelayState, reply: bytes) -> None:
    """Handle the reply to RECEIPTS BOOKMARKS."""
    bookmarks = relay.bookmarks
    former, was_synchronous = bookmarks.process, bookmarks.is_synchronous
    bookmarks.take_answer(reply, to_bytes(str(relay.proxy.primary)))
    if former and bookmarks.process != former and not (was_synchronous and bookmarks.is_synchronous):
        relay.may_have_lost_writes = True
        if relay.transaction.watches:
            relay.lose_watch(
                "without synchronous replication, the new primary may lack a write that the client has read"
            )
    if bookmarks.is_behind and not bookmarks.are_sent:
        relay.lose_messages(NO_BOOKMARKS)


def _take_events(relay: RelayState, kind: i64, reply: bytes) -> None:
    events = relay.proxy.events
    if kind == commands.OWN_GET_EVENTS and (reply[0] == ERROR or reply.endswith(b"$0\r\n\r\n")):
        relay.send_own(events.setting())
    elif reply[0] != ERROR:
        events.process = relay.bookmarks.process


def _take_missed_messages(relay: RelayState, reply: bytes) -> None:
    if reply[0] == ERROR:
        relay.lose_messages(to_text(reply[1:-2]))
        return
    missed = relay.bookmarks.take_missed(reply, relay.state.is_resp3)
    relay.proxy.recovered_messages += len(missed)
    relay.to_client += missed


def _take_watch(relay: RelayState, kind: i64, reply: bytes) -> None:
    if reply[0] == ERROR:
        relay.lose_watch(to_text(reply[1:-2]))
    elif kind == commands.OWN_WATCH_SINCE:
        relay.transaction.bookmark, relay.transaction.is_behind = text_of(reply) or b"", False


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
