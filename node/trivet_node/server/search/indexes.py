"""All indexes of a node, which follow the changed keys of database 0.

A write only notes its key (keyspace/changed_keys.py). The key is indexed before the next query or eviction, in the next
tick, or when too many keys wait. If the whole table is replaced, all indexes are dropped and built again.

FT.ALTER builds a new index. Until that is complete, the old one stays as its `previous`, also follows the keys, and
serves the queries that need no new field. Its memory counts like that of a dropped index, so it causes no evictions.
"""

from itertools import islice
from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.changed_keys import ChangedKeys, KeyFollower
from trivet_node.keyspace.entries import key_of
from trivet_node.keyspace.keyspace import Database
from trivet_node.search.index import Index
from trivet_node.server.search.live import LiveIndex
from trivet_node.server.search.state import SearchState
from trivet_node.values.progress import PROGRESS

# How many keys a write indexes if too many wait.
_TAKEN_AT_ONCE: Final = 8
# So many dropped indexes may wait to be freed. A further drop frees the oldest one.
_DROPPED_MAX: Final = 16
_FREED_AT_ONCE: Final = 100


@final
class Indexes(KeyFollower):
    def __init__(self, state: SearchState, database: Database) -> None:
        self.live: dict[bytes, LiveIndex] = {}
        self._state: SearchState = state
        self._database: Database = database
        self._changed: ChangedKeys = ChangedKeys(self)
        # With the memory that each had at its drop.
        self._dropped: list[tuple[Index, int]] = []

    def add(self, live: LiveIndex) -> None:
        self.live[live.entry.name] = live
        self._follow_prefixes()

    def succeed(self, live: LiveIndex) -> None:
        """Replace the index of the same name, which has only some of the fields of `live`."""
        old = self.live[live.entry.name]
        if old.previous is None:
            live.previous, live.previous_bytes = old, int(old.used_bytes())
            self._state.unfreed_bytes += live.previous_bytes
        else:
            live.previous, live.previous_bytes = old.previous, old.previous_bytes
            old.previous = None
            self._discard(old)
        self.add(live)

    def drop(self, name: bytes) -> None:
        """Remove an index. Its memory is freed in steps. If the catalog still has it, it is built again."""
        live = self.live.pop(name)
        self._follow_prefixes()
        self._state.followed_generation = -1
        self._discard_previous(live)
        self._discard(live)

    def _discard_previous(self, live: LiveIndex) -> None:
        previous = live.previous
        if previous is not None:
            live.previous = None
            self._state.unfreed_bytes -= live.previous_bytes
            self._discard(previous)

    def _discard(self, live: LiveIndex) -> None:
        self._database.keyspace.lazyfree.discard_parts(live.expiry_times.part_lists(), 0)
        self._dropped.append((live.index, live.index.used_bytes()))
        self._state.unfreed_bytes += self._dropped[-1][1]
        while len(self._dropped) > _DROPPED_MAX:
            self._free_some()
            PROGRESS.step()

    def table_replaced(self) -> None:
        for name in list(self.live):
            self.drop(name)

    def make_room(self) -> None:
        self._take(_TAKEN_AT_ONCE)
        self.count_memory()

    def take_changes(self) -> None:
        """Index all single keys that have changed."""
        if self._changed.keys:
            self._take(len(self._changed.keys))
            self.count_memory()

    def is_complete(self, live: LiveIndex) -> bool:
        """Return whether an index lacks nothing but the changes of single keys."""
        return live.is_built() and not self._changed.moved

    def advance(self, live: LiveIndex) -> bool:
        """Do a small piece of the work that a query on `live` needs. Return False if none is left."""
        if self._changed.moved:
            self._queue_moved()
        elif not live.is_built():
            self._build_one(live)
        elif live.has_expired():
            live.expire_one()
            self._take(len(self._changed.keys))
        else:
            return False
        return True

    def advance_any(self) -> bool:
        """Do a small piece of any work. Return False if none is left.

        Single keys come last, because steady writes would otherwise keep a build from advancing.
        """
        if self._changed.moved:
            self._queue_moved()
        elif self._dropped:
            self._free_some()
        elif (unbuilt := self._first_unbuilt()) is not None:
            self._build_one(unbuilt)
        elif self._changed.keys:
            self._take(1)
        else:
            return False
        return True

    def prefer(self, live: LiveIndex) -> None:
        """Build this index before the others."""
        self.live = {live.entry.name: live, **self.live}

    def count_memory(self) -> None:
        """Update the memory of the indexes, and leave the data as much less of maxmemory as they have grown."""
        size: i64 = 0
        for live in self.live.values():
            size += live.used_bytes()
        memory = self._database.keyspace.memory
        memory.limit_bytes -= size - self._state.index_bytes
        self._state.index_bytes = size
        memory.add(0)

    def _first_unbuilt(self) -> LiveIndex | None:
        for live in self.live.values():
            if not live.is_built():
                return live
        return None

    def _build_one(self, live: LiveIndex) -> None:
        """Take a waiting change of the next key first, because the index knows only of the writes that it has got."""
        key = live.next_key()
        if key is not None and key in self._changed.keys:
            self._take_key(key)
        live.build_one()
        if live.previous is not None and live.is_built():
            self._discard_previous(live)

    def _take(self, count: int) -> None:
        keys = self._changed.keys
        for key in list(islice(keys, count)):
            self._take_key(key)
            PROGRESS.step()
        if not keys:
            # Otherwise each iteration would pass the places of the deleted keys.
            keys.clear()

    def _take_key(self, key: bytes) -> None:
        has_new_value = self._changed.keys.pop(key)
        for live in self.live.values():
            if live.definition.covers(key):
                live.refresh(key, has_new_value)
                if live.previous is not None:
                    live.previous.refresh(key, has_new_value)

    def _queue_moved(self) -> None:
        keys = [key_of(entry) for entry in self._changed.moved.pop()]
        for live in self.live.values():
            live.enqueue(keys)
            if live.previous is not None:
                live.previous.enqueue(keys)

    def _free_some(self) -> None:
        index, size_bytes = self._dropped[0]
        if not index.free_some(_FREED_AT_ONCE):
            del self._dropped[0]
            self._state.unfreed_bytes -= size_bytes

    def _follow_prefixes(self) -> None:
        if not self.live:
            self._changed = ChangedKeys(self)
        self._changed.prefixes = tuple({prefix for live in self.live.values() for prefix in live.definition.prefixes})
        self._database.changed_keys = self._changed if self.live else None
        self._database.update_is_observed()
        self.count_memory()
