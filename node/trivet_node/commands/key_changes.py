"""The last steps of commands that change keys: store or delete values, count changes, publish events.

Each changed element of a collection counts as one change. A collection without elements is deleted.
"""

from mypy_extensions import i64

from trivet_node.keyspace.keyspace import Database
from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.state import Server


def finish_change(database: Database, key: bytes, value: object, is_new: bool, changes: i64) -> None:
    """Count `changes` elements that were set in the value of `key`. Store the value if it is new."""
    if is_new:
        database.put(key, value)
        database.keyspace.dirty += changes - 1
    else:
        database.modified(key, changes)


def finish_removal(server: Server, database: Database, key: bytes, is_empty: bool, removed: i64) -> None:
    """Count removed elements, and delete the collection if it is empty.

    The caller publishes the event of the removal first.
    """
    if not is_empty:
        database.modified(key, removed)
        return
    database.delete(key)
    database.keyspace.dirty += removed - 1
    notify(server, GENERIC, b"del", key, database)


def store_result(
    server: Server, database: Database, key: bytes, value: object, *, event_class: i64, event: bytes
) -> None:
    """Replace the value at `key` with the result of a command. None, an empty result, deletes the key."""
    if value is not None:
        database.put(key, value)
        notify(server, event_class, event, key, database)
    elif database.delete_even_expired(key):
        notify(server, GENERIC, b"del", key, database)


def delete_and_propagate(server: Server, database: Database, key: bytes) -> None:
    """Delete an existing key, and propagate DEL instead of the request."""
    database.delete(key)
    notify(server, GENERIC, b"del", key, database)
    server.propagation.rewrite_as([[b"DEL", key]])
