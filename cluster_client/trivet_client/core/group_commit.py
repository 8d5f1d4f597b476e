"""Group commit: one WAIT confirms the writes of many callers.

WAIT counts the replicas that have all earlier writes of its connection, and blocks that connection. So the writes that
need the same number of replicas share a link of their own, if the limit allows it. A link carries one group at a time:

G1. A group is the queued writes and one WAIT after them. They go to the socket together. Before a later WAIT, the node
    could have lost the writes in a failover, and returned as the primary.
G2. The reply to a WAIT confirms only its own group.
G3. Later writes stay unsent until that reply. At the server they would wait just as long, but could no longer be
    withdrawn, and the timeouts of their WAITs would add up.
"""

from collections.abc import Iterable
from functools import partial

from trivet_client.arguments import pack_command
from trivet_client.core.calls import Confirmation
from trivet_client.core.link import Exchange
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S


class ConfirmedExchange(Exchange):
    """One write. If its owner calls await_confirmation() at its end, it ends once more after the WAIT."""

    confirmation: Confirmation
    # The writes of its group that have run.
    written: list["ConfirmedExchange"] | None = None

    def await_confirmation(self) -> bool:
        """Return False if the WAIT has ended, or if the write has failed."""
        written, self.written = self.written, None
        if written is None or self.failure is not None or isinstance(self.replies[-1], ErrorReply):
            return False
        written.append(self)
        return True


def closing_wait(group: Iterable[Exchange]) -> Exchange | None:
    """Return the WAIT that must follow these exchanges, or None if they need none."""
    writes = [each for each in group if isinstance(each, ConfirmedExchange)]
    if not writes:
        return None
    written: list[ConfirmedExchange] = []
    for write in writes:
        write.written = written
    timeout_ms = max(each.confirmation.timeout_ms for each in writes)
    request = pack_command(("WAIT", max(each.confirmation.replicas for each in writes), timeout_ms))
    return Exchange(request, 1, partial(_confirm, written), timeout_ms / MS_PER_S)


def _confirm(written: list[ConfirmedExchange], wait: Exchange) -> None:
    for exchange in written:
        if exchange.on_end is not None:
            exchange.confirmation.reply = wait.replies[0] if wait.replies else 0
            exchange.on_end(exchange)
