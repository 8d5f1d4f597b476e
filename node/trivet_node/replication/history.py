"""Replication IDs and offsets.

Two data sets with the same ID and offset are equal. A replica has its primary's ID. When it becomes a primary, it gets
a new ID, and keeps the old one together with the offset of the change. Replicas of the old primary can continue from
the new one if they are not past that offset. Redis keeps one old ID, Trivet the last ones: a primary that restarts
several times may have a snapshot from the first of these histories. So snapshots contain the old IDs, too, and a
replica that has received one can give newer data back to such a primary.
(Redis: replid, replid2, second_replid_offset, PSYNC2.)
"""

from random import Random
from typing import Final, final

from trivet_wire.lineage import Position

NO_ID: Final = b"0" * 40
_NOWHERE: Final = -1
_OLDER_MAX: Final = 64
_IDLE_SPANS_MAX: Final = 1024


@final
class History:
    """The ID and offset of this data set. `previous_id` is valid for offsets below `previous_end`."""

    def __init__(self, replication_id: bytes) -> None:
        self.id: bytes = replication_id
        self.offset: int = 0
        # The stream has no write after this offset: see writes.py.
        self.last_write: int = 0
        # Where this process has seen the stream grow without writes: an offset, and the bytes after it.
        self._idle_spans: list[tuple[int, int]] = []
        self.previous_id: bytes = NO_ID
        self.previous_end: int = _NOWHERE
        # The IDs before `previous_id` with their ends, the latest last.
        self._older: list[tuple[bytes, int]] = []
        # Whether another node has received the current ID.
        self.is_shared: bool = False
        # Whether this history was continued from the node's own files.
        self.is_loaded: bool = False

    def start_new(self, replication_id: bytes) -> None:
        """Start a new history at the current offset. No other data set can continue from before."""
        self.id = replication_id
        self.last_write = self.offset
        self.previous_id = NO_ID
        self.previous_end = _NOWHERE
        self._older = []
        self.is_shared = False
        self.is_loaded = False

    def branch(self, replication_id: bytes) -> None:
        """Start a new history that continues the current one: a replica becomes a primary."""
        if self.previous_id != NO_ID:
            self._older = [*self._older[1 - _OLDER_MAX :], (self.previous_id, self.previous_end)]
        self.previous_id = self.id
        self.previous_end = self.offset + 1
        self.id = replication_id
        self.is_shared = False

    def undo_branch(self, preferred_id: bytes) -> None:
        """Return to the previous history. Nothing may have been written since branch().

        After several restarts without writes, the data has several earlier IDs. `preferred_id` wins if it is one.
        """
        is_same_data = (preferred_id, self.previous_end) in self.earlier_ids()
        last_write = self.last_write
        self.start_new(preferred_id if is_same_data else self.previous_id)
        self.last_write = last_write

    def branch_after_torn_write(self, replication_id: bytes) -> None:
        """Start a history for data with unknown writes beyond the offset. They count as one byte: no command does."""
        self.branch(replication_id)
        self.offset += 1
        self.last_write = self.offset

    def torn_id(self) -> bytes:
        """Return the ID before branch_after_torn_write() if nothing was written since. Otherwise it is empty."""
        names = [name for name, end in self.earlier_ids() if end == self.offset]
        return names[0] if names else b""

    def resume_id(self) -> bytes:
        """Return the ID to send with PSYNC.

        This is the previous ID if nothing was written, and no node has received the new ID, since the change. So a node
        that was a primary only briefly, or has just loaded a snapshot, needs no full synchronization.
        """
        if not self.is_shared and self.previous_end == self.offset + 1:
            return self.previous_id
        return self.id

    def reset(self, replication_id: bytes, offset: int, earlier: list[tuple[bytes, int]]) -> None:
        """Set ID and offset to those of a snapshot. `earlier` is its list of earlier_ids()."""
        self.start_new(replication_id)
        self.offset = self.last_write = offset
        self._idle_spans = []
        self._older = earlier[-_OLDER_MAX:]

    def reported_previous(self) -> tuple[bytes, int]:
        """Return the previous ID and its end for INFO. By it, sentinels know what a restarted node's data continues."""
        earlier = self.earlier_ids()
        return earlier[-1] if earlier and self.is_loaded else (self.previous_id, self.previous_end)

    def adopt_id(self, replication_id: bytes) -> None:
        """Change to the primary's ID after a partial synchronization. The old ID becomes the previous one."""
        if replication_id != self.id:
            self.branch(replication_id)

    def can_continue(self, replication_id: bytes, next_offset: int) -> bool:
        """Return whether a data set with this ID can continue from this one at `next_offset`."""
        asked = replication_id.lower()
        if asked == self.id:
            return True
        return any(asked == name and next_offset <= end for name, end in self.earlier_ids())

    def earlier_ids(self) -> list[tuple[bytes, int]]:
        """Return the IDs before the present one, the latest last. Each is valid for offsets below the number."""
        return self._older if self.previous_id == NO_ID else [*self._older, (self.previous_id, self.previous_end)]

    def note_idle(self, count: int) -> None:
        """Record that the last `count` bytes before the offset have no write."""
        spans, begin = self._idle_spans, self.offset - count
        if spans and spans[-1][0] + spans[-1][1] == begin:
            spans[-1] = (spans[-1][0], spans[-1][1] + count)
            return
        if len(spans) == _IDLE_SPANS_MAX:
            # The older half is joined in pairs. That moves idle bytes back, so write_bytes_after() can only rise.
            half = _IDLE_SPANS_MAX // 2
            joined = [(spans[index][0], spans[index][1] + spans[index + 1][1]) for index in range(0, half, 2)]
            self._idle_spans = joined + spans[half:]
        self._idle_spans.append((begin, count))

    def write_bytes_after(self, offset: int) -> int:
        """Return at least the bytes of writes after `offset`. Those from before the node's start all count."""
        total = max(0, self.last_write - offset)
        for begin, count in self._idle_spans:
            total -= max(0, min(begin + count, self.last_write) - max(begin, offset))
        return total

    def lineage(self, offset: int) -> list[Position]:
        """Return the lineage that the data had at `offset`."""
        ends = [(self.id, offset + 1), *self.earlier_ids()[::-1]]
        return [Position(name.decode(errors="replace"), min(end - 1, offset)) for name, end in ends]


def new_replication_id(random: Random) -> bytes:
    """Return 40 hexadecimal digits."""
    return b"%040x" % random.getrandbits(160)
