"""Tells the writes of a stream from its other commands, for History.last_write.

A write is a change that a client would miss. The stream of an idle primary grows, too: by PINGs, by messages such as
the hellos of sentinels, and by the deletions of expired keys, which a successor would delete by itself.

A primary knows the cause of each effect (Propagation.has_write). A replica, and a node that loads its append-only file,
see only the commands. If in doubt they count a write, which at worst makes a shard wait or a node keep a file.
"""

from typing import Final

from trivet_node.keyspace.keyspace import Database
from trivet_node.search.catalog import FORGET, STORE
from trivet_node.values.expiring_hash import ExpiringHash

EVENTS_MARK: Final = b"trivet-events"
_DATALESS: Final[frozenset[bytes]] = frozenset(
    [b"PING", b"REPLCONF", b"SELECT", b"PUBLISH", b"SPUBLISH", b"MULTI", b"EXEC", b"ping", b"publish", b"spublish"]
)


def is_write(database: Database, arguments: list[bytes]) -> bool:
    """Return whether a command of the stream is a write. Call this before it runs in `database`."""
    name = arguments[0]
    if name in _DATALESS:
        # The definitions of search indexes and the shared keyspace events travel as arguments of PING.
        return arguments[-1].startswith((STORE, FORGET, EVENTS_MARK))
    if name == b"DEL" and len(arguments) == 2:
        return not _is_past(database, int(database.expires_at_ms(arguments[1])))
    if name == b"HDEL" and len(arguments) > 2:
        return not _have_expired(database, arguments[1], arguments[2:])
    return True


def _have_expired(database: Database, key: bytes, fields: list[bytes]) -> bool:
    value = database.find_raw(key)
    if not isinstance(value, ExpiringHash):
        return False
    times = value.expiry_times
    return all(_is_past(database, times.get(field)) for field in fields)


def _is_past(database: Database, expires_at_ms: int) -> bool:
    return 0 < expires_at_ms <= int(database.keyspace.now_ms)
