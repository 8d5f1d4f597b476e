"""Find the pending entries of a group that have been idle longest, for XREADGROUP CLAIM.

Pending entries are ordered by ID. A second order of all of them would cost every group time and memory. Instead, a
group that is asked keeps a DeliveryOrder with its oldest deliveries, and searches the next ones when these are used up.
Entries that were acknowledged, delivered again or deleted are skipped when their turn comes.

Even a search that finds nothing can change the memory of the stream. The caller must report that to the database.
"""

from typing import Final

from trivet_node.values.progress import PROGRESS, sort_in_runs
from trivet_node.values.stream_groups import DeliveryOrder, Group, PendingCursor
from trivet_node.values.streams import Stream

# One search keeps this part of the pending entries, so that its cost for each entry does not depend on their number.
_PART: Final = 8
_FEWEST: Final = 16


def has_idle(stream: Stream, group: Group, until_ms: int) -> bool:
    """Return whether an entry that is pending and still in the stream was last delivered at `until_ms` or before."""
    before = group.order_bytes()
    found = _seek_idle(stream, group, until_ms)
    group.tally.total += group.order_bytes() - before
    return found


def take_idle(stream: Stream, group: Group, until_ms: int) -> int | None:
    """Return the ID of the oldest such entry that was not taken yet, or None. The caller must assign it."""
    before = group.order_bytes()
    found = _order_of(group).oldest.pop()[1] if _seek_idle(stream, group, until_ms) else None
    group.tally.total += group.order_bytes() - before
    return found


def _seek_idle(stream: Stream, group: Group, until_ms: int) -> bool:
    order = _order_of(group)
    while order.oldest or _search(group, order):
        delivered_ms, entry_id = order.oldest[-1]
        if delivered_ms > until_ms:
            return False
        pending = group.find(entry_id)
        if pending is not None and pending.delivered_ms == delivered_ms and stream.has(entry_id):
            return True
        order.oldest.pop()
    return False


def _order_of(group: Group) -> DeliveryOrder:
    order = group.delivery_order
    if order is None:
        order = DeliveryOrder()
        group.delivery_order = order
    return order


def _search(group: Group, order: DeliveryOrder) -> bool:
    """Fill `order` with the next deliveries. Return whether there are any."""
    if order.is_complete:
        return False
    found: list[tuple[int, int]] = []
    cursor = PendingCursor(group.pending)
    more = cursor.seek_first()
    while more:
        PROGRESS.step()
        delivered_ms = cursor.pending().delivered_ms
        if not order.covers(delivered_ms, cursor.entry_id()):
            found.append((delivered_ms, cursor.entry_id()))
        more = cursor.next()
    kept = max(len(group.pending) // _PART, _FEWEST)
    order.is_complete = len(found) <= kept
    if not found:
        return False
    order.oldest = sort_in_runs(found, reverse=True)[-kept:]
    order.last_ms, order.last_id = order.oldest[0]
    return True
