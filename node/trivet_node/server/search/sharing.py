"""Stores entries of the catalog, and propagates them. search/catalog.py has the format.

store_entries() forget_entries()    a change on this node. Outside a command, the caller must call propagate()
apply()                             a change from the primary or from the append-only file
flush()                             FLUSHALL, or FLUSHDB in database 0
repeat_if_due()                     after a partial synchronization
"""

from trivet_node.search.catalog import ALIAS, FORGET, INDEX, REPEAT, STORE, Entry, encode_entries
from trivet_node.server.propagation import propagate
from trivet_node.server.search.cluster.usage import wake
from trivet_node.server.search.state import read_entries
from trivet_node.server.state import CHECK_LOADING, Server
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
    catalog = server.search.catalog
    action, encoded = change[: len(STORE)], change[len(STORE) :]
    if action == STORE:
        entries = read_entries(encoded, server.log)
        catalog.store(entries + _drops_of_namesakes(server, entries))
    elif action == FORGET or (action == REPEAT and encoded != catalog.encode()):
        catalog.replace(read_entries(encoded, server.log))
    else:
        return
    server.keyspace.dirty += 1
    # By the next tick, a new index could have the name of a dropped one.
    server.search.expire_cursors(server.keyspace.now_ms)


def _drops_of_namesakes(server: Server, entries: list[Entry]) -> list[Entry]:
    """Return a tombstone for each index that would hide an alias among the entries.

    A primary refuses such an alias, so it no longer has that index: in an append-only file of release 0.6, a FLUSHDB in
    another database has dropped it, which this node has ignored. A cluster has only database 0.
    """
    if server.config.cluster_enabled:
        return []
    aliases = [each for each in entries if each.kind == ALIAS and each.words]
    hidden = [each for each in aliases if server.search.catalog.find(INDEX, each.name) is not None]
    return [Entry(INDEX, each.name, each.counter, each.origin, []) for each in hidden]


def repeat_if_due(server: Server) -> None:
    """Send all entries again, as soon as the stream may grow.

    A replica may have run Redis until now. It has then ignored all changes, and still continues the stream as a node
    of Trivet. A replica that has the same entries keeps its indexes.
    """
    state = server.search
    if state.must_repeat and not server.is_stream_stopped():
        state.must_repeat = False
        if server.role.is_primary and state.catalog.size_bytes != 0:
            _add_change(server, REPEAT + state.catalog.encode())
            propagate(server)


def flush(server: Server) -> None:
    """Drop all indexes, because database 0 was flushed. Replicas do the same for the same command.

    In a cluster, only a primary with slots does so. Its tombstones go to its replicas and to all other shards. Each
    replaces only the version that this node has, so that a shard that lags drops no newer index.
    """
    catalog = server.search.catalog
    if catalog.size_bytes == 0:
        return
    if not server.config.cluster_enabled:
        apply(server, FORGET)
    elif _serves_slots(server):
        living = [entry for entry in catalog.entries() if entry.words]
        store_entries(server, [Entry(each.kind, each.name, each.counter, each.origin + b"-", []) for each in living])
        wake(server)


def _serves_slots(server: Server) -> bool:
    is_primary = server.role.is_primary and server.checks & CHECK_LOADING == 0
    return is_primary and server.cluster is not None and server.cluster.state.myself.is_voter()


def _add_change(server: Server, change: bytes) -> None:
    apply(server, change)
    if server.propagation.enabled:
        server.propagation.add_keyless(encode_command([b"PING", change]))
        if not change.startswith(REPEAT):
            server.propagation.has_write = True
