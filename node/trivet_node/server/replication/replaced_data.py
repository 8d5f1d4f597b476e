"""Decides which data a node sets aside before it replaces them. shell/replaced_data.py writes the files.

Sentinels, votes and operators choose the copy that leads, and each of them can be wrong. This guard does not ask who
has chosen. Data may go without a file only if the new history provably contains them.

A history contains a backup, too, together with the FLUSHALL that the backup should undo. So a node also keeps a
backup, which it recognizes after a shutdown (shell/backups.py). After a crash, it cannot tell one from its own files.
Then a primary keeps what it has loaded, if it had written more before.

Two shards share no history. So a primary keeps the keys of a slot before those of another shard take their place.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster.slots import slot_flags
from trivet_node.keyspace.slot_migration import count_keys
from trivet_node.persistence.dump import dump_value
from trivet_node.replication.history import History
from trivet_node.replication.state import Replication
from trivet_node.search.catalog import FORGET, STORE
from trivet_node.server.failover.promotion import keeps_files
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.lineage import PING_BYTES, Position, contains
from trivet_wire.replaced_files import Replaced
from trivet_wire.requests import ProtocolError, RequestParser
from trivet_wire.slots import key_slot

_DATALESS: Final = frozenset([b"PING", b"REPLCONF", b"SELECT", b"PUBLISH", b"SPUBLISH", b"MULTI", b"EXEC"])
_SEARCHED_BYTES: Final = 1024 * 1024


def is_guarded(server: Server) -> bool:
    has_data = server.keyspace.size() != 0 or len(server.scripts.libraries.libraries) != 0
    # In a cluster, all primaries have the definitions, and a new node learns them before it becomes a replica.
    has_data = has_data or (server.cluster is None and server.search.catalog.has_indexes())
    return has_data and keeps_files(server) and server.config.replica_replaced_files > 0


def note_start(server: Server) -> None:
    """Call this when the node has loaded its files."""
    history = server.replication.history
    if server.role.is_primary and history.is_loaded:
        server.replication.loaded_point = Position(history.resume_id().decode(errors="replace"), history.offset)
        server.replication.loaded_dirty = int(server.keyspace.dirty)


def before_snapshot(server: Server, new: History) -> Replaced | None:
    """Return the file that the data need before a snapshot of the history `new` replaces them; None for none."""
    if not is_guarded(server):
        return None
    replication = server.replication
    if not _has_all_writes(new, server):
        return Replaced.MOVED if server.role.has_foreign_data() else Replaced.WRITES
    point = replication.loaded_point
    if point is not None and dict(_lineage(new, new.offset)).get(point.history_id, 0) > point.offset + PING_BYTES:
        return Replaced.LOADED
    return before_stream(server)


def before_stream(server: Server) -> Replaced | None:
    """Return the file that the data need before a partial synchronization continues them; None for none."""
    replication = server.replication
    gives_way = server.role.is_recovering() or replication.has_newer_replica
    may_be_backup = gives_way and replication.loaded_point is not None
    # Once a replica has followed this node, the shard has the data of the backup.
    is_backup = replication.has_loaded_backup and not replication.history.is_shared
    return Replaced.LOADED if (is_backup or may_be_backup) and is_guarded(server) else None


def keep_slots(server: Server, slots: int) -> None:
    """Set the keys aside that this primary has in a set of slots. A replica has only what its primary has kept."""
    if slots == 0 or server.cluster is None or server.role.is_replica or server.checks & CHECK_LOADING != 0:
        return
    flags = slot_flags(slots)
    if is_guarded(server) and count_keys(server.keyspace, flags) != 0:
        server.drivers.replaced_data.keep_slots(flags)


def keep_imported(server: Server, client: Client, key: bytes, payload: bytes) -> None:
    """Set the slot of `key` aside if MIGRATE overwrites it. A successor of the source may send an older value again.

    With synchronous replication, no client has written to a key here that the source still has.
    """
    value = client.database.find_raw(key)
    if value is None or server.cluster is None:
        return
    state, slot = server.cluster.state, int(key_slot(key))
    move = (int(client.id), state.myself.config_epoch)
    if slot not in state.table.importing or state.table.ledger or state.key_moves.set_aside.get(slot) == move:
        return
    if dump_value(value, server.encoding_limits, server.config.rdbcompression) != payload:
        state.key_moves.set_aside[slot] = move
        keep_slots(server, 1 << slot)


def _lineage(history: History, offset: int) -> list[Position]:
    """Return the lineage that the data had at `offset`."""
    ends = [(history.id, offset + 1), *history.earlier_ids()[::-1]]
    return [Position(name.decode(errors="replace"), min(end - 1, offset)) for name, end in ends]


def _has_all_writes(new: History, server: Server) -> bool:
    replication = server.replication
    if not replication.can_resume:
        return False
    own = replication.history
    if (new.id, own.offset) in own.earlier_ids() and not replication.role.is_recovering():
        # A crash has torn this replica's file. Its last writes came from the primary that still writes that history.
        return own.offset <= new.offset
    reached = _lineage(new, new.offset)
    point = replication.loaded_point
    # Keys that have expired since the start are in the stream, but do not count as changes.
    is_as_loaded = own.is_loaded and int(server.keyspace.dirty) == replication.loaded_dirty
    if point is not None and is_as_loaded and contains(reached, _lineage(own, point.offset)):
        return True
    return contains(reached, _lineage(own, _end_of_writes(replication, dict(reached))))


def _end_of_writes(replication: Replication, reached: dict[str, int]) -> int:
    """Return an offset after which the stream changes no data: if possible, where it leaves the histories `reached`.

    The stream of an idle primary grows, too, by its PINGs and by the hello messages of sentinels.
    """
    backlog, offset = replication.backlog, replication.applied_offset()
    if backlog is None or int(backlog.next_offset) != offset + 1:
        return offset
    common = max(min(end, reached.get(name, 0)) for name, end in _lineage(replication.history, offset))
    start = max(common, backlog.first_offset() - 1)
    return start if offset - start <= _SEARCHED_BYTES and _is_dataless(backlog.since(start + 1)) else offset


def _is_dataless(stream: bytes) -> bool:
    parser = RequestParser()
    parser.feed(stream)
    try:
        while (arguments := parser.next()) is not None:
            if arguments[0].upper() not in _DATALESS or arguments[-1].startswith((STORE, FORGET)):
                return False
    except ProtocolError:
        return False
    return parser.buffered() == 0
