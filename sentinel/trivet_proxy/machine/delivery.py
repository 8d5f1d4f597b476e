"""Gives the client the replies to its requests and its messages, and notes what the replies have changed."""

from mypy_extensions import i64

from trivet_proxy.machine import commands, notifications, outdated
from trivet_proxy.machine.bookmarks import OF_IDS, OF_WATCH, text_in
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.replies import ERROR, PUSH
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import UP, RelayState


def deliver(relay: RelayState, frames: bytes, count: i64) -> None:
    """Handle `count` whole frames, of which none is a push or a message. No request of the proxy is in flight."""
    scanner = relay.scanner
    position: i64 = 0
    while count > 0 and relay.link == UP:
        batch: Batch | None = relay.in_flight[0] if relay.in_flight else None
        start = position
        if batch is not None and batch.kind == PLAIN and not relay.state.is_monitor:
            taken = batch.count - batch.answered
            if count <= taken:
                _take_plain(relay, batch, frames[start:] if start != 0 else frames, count)
                return
            position = scanner.end_of(frames, start, taken)
            count -= taken
            _take_plain(relay, batch, frames[start:position], taken)
        else:
            position = scanner.end_of(frames, start, 1)
            count -= 1
            deliver_frame(relay, frames[start:position])


def deliver_frame(relay: RelayState, frame: bytes) -> None:
    """Handle any frame that is no reply to a request of the proxy."""
    batch: Batch | None = relay.in_flight[0] if relay.in_flight else None
    if frame.startswith(OF_WATCH):
        if not relay.transaction.is_behind:
            relay.transaction.bookmark = text_in(frame, OF_WATCH)
    elif frame.startswith(OF_IDS):
        if batch is not None and batch.wait is not None:
            batch.wait.fix_ids(text_in(frame, OF_IDS))
    elif relay.state.is_unasked(frame):
        relay.to_client.append(frame)
    elif batch is None:
        # A refusal of the connection, or a push that only looks like a confirmation.
        relay.to_client.append(frame)
        if frame[0] != PUSH:
            relay.close()
    elif batch.kind == commands.SUBSCRIPTION and frame[0] != ERROR:
        _take_confirmation(relay, batch, frame)
    elif frame[0] == PUSH:
        relay.to_client.append(frame)
    elif batch.kind == PLAIN:
        _take_plain(relay, batch, frame, 1)
    else:
        _take_special(relay, batch, frame)


def _take_plain(relay: RelayState, batch: Batch, frames: bytes, count: i64) -> None:
    relay.reply(batch, frames)
    if batch.arguments:
        relay.proxy.scripts.note_eval(relay.state.user, batch.arguments[1], frames, relay.bookmarks.are_sent)
    transaction = relay.transaction
    if transaction.is_open:
        transaction.note_plain(len(frames), count)
    else:
        relay.caching = None
    if relay.count_replies(batch, count) and transaction.is_open:
        transaction.add(batch)


def _take_confirmation(relay: RelayState, batch: Batch, frame: bytes) -> None:
    relay.confirmations.append(frame)
    if len(relay.confirmations) >= relay.state.confirmations(batch.arguments):
        relay.end_announcement()
        relay.to_client += relay.confirmations
        relay.confirmations = []
        relay.count_replies(batch, 1)
        _apply(relay, batch, frame)


def _take_special(relay: RelayState, batch: Batch, reply: bytes) -> None:
    transaction = relay.transaction
    relay.reply(batch, batch.substitute or reply)
    relay.count_replies(batch, 1)
    if batch.kind == commands.EXEC and any(queued.kind != PLAIN for queued in transaction.queued):
        _apply_queued(relay, reply)
    elif batch.kind >= commands.SETTING and not transaction.is_open:
        _apply(relay, batch, reply)
    if batch.kind >= commands.SETTING and not transaction.is_open:
        notifications.note_hello(relay, batch, reply)
    transaction.note(batch, reply, relay.state.database)
    if not transaction.is_open and batch.kind != commands.CACHING:
        relay.caching = None


def _apply_queued(relay: RelayState, reply: bytes) -> None:
    """Note the requests of a transaction that have changed the connection. `reply` is that of EXEC."""
    replies = relay.scanner.elements(reply)
    index = 0
    for batch in relay.transaction.queued:
        if batch.kind >= commands.SETTING and index < len(replies):
            _apply(relay, batch, replies[index])
        index += batch.count


def _apply(relay: RelayState, batch: Batch, reply: bytes) -> None:
    if reply[0] == ERROR:
        return
    relay.is_admitted = True
    relay.state.apply(batch.arguments)
    relay.proxy.scripts.apply(relay.state.user, batch.arguments)
    relay.proxy.events.apply(relay.id, relay.state.user, relay.bookmarks.process, batch.arguments)
    outdated.note_id(relay, batch.arguments, reply)
    if batch.kind == commands.CACHING:
        relay.caching = batch
    elif batch.kind == commands.LOGIN:
        relay.session.forget()
        relay.is_ready = relay.has_set_events = relay.has_waited = False
