"""Operations on whole databases: delete, exchange or replace all keys, and take snapshots.

Clients and watches keep the index of their database.
"""

from trivet_node.keyspace.key_table import KeyTable
from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.keyspace.memory import MemoryUse
from trivet_node.keyspace.snapshots import DatabaseSnapshot, KeyspaceSnapshot
from trivet_node.values.expiry_times import ExpiryTimes


def flush_all(keyspace: Keyspace) -> int:
    """Delete all keys of all databases. Return their number."""
    if keyspace.change_listener is not None:
        keyspace.change_listener.flushed()
    return sum([_empty(database) for database in keyspace.used_databases()])


def flush_database(database: Database) -> int:
    """Delete all keys of one database. Return their number."""
    if database.keyspace.change_listener is not None:
        database.keyspace.change_listener.flushed()
    return _empty(database)


def swap_databases(keyspace: Keyspace, one: int, other: int) -> None:
    """SWAPDB: exchange the keys of two databases, given by their indexes."""
    if one != other:
        _swap(keyspace.database(one), keyspace.database(other))
    keyspace.dirty += 1


def replace_databases(keyspace: Keyspace, loaded: Keyspace) -> None:
    """Replace all keys by those of `loaded`, which must not be used afterwards."""
    used = {database.index for database in [*keyspace.used_databases(), *loaded.used_databases()]}
    for database in loaded.used_databases():
        # If the new keys were counted after the deletion, the old ones would have to make room at once.
        database.table.count_in(keyspace.memory)
    for index in sorted(used):
        database = keyspace.database(index)
        _empty(database)
        _swap(database, loaded.database(index))
    keyspace.replica_expiries.clear()
    if keyspace.change_listener is not None:
        keyspace.change_listener.flushed()


def new_staging_keyspace(keyspace: Keyspace) -> Keyspace:
    """Return an empty keyspace with the same clock, to load data for replace_databases()."""
    other = Keyspace(keyspace.database_count(), keyspace.by_slot)
    other.now_ms = keyspace.now_ms
    other.usage = keyspace.usage
    return other


def start_snapshot(keyspace: Keyspace, slots: bytes = b"") -> KeyspaceSnapshot:
    """Return the keys of this moment. Commands may change them at once. end_snapshot() must follow.

    If there are `slots`, return only the keys of slots that are 1 there. The keyspace must have `by_slot`.
    """
    used = keyspace.used_databases()
    databases = [DatabaseSnapshot(database.index, database.table, slots) for database in used if database.size != 0]
    keyspace.snapshots += databases
    return KeyspaceSnapshot(databases, keyspace.has_field_expiry_times())


def end_snapshot(keyspace: Keyspace, snapshot: KeyspaceSnapshot) -> None:
    """Release the memory that a snapshot needs."""
    for ended in snapshot.databases:
        keyspace.snapshots.remove(ended)
        ended.close(keyspace.lazyfree)
    keyspace.lazyfree.snapshot_ended()


def _empty(database: Database) -> int:
    """Delete all keys without a report to the change listener. Return their number."""
    count = int(database.size)
    for key in database.watches.watched_keys():
        if database.find_raw(key) is not None:
            database.watches.changed(key, True)
    database.mark_existing_ready()
    keyspace = database.keyspace
    database.table.count_in(MemoryUse())
    keyspace.lazyfree.discard_table(database.table)
    if len(database.field_expiry_times) != 0:
        # Its memory is counted with the hashes.
        keyspace.lazyfree.discard_parts(database.field_expiry_times.part_lists(), 0)
    database.table = KeyTable(keyspace.by_slot, keyspace.memory)
    database.field_expiry_times = ExpiryTimes()
    if database.changed_keys is not None:
        database.changed_keys.note_replaced_table()
    keyspace.dirty += count
    return count


def _swap(one: Database, other: Database) -> None:
    watched = [
        (database, key, database.table.seek(key), successor.table.seek(key))
        for database, successor in ((one, other), (other, one))
        for key in database.watches.watched_keys()
    ]
    one.mark_existing_ready()
    other.mark_existing_ready()
    one.table, other.table = other.table, one.table
    one.field_expiry_times, other.field_expiry_times = other.field_expiry_times, one.field_expiry_times
    for database in (one, other):
        database.table.count_in(database.keyspace.memory)
        database.list_as_expiring()
        database.mark_existing_ready()
        if database.changed_keys is not None:
            database.changed_keys.note_replaced_table()
    for database, key, existed, exists in watched:
        database.watches.swapped(key, existed, exists, database.is_expired(key))
