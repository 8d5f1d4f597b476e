"""Active expiry: deletes expired keys and hash fields that no client reads.

Each segment, and the table as a whole, stores when its next key may expire. A pass over the table reads the expiry
times of only those segments that are due. A cycle does a limited part of a pass, and returns whether more keys may have
expired. Then the shell runs the next cycle after the next burst. So even a million keys that expire in one second do
not block clients for long.

Hash fields have their own limit. The database stores which hash expires a field next, and the hash stores which field.
(Redis: "How Redis expires keys"; expire.c activeExpireHashFieldCycle.)
"""

from itertools import islice
from typing import Final

from mypy_extensions import i64

from trivet_node.keyspace.entries import key_of
from trivet_node.keyspace.field_expiry import expire_due_fields
from trivet_node.keyspace.key_table import CODE_END
from trivet_node.keyspace.keyspace import EXPIRE_DELETES, Database, Keyspace
from trivet_node.keyspace.segments import Segment
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY

# How many keys one cycle checks. This takes less than 3 ms, even interpreted.
CYCLE_KEYS: Final = 1000
# How many fields one cycle deletes. This takes less than 5 ms, even interpreted.
CYCLE_FIELDS: Final = 200
# Each step of active-expire-effort adds a quarter of CYCLE_KEYS.
_EFFORT_PART: Final = 4
# To read so many expiry times counts as much as to delete one key.
_TIMES_PER_KEY: Final = 32
# If keys expire all the time, all segments are always due. So a segment rests after a check: a millisecond for so many
# keys of the table, up to a limit.
_KEYS_PER_REST_MS: Final = 1000
_REST_MAX_MS: Final = 1000
# A replica continues at once if more than this part of the keys that it has checked had expired.
_STALE_PART: Final = 10


def cycle_keys(effort: int) -> int:
    """Return how many keys a cycle checks. `effort` is the setting active-expire-effort, 1 to 10."""
    return CYCLE_KEYS + (effort - 1) * CYCLE_KEYS // _EFFORT_PART


def expire_cycle(keyspace: Keyspace, budget: int = CYCLE_KEYS) -> bool:
    """Check about `budget` keys, and delete expired keys and fields. Return whether more may have expired.

    A replica deletes only keys that its own clients have written. The primary decides about all others.
    """
    keyspace.prune_expiring_databases()
    if not keyspace.active_expiry:
        return False
    if keyspace.expire_mode != EXPIRE_DELETES:
        before = keyspace.expired_total
        _expire_replica_keys(keyspace, budget)
        return (keyspace.expired_total - before) * _STALE_PART > budget
    keyspace.replica_expiries.clear()
    more = _expire_keys(keyspace, budget)
    return _expire_fields(keyspace) or more


def may_have_expired(database: Database) -> bool:
    """Return False if surely no key and no field has expired. This reads no segment."""
    now_ms = database.keyspace.now_ms
    table = database.table
    is_due = table.check_position != CODE_END or table.check_at_ms < now_ms + _REST_MAX_MS
    return (is_due and table.expiring != 0) or database.field_expiry_times.first_ms() < now_ms


def _expire_replica_keys(keyspace: Keyspace, budget: int) -> None:
    """Check the next `budget` keys of `replica_expiries`. (Redis: expireSlaveKeys)"""
    own = keyspace.replica_expiries
    for index, key in list(islice(own, budget)):
        del own[index, key]
        database = keyspace.database(index)
        expires_at_ms = database.expires_at_ms(key)
        if expires_at_ms == NO_EXPIRY:
            continue
        if expires_at_ms < keyspace.now_ms:
            database.expire(key)
        else:
            own[index, key] = None


def _expire_fields(keyspace: Keyspace) -> bool:
    """Delete up to CYCLE_FIELDS expired fields. Return whether more may have expired."""
    left = CYCLE_FIELDS
    for database in keyspace.expiring_databases:
        while database.field_expiry_times.has_due(keyspace.now_ms):
            left -= expire_due_fields(database, database.field_expiry_times.first_name(), left)
            if left <= 0:
                return True
    return False


def _expire_keys(keyspace: Keyspace, budget: i64) -> bool:
    for database in keyspace.expiring_databases:
        table = database.table
        while table.check_position != CODE_END or table.check_at_ms < keyspace.now_ms:
            if budget <= 0:
                return True
            if table.check_position == CODE_END:
                table.check_position, table.check_at_ms = 0, NEVER_MS
            segment = table.segment_at(table.check_position)
            if segment.check_at_ms < keyspace.now_ms:
                budget -= _expire_segment(database, segment, budget)
            else:
                table.check_position = segment.end
                table.check_at_ms = min(table.check_at_ms, segment.check_at_ms)
                budget -= 1
    return False


def _expire_segment(database: Database, segment: Segment, budget: i64) -> i64:
    """Delete up to `budget` expired keys. Return how much of the budget that has used."""
    now_ms = database.keyspace.now_ms
    size = segment.size
    earliest_ms: i64 = NEVER_MS
    due: list[bytes] = []
    for row in range(size):
        expires_at_ms = segment.expires_at_ms(row)
        if expires_at_ms != NO_EXPIRY and expires_at_ms < earliest_ms:
            if expires_at_ms < now_ms and len(due) < budget:
                due.append(key_of(segment.entries[row]))
            else:
                earliest_ms = expires_at_ms
    if earliest_ms >= now_ms:
        segment.check_at_ms = max(earliest_ms, now_ms + min(database.size // _KEYS_PER_REST_MS, i64(_REST_MAX_MS)))
    for key in reversed(due):
        database.expire(key)
    return len(due) + size // _TIMES_PER_KEY
