"""Databases: keys with values and expiry times.

    read(key)               the value for a reading command; counts a hit or a miss, and records the access
    find(key)               the value for a writing command; records the access, counts no hit or miss
    find_without_touch(key) the same, but records no access, and a collection must not be changed
    unpack(key)             the value for a change in place, after another look-up than find()
    put(key, value)         stores a value, with a new expiry time or without any
    replace(key, value)     stores a value and keeps the expiry time
    modified(key)           a value was changed in place
    delete(key)             deletes a key
    set_expiry(key, ...)    sets an expiry time in Unix milliseconds
    await_key(key)          puts the key on `keyspace.ready` when it changes next
    preserve(key)           stores the old value for snapshots; needed only for a change in place without find()
    preserve_part(text, ..) stores a part of a string for snapshots; needed before it is overwritten in place

All changes are counted in `keyspace.dirty`, and break the watches on the key. The caller sets the clock,
`keyspace.now_ms`.

A key expires when the clock is past its expiry time. `keyspace.expire_mode` decides what happens if a command finds an
expired key. A primary deletes it and reports that in `keyspace.expired`, to be propagated. A replica hides it until its
primary deletes it. For commands from the primary, no key is expired. Hash fields can expire too: see field_expiry.py.

A small collection is stored packed with its key (entries.py), and look-ups return a temporary object for it. Only the
objects of find(), unpack() and put() belong to the key, so that they can be changed in place, until pack_collections().

A string is `bytes`, an `int` if Redis would use the int encoding, or a `bytearray` after a change in place.

key_table.py stores the keys. A Database adds what commands expect: expiry, statistics and reports of changes.
"""

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from trivet_node.keyspace.changed_keys import ChangedKeys
from trivet_node.keyspace.entries import LargeEntry, is_packed_collection, new_entry, packed_entry, value_of
from trivet_node.keyspace.key_table import SLOT_SHIFT, KeyTable
from trivet_node.keyspace.lazyfree import LazyFree
from trivet_node.keyspace.listener import KeyspaceListener
from trivet_node.keyspace.memory import MemoryUse
from trivet_node.keyspace.sampling import Sampler
from trivet_node.keyspace.snapshots import DatabaseSnapshot
from trivet_node.keyspace.usage import FREQUENCY, KeyUsage, new_record
from trivet_node.keyspace.watches import Watch, Watches
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY, ExpiryTimes
from trivet_node.values.preserved_string import PIECE_BYTES
from trivet_node.values.streams import Stream

# What happens to an expired key that a command finds.
EXPIRE_DELETES: Final = 0
EXPIRE_HIDES: Final = 1
EXPIRE_WAITS: Final = 2
# A script can change very many collections. To pack more at once would delay other clients.
_PACKED_AT_ONCE: Final = 4096


