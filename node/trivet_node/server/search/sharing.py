"""Stores entries of the catalog, and propagates them. search/catalog.py has the format.

store_entries() forget_entries()    a change on this node. Outside a command, the caller must call Server.propagate()
apply()                             a change from the primary or from the append-only file
flush()                             FLUSHALL or FLUSHDB
"""

from trivet_node.search.catalog import FORGET, STORE, Entry, encode_entries
from trivet_node.server.search.state import read_entries
from trivet_node.server.state import Server
from trivet_wire.replies import encode_command


def store_entries(server: Server, entries: list[Entry]) -> None:
    """Store those of the entries that are newer than the catalog's."""
    newer = server.search.catalog.newer_among(entries)
    if newer:
        _add_change(server, STORE + encode_entries(newer))


def forget_entries(server: Server) -> None:
    """Remove all entries, and leave no tombstones."""
    if server.search.catalog.size_bytes != 0:
        _add_change(server, FORGET)


def apply(server: Server, change: bytes) -> None:
    if change.startswith(STORE):
        server.search.catalog.store(read_entries(change[len(STORE) :], server.log))
    elif change == FORGET:
        server.search.catalog.replace([])
    server.keyspace.dirty += 1


def flush(server: Server) -> None:
    """Drop all indexes, whichever database is flushed, as Redis 8 does. Replicas do the same for the same command."""
    if server.search.catalog.size_bytes != 0 and not server.config.cluster_enabled:
        apply(server, FORGET)


def _add_change(server: Server, change: bytes) -> None:
    apply(server, change)
    if server.propagation.enabled:
        server.propagation.add_keyless(encode_command([b"PING", change]))
