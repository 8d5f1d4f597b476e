"""Turns the replies to calls, or the failure of their link, into a decision about each call."""

import copy
from collections.abc import Sequence
from typing import Final, NamedTuple

from trivet_client.core import order, sessions
from trivet_client.core.calls import Call, Decision
from trivet_client.core.link import Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.core.router import retry_later
from trivet_client.core.sessions import CoveredExchange
from trivet_client.core.shards import NOT_PRIMARY_CODES
from trivet_client.errors import ConnectionRejected, ServerError, describe, server_error
from trivet_client.options import Options
from trivet_wire.addresses import Address
from trivet_wire.reply_reader import ErrorReply

_RETURN: Final = Decision.RETURN
# These say that this attempt has not run. They say nothing about an earlier attempt whose reply was lost.
_REFUSAL_CODES: Final = frozenset({"OOM", "BUSY", "MISCONF", "NOREPLICAS", "NOPERM", "NOAUTH", "NOSCRIPT", "EXECABORT"})
_BREAKS_MAX: Final = 5


class Attempt(NamedTuple):
    """Where and when calls were sent."""

    machine: Machine
    options: Options
    link: Link
    started_at: float


def read(attempt: Attempt, exchange: Exchange, calls: Sequence[Call]) -> None:
    # Decisions change `asking_at`, so a second reading would give the replies to the wrong calls.
    # The list itself must stay: the link counts the replies of a withdrawn exchange.
    replies = [] if exchange.is_read else exchange.replies
    covered = exchange if isinstance(exchange, CoveredExchange) and not exchange.is_read else None
    exchange.is_read = True
    if covered is not None and covered.refusal is not None:
        for call in calls:
            handle_error(attempt, call, covered.refusal)
        return
    is_settled = covered is not None and covered.is_settled
    link, failure = attempt.link, exchange.failure
    cause = "" if failure is None else f"{link.address}: {describe(failure)}"
    end = 0
    for call in calls:
        end += call.reply_count + (call.asking_at is not None)
        own = replies[end - call.reply_count : end]
        if end > len(replies):
            assert failure is not None
            may_have_run = exchange.is_sent and not (is_settled and sessions.has_not_run(call, own))
            handle_failure(call, failure, cause, may_have_run)
            if failure is link.failure and call.decision is not _RETURN:
                attempt.machine.shards.note_unreachable(call, link.address)
                call.breaks += exchange.is_sent and call.wait is None
            if exchange.is_sent:
                call.has_timed_out = isinstance(failure, TimeoutError)
                if link.has_kept_node_busy and call.may_run_long:
                    call.busy_node = link.address
        elif is_settled and sessions.is_dropped(own):
            _handle_dropped(call, f"{cause}, and {sessions.DROPPED}")
        elif isinstance(reply := call.reply_from(own), ErrorReply):
            handle_error(attempt, call, reply)
        else:
            call.decision, call.outcome = _RETURN, reply


def handle_error(attempt: Attempt, call: Call, error: ErrorReply) -> None:
    machine, options, link, _ = attempt
    if error.code == "NOSCRIPT" and call.script is not None:
        _load_script(attempt, call)
        return
    call.decision = machine.router.handle_error(call, error, link.address, options.retry_timeout_s > 0)
    if call.decision is not _RETURN:
        call.breaks = 0
        machine.shards.note_refusal(call, link.address, error)
        if error.code in NOT_PRIMARY_CODES and call.node is None and machine.router.leads_to(call, link.address):
            machine.nodes.retire(link)
    elif error.code == "NOAUTH" and options.credentials is not None and "NOAUTH" not in call.last_cause:
        # The link's token has expired. A new link fetches another one.
        machine.nodes.retire(link)
        call.decision = retry_later(call, f"{link.address} answered {str(error)!r}")
    elif error.code in _REFUSAL_CODES:
        _reject(call, server_error(error))
    elif error.code in ("MOVED", "ASK") and not machine.clustered and call.node is None:
        advice = "the command has not run, because this server is a node of a cluster: use ClusterClient"
        call.outcome = ServerError(f"{error} ({advice})")
    else:
        call.outcome = server_error(error)


def handle_failure(call: Call, failure: Exception, cause: str, was_sent: bool) -> None:
    if isinstance(failure, ConnectionRejected):
        _reject(call, copy.copy(failure))
        return
    call.decision = retry_later(call, cause)
    if was_sent:
        call.is_lost = call.may_have_run = True


def without_endless(calls: Sequence[Call], address: Address | None) -> Sequence[Call]:
    """End the calls that would stop each node of the shard in turn, or harm the same node again. Return the others."""
    others = []
    for call in calls:
        has_broken_here = call.breaks and call.sent_to == address and (call.may_have_run or call.info.reads_only)
        if call.busy_node not in (None, address):
            reason = f"it or another command of its connection has kept {call.busy_node} busy"
            _reject(call, ServerError(f"ERR {call.name} is not repeated, because {reason}"))
        elif has_broken_here and call.breaks >= _BREAKS_MAX:
            advice = "its reply may exceed the server's client-output-buffer-limit"
            order.give_up(call, f"is not repeated, because its connection has broken {call.breaks} times: {advice}")
        else:
            others.append(call)
            if call.sent_to != address:
                call.breaks = 0
    return others


def _load_script(attempt: Attempt, call: Call) -> None:
    """If a node lacks the script of a crowd, one caller sends its source, and the others repeat their EVALSHA once."""
    link, node = attempt.link, attempt.machine.nodes.at(attempt.link.address)
    script, sent_at = node.loading
    if script != call.script or sent_at <= attempt.started_at or call.last_cause == "NOSCRIPT":
        node.loading, call.breaks = (call.script, link.heard_at), 0
        call.send_source()
    call.decision, call.last_cause = Decision.RETRY_NOW, "NOSCRIPT"


def _handle_dropped(call: Call, cause: str) -> None:
    """A read counts as refused, so `order` repeats it unless a later write on its key has run."""
    call.decision = retry_later(call, cause)
    if not call.info.reads_only:
        call.is_lost = call.may_have_run = True
        order.give_up(call, "was lost")


def _reject(call: Call, error: Exception) -> None:
    if call.may_have_written:
        call.last_cause = f"{call.last_cause}, then {error}"
        order.give_up(call, "was refused")
    else:
        call.decision, call.outcome = _RETURN, error
