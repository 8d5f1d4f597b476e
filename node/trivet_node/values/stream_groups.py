"""Consumer groups of a stream, with their consumers and pending entries.

A pending entry is one object in two maps ordered by ID: the group's and the consumer's. It contains the name of its
consumer, not the consumer, to avoid a reference cycle. (Redis: streamCG, streamConsumer, streamNACK.)
"""

from typing import Final, cast, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.values.allocation import (
    LIST_BYTES,
    LONG_NUMBER_BYTES,
    NUMBER_BYTES,
    REFERENCE_BYTES,
    bytes_object_size,
    instance_bytes,
)
from trivet_node.values.id_map import Cursor, IdMap
from trivet_node.values.progress import PROGRESS, sort_in_runs, with_progress

# The value of `entries_read` if it is unknown.
UNKNOWN_READ: Final = -1
# The value of `active_ms` until a consumer gets its first entry.
NEVER_ACTIVE: Final = -1
_BEFORE_ALL_MS: Final = -(2**64)
# A small dict, and the share of each further name in a dict.
_DICT_BYTES: Final = 224
_DICT_ENTRY_BYTES: Final = 40
# part_lists() visits at most this many groups, and consumers of a group.
FEW_TO_VISIT: Final = 32
# The consumer of a pending entry while a file has not named it yet. Only its identity counts.
_NOBODY: Final = b"no consumer yet"


@final
@mypyc_attr(acyclic=True)
class Tally:
    """A number of bytes. A stream and its groups update the same one, so that nobody has to visit all groups."""

    def __init__(self) -> None:
        self.total: i64 = 0


@final
@mypyc_attr(acyclic=True)
class Pending:
    """An entry that was delivered but not acknowledged. `delivered_ms` is Unix milliseconds.

    Once it is loaded, it never changes, because copies of its group share it. Group.assign() replaces it.
    """

    def __init__(self, delivered_ms: int, deliveries: int, consumer: bytes) -> None:
        self.delivered_ms: int = delivered_ms
        self.deliveries: int = deliveries
        self.consumer: bytes = consumer


@final
class Consumer:
    """A consumer and its pending entries. Times are Unix milliseconds.

    `seen_ms` is the time of its last activity, and `active_ms` the time when it last got or claimed a pending entry.
    """

    def __init__(self, name: bytes, seen_ms: int) -> None:
        self.name: bytes = name
        self.seen_ms: int = seen_ms
        self.active_ms: int = NEVER_ACTIVE
        self.pending: IdMap = IdMap()

    def memory_bytes(self) -> i64:
        """Return the memory without the pending entries themselves, which the group counts."""
        return _CONSUMER_BYTES + bytes_object_size(self.name) + self.pending.memory_bytes()


@final
class DeliveryOrder:
    """The deliveries of a group up to `last_ms` and `last_id`, as time and ID, oldest last. See stream_idle.py."""

    def __init__(self) -> None:
        self.oldest: list[tuple[int, int]] = []
        self.last_ms: int = _BEFORE_ALL_MS
        self.last_id: int = 0
        # Whether there are no later deliveries.
        self.is_complete: bool = False

    def covers(self, delivered_ms: int, entry_id: int) -> bool:
        return delivered_ms < self.last_ms or (delivered_ms == self.last_ms and entry_id <= self.last_id)


