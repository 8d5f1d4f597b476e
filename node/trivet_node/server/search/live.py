"""One index over the keys of a database.

The build reads the table in the order of the keys' codes, which no change of the table disturbs. A key that is
written meanwhile is indexed at once, as in Redis, because programs take the count in FT.INFO for that of their writes.
If the build has yet to reach that key, the key is marked, and the build leaves it out. So no value is indexed twice,
and an unfit one counts as one failure.

The index has its own map of expiry times. So a query finds the expired documents without a look at the others. A
primary deletes them. A replica or a paused primary must keep them, and hides them instead: it takes the keys or
fields out of the index only. They return if the primary changes the key, or if the clock is set back.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.entries import key_of
from trivet_node.keyspace.field_expiry import expire_due_fields
from trivet_node.keyspace.key_table import CODE_END
from trivet_node.keyspace.keyspace import EXPIRE_DELETES, Database
from trivet_node.search.catalog import Entry
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.index import Index
from trivet_node.server.drivers import Log
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY, ExpiryTimes

# ExpiryTimes takes no later time. It is in the year 10889.
_LATEST_MS: Final = 2**48 - 1
_FIELDS_EXPIRED_AT_ONCE: Final = 100
# An unfinished build never reports more.
_ALMOST_ALL: Final = 0.99


@final
class LiveIndex:
    """The index for one version of an entry of the catalog."""

    def __init__(self, entry: Entry, definition: IndexDefinition, database: Database, log: Log) -> None:
        self.entry: Entry = entry
        self.definition: IndexDefinition = definition
        self.index: Index = Index(definition, database.keyspace.by_slot)
        # Until the first build has ended: the index from before FT.ALTER, and its memory at that time.
        self.previous: LiveIndex | None = None
        self.previous_bytes: int = 0
        # The number of queries, for FT.INFO.
        self.uses: int = 0
        # An internal error has left the index incomplete.
        self.has_failed: bool = False
        # For each document, the earliest time at which the key or one of its fields expires.
        self.expiry_times: ExpiryTimes = ExpiryTimes()
        self._database: Database = database
        self._log: Log = log
        self._position: i64 = 0
        # The build has yet to reach the keys of the queue, and those of the table from `_position` on.
        self._queue: dict[bytes, None] = {}
        # Those of them that are indexed already.
        self._ahead: set[bytes] = set()
        self._scanned: i64 = 0
        self._hidden: dict[bytes, None] = {}
        self._hidden_at_ms: i64 = 0

    def used_bytes(self) -> i64:
        return self.index.used_bytes() + self.expiry_times.memory_bytes()

    def is_built(self) -> bool:
        return self._position == CODE_END and not self._queue

    def built_share(self) -> float:
        """Return how much of the build is done, from 0 to 1."""
        if self.is_built():
            return 1.0
        return min(_ALMOST_ALL, max(0, int(self._scanned) - len(self._queue)) / max(1, int(self._database.size)))

    def enqueue(self, keys: list[bytes]) -> None:
        """Let the build index keys that have changed without a write, such as those of a moved slot."""
        for key in keys:
            if self.definition.covers(key):
                self._queue[key] = None
                self._ahead.discard(key)

    def next_key(self) -> bytes | None:
        """Return the key that build_one() takes next, or None if the queue is empty."""
        return next(reversed(self._queue)) if self._queue else None

    def build_one(self) -> None:
        """Take one key from the queue, or fill the queue from the next segment. The index must not be built yet."""
        if self._queue:
            key = self._queue.popitem()[0]
            self.refresh(key, key not in self._ahead)
            return
        segment = self._database.table.segment_at(self._position)
        for row in range(segment.size):
            if segment.code(row) >= self._position:
                self._scanned += 1
                key = key_of(segment.entries[row])
                if self.definition.covers(key):
                    self._queue[key] = None
        self._position = segment.end

    def refresh(self, key: bytes, has_new_value: bool) -> None:
        """Index the current state of a key that the definition covers, also if it has expired."""
        database = self._database
        is_unreached = key in self._queue or (database.table.seek(key) and database.table.code >= self._position)
        if not is_unreached:
            self._ahead.discard(key)
        elif key not in self._ahead:
            self._ahead.add(key)
            has_new_value = True
        if key in self._hidden:
            del self._hidden[key]
            has_new_value = True
        if has_new_value:
            value = database.find_raw(key)
            self._put(key, value.hash if isinstance(value, ExpiringHash) else value)
        first_ms = database.field_expiry_times.get(key)
        # A hash that the index has refused may become valid when one of its fields expires.
        if first_ms != NO_EXPIRY or key in self.index:
            expires_at_ms = database.expires_at_ms(key)
            if first_ms == NO_EXPIRY or NO_EXPIRY < expires_at_ms < first_ms:
                first_ms = expires_at_ms
        self._note_expiry(key, first_ms)

    def reveal_if_due(self) -> None:
        """Queue the hidden keys if they may be alive again, or must be deleted now. Call this before each query."""
        keyspace = self._database.keyspace
        if self._hidden and (keyspace.now_ms < self._hidden_at_ms or keyspace.expire_mode == EXPIRE_DELETES):
            self.enqueue(list(self._hidden))
            self._hidden = {}

    def has_expired(self) -> bool:
        return self.expiry_times.has_due(self._database.keyspace.now_ms)

    def expire_one(self) -> None:
        """Delete or hide the expired data of one document. The index must have all changes of keys."""
        database = self._database
        key = self.expiry_times.first_name()
        if database.keyspace.expire_mode != EXPIRE_DELETES:
            self._hide(key)
        elif database.is_expired(key):
            database.expire(key)
        else:
            expire_due_fields(database, key, _FIELDS_EXPIRED_AT_ONCE)

    def visible_value(self, key: bytes) -> object:
        """Return the value of a key without its expired fields, or None if nothing is left. This changes nothing."""
        if self._database.is_expired(key):
            return None
        value = self._database.find_raw(key)
        if not isinstance(value, ExpiringHash):
            return value
        expired = value.expired_fields(int(self._database.keyspace.now_ms))
        if not expired:
            return value.hash
        if len(expired) == len(value):
            return None
        rest = value.hash.copy()
        for field in expired:
            rest.remove(field)
        return rest

    def _hide(self, key: bytes) -> None:
        database = self._database
        self._hidden[key] = None
        self._hidden_at_ms = database.keyspace.now_ms
        visible = self.visible_value(key)
        self._put(key, visible)
        next_ms: int = NEVER_MS
        value = database.find_raw(key)
        if visible is not None and isinstance(value, ExpiringHash):
            times = [database.expires_at_ms(key), *[value.expiry_times.get(name) for name in value.hash.fields()]]
            next_ms = min([each for each in times if each >= int(self._hidden_at_ms)], default=NEVER_MS)
        self._note_expiry(key, next_ms)

    def _put(self, key: bytes, value: object) -> None:
        try:
            self.index.put(key, value)
        except Exception:
            # Otherwise this key would fail the write of another one, or end the node after each restart.
            if not self.has_failed:
                self._log.exception(f"The index {self.definition.name!r} has failed, and refuses all queries")
            self.has_failed = True

    def _note_expiry(self, key: bytes, expires_at_ms: int) -> None:
        if 0 <= expires_at_ms <= _LATEST_MS:
            self.expiry_times.put(key, expires_at_ms)
        else:
            self.expiry_times.drop(key)
