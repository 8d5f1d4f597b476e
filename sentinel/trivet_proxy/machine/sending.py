"""Sends a client's requests to the primary in their order, or answers them in the proxy."""

from mypy_extensions import i64

from trivet_proxy.machine import answers, commands, draining, handshake, notifications, outdated, snapshots
from trivet_proxy.machine.client_state import ClientState
from trivet_proxy.machine.commands import PLAIN
from trivet_proxy.machine.link import ATTACHED
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.session import closing_request
from trivet_proxy.machine.state import TunnelState
from trivet_proxy.machine.transaction import DISCARD_REQUEST, SPOILER, Transaction
from trivet_wire import errors
from trivet_wire.http_requests import HTTP_WARNING
from trivet_wire.replies import encode_command
from trivet_wire.waits import Wait


def advance(tunnel: TunnelState) -> None:
    """Send or answer the requests that need not wait."""
    while not tunnel.is_closed and not tunnel.link.is_alone:
        if tunnel.proxy.stopping_since_ms is not None and draining.withholds_next(tunnel):
            break
        if tunnel.link.is_ready and not handshake.awaits_answer(tunnel):
            if not tunnel.unsent:
                break
        elif (
            tunnel.unsent
            and not tunnel.link.in_flight
            and not tunnel.in_doubt
            and _is_local(tunnel, tunnel.unsent[0].kind)
        ):
            _start_alone(tunnel, _next_unsent(tunnel))
            continue
        elif tunnel.link.in_flight or not handshake.prepare(tunnel) or not tunnel.unsent:
            break
        kind = tunnel.unsent[0].kind
        if _is_pipelined(tunnel, tunnel.unsent[0]):
            batch = _next_unsent(tunnel)
            tunnel.send(
                batch, b"" if batch.wait is None or tunnel.link.in_flight else _continued(tunnel, batch, batch.wait)
            )
        elif tunnel.link.in_flight:
            break
        elif tunnel.link.session == ATTACHED and handshake.ends_session(tunnel, kind):
            tunnel.link.is_ready = False
            tunnel.end_session()
            tunnel.send_own(closing_request())
        else:
            _start_alone(tunnel, _next_unsent(tunnel))


def _is_pipelined(tunnel: TunnelState, batch: Batch) -> bool:
    if batch.kind == PLAIN:
        return not outdated.is_outdated_wait(tunnel, batch)
    return batch.kind <= commands.UNWATCH and not tunnel.transaction.has_lost_watch


def _continued(tunnel: TunnelState, batch: Batch, wait: Wait) -> bytes:
    """Return a blocking request with the rest of its timeout. The result is empty if the request stays as it is."""
    if batch.is_withdrawn:
        return encode_command(wait.at_once())
    waited_ms = tunnel.waited_ms(batch)
    return encode_command(wait.after(waited_ms)) if waited_ms != 0 or tunnel.breaks != 0 else b""


def _is_local(tunnel: TunnelState, kind: i64) -> bool:
    """Return whether the proxy answers a request without the primary."""
    if kind == commands.SNAPSHOT:
        return not tunnel.transaction.is_open and not snapshots.may_ask(tunnel)
    return kind >= commands.RESET or (kind >= commands.REPLY_MODE and not tunnel.transaction.is_open)


def _next_unsent(tunnel: TunnelState) -> Batch:
    batch: Batch = tunnel.unsent.popleft()
    if tunnel.state.skips_reply and batch.count > 1:
        tunnel.unsent.appendleft(batch)
        batch = batch.take_first(1)
    if tunnel.state.skips_reply or tunnel.state.replies_are_off:
        batch.is_muted = True
        tunnel.state.skips_reply = False
    return batch


def _start_alone(tunnel: TunnelState, batch: Batch) -> None:
    transaction = tunnel.transaction
    kind = batch.kind
    if _is_local(tunnel, kind):
        tunnel.kept_bytes -= len(batch.data)
        _answer(tunnel, batch)
        return
    error = None if transaction.is_open else outdated.take_error(tunnel, batch)
    if error is not None:
        tunnel.kept_bytes -= len(batch.data)
        tunnel.reply(batch, answers.error(error))
        return
    instead = batch.substitute = b""
    if transaction.is_open and (kind >= commands.LOGIN or (kind != PLAIN and batch.arguments[0].lower() == b"hello")):
        instead, batch.substitute = SPOILER, answers.refusal(batch)
    elif kind == commands.EXEC and len(batch.arguments) == 1 and transaction.is_open and not transaction.is_spoiled:
        # EXEC is alone only after a lost WATCH.
        instead, batch.substitute = DISCARD_REQUEST, answers.error(answers.LOST_WATCH)
    tunnel.send(batch, instead)
    tunnel.link.is_alone = True


def _answer(tunnel: TunnelState, batch: Batch) -> None:
    kind = batch.kind
    if (
        kind in (commands.REPLY_MODE, commands.NOTIFICATIONS)
        and tunnel.state.is_subscribed
        and not tunnel.state.is_resp3
    ):
        name = b"|".join(batch.arguments[:2]).lower().decode()
        tunnel.reply(batch, answers.error(errors.not_while_subscribed(name)))
    elif kind == commands.REPLY_MODE:
        _set_reply_mode(tunnel, batch)
    elif kind == commands.NOTIFICATIONS:
        tunnel.reply(batch, notifications.switch(tunnel, batch.arguments))
    elif kind == commands.PROXY:
        tunnel.reply(batch, answers.proxy_command(tunnel.proxy, batch.arguments, tunnel.state.is_resp3))
    elif kind in (commands.REFUSED, commands.SNAPSHOT):
        tunnel.reply(batch, answers.refusal(batch))
    elif kind == commands.RESET:
        _reset(tunnel, batch)
    else:
        if kind == commands.HTTP:
            tunnel.proxy.warnings.append(HTTP_WARNING)
        else:
            tunnel.reply(batch, answers.OK if kind == commands.QUIT else answers.error(batch.arguments[0]))
        tunnel.close()


def _set_reply_mode(tunnel: TunnelState, batch: Batch) -> None:
    """The primary always replies, so that the proxy knows which requests have run."""
    mode = batch.arguments[2].lower() if len(batch.arguments) == 3 else None
    if mode is None:
        tunnel.reply(batch, answers.error(b"ERR wrong number of arguments for 'client|reply' command"))
    elif mode == b"on":
        tunnel.state.replies_are_off = False
        tunnel.to_client.append(answers.OK)
    elif mode == b"off":
        tunnel.state.replies_are_off = True
    elif mode == b"skip":
        tunnel.state.skips_reply = True
    else:
        tunnel.reply(batch, answers.error(b"ERR syntax error"))


def _reset(tunnel: TunnelState, batch: Batch) -> None:
    """A new link is in the state that RESET asks for."""
    if len(batch.arguments) != 1:
        tunnel.reply(batch, answers.error(b"ERR wrong number of arguments for 'reset' command"))
        return
    tunnel.end_announcement()
    tunnel.end_link()
    tunnel.end_session()
    tunnel.state, tunnel.transaction = ClientState(), Transaction()
    tunnel.to_client.append(b"+RESET\r\n")