@final
class Group:
    """A consumer group. `last_id` is the last ID delivered, and `entries_read` the number of entries up to there."""

    def __init__(self, last_id: int, entries_read: int) -> None:
        self.last_id: int = last_id
        self.entries_read: int = entries_read
        self.pending: IdMap = IdMap()
        self.consumers: dict[bytes, Consumer] = {}
        self.delivery_order: DeliveryOrder | None = None
        # Receives every change of the group's memory. Stream.add_group() replaces it.
        self.tally: Tally = Tally()

    def recount_bytes(self) -> i64:
        """Return the memory of the group, by visiting every consumer."""
        total: i64 = _GROUP_BYTES + self._pending_bytes() + self.order_bytes()
        for consumer in with_progress(self.consumers.values()):
            total += consumer.memory_bytes()
        return total

    def part_lists(self) -> list[list[object]]:
        """Return the lists that contain the parts of the group, for lazy freeing."""
        found = [cast("list[object]", self.pending.chunks)]
        if len(self.consumers) > FEW_TO_VISIT:
            return [*found, list(self.consumers.values())]
        return found + [cast("list[object]", consumer.pending.chunks) for consumer in self.consumers.values()]

    def order_bytes(self) -> i64:
        """Return the memory of `delivery_order`."""
        order = self.delivery_order
        return 0 if order is None else _ORDER_BYTES + _DELIVERY_BYTES * len(order.oldest)

    def find(self, entry_id: int) -> Pending | None:
        """Return a pending entry, or None."""
        found = self.pending.get(entry_id)
        return found if isinstance(found, Pending) else None

    def add_consumer(self, name: bytes, now_ms: int) -> Consumer:
        """Add a new consumer."""
        consumer = Consumer(name, now_ms)
        self.consumers[name] = consumer
        self.tally.total += consumer.memory_bytes()
        return consumer

    def remove_consumer(self, consumer: Consumer) -> None:
        """Remove a consumer and its pending entries."""
        entry_ids = consumer.pending.keys()
        for entry_id in entry_ids:
            PROGRESS.step()
            self._pop(self.pending, entry_id)
        self.tally.total -= consumer.memory_bytes() + _PENDING_BYTES * len(entry_ids)
        del self.consumers[consumer.name]

    def consumers_by_name(self) -> list[Consumer]:
        """Return the consumers, sorted by name."""
        return [self.consumers[name] for name in with_progress(sort_in_runs(list(self.consumers)))]

    def assign(
        self, entry_id: int, pending: Pending | None, consumer: Consumer, delivered_ms: int, deliveries: int
    ) -> Pending:
        """Make an entry pending for `consumer`. `pending` is its present state; None if it is not pending yet."""
        if pending is not None and pending.consumer != consumer.name:
            self._pop(self.consumers[pending.consumer].pending, entry_id)
        order = self.delivery_order
        if order is not None:
            order.is_complete = False
            if order.covers(delivered_ms, entry_id):
                self.tally.total -= self.order_bytes()
                self.delivery_order = None
        assigned = Pending(delivered_ms, deliveries, consumer.name)
        before = self._pending_bytes() + consumer.pending.memory_bytes()
        self.pending.put(entry_id, assigned)
        consumer.pending.put(entry_id, assigned)
        self.tally.total += self._pending_bytes() + consumer.pending.memory_bytes() - before
        return assigned

    def load_pending(self, entry_id: int, delivered_ms: int, deliveries: int) -> bool:
        """Add a pending entry from a file. load_owner() must follow. Return False if it was pending already."""
        size, before = self.pending.size, self._pending_bytes()
        self.pending.put(entry_id, Pending(delivered_ms, deliveries, _NOBODY))
        self.tally.total += self._pending_bytes() - before
        return self.pending.size != size

    def load_owner(self, entry_id: int, consumer: Consumer) -> bool:
        """Give an entry of load_pending() its consumer. Return False if there is no such entry without one."""
        pending = self.find(entry_id)
        if pending is None or pending.consumer is not _NOBODY:
            return False
        pending.consumer = consumer.name
        before = consumer.pending.memory_bytes()
        consumer.pending.put(entry_id, pending)
        self.tally.total += consumer.pending.memory_bytes() - before
        return True

    def drop(self, entry_id: int, pending: Pending) -> None:
        """Remove a pending entry."""
        self.tally.total -= _PENDING_BYTES
        self._pop(self.pending, entry_id)
        self._pop(self.consumers[pending.consumer].pending, entry_id)

    def copy(self) -> "Group":
        """Return an independent copy, without `delivery_order`."""
        other = Group(self.last_id, self.entries_read)
        other.pending = self.pending.copy()
        for consumer in self.consumers.values():
            PROGRESS.step()
            copied = other.add_consumer(consumer.name, consumer.seen_ms)
            copied.active_ms = consumer.active_ms
            copied.pending = consumer.pending.copy()
        return other

    def _pending_bytes(self) -> i64:
        return self.pending.memory_bytes() + _PENDING_BYTES * self.pending.size

    def _pop(self, entries: IdMap, entry_id: int) -> None:
        before = entries.memory_bytes()
        entries.pop(entry_id)
        self.tally.total += entries.memory_bytes() - before


_PENDING_BYTES: Final = instance_bytes(Pending(0, 0, b"")) + LONG_NUMBER_BYTES
_CONSUMER_BYTES: Final = instance_bytes(Consumer(b"", 0)) + _DICT_ENTRY_BYTES
_ORDER_BYTES: Final = instance_bytes(DeliveryOrder()) + LIST_BYTES
# A pair and its time. The ID is that of the pending entry.
_DELIVERY_BYTES: Final = REFERENCE_BYTES + instance_bytes((0, 0)) + NUMBER_BYTES
_GROUP_BYTES: Final = instance_bytes(Group(0, 0)) + _DICT_BYTES + _DICT_ENTRY_BYTES + LONG_NUMBER_BYTES


@final
class PendingCursor:
    """Moves through the pending entries of a group or consumer. None may be added or removed meanwhile."""

    def __init__(self, entries: IdMap) -> None:
        self._cursor: Cursor = Cursor(entries)

    def seek_first(self) -> bool:
        """Move to the entry with the smallest ID."""
        return self._cursor.seek_first()

    def seek(self, entry_id: int) -> bool:
        """Move to the first entry whose ID is at least `entry_id`."""
        return self._cursor.seek_ceiling(entry_id)

    def next(self) -> bool:
        """Move to the next entry. Return whether there is one."""
        return self._cursor.next()

    def entry_id(self) -> int:
        """Return the ID of the current entry."""
        return self._cursor.key

    def pending(self) -> Pending:
        """Return the current entry."""
        pending = self._cursor.value()
        assert isinstance(pending, Pending)
        return pending
