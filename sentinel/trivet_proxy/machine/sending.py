"""Sends a client's requests to the primary in their order, or answers them in the proxy."""

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands, draining, handshake, notifications, outdated
from trivet_proxy.machine.client_state import ClientState
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.state import RelayState
from trivet_proxy.machine.transaction import DISCARD_REQUEST, SPOILER, Transaction
from trivet_wire import errors
from trivet_wire.http_requests import HTTP_WARNING
from trivet_wire.replies import encode_command
from trivet_wire.waits import Wait


def advance(relay: RelayState) -> None:
    """Send or answer the requests that need not wait."""
    while not relay.is_closed and not relay.is_alone:
        if relay.proxy.stopping_since_ms is not None and draining.withholds_next(relay):
            break
        if relay.is_ready:
            if not relay.unsent:
                break
        elif relay.unsent and not relay.in_flight and not relay.in_doubt and _is_local(relay, relay.unsent[0].kind):
            _start_alone(relay, _next_unsent(relay))
            continue
        elif relay.in_flight or not handshake.prepare(relay) or not relay.unsent:
            break
        kind = relay.unsent[0].kind
        if _is_pipelined(relay, relay.unsent[0]):
            batch = _next_unsent(relay)
            relay.send(batch, b"" if batch.wait is None or relay.in_flight else _continued(relay, batch, batch.wait))
        elif relay.in_flight:
            break
        elif relay.session.is_attached and handshake.ends_session(relay, kind):
            relay.is_ready = False
            relay.send_own(relay.session.close())
        else:
            _start_alone(relay, _next_unsent(relay))


def _is_pipelined(relay: RelayState, batch: Batch) -> bool:
    if batch.kind == PLAIN:
        return not outdated.is_outdated_wait(relay, batch)
    return batch.kind <= commands.UNWATCH and not relay.transaction.has_lost_watch


def _continued(relay: RelayState, batch: Batch, wait: Wait) -> bytes:
    """Return a blocking request with the rest of its timeout. The result is empty if the request stays as it is."""
    if batch.is_withdrawn:
        return encode_command(wait.at_once())
    waited_ms = relay.waited_ms(batch)
    return encode_command(wait.after(waited_ms)) if waited_ms != 0 or relay.breaks != 0 else b""


def _is_local(relay: RelayState, kind: i64) -> bool:
    """Return whether the proxy answers a request without the primary."""
    return kind >= commands.RESET or (kind >= commands.REPLY_MODE and not relay.transaction.is_open)


def _next_unsent(relay: RelayState) -> Batch:
    batch: Batch = relay.unsent.popleft()
    if relay.skips_reply and batch.count > 1:
        relay.unsent.appendleft(batch)
        batch = batch.take_first(1)
    if relay.skips_reply or relay.replies_are_off:
        batch.is_muted = True
        relay.skips_reply = False
    return batch


def _start_alone(relay: RelayState, batch: Batch) -> None:
    transaction = relay.transaction
    kind = batch.kind
    if _is_local(relay, kind):
        relay.kept_bytes -= len(batch.data)
        _answer(relay, batch)
        return
    error = None if transaction.is_open else outdated.take_error(relay, batch)
    if error is not None:
        relay.kept_bytes -= len(batch.data)
        relay.reply(batch, answers.error(error))
        return
    instead = batch.substitute = b""
    if transaction.is_open and (kind >= commands.LOGIN or (kind != PLAIN and batch.arguments[0].lower() == b"hello")):
        instead, batch.substitute = SPOILER, answers.refusal(batch)
    elif kind == commands.EXEC and len(batch.arguments) == 1 and transaction.is_open and not transaction.is_spoiled:
        # EXEC is alone only after a lost WATCH.
        instead, batch.substitute = DISCARD_REQUEST, answers.error(answers.LOST_WATCH)
    relay.send(batch, instead)
    relay.is_alone = True


def _answer(relay: RelayState, batch: Batch) -> None:
    kind = batch.kind
    if kind in (commands.REPLY_MODE, commands.NOTIFICATIONS) and relay.state.is_subscribed and not relay.state.is_resp3:
        name = b"|".join(batch.arguments[:2]).lower().decode()
        relay.reply(batch, answers.error(errors.not_while_subscribed(name)))
    elif kind == commands.REPLY_MODE:
        _set_reply_mode(relay, batch)
    elif kind == commands.NOTIFICATIONS:
        relay.reply(batch, notifications.switch(relay, batch.arguments))
    elif kind == commands.PROXY:
        relay.reply(batch, answers.proxy_command(relay.proxy, batch.arguments, relay.state.is_resp3))
    elif kind == commands.REFUSED:
        relay.reply(batch, answers.refusal(batch))
    elif kind == commands.RESET:
        _reset(relay, batch)
    else:
        if kind == commands.HTTP:
            relay.proxy.warnings.append(HTTP_WARNING)
        else:
            relay.reply(batch, answers.OK if kind == commands.QUIT else answers.error(batch.arguments[0]))
        relay.close()


def _set_reply_mode(relay: RelayState, batch: Batch) -> None:
    """The primary always replies, so that the proxy knows which requests have run."""
    mode = batch.arguments[2].lower() if len(batch.arguments) == 3 else None
    if mode is None:
        relay.reply(batch, answers.error(b"ERR wrong number of arguments for 'client|reply' command"))
    elif mode == b"on":
        relay.replies_are_off = False
        relay.to_client.append(answers.OK)
    elif mode == b"off":
        relay.replies_are_off = True
    elif mode == b"skip":
        relay.skips_reply = True
    else:
        relay.reply(batch, answers.error(b"ERR syntax error"))


def _reset(relay: RelayState, batch: Batch) -> None:
    """A new link is in the state that RESET asks for."""
    if len(batch.arguments) != 1:
        relay.reply(batch, answers.error(b"ERR wrong number of arguments for 'reset' command"))
        return
    relay.end_announcement()
    relay.end_link()
    relay.session.forget()
    relay.state, relay.transaction, relay.caching = ClientState(), Transaction(), None
    relay.bookmarks.is_behind = False
    relay.replies_are_off = relay.is_admitted = False
    relay.to_client.append(b"+RESET\r\n")
