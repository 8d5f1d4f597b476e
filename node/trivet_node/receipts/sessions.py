"""The sessions of a node. A primary and its replicas apply the same records, so they have the same receipts.

For each session, the node knows the number of its last write, and has receipts without a gap up to that number. To drop
receipts or a whole session is always safe, because the client then learns that its requests may have run (rule X7).
Only a `last` that is too low would be wrong. So whoever cannot be sure to have seen all records calls clear().
"""

from collections import OrderedDict
from typing import Final, final

from mypy_extensions import i64

from trivet_node.receipts.records import CLOSED, Record, join_records, new_record, split_records

# The memory of a session, and that of a record beside its bytes.
SESSION_BYTES: Final = 450
_RECORD_BYTES: Final = 350
# One session may use this part of the memory for receipts.
_SESSION_SHARE: Final = 4


@final
class Session:
    """What a node knows of one session. Times are monotonic milliseconds."""

    def __init__(self, session_id: bytes, user: bytes) -> None:
        self.id: bytes = session_id
        self.user: bytes = user
        self.last: i64 = 0
        self.records: list[Record] = []
        self.receipt_bytes: i64 = 0
        self.used_ms: i64 = 0

    def receipts_after(self, received: i64) -> list[bytes | None]:
        """Return the receipts that the node still has of the requests after `received`. The list ends with `last`."""
        found = [receipt for record in self.records for receipt in record.receipts()]
        return found[max(0, len(found) - int(self.last - received)) :]

    def record_without_receipts(self, acknowledged: i64, last: i64) -> Record:
        return new_record(self.id, self.user, (acknowledged, last, 0), [])


@final
class Sessions:
    """All sessions of a node, the least recently used first."""

    def __init__(self) -> None:
        # The limits. server/execution/receipts.py derives them from the settings.
        self.max_bytes: i64 = 0
        self.max_count: i64 = 0
        self.receipt_bytes: i64 = 0
        # Since when this node has served without a break. Before that, no client could resume here.
        self.serves_since_ms: i64 = 0
        # For INFO.
        self.resumed: i64 = 0
        self.unknown: i64 = 0
        self.dropped_records: i64 = 0
        self._by_id: OrderedDict[bytes, Session] = OrderedDict()
        self._with_receipts: OrderedDict[bytes, Session] = OrderedDict()
        # The IDs that next_with_receipts() has not returned in this round.
        self._rest_of_round: list[bytes] = []

    def __len__(self) -> int:
        return len(self._by_id)

    def memory_bytes(self) -> i64:
        return self.receipt_bytes + SESSION_BYTES * len(self._by_id)

    def max_session_bytes(self) -> i64:
        return self.max_bytes // _SESSION_SHARE

    def find(self, session_id: bytes) -> Session | None:
        return self._by_id.get(session_id)

    def oldest(self) -> Session:
        return self._by_id[next(iter(self._by_id))]

    def next_with_receipts(self, count: int) -> list[Session]:
        """Return up to so many sessions that have receipts. Repeated calls return all of them, round after round."""
        if not self._rest_of_round:
            self._rest_of_round = list(self._with_receipts)
        ids = [self._rest_of_round.pop() for _ in range(min(count, len(self._rest_of_round)))]
        return [self._with_receipts[session_id] for session_id in ids if session_id in self._with_receipts]

    def touch(self, session: Session, now_ms: i64) -> None:
        session.used_ms = now_ms
        self._by_id.move_to_end(session.id)

    def apply(self, record: Record, now_ms: i64) -> None:
        """Change a session as the record says. An unknown session begins with this record."""
        session = self._by_id.get(record.session_id)
        if record.last == CLOSED:
            if session is not None:
                self._remove(session)
            return
        if session is None:
            session = self._by_id[record.session_id] = Session(record.session_id, record.user)
        self.touch(session, now_ms)
        has_gap = record.last - record.count != session.last
        self.drop_receipts(session, session.last if has_gap else record.acknowledged)
        session.last = record.last
        if record.count != 0:
            record.stored_ms = int(now_ms)
            self._add_receipts(session, record)
        self.enforce_limits()

    def enforce_limits(self) -> None:
        while self.receipt_bytes > self.max_bytes:
            self._drop_oldest_record(self._with_receipts[next(iter(self._with_receipts))])
        while len(self._by_id) > self.max_count:
            self._remove(self.oldest())

    def clear(self) -> None:
        self._by_id.clear()
        self._with_receipts.clear()
        self.receipt_bytes = 0

    def encode(self) -> bytes:
        """Return all sessions for a snapshot."""
        return join_records(self.records())

    def records(self) -> list[Record]:
        """Return records that create all sessions."""
        records: list[Record] = []
        for session in self._by_id.values():
            records += session.records or [session.record_without_receipts(session.last, session.last)]
        return records

    def load(self, encoded: bytes, now_ms: i64) -> None:
        """Replace all sessions by those of a snapshot."""
        self.clear()
        for record in split_records(encoded):
            self.apply(record, now_ms)

    def _add_receipts(self, session: Session, record: Record) -> None:
        size: i64 = _RECORD_BYTES + len(record.encoded)
        session.records.append(record)
        session.receipt_bytes += size
        self.receipt_bytes += size
        self._with_receipts[session.id] = session
        self._with_receipts.move_to_end(session.id)
        while session.receipt_bytes > self.max_session_bytes() and len(session.records) > 1:
            self._drop_oldest_record(session)

    def _drop_oldest_record(self, session: Session) -> None:
        self.dropped_records += 1
        self.drop_receipts(session, session.records[0].last)

    def drop_receipts(self, session: Session, last: i64) -> None:
        """Drop the records that end with the request `last` or before it."""
        count: i64 = 0
        for record in session.records:
            if record.last > last:
                break
            count += 1
            size: i64 = _RECORD_BYTES + len(record.encoded)
            session.receipt_bytes -= size
            self.receipt_bytes -= size
        if count != 0:
            del session.records[:count]
            if not session.records:
                del self._with_receipts[session.id]

    def _remove(self, session: Session) -> None:
        self.drop_receipts(session, session.last)
        del self._by_id[session.id]
