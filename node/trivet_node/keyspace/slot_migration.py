"""Move and delete the keys of whole hash slots at once. `slots` has 1 for each slot that is meant.

The keys of a slot are neighbors in the table. If all slots of a segment are meant, the whole segment is taken. So most
of the work does not depend on the number of keys. The keyspace must have `by_slot`.

Only drop_slots() and adopt_slots() also work without it, key by key: a single node can load a cluster node's files.
"""

from itertools import compress, groupby

from mypy_extensions import i64

from trivet_node.keyspace.entries import key_of
from trivet_node.keyspace.key_table import SLOT_SHIFT, rows_in_slots, slots_between
from trivet_node.keyspace.keyspace import Database, Keyspace
from trivet_node.keyspace.segments import Segment
from trivet_node.values.expiry_times import NEVER_MS
from trivet_wire.slots import SLOT_COUNT, key_slot


def count_keys(keyspace: Keyspace, slots: bytes) -> int:
    """Return the number of keys of some slots in all databases."""
    return sum([_count(database, slots) for database in keyspace.used_databases()])


def keys_in_slot(database: Database, slot: int, limit: int) -> list[bytes]:
    """Return up to `limit` keys of a hash slot."""
    found: list[bytes] = []
    code: i64 = slot << SLOT_SHIFT
    end: i64 = (slot + 1) << SLOT_SHIFT
    wanted: i64 = min(limit, int(database.table.slot_sizes[slot]))
    while code < end and len(found) < wanted:
        segment = database.table.segment_at(code)
        for row in range(segment.size):
            if segment.is_between(row, code, end):
                found.append(key_of(segment.entries[row]))
                if len(found) == wanted:
                    break
        code = segment.end
    return found


def break_watches(keyspace: Keyspace, slots: bytes) -> None:
    """Break the watches on all keys of some slots, also on missing ones: another node can write them unseen."""
    for database in keyspace.used_databases():
        for key in database.watches.watched_keys():
            if slots[key_slot(key)] != 0:
                database.watches.changed(key, False)


def drop_slots(keyspace: Keyspace, slots: bytes) -> int:
    """Delete all keys of some slots, and free them later. Return their number."""
    if not keyspace.by_slot:
        return sum([_drop_each(database, slots) for database in keyspace.used_databases()])
    break_watches(keyspace, slots)
    count = 0
    for database in keyspace.used_databases():
        in_database = _count(database, slots)
        if in_database != 0:
            _drop(database, slots)
            count += in_database
    if count != 0 and keyspace.change_listener is not None:
        keyspace.change_listener.flushed()
    keyspace.dirty += count
    return count


def adopt_slots(keyspace: Keyspace, staged: Keyspace, slots: bytes) -> int:
    """Replace the keys of some slots by those that `staged` has in them. Return their number.

    `staged` must not be used afterwards.
    """
    drop_slots(keyspace, slots)
    if not keyspace.by_slot:
        add_keys(keyspace, staged)
        return staged.size()
    drop_slots(staged, bytes([1 - flag for flag in slots]))
    for source in staged.used_databases():
        if source.size != 0:
            _adopt(keyspace.database(source.index), source, slots)
    count = staged.size()
    if count != 0 and keyspace.change_listener is not None:
        # A client may have cached that one of these keys is missing.
        keyspace.change_listener.flushed()
    keyspace.dirty += count
    return count


def add_keys(keyspace: Keyspace, staged: Keyspace) -> None:
    """Store all keys of `staged` one by one. It must not be used afterwards."""
    for source in staged.used_databases():
        target = keyspace.database(source.index)
        for key, value in source.table.items():
            target.put(key, value, source.expires_at_ms(key))


def _drop_each(database: Database, slots: bytes) -> int:
    dropped = [key for key, _ in database.table.items() if slots[key_slot(key)] != 0]
    for key in dropped:
        database.delete_even_expired(key)
    return len(dropped)


def _count(database: Database, slots: bytes) -> int:
    return sum(compress(database.table.slot_sizes, slots)) if database.table.size != 0 else 0


def _drop(database: Database, slots: bytes) -> None:
    table = database.table
    dropped: list[Segment] = []
    segments: list[Segment] = []
    for segment in table.segments:
        flags = slots_between(slots, segment.start, segment.end)
        if 1 not in flags:
            continue
        kept, gone = Segment(segment.start, segment.end), segment
        if 0 in flags:
            gone = Segment(segment.start, segment.end)
            gone.add_rows(segment, rows_in_slots(segment, slots))
            kept.add_rows(segment, rows_in_slots(segment, slots, 0))
        if kept.size == 0 and segments and segments[-1].end == kept.start:
            segments[-1].end = kept.end
        else:
            segments.append(kept)
        if len(database.field_expiry_times) != 0:
            for entry in gone.entries:
                database.field_expiry_times.drop(key_of(entry))
        dropped.append(gone)
    for segment in segments:
        table.replace([segment])
    if database.changed_keys is not None:
        database.changed_keys.moved += [segment.entries for segment in dropped]
    database.keyspace.lazyfree.discard(dropped)
    for slot in compress(range(SLOT_COUNT), slots):
        table.slot_sizes[slot] = 0


def _adopt(database: Database, source: Database, slots: bytes) -> None:
    table = database.table
    database.list_as_expiring()
    if database.changed_keys is not None:
        database.changed_keys.moved += [segment.entries[:] for segment in source.table.segments]
    for is_whole, group in groupby(
        source.table.segments, lambda one: 0 not in slots_between(slots, one.start, one.end)
    ):
        segments = list(group)
        if is_whole:
            table.cut(segments[0].start)
            table.cut(segments[-1].end)
            table.replace(segments)
            continue
        for segment in segments:
            for row, entry in enumerate(segment.entries):
                table.seek(key_of(entry))
                table.add(entry, segment.expires_at_ms(row), segment.usage(row))
    for slot in compress(range(SLOT_COUNT), slots):
        table.slot_sizes[slot] = source.table.slot_sizes[slot]
    for key in source.field_expiry_times.due(NEVER_MS):
        database.field_expiry_times.put(key, source.field_expiry_times.get(key))
