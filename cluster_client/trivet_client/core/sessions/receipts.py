"""What the answer to RECEIPTS RESUME means for an exchange (C7), and for each of its calls (C8, C9)."""

from collections.abc import Sequence
from typing import Final

from trivet_client.core.calls import Call, TransactionCall
from trivet_client.core.order import is_repeatable
from trivet_client.core.sessions.session import CoveredExchange
from trivet_wire.reply_reader import INCOMPLETE, ConnectionClosed, ErrorReply, PushNotification, Reply, reply_reader

# Stands for the reply to a request that may have run.
DROPPED: Final = ErrorReply("the node no longer has its receipt")


def is_recorded_write(call: Call) -> bool:
    """Return whether the call can change data, and then leaves a receipt."""
    info = call.info
    if info.reads_only or call.node is not None:
        return False
    if info.key_specs or isinstance(call, TransactionCall):
        return True
    return "write" in info.flags or call.name == "PUBLISH"


def settle(exchange: CoveredExchange, last: int, receipts: Sequence[bytes | None]) -> None:
    """Add the replies up to the number `last`. `receipts` ends with that of `last`."""
    before_list = last - len(receipts)
    for number in range(exchange.received + 1, min(last + 1, exchange.first + exchange.count)):
        exchange.replies.append(_reply_in(receipts[number - before_list - 1]) if number > before_list else DROPPED)
    exchange.is_settled = True


def has_not_run(call: Call, replies: Sequence[Reply]) -> bool:
    """Return that about a call of a settled exchange, which has only these first of its replies."""
    # If the server has refused MULTI, the commands of a transaction have run one by one.
    has_refusal = any(isinstance(reply, ErrorReply) and reply is not DROPPED for reply in replies[:1])
    return not has_refusal and not _can_act_unrecorded(call)


def is_dropped(replies: Sequence[Reply]) -> bool:
    """Return whether a call with these replies has an unknown outcome. Of a transaction, a good EXEC is enough."""
    return isinstance(replies[-1], ErrorReply) and DROPPED in replies


def _can_act_unrecorded(call: Call) -> bool:
    if isinstance(call, TransactionCall):
        return any(map(_can_act_unrecorded, call.calls))
    # MIGRATE changes another server first.
    is_recorded = is_recorded_write(call) and call.name != "MIGRATE"
    return not (is_recorded or call.info.reads_only or is_repeatable(call.arguments))


def _reply_in(receipt: bytes | None) -> Reply:
    """Pushes are for the broken link, and the near cache has forgotten all that it has read there."""
    reader = reply_reader()
    reader.feed(receipt or b"")
    try:
        while type(reply := reader.gets()) is PushNotification:
            pass
    except (ConnectionClosed, TypeError, MemoryError) as error:
        return ErrorReply(f"ERR the command has run, but the client cannot read its reply: {error}")
    return DROPPED if reply is INCOMPLETE else reply
