"""Decides which data a node sets aside before it replaces them. shell/replaced_data.py writes the files.

Sentinels, votes and operators choose the copy that leads, and each of them can be wrong. This guard does not ask who
has chosen. Data may go without a file only if the new history provably contains their last write.

A history contains a backup, too, together with the FLUSHALL that the backup should undo. So a node also keeps a
backup, which it recognizes after a shutdown (shell/backups.py). After a crash, it cannot tell one from its own files.
Then a primary keeps what it has loaded, if it had written more before.

Two shards share no history. So a primary keeps the keys of a slot before those of another shard take their place.
"""

from typing import NamedTuple

from trivet_node.clients.client import Client
from trivet_node.cluster.slots import slot_flags
from trivet_node.command import CommandError
from trivet_node.keyspace.slot_migration import count_keys
from trivet_node.persistence.dump import dump_value
from trivet_node.replication.history import History
from trivet_node.server.failover.promotion import keeps_files
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.lineage import PING_BYTES, Position, contains
from trivet_wire.replaced_files import Replaced
from trivet_wire.slots import key_slot


class Loss(NamedTuple):
    """Data that need a file. `write_bytes` is the size of the writes that the new history lacks; -1 if unknown."""

    kind: Replaced
    write_bytes: int = -1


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


def before_snapshot(server: Server, new: History) -> Loss | None:
    """Return the file that the data need before a snapshot of the history `new` replaces them; None for none."""
    if not is_guarded(server):
        return None
    replication = server.replication
    if not _has_all_writes(new, server):
        if server.role.has_foreign_data():
            return Loss(Replaced.MOVED)
        lacking_bytes = _lacking_bytes(new, server)
        # An edited file shares no history with the primary. Neither it nor a backup comes from the writes of clients.
        is_from_clients = lacking_bytes >= 0 and not replication.has_loaded_backup
        if is_from_clients and server.synchronous.source_has_all_acknowledged:
            return Loss(Replaced.UNACKNOWLEDGED, lacking_bytes)
        return Loss(Replaced.WRITES, lacking_bytes)
    point = replication.loaded_point
    if point is not None and dict(new.lineage(new.last_write)).get(point.history_id, 0) > point.offset + PING_BYTES:
        return _loaded(server)
    return before_stream(server)


def before_stream(server: Server) -> Loss | None:
    """Return the file that the data need before a partial synchronization continues them; None for none."""
    replication = server.replication
    gives_way = server.role.is_recovering() or replication.has_newer_replica
    may_be_backup = gives_way and replication.loaded_point is not None
    # Once a replica has followed this node, the shard has the data of the backup.
    is_backup = replication.has_loaded_backup and not replication.history.is_shared
    return _loaded(server) if (is_backup or may_be_backup) and is_guarded(server) else None


def _loaded(server: Server) -> Loss:
    """The new history has all writes of outdated files, but may have deleted any part of a backup."""
    return Loss(Replaced.LOADED, -1 if server.replication.has_loaded_backup else 0)


def keep_slots(server: Server, slots: int) -> None:
    """Set the keys aside that this primary has in a set of slots. A replica has only what its primary has kept."""
    if slots == 0 or server.cluster is None or server.role.is_replica or server.checks & CHECK_LOADING != 0:
        return
    flags = slot_flags(slots)
    if is_guarded(server) and count_keys(server.keyspace, flags) != 0:
        server.drivers.replaced_data.keep_slots(flags)


def keep_slots_or_refuse(server: Server, slots: int) -> None:
    """Do the same before a change that can wait. Raises CommandError while the disk refuses such a file."""
    if slots != 0 and not _has_refused_slots(server):
        keep_slots(server, slots)
    if slots != 0 and _has_refused_slots(server):
        raise CommandError(
            f"TRYAGAIN The target cannot set its own keys of this slot aside: {server.replication.set_aside_error}."
            " Repair or free its disk, or give these keys up with CONFIG SET replica-replaced-files 0".encode()
        )


def _has_refused_slots(server: Server) -> bool:
    return server.replication.set_aside_error != "" and server.drivers.replaced_data.has_unwritten_slots()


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
        keep_slots_or_refuse(server, 1 << slot)
        state.key_moves.set_aside[slot] = move


def _has_all_writes(new: History, server: Server) -> bool:
    replication = server.replication
    if not replication.can_resume:
        return False
    own = replication.history
    if (new.id, own.offset) in own.earlier_ids() and not replication.role.is_recovering():
        # A crash has torn this replica's file. Its last writes came from the primary that still writes that history.
        return own.offset <= new.offset
    return contains(new.lineage(new.offset), own.lineage(own.last_write))


def _lacking_bytes(new: History, server: Server) -> int:
    """Return the size of this node's writes since `new` has left its stream; -1 if that is unknown."""
    own, reached = server.replication.history, dict(new.lineage(new.offset))
    shared = [min(end, reached[name]) for name, end in own.lineage(own.last_write) if name in reached]
    return own.write_bytes_after(max(shared)) if shared and server.replication.can_resume else -1
