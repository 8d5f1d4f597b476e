"""Which unanswered requests may be sent again after a break."""

from collections import deque

from trivet_proxy.machine.commands import ADMIN, DISCARD, EXEC, PLAIN, READS
from trivet_proxy.machine.requests import Batch
from trivet_proxy.machine.transaction import Transaction


def can_repeat(batches: deque[Batch], transaction: Transaction, has_receipts: bool) -> bool:
    """Return whether none of `batches` can have changed the server. `transaction` is the state before the first.

    `has_receipts`: the node has told that no write among them has run. A queued request runs only with its EXEC. But
    an unanswered MULTI does not count: if the server has refused it, the next requests have run at once.
    """
    is_open = transaction.is_open
    is_unsafe = any(_is_unsafe(batch, has_receipts, 0) for batch in transaction.queued)
    for batch in batches:
        if batch.kind == EXEC and is_unsafe and not batch.substitute:
            return False
        if batch.kind in (EXEC, DISCARD):
            is_open = is_unsafe = False
        # In a transaction, a request that has its reply is only queued.
        elif _is_unsafe(batch, has_receipts, 0 if is_open else batch.answered):
            if not is_open:
                return False
            is_unsafe = True
    return True


def _is_unsafe(batch: Batch, has_receipts: bool, answered: int) -> bool:
    if batch.kind == PLAIN and not has_receipts:
        return not READS.issuperset(batch.names()[answered:])
    return batch.kind == ADMIN


def may_block(batches: deque[Batch]) -> bool:
    """Return whether a request among `batches` can wait for other clients."""
    return any(batch.wait is not None for batch in batches)


def may_take_element(batches: deque[Batch]) -> bool:
    """Return whether a request among `batches` can wait for an element, and then removes it."""
    return any(batch.wait is not None and batch.wait.takes_element for batch in batches)
