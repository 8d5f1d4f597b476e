"""Handles the replies to the proxy's own requests, which handshake.py sends."""

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands
from trivet_proxy.machine.breaks import NO_BOOKMARKS, break_link, take_receipts
from trivet_proxy.machine.link import ATTACHED, DECLINED, DEFERRED, RESUBSCRIBE
from trivet_proxy.machine.replies import ERROR, NULLS, text_of
from trivet_proxy.machine.requests import Batch, batch_of
from trivet_proxy.machine.state import TunnelState
from trivet_wire.config_text import to_bytes, to_text


def take_reply(tunnel: TunnelState, batch: Batch, reply: bytes) -> None:
    """Handle a reply to a request of the proxy itself."""
    kind = batch.kind
    is_error = reply[0] == ERROR
    if reply.startswith(answers.REFUSALS):
        _fail(tunnel, "it", reply)
    elif kind == commands.OWN_PROBE and not reply.startswith(b"-NOAUTH"):
        tunnel.warn("it is on another host, and the primary has no password (protected-mode)")
        tunnel.fail(answers.PROTECTED_MODE)
    elif (
        reply.startswith(answers.TRANSIENT_ERRORS)
        or (kind == commands.OWN_CLOSE and is_error)
        or (kind == commands.OWN_ROLE and answers.REPLICA_ROLE in reply)
    ):
        break_link(tunnel)
    elif kind in (commands.OWN_RESTORE, commands.OWN_MULTI) and is_error:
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
