"""Keeps the indexes in line with the catalog and the keys, in steps of about a millisecond.

    open_index()    the index for a query
    catch_up()      a few steps for that index
    work()          one step in a tick

The catalog changes without a look at the indexes, also on a node that lacks the extra "search". The next query or tick
then drops the old indexes and begins the new ones. No index is begun while the node loads its files.
"""

from typing import TYPE_CHECKING, Final

from mypy_extensions import i64

from trivet_node.search.catalog import INDEX, Entry
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.definitions import IndexDefinition
    from trivet_node.server.search.indexes import Indexes
    from trivet_node.server.search.live import LiveIndex

_NEEDS_EXTRA: Final = b"ERR Search needs the extra 'search' on this node: pip install 'trivet[search]', and restart it"
_HAS_FAILED: Final = b"ERR The index has failed with an internal error, see the log of the server"

_STEP_US: Final = 1000
# A step also ends after so many pieces, such as documents, because the clock of a simulation stands still.
_STEP_PIECES: Final = 100
# A query does so many steps before it lets its client wait, which can take until the next tick.
_QUERY_STEPS: Final = 5
_SHOWN_BYTES: Final = 128
# After FT.ALTER, an index with at most this many documents is not kept, because the new one is built at once.
_FEW_DOCUMENTS: Final = 100


def resolve(server: Server, command: bytes, name: bytes) -> Entry:
    """Return the index with this name or alias. The error for a missing one depends on the command, as in Redis 8.2."""
    entry = server.search.catalog.resolve(name)
    if entry is not None:
        return entry
    if command in (b"FT.SEARCH", b"FT.AGGREGATE", b"FT.HYBRID"):
        raise CommandError(b"No such index " + name[:_SHOWN_BYTES])
    raise CommandError(b"Unknown Index name" if command.startswith(b"FT.DROP") else b"Unknown index name")


def open_index(server: Server, entry: Entry) -> "LiveIndex":
    """Return the index for an entry of the catalog. It may be incomplete. Raises CommandError."""
    follow_catalog(server)
    indexes = server.search.indexes
    live = None if indexes is None else indexes.live.get(entry.name)
    if live is None:
        # This raises the reason why the index is missing.
        live = _begin(server, entry)
    return live


def load_definition(server: Server, words: list[bytes]) -> "IndexDefinition":
    """Parse an FT.CREATE, and import what its index needs. Raises CommandError if this node cannot have the index."""
    process = server.drivers.process
    process.report_imports(True)
    try:
        from trivet_node.search.definitions import parse_create  # noqa: PLC0415 (loaded at first use)
        from trivet_node.search.index import load_libraries  # noqa: PLC0415 (needs the extra)

        definition = parse_create(words)
        load_libraries(definition)
        return definition
    except CommandError:
        raise
    except Exception as error:
        # A library can fail in any way. For example, numpy raises RuntimeError on a processor that is too old for it.
        raise CommandError(b"%s (%s)" % (_NEEDS_EXTRA, describe(error))) from None
    finally:
        process.report_imports(False)


def describe(error: Exception) -> bytes:
    """Return the type and the beginning of an exception's message, on one line."""
    return b" ".join(f"{type(error).__name__}: {error}".encode("ascii", "replace").split())[:_SHOWN_BYTES]


def follow_catalog(server: Server) -> None:
    """Drop the indexes whose entries have changed, and begin the missing ones."""
    state = server.search
    if state.followed_generation == state.catalog.generation or server.checks & CHECK_LOADING != 0:
        return
    if state.indexes is not None:
        for name, live in list(state.indexes.live.items()):
            current = state.catalog.find(INDEX, name)
            if current is not live.entry and not _begin_successor(server, live, current):
                state.indexes.drop(name)
    state.followed_generation = state.catalog.generation
    for entry in state.catalog.living(INDEX):
        if state.indexes is None or entry.name not in state.indexes.live:
            try:
                _begin(server, entry)
            except CommandError as error:
                reason = error.text.decode(errors="replace")
                server.log.warning(f"Keeping the definition of the index {entry.name!r} without building it: {reason}")
            PROGRESS.report()


def serving_index(server: Server, live: "LiveIndex", needed_fields: int | None) -> "LiveIndex":
    """Return the index from before FT.ALTER if it is up to date and has the fields for a query, or else `live`."""
    previous = live.previous
    if previous is None or previous.has_failed or needed_fields is None:
        return live
    return previous if needed_fields <= len(previous.definition.fields) and catch_up(server, previous) else live


def catch_up(server: Server, live: "LiveIndex") -> bool:
    """Work on an index for a few milliseconds. Return whether a query may run now. Raises CommandError.

    This can delete expired keys, so it is a read like any other for pauses and for synchronous replication.
    """
    indexes = _indexes(server)
    indexes.take_changes()
    live.reveal_if_due()
    is_behind = not indexes.is_complete(live) or live.has_expired()
    steps = 0
    while is_behind and steps < _QUERY_STEPS:
        is_behind = _step(server, indexes, live)
        steps += 1
    if is_behind:
        indexes.prefer(live)
    if live.has_failed:
        raise CommandError(_HAS_FAILED)
    return not is_behind


def is_complete(server: Server, live: "LiveIndex") -> bool:
    """Return whether neither a build nor a slot move has left work."""
    return _indexes(server).is_complete(live)


def work(server: Server) -> bool:
    """Do one step of whatever the indexes need. Return whether more is left."""
    follow_catalog(server)
    indexes = server.search.indexes
    return indexes is not None and server.checks & CHECK_LOADING == 0 and _step(server, indexes, None)


def _step(server: Server, indexes: "Indexes", live: "LiveIndex | None") -> bool:
    """Work for a query on `live`, or on anything. Return whether more is left."""
    clock = server.stopwatch.clock
    end_us: i64 = clock.lap_us() + _STEP_US
    has_more = True
    for _ in range(_STEP_PIECES):
        has_more = indexes.advance_any() if live is None else indexes.advance(live)
        if not has_more or clock.lap_us() >= end_us:
            break
    indexes.count_memory()
    return has_more


def _begin_successor(server: Server, old: "LiveIndex", entry: Entry | None) -> bool:
    """If `entry` only adds fields to an index that can serve queries, begin its index beside that one."""
    is_useful = old.previous is not None or (old.is_built() and len(old.index) > _FEW_DOCUMENTS)
    if entry is None or not is_useful or not old.definition.is_part_of(entry.words):
        return False
    try:
        _indexes(server).succeed(_new_index(server, entry))
    except CommandError:
        return False
    return True


def _begin(server: Server, entry: Entry) -> "LiveIndex":
    live = _new_index(server, entry)
    _indexes(server).add(live)
    return live


def _new_index(server: Server, entry: Entry) -> "LiveIndex":
    definition = load_definition(server, entry.words)
    from trivet_node.server.search.live import LiveIndex  # noqa: PLC0415 (needs the extra)

    return LiveIndex(entry, definition, server.keyspace.database(0), server.log)


def _indexes(server: Server) -> "Indexes":
    """The extra must be there."""
    state = server.search
    if state.indexes is None:
        from trivet_node.server.search.indexes import Indexes  # noqa: PLC0415 (needs the extra)

        state.indexes = Indexes(state, server.keyspace.database(0))
    return state.indexes
