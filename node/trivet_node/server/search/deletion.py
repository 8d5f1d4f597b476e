"""Deletes the documents of an index. Replicas get a DEL for each key, so they need no index to do the same."""

from typing import TYPE_CHECKING

from trivet_node.server.connections.notifications import GENERIC, notify
from trivet_node.server.propagation import collect_expired
from trivet_node.server.search.rights import include_prefixes
from trivet_node.server.state import Server
from trivet_node.values.progress import PROGRESS, sort_in_runs
from trivet_wire import errors
from trivet_wire.errors import CommandError
from trivet_wire.replies import encode_command
from trivet_wire.slots import key_slot

if TYPE_CHECKING:
    from trivet_node.server.search.live import LiveIndex


def require_rights(live: "LiveIndex", rights: list[bytes] | None) -> None:
    """Raise CommandError unless the user may write all keys that the index can have.

    The keys that exist do not matter, or the error would tell of hidden ones.
    """
    if not include_prefixes(rights, live.definition.prefixes):
        raise CommandError(errors.no_permission("key", "ft.dropindex"))


def delete_documents(server: Server, live: "LiveIndex", rights: list[bytes] | None, slots: bytes = b"") -> None:
    """Delete the keys of an index that is up to date. If there are `slots`, only in the slots that are 1 there."""
    require_rights(live, rights)
    database = server.keyspace.database(0)
    keys = sort_in_runs(live.index.keys())
    # That is faster than to take the keys out of it one by one.
    assert server.search.indexes is not None
    server.search.indexes.drop(live.entry.name)
    collect_expired(server)
    for key in keys:
        if (not slots or slots[key_slot(key)] != 0) and database.delete_even_expired(key):
            notify(server, GENERIC, b"del", key, database)
            if server.propagation.enabled:
                server.propagation.add(0, encode_command([b"DEL", key]))
        PROGRESS.step()