@final
class Keyspace:
    """All databases of a node, with their clock, change counter and listeners."""

    def __init__(self, database_count: int, by_slot: bool = False) -> None:
        """`by_slot`: databases know which keys each hash slot has, and how many."""
        self.by_slot: bool = by_slot
        self.now_ms: i64 = 0
        self.dirty: i64 = 0
        self.expire_mode: i64 = EXPIRE_DELETES
        # No command shows data as expired unless it deletes that data. Otherwise a replica whose clock is behind could
        # bring the data back. While nothing may be deleted, the caller runs no command that can meet expired data.
        self.replicates_expiry: bool = False
        # Whether active expiry is on (DEBUG SET-ACTIVE-EXPIRE).
        self.active_expiry: bool = True
        self.hits: i64 = 0
        self.misses: i64 = 0
        self.expired_total: i64 = 0
        self.expired_fields_total: i64 = 0
        # While `report_expired` is set: the deletions of expired keys, as (database index, key, fields). `fields` is
        # empty if the whole key has expired. The server empties the list.
        self.report_expired: bool = False
        self.expired: list[tuple[int, bytes, list[bytes]]] = []
        # The keys that clients of a writable replica gave an expiry time: database index and key. Its primary does not
        # delete them.
        self.replica_expiries: dict[tuple[int, bytes], None] = {}
        self.usage: KeyUsage = KeyUsage()
        self.memory: MemoryUse = MemoryUse()
        self.event_listener: KeyspaceListener | None = None
        self.change_listener: KeyspaceListener | None = None
        # The changed keys that blocked clients wait for. The server empties the list.
        self.ready: list[tuple[Database, bytes]] = []
        # The keys whose collections wait for pack_collections().
        self.unpacked: list[tuple[Database, bytes]] = []
        self._left_unpacked: i64 = 0
        self.lazyfree: LazyFree = LazyFree(self.memory)
        # The unfinished snapshots of all databases, also of those that were flushed since.
        self.snapshots: list[DatabaseSnapshot] = []
        self._databases: list[Database | None] = [None] * database_count
        self._used_databases: list[Database] = []
        # All databases in which a key or a field has an expiry time, and some in which one had, in no order.
        self.expiring_databases: list[Database] = []
        self.database(0)

    def database_count(self) -> int:
        return len(self._databases)

    def database(self, index: int) -> "Database":
        """Return the database `index`, which must be below database_count(). It is created on first use."""
        database = self._databases[index]
        if database is None:
            database = Database(self, index)
            self._databases[index] = database
            self._used_databases = [each for each in self._databases if each is not None]
        return database

    def used_databases(self) -> "list[Database]":
        """Return the databases that exist, in the order of their indexes. The list never changes."""
        return self._used_databases

    def prune_expiring_databases(self) -> None:
        """Keep only the databases in `expiring_databases` that still have an expiry time."""
        if not all(database.has_expiry_times() for database in self.expiring_databases):
            for database in self.expiring_databases:
                database.is_listed_as_expiring = database.has_expiry_times()
            self.expiring_databases = [each for each in self.expiring_databases if each.is_listed_as_expiring]

    def pack_collections(self) -> None:
        """Pack the small collections that were stored or changed. Nobody may still be about to change one."""
        unpacked = self.unpacked
        left: i64 = _PACKED_AT_ONCE
        if self._left_unpacked != 0:
            # The last call did not finish. Also pack as many as were added since, so that the list shrinks.
            left += len(unpacked) - self._left_unpacked
        while unpacked and left > 0:
            database, key = unpacked.pop()
            database.pack(key)
            left -= 1
        self._left_unpacked = len(unpacked)

    def set_change_listener(self, listener: KeyspaceListener | None) -> None:
        """Report all changes of keys to `listener` from now on; None: report them no longer."""
        self.change_listener = listener
        for database in self.used_databases():
            database.update_is_observed()

    def has_expiry_times(self) -> bool:
        """Return whether any key or field has an expiry time."""
        return any(database.has_expiry_times() for database in self.expiring_databases)

    def has_field_expiry_times(self) -> bool:
        """Return whether any hash field has an expiry time."""
        return any(len(database.field_expiry_times) != 0 for database in self.expiring_databases)

    def expired_before_ms(self) -> int:
        """Return the time before which expiry times have passed; 0 for commands from the primary."""
        return 0 if self.expire_mode == EXPIRE_WAITS else int(self.now_ms)

    def deletes_before_showing(self) -> bool:
        """Return whether a command that would only skip expired data must delete it: see `replicates_expiry`."""
        return self.replicates_expiry and self.expire_mode == EXPIRE_DELETES

    def deletes_at_once(self, expires_at_ms: int) -> bool:
        """Return whether a key or field must be deleted instead of getting this expiry time: only on a primary.

        (Redis: checkAlreadyExpired.)
        """
        return expires_at_ms <= self.now_ms and self.expire_mode == EXPIRE_DELETES

    def size(self) -> int:
        """Return the number of keys in all databases."""
        return sum([int(database.size) for database in self.used_databases()])

    def check_invariants(self) -> None:
        """Raise AssertionError if a table is inconsistent, or a count differs from a new count. This reads all keys."""
        databases = self.used_databases()
        assert self.memory.data_bytes == sum([int(database.table.used_bytes) for database in databases])
        for database in databases:
            database.table.check_invariants()
            assert database.table.memory is self.memory
            assert database.is_listed_as_expiring == (database in self.expiring_databases)
            assert database.is_listed_as_expiring or not database.has_expiry_times()
            hashes = [key for key, value in database.table.items() if isinstance(value, ExpiringHash)]
            assert len(hashes) == len(database.field_expiry_times)
            assert NO_EXPIRY not in [database.field_expiry_times.get(key) for key in hashes]


