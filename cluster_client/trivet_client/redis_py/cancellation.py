"""Ends the calls of a connection that another thread or task closes, as the close of a socket would."""

from typing import cast

from trivet_client.core.batch import Batch, Policy
from trivet_client.core.calls import Decision
from trivet_client.errors import ClusterUnavailable
from trivet_client.shells.shell import Shell


class Cancellation(Policy):
    """The policy of all batches of one connection, which runs one at a time.

    admit() and cancel() each write their own attribute before they read the other's. So if two threads call them at
    once, at least one of them ends the batch.
    """

    def __init__(self) -> None:
        self._batch: Batch | None = None
        self._is_cancelled = False

    def admit(self, batch: Batch) -> None:
        self._batch = batch
        if self._is_cancelled:
            for call in batch.open:
                call.decision, call.outcome = Decision.RETURN, ClusterUnavailable("the connection was closed")
            batch.open = ()

    def before_finish(self, batch: Batch) -> None:
        self._batch = None

    def cancel(self) -> None:
        """End the running batch, and refuse all later ones."""
        self._is_cancelled = True
        if (batch := self._batch) is not None:
            shell = cast(Shell, batch.machine.host)
            shell.apply_soon(end_batch, shell, batch)


def end_batch(shell: Shell, batch: Batch) -> None:
    """Cancel the batch if it is running. Call this through `shell.apply`."""
    if not shell.is_closed and shell.machine.has(batch) and not batch.is_done:
        batch.cancel()
