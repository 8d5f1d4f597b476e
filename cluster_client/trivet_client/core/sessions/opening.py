"""Gives a link a session before its first write (C1), or finds that its server offers none (C2)."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from trivet_client.arguments import pack_command
from trivet_client.core.calls import Call
from trivet_client.core.link import Exchange, Link
from trivet_client.core.machine import Machine
from trivet_client.core.sessions.receipts import is_recorded_write
from trivet_client.core.sessions.session import CLOSE, CoveredExchange, Session
from trivet_client.options import Options
from trivet_wire.reply_reader import ErrorReply

_OPEN: Final = pack_command(("RECEIPTS", "OPEN", "SYNC"))
# The answers of a node with asynchronous replication, and of servers and proxies that do not know the command.
_NO_SESSIONS_CODES: Final = frozenset({"NOSYNC", "ERR", "NOPERM"})
# An ID cannot be guessed. A shorter reply, such as OK, comes from a server that has not understood the request.
_SHORTEST_ID_BYTES: Final = 16


def cover(machine: Machine, link: Link, calls: Sequence[Call], options: Options) -> bool:
    """Return whether a session covers these calls, which the caller submits next. Open it if the link has none."""
    if options.retry_lost != "auto" or not options.retry_timeout_s or not any(map(is_recorded_write, calls)):
        return False
    if link.session is None:
        if machine.nodes.at(link.address).sessions.are_refused:
            link.drop_session(for_good=True)
            return False
        shards = (shard for shard in machine.router.fetched.shards if link.address in (shard.primary, *shard.replicas))
        session = Session(frozenset([link.address]).union(*([each.primary, *each.replicas] for each in shards)))
        link.open_session(session, Exchange(_OPEN, 1, partial(_answered, machine, link, session)))
    return True


def _answered(machine: Machine, link: Link, session: Session, exchange: Exchange) -> None:
    offer = machine.nodes.at(link.address).sessions
    if not exchange.replies:
        offer.note_no_answer(link, exchange, machine.knows_replicas)
        return
    (reply,) = exchange.replies
    offer.hang_ups = 0
    if isinstance(reply, bytes) and len(reply) >= _SHORTEST_ID_BYTES:
        session.id, offer.was_accepted = reply, True
        link.send_at_close(CLOSE)
        return
    has_none = not isinstance(reply, ErrorReply) or reply.code in _NO_SESSIONS_CODES
    link.drop_session(for_good=has_none)
    if has_none:
        offer.are_refused = True
    elif reply.code != "READONLY" or machine.knows_replicas:
        # The exception is a client of one replica, which may well run its scripts or its PUBLISH.
        _refuse_waiting(link, reply)


def _refuse_waiting(link: Link, refusal: ErrorReply) -> None:
    waiting = [exchange for exchange in link.queued if isinstance(exchange, CoveredExchange)]
    for exchange in waiting:
        exchange.refusal = refusal
    link.end_unsent(waiting)
