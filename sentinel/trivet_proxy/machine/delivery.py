"""Gives the client the replies to its requests and its messages, and notes what the replies have changed."""

from mypy_extensions import i64

from trivet_proxy.machine import commands
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.replies import ERROR, PUSH
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import UP, RelayState


def deliver(relay: RelayState, frames: bytes, count: i64, has_push: bool) -> None:
    """Handle `count` whole frames. No request of the proxy itself is in flight."""
    scanner = relay.scanner
    position: i64 = 0
    while count > 0 and relay.link == UP:
        batch: Batch | None = relay.in_flight[0] if relay.in_flight else None
        start = position
        if batch is not None and batch.kind == PLAIN and not has_push and not relay.state.only_listens():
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
            _take_frame(relay, batch, frames[start:position])


def _take_frame(relay: RelayState, batch: Batch | None, frame: bytes) -> None:
    if relay.state.is_unasked(frame):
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
        relay.proxy.scripts.note_eval(relay.state.user, batch.arguments[1], frames)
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
    transaction.note(batch, reply)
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
    if batch.kind == commands.CACHING:
        relay.caching = batch
    elif batch.kind == commands.LOGIN:
        relay.session.forget()
        relay.is_ready = relay.has_waited = False
