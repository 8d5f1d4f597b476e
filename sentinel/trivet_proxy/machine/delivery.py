"""Gives the client the replies to its requests and its messages, and notes what the replies have changed."""

from mypy_extensions import i64

from trivet_proxy.machine import commands, notifications, outdated
from trivet_proxy.machine.bookmarks import OF_BUSY, OF_DELAY, OF_IDS, OF_WATCH, text_in
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.link import SET_EVENTS, UP, WAIT_FOR_OTHERS
from trivet_proxy.machine.replies import ERROR, PUSH
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import TunnelState


def deliver(tunnel: TunnelState, frames: bytes, count: i64) -> None:
    """Handle `count` whole frames, of which none is a push or a message. No request of the proxy is in flight."""
    link = tunnel.link
    scanner = link.scanner
    position: i64 = 0
    while count > 0 and link.status == UP:
        batch: Batch | None = link.in_flight[0] if link.in_flight else None
        start = position
        if batch is not None and batch.kind == PLAIN and not tunnel.state.is_monitor:
            taken = batch.count - batch.answered
            if count <= taken:
                _take_plain(tunnel, batch, frames[start:] if start != 0 else frames, count)
                return
            position = scanner.end_of(frames, start, taken)
            count -= taken
            _take_plain(tunnel, batch, frames[start:position], taken)
        else:
            position = scanner.end_of(frames, start, 1)
            count -= 1
            deliver_frame(tunnel, frames[start:position])


def deliver_frame(tunnel: TunnelState, frame: bytes) -> None:
    """Handle any frame that is no reply to a request of the proxy."""
    batch: Batch | None = tunnel.link.in_flight[0] if tunnel.link.in_flight else None
    if frame.startswith((OF_WATCH, OF_IDS, OF_DELAY, OF_BUSY)):
        _take_bookmark(tunnel, batch, frame)
    elif tunnel.state.is_unasked(frame):
        tunnel.to_client.append(frame)
    elif batch is None:
        # A refusal of the connection, or a push that only looks like a confirmation.
        tunnel.to_client.append(frame)
        if frame[0] != PUSH:
            tunnel.close()
    elif batch.kind == commands.SUBSCRIPTION and frame[0] != ERROR:
        _take_confirmation(tunnel, batch, frame)
    elif frame[0] == PUSH:
        tunnel.to_client.append(frame)
    elif batch.kind == PLAIN:
        _take_plain(tunnel, batch, frame, 1)
    else:
        _take_special(tunnel, batch, frame)


def _take_bookmark(tunnel: TunnelState, batch: Batch | None, frame: bytes) -> None:
    if frame.startswith(OF_WATCH):
        if not tunnel.link.is_watch_behind:
            tunnel.transaction.bookmark = text_in(frame, OF_WATCH)
    elif frame.startswith(OF_IDS):
        if batch is not None and batch.wait is not None:
            batch.wait.fix_ids(text_in(frame, OF_IDS))
    elif frame.startswith(OF_DELAY):
        tunnel.link.delayed_at_ms = tunnel.proxy.now_ms
        tunnel.watch_lateness()
    else:
        tunnel.busy_at_ms = tunnel.proxy.now_ms


def _take_plain(tunnel: TunnelState, batch: Batch, frames: bytes, count: i64) -> None:
    tunnel.reply(batch, frames)
    if frames[0] != ERROR:
        tunnel.state.is_admitted = True
    if batch.arguments:
        tunnel.proxy.scripts.note_eval(tunnel.state.user, batch.arguments[1], frames, tunnel.bookmarks.are_sent)
    transaction = tunnel.transaction
    if transaction.is_open:
        transaction.note_plain(len(frames), count)
    else:
        tunnel.state.caching = None
    if tunnel.count_replies(batch, count) and transaction.is_open:
        transaction.add(batch)


def _take_confirmation(tunnel: TunnelState, batch: Batch, frame: bytes) -> None:
    tunnel.link.confirmations.append(frame)
    if len(tunnel.link.confirmations) >= tunnel.state.confirmations(batch.arguments):
        tunnel.end_announcement()
        tunnel.to_client += tunnel.link.confirmations
        tunnel.link.confirmations = []
        tunnel.count_replies(batch, 1)
        _apply(tunnel, batch, frame)


def _take_special(tunnel: TunnelState, batch: Batch, reply: bytes) -> None:
    transaction = tunnel.transaction
    tunnel.reply(batch, batch.substitute or reply)
    tunnel.count_replies(batch, 1)
    if batch.kind == commands.EXEC and any(queued.kind != PLAIN for queued in transaction.queued):
        _apply_queued(tunnel, reply)
    elif batch.kind >= commands.SETTING and not transaction.is_open:
        _apply(tunnel, batch, reply)
    if batch.kind >= commands.SETTING and not transaction.is_open:
        notifications.note_hello(tunnel, batch, reply)
    transaction.note(batch, reply, tunnel.state.database)
    if not transaction.is_open and batch.kind != commands.CACHING:
        tunnel.state.caching = None


def _apply_queued(tunnel: TunnelState, reply: bytes) -> None:
    """Note the requests of a transaction that have changed the connection. `reply` is that of EXEC."""
    replies = tunnel.link.scanner.elements(reply)
    index = 0
    for batch in tunnel.transaction.queued:
        if batch.kind >= commands.SETTING and index < len(replies):
            _apply(tunnel, batch, replies[index])
        index += batch.count


def _apply(tunnel: TunnelState, batch: Batch, reply: bytes) -> None:
    if reply[0] == ERROR:
        return
    tunnel.state.is_admitted = True
    tunnel.state.apply(batch.arguments)
    tunnel.proxy.scripts.apply(tunnel.state.user, batch.arguments)
    tunnel.proxy.events.apply(tunnel.id, tunnel.state.user, tunnel.bookmarks.process, batch.arguments)
    outdated.note_id(tunnel, batch.arguments, reply)
    if batch.kind == commands.CACHING:
        tunnel.state.caching = batch
    elif commands.is_only_snapshot(batch.arguments):
        tunnel.link.is_for_snapshot = True
    elif batch.kind == commands.LOGIN:
        tunnel.end_session()
        # The setting for events and the scripts belong to a user.
        tunnel.link.require(SET_EVENTS | WAIT_FOR_OTHERS)