@final
class Database:
    """The keys of one database."""

    def __init__(self, keyspace: Keyspace, index: int) -> None:
        self.keyspace: Keyspace = keyspace
        self.index: int = index
        self.table: KeyTable = KeyTable(keyspace.by_slot, keyspace.memory)
        self.sampler: Sampler = Sampler(False)
        self.expiring_sampler: Sampler = Sampler(True)
        # The hashes with expiring fields, each with its earliest expiry time.
        self.field_expiry_times: ExpiryTimes = ExpiryTimes()
        self.is_listed_as_expiring: bool = False
        self.watches: Watches = Watches(index)
        # The keys that clients wait for. The value is True if the key is in `keyspace.ready`.
        self.awaited: dict[bytes, bool] = {}
        # None unless a search index follows this database. Call update_is_observed() after setting it.
        self.changed_keys: ChangedKeys | None = None
        # Whether changes must be reported: to watches, blocked clients, indexes or the keyspace's change listener.
        self._is_observed: bool = keyspace.change_listener is not None
        # The last access that LFU has counted. A command that finds a key and then stores it uses the key once.
        self._touched_key: bytes | None = None
        self._touched_ms: i64 = 0
        self._writer: BytesWriter = BytesWriter()

    @property
    def size(self) -> i64:
        """The number of keys."""
        return self.table.size

    def has_expiry_times(self) -> bool:
        """Return whether any key or field has an expiry time."""
        return self.table.expiring != 0 or len(self.field_expiry_times) != 0

    def list_as_expiring(self) -> None:
        """Show the database to active expiry. Call this when a key or a field may have got an expiry time."""
        if not self.is_listed_as_expiring:
            self.is_listed_as_expiring = True
            self.keyspace.expiring_databases.append(self)

    def slot_of(self, key: bytes) -> i64:
        """Return the hash slot of a key that is about to be used. The keyspace must have `by_slot`."""
        assert self.table.by_slot
        self.table.seek(key)
        return self.table.code >> SLOT_SHIFT

    def read(self, key: bytes) -> object:
        """Return the value of `key` for a reading command; None if it does not exist or has expired."""
        keyspace = self.keyspace
        if not self._seek_live(key):
            keyspace.misses += 1
            if keyspace.event_listener is not None:
                keyspace.event_listener.missed(self.index, key)
            return None
        keyspace.hits += 1
        self._touch(key)
        table = self.table
        return value_of(table.segment.entries[table.row])

    def find(self, key: bytes) -> object:
        """Return the value of `key` for a writing command; None if it does not exist or has expired."""
        if not self._seek_live(key):
            return None
        table = self.table
        if table.views:
            self.preserve(key)
        self._touch(key)
        entry = table.segment.entries[table.row]
        return self._unpack(key, entry) if is_packed_collection(entry) else value_of(entry)

    def unpack(self, key: bytes) -> object:
        """Return the value of `key`, expired or not, as an object that the caller can change in place; or None."""
        if not self.table.seek(key):
            return None
        self.preserve(key)
        entry = self.table.entry()
        return self._unpack(key, entry) if is_packed_collection(entry) else value_of(entry)

    def pack(self, key: bytes) -> None:
        """Store the value of `key` in less memory if it is a small collection. See Keyspace.pack_collections()."""
        table = self.table
        if table.seek(key):
            entry = table.entry()
            packed = packed_entry(entry, self._writer)
            if packed is not entry:
                table.update(packed, table.expires_at_ms())

    def find_without_touch(self, key: bytes) -> object:
        """Return the value of `key`, or None, without recording an access or counting a hit or a miss."""
        if not self._seek_live(key):
            return None
        table = self.table
        if table.views:
            # The caller may change the value in place.
            self.preserve(key)
        return value_of(table.segment.entries[table.row])

    def find_raw(self, key: bytes) -> object:
        """Return the value of `key`, expired or not, or None."""
        return value_of(self.table.entry()) if self.table.seek(key) else None

    def read_without_touch(self, key: bytes, reports_miss: bool = True) -> object:
        """Return the value of `key`, or None, without recording an access. Count a hit or a miss.

        `reports_miss`: report a miss to the event listener.
        (Redis: LOOKUP_NOTOUCH, LOOKUP_NONOTIFY.)
        """
        value = self.find_without_touch(key)
        if value is None:
            self.keyspace.misses += 1
            if reports_miss and self.keyspace.event_listener is not None:
                self.keyspace.event_listener.missed(self.index, key)
        else:
            self.keyspace.hits += 1
        return value

    def put(self, key: bytes, value: object, expires_at_ms: int = NO_EXPIRY) -> None:
        """Store a value, and replace the expiry time of `key`."""
        # Expire the old value first, so that its deletion is reported.
        existed = self._seek_live(key)
        # As in Redis, clients that wait for the key are served only when it is created, not when it is replaced.
        serves = not (self._is_observed and existed) or isinstance(self.find_raw(key), Stream)
        self._store(key, value, expires_at_ms)
        if expires_at_ms != NO_EXPIRY:
            self.list_as_expiring()
            self._track_replica_expiry(key)
        self.keyspace.dirty += 1
        if self._is_observed:
            self._report_change(key, serves)

    def replace(self, key: bytes, value: object) -> None:
        """Store a value, and keep the expiry time of `key`."""
        self.replace_quietly(key, value)
        self.modified(key)

    def replace_quietly(self, key: bytes, value: object) -> None:
        """Replace a value by an equal one with another encoding. This does not count as a change."""
        self._store(key, value, int(self.table.expires_at_ms()) if self._seek_live(key) else NO_EXPIRY)

    def modified(self, key: bytes, changes: i64 = 1) -> None:
        """Report that the value of `key` was changed. `changes` is the number of changed elements."""
        self.count_changes(key, changes)
        if self._is_observed:
            self._report_change(key, True)

    def count_changes(self, key: bytes, changes: i64 = 1) -> None:
        """Count changes, and the memory of the value again. Without modified(), no watch breaks.

        That is so in Redis if only the consumer groups of a stream change.
        """
        self.keyspace.dirty += changes
        if self.table.seek(key):
            self.table.measure()

    def delete(self, key: bytes) -> bool:
        """Delete `key`. Return whether it existed and had not expired."""
        return self._seek_live(key) and self.delete_even_expired(key)

    def delete_even_expired(self, key: bytes, keeps_value: bool = False) -> bool:
        """Delete `key`, expired or not. Return whether it existed.

        Commands that store a result use this if the result is empty. (Redis: dbDelete without a look-up before.)
        `keeps_value`: do not free the value, because the caller stores it again.
        """
        if not self.table.seek(key):
            return False
        self.remove_quietly(key, keeps_value)
        self.modified(key)
        return True

    def remove_quietly(self, key: bytes, keeps_value: bool = False) -> None:
        """Delete `key`. This does not count as a change. See delete_even_expired() for `keeps_value`."""
        if self.table.seek(key):
            entry = self.table.entry()
            if isinstance(entry, LargeEntry):
                self._release(key, entry.value)
            self.table.remove()
            if isinstance(entry, LargeEntry) and not keeps_value:
                self.keyspace.lazyfree.discard_value(entry.value, entry.value_bytes)

    def usage_of(self, key: bytes) -> i64:
        """Return the record of usage.py for `key`."""
        return self.table.usage() if self.table.seek(key) else new_record(self.keyspace.now_ms)

    def restore_usage(self, key: bytes, idle_ms: int, frequency: int) -> None:
        """Set the idle time or the frequency of `key`. -1 means unknown."""
        table = self.table
        if table.seek(key):
            table.set_usage(self.keyspace.usage.restored(table.usage(), idle_ms, frequency, self.keyspace.now_ms))

    def expires_at_ms(self, key: bytes) -> int:
        """Return the expiry time of `key` in Unix milliseconds, or NO_EXPIRY."""
        return int(self.table.expires_at_ms()) if self.table.expiring != 0 and self.table.seek(key) else NO_EXPIRY

    def set_expiry(self, key: bytes, expires_at_ms: int) -> None:
        """Set the expiry time of an existing key, in Unix milliseconds."""
        if self.table.seek(key):
            self.table.update(self.table.entry(), expires_at_ms)
            self.list_as_expiring()
            self._track_replica_expiry(key)
            self._expiry_modified(key)

    def clear_expiry(self, key: bytes) -> bool:
        """Remove the expiry time of `key`. Return whether it had one."""
        if self.expires_at_ms(key) == NO_EXPIRY:
            return False
        self.table.update(self.table.entry(), NO_EXPIRY)
        self._expiry_modified(key)
        return True

    def is_expired(self, key: bytes) -> bool:
        """Return whether the expiry time of `key` has passed, also for commands from the primary."""
        expires_at_ms = self.expires_at_ms(key)
        return expires_at_ms != NO_EXPIRY and expires_at_ms < self.keyspace.now_ms

    def shows_as_expired(self, key: bytes) -> bool:
        """Return is_expired() for a reply that depends on it. With `replicates_expiry`, only after deleting the key."""
        if not self.is_expired(key):
            return False
        if self.keyspace.deletes_before_showing():
            self.expire(key)
            return True
        return not self.keyspace.replicates_expiry

    def expire(self, key: bytes) -> None:
        """Delete an expired key and report that."""
        keyspace = self.keyspace
        self.remove_quietly(key)
        keyspace.expired_total += 1
        if keyspace.report_expired:
            keyspace.expired.append((self.index, key, []))
        if keyspace.event_listener is not None:
            keyspace.event_listener.expired(self.index, key)
        self.report_expiry(key)

    def watch(self, key: bytes, watch: Watch) -> None:
        """Break `watch` when `key` changes."""
        self.watches.add(key, watch, self.is_expired(key))
        self._is_observed = True

    def unwatch(self, key: bytes, watch: Watch) -> None:
        """Undo watch()."""
        self.watches.remove(key, watch)
        self.update_is_observed()

    def await_key(self, key: bytes) -> None:
        """Put `key` on the list of ready keys when it changes next."""
        self.awaited[key] = False
        self._is_observed = True

    def stop_waiting_for(self, key: bytes) -> None:
        """Undo await_key()."""
        self.awaited.pop(key, None)
        self.update_is_observed()

    def update_is_observed(self) -> None:
        """Update whether changes must be reported."""
        has_listener = self.changed_keys is not None or self.keyspace.change_listener is not None
        self._is_observed = has_listener or len(self.watches) != 0 or bool(self.awaited)

    def preserve(self, key: bytes) -> None:
        """Store the value of `key` for the unfinished snapshots, before it changes in place."""
        table = self.table
        if table.views and table.seek(key) and isinstance(table.entry(), LargeEntry):
            for snapshot in self.keyspace.snapshots:
                if snapshot.table is table:
                    snapshot.preserve(table.code, key)

    def preserve_part(self, text: bytearray, start: int, stop: int) -> None:
        """Store the bytes from `start` to before `stop` for the unfinished snapshots, before they are overwritten.

        `text` is a value that find() has returned. Bytes that are appended need no call.
        """
        if len(text) > PIECE_BYTES:
            # MOVE may have brought the value from another database.
            for snapshot in self.keyspace.snapshots:
                snapshot.preserve_part(text, start, stop)

    def mark_ready(self, key: bytes) -> None:
        """Put `key` on `keyspace.ready` if a client waits for it. All changes of keys call this."""
        if self.awaited.get(key, True):
            return
        self.awaited[key] = True
        self.keyspace.ready.append((self, key))

    def mark_existing_ready(self) -> None:
        """Call mark_ready() for the keys that exist. Call this before and after the table is replaced."""
        for key in self.awaited:
            if self.table.seek(key):
                self.mark_ready(key)

    def report_expiry(self, key: bytes) -> None:
        """Report that `key` or some of its fields have expired, or that `key` was evicted."""
        if self._is_observed:
            self._break_watches(key)
            self.mark_ready(key)
            if self.keyspace.change_listener is not None:
                self.keyspace.change_listener.changed_by_expiry(key)
            if self.changed_keys is not None:
                self.changed_keys.note(key, True)

    def _expiry_modified(self, key: bytes) -> None:
        self.count_changes(key)
        if self._is_observed:
            self._report_change(key, True, False)

    def _report_change(self, key: bytes, serves_blocked: bool, has_new_value: bool = True) -> None:
        self._break_watches(key)
        if serves_blocked:
            self.mark_ready(key)
        if self.keyspace.change_listener is not None:
            self.keyspace.change_listener.changed(key)
        if self.changed_keys is not None:
            self.changed_keys.note(key, has_new_value)

    def _break_watches(self, key: bytes) -> None:
        if key in self.watches:
            self.watches.changed(key, not self.table.seek(key))

    def _seek_live(self, key: bytes) -> bool:
        """Select `key`. Return whether it exists for the present command. On a primary, delete it if it has expired."""
        table = self.table
        if not table.seek(key):
            return False
        segment = table.segment
        if segment.expiring == 0:
            return True
        expires_at_ms = segment.expiries[table.row] if len(segment.expiries) != 0 else segment.expires_at_ms(table.row)
        keyspace = self.keyspace
        if expires_at_ms == NO_EXPIRY or expires_at_ms >= keyspace.now_ms or keyspace.expire_mode == EXPIRE_WAITS:
            return True
        if keyspace.expire_mode == EXPIRE_DELETES:
            self.expire(key)
        return False

    def _touch(self, key: bytes) -> None:
        """Record an access to the selected key."""
        keyspace = self.keyspace
        usage = keyspace.usage
        if usage.is_suspended:
            return
        if usage.mode == FREQUENCY:
            self._touched_key, self._touched_ms = key, keyspace.now_ms
            self.table.set_usage(usage.touched(self.table.usage(), keyspace.now_ms))
        else:
            self.table.segment.set_used_at(self.table.row, keyspace.now_ms)

    def _store(self, key: bytes, value: object, expires_at_ms: i64) -> None:
        table = self.table
        keyspace = self.keyspace
        entry = new_entry(key, value, self._writer)
        if table.seek(key):
            old = table.segment.entries[table.row]
            if isinstance(old, LargeEntry):
                self._release(key, old.value)
                table.update(entry, expires_at_ms)
                if old.value is not value:
                    keyspace.lazyfree.discard_value(old.value, old.value_bytes)
            else:
                table.update(entry, expires_at_ms)
            if key is not self._touched_key or keyspace.now_ms != self._touched_ms:
                self._touch(key)
        else:
            table.add(entry, expires_at_ms, new_record(keyspace.now_ms))
            if keyspace.event_listener is not None:
                keyspace.event_listener.created(self.index, key)
        self._touched_key = None
        if isinstance(entry, bytes):
            return
        if isinstance(value, ExpiringHash):
            self.field_expiry_times.put(key, value.expiry_times.first_ms())
            self.list_as_expiring()
        elif not isinstance(value, (bytes, bytearray)):
            keyspace.unpacked.append((self, key))

    def _unpack(self, key: bytes, entry: object) -> object:
        """Give the selected key, which has a packed collection, a LargeEntry. Return its value."""
        value = value_of(entry)
        self.table.update(LargeEntry(key, value), self.table.expires_at_ms())
        self.keyspace.unpacked.append((self, key))
        return value

    def _release(self, key: bytes, value: object) -> None:
        """Prepare that `key` loses its value."""
        if isinstance(value, ExpiringHash):
            self.field_expiry_times.drop(key)
        self.preserve(key)

    def _track_replica_expiry(self, key: bytes) -> None:
        if self.keyspace.expire_mode == EXPIRE_HIDES:
            self.keyspace.replica_expiries[self.index, key] = None
        elif len(self.keyspace.replica_expiries) != 0:
            # The primary has replaced the key.
            self.keyspace.replica_expiries.pop((self.index, key), None)
