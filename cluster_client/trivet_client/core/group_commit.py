"""Group commit: one WAIT confirms the writes of many callers.

WAIT counts the replicas that have all earlier writes of its connection, and blocks that connection. So the writes that
need the same number of replicas share a link of their own, which carries one group at a time:

G1. A group is the queued writes and one WAIT after them. They go to the socket together. Before a later WAIT, the node
    could have lost the writes in a failover, and returned as the primary.
G2. The reply to a WAIT confirms only its own group.
G3. Later writes stay unsent until that reply. At the server they would wait just as long, but could no longer be
    withdrawn, and the timeouts of their WAITs would add up.
"""

from functools import partial

from trivet_client.arguments import pack_command
from trivet_client.core.calls import Confirmation
from trivet_client.core.link import Exchange, Link
from trivet_wire.reply_reader import ErrorReply
from trivet_wire.units import MS_PER_S


class ConfirmedExchange(Exchange):
    """One write. If its owner calls `CommitLink.holds()` at its end, it ends once more after the WAIT."""

    confirmation: Confirmation


class CommitLink(Link):
    # The writes that have run, and wait for the group's WAIT. None while no WAIT is unanswered.
    _written: list[ConfirmedExchange] | None = None

    def take_output(self) -> bytes:
        if self._sent:
            return b""
        data = b"".join(iter(super().take_output, b""))
        wishes = [each.confirmation for each in self._sent if isinstance(each, ConfirmedExchange)]
        if not wishes:
            return data
        timeout_ms = max(each.timeout_ms for each in wishes)
        self._written = []
        self._sent.append(Exchange(b"", 1, partial(self._confirm, self._written), timeout_ms / MS_PER_S))
        self._unanswered += 1
        return data + pack_command(("WAIT", wishes[0].replicas, timeout_ms))

    def holds(self, exchange: Exchange) -> bool:
        """Keep a write until its WAIT has ended. Return False if that has happened, or if the write has failed."""
        if self._written is None or self.is_closed or isinstance(exchange.replies[-1], ErrorReply):
            return False
        assert isinstance(exchange, ConfirmedExchange)
        self._written.append(exchange)
        return True

    def _confirm(self, written: list[ConfirmedExchange], wait: Exchange) -> None:
        self._written = None
        for exchange in written:
            if exchange.on_end is not None:
                exchange.confirmation.reply = wait.replies[0] if wait.replies else 0
                exchange.on_end(exchange)
