"""Reads and writes the state file of synchronous replication. machine/identity.py has the rules."""

from typing import Final

import attrs

from trivet_node.config.in_sync import sync_conflict
from trivet_node.persistence.aof import ALWAYS, ON
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine.identity import SavedState, Start, encode_state, parse_state
from trivet_wire.host.steps import declare_step

_SAVED: Final = declare_step("sync: a node has saved its state file")
# An edited primary has loaded what the operator wants the shard to have, so no member counts as ahead of it.
_BEYOND_ALL_OFFSETS: Final = 1 << 62


def read(server: Server) -> Start:
    """Return what a start knows before it loads data. Raises OSError, and ValueError with a text for the log."""
    file = server.drivers.in_sync
    saved = parse_state(text) if (text := file.load()) else SavedState("", "")
    if (conflict := sync_conflict(server.config)) and saved.is_member():
        raise ValueError(f"this node is in the in-sync set, and {conflict}")
    return Start(saved, file.boot_id)


def restore(server: Server, start: Start) -> None:
    """Go on from the state file, when the data are loaded. Raises OSError."""
    machine, saved = server.synchronous, start.saved
    if reason := machine.restore(start):
        server.log.warning(reason)
    myself, has_history = machine.in_sync.myself, server.replication.backlog is not None
    offset = server.replication.history.offset if has_history or myself.node != saved.node_id else saved.offset
    machine.in_sync.set_loaded_offset(_BEYOND_ALL_OFFSETS if machine.is_edited else offset)
    if start.was_edited or start.was_repaired or (start.was_torn and myself.data_id != saved.data_id):
        # The next start no longer sees what has happened to the files.
        saved = attrs.evolve(saved, node_id=myself.node, data_id=myself.data_id, is_edited=machine.is_edited)
        saved = attrs.evolve(saved, offset=0, history_id="")
        server.drivers.in_sync.store(encode_state(saved))
    # Data without a history count from 0 again. Without a boot ID, the next save() writes the file.
    machine.saved(saved if has_history else attrs.evolve(saved, offset=0, boot_id="", is_durable=False))


def save(server: Server, *, waits: bool = False, is_final: bool = False, expects_snapshot: bool = False) -> None:
    """Write the state file in the background, if it has changed. The machine has the outcome.

    With `waits` or `is_final`, return only at the end. So does a node that is about to acknowledge without an fsync.
    """
    machine, config, file = server.synchronous, server.config, server.drivers.in_sync
    is_durable = is_final or (config.appendfsync == ALWAYS and not config.no_appendfsync_on_rewrite)
    states = [each for each in (machine.saved_state, machine.saving) if each is not None]
    waits = waits or is_final or any(each.is_durable and not is_durable for each in states)
    if waits:
        file.finish_store()
    if machine.saving is not None:
        return
    before = machine.saved_state
    if before is None and not (config.appendonly and (machine.in_sync.members() or machine.in_sync.proposal)):
        machine.saved(None)
        return
    wanted = machine.state_to_save()
    wanted = attrs.evolve(
        wanted,
        # A failed sync can lose the same writes as a power failure.
        boot_id="" if server.aof.has_gap() else file.boot_id,
        is_durable=is_durable,
        offset=0 if before is None or expects_snapshot or before.node_id != wanted.node_id else before.offset,
    )
    if wanted != before or is_final:
        wanted = _with_synced_data(server, wanted, is_final)
    if wanted == before:
        machine.saved(before)
        return
    machine.begin_save(wanted)
    file.start_store(encode_state(wanted), lambda error: _end_save(server, error))
    if waits:
        file.finish_store()
        if not machine.save_error:
            machine.saved(wanted)


def _end_save(server: Server, error: OSError | None) -> None:
    machine = server.synchronous
    if error is None:
        machine.end_save("")
        server.tick_soon()
        server.reach(_SAVED)
        return
    if not machine.save_error:
        server.log.warning(f"Cannot write the state file of synchronous replication: {error}. Trying again")
    machine.end_save(error.strerror or "unknown error")


def _with_synced_data(server: Server, saved: SavedState, is_final: bool) -> SavedState:
    """Return `saved` with a point that the append-only file has on disk. Sync it, unless each write is synced."""
    replication, file, before = server.replication, server.aof, server.synchronous.saved_state
    was_durable = before is not None and before.is_durable
    offset = replication.history.offset
    if not is_final and was_durable and file.must_sync:
        offset = max(saved.offset, file.offset_on_disk)
    elif not is_final and file.state == ON:
        aof.record_point(server)
        aof.flush_and_sync(server)
    if file.state != ON or file.data_at_risk():
        return attrs.evolve(saved, is_durable=saved.is_durable and was_durable)
    link = replication.primary_link
    if not server.synchronous.in_sync.members():
        # Any primary may replace this data.
        return attrs.evolve(saved, offset=0)
    if replication.backlog is None or server.slot_imports or (link is not None and not replication.can_resume):
        return saved
    if is_final:
        return attrs.evolve(saved, offset=offset, history_id=replication.history.id.decode())
    # A snapshot can take a replica back to a smaller offset.
    return attrs.evolve(saved, offset=offset) if link is None or link.state == CONNECTED else saved
