"""Reads and writes the state file of synchronous replication. machine/identity.py has the rules."""

from typing import Final

import attrs

from trivet_node.config.in_sync import sync_conflict
from trivet_node.persistence.aof import ALWAYS, ON
from trivet_node.replication.primary_link import CONNECTED
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server
from trivet_node.server.synchronous.machine import identity
from trivet_node.server.synchronous.machine.identity import LoadedData, SavedState, encode_state, parse_state
from trivet_wire.host.steps import declare_step

_SAVED: Final = declare_step("sync: a node has saved its state file")
# An edited primary has loaded what the operator wants the shard to have, so no member counts as ahead of it.
_BEYOND_ALL_OFFSETS: Final = 1 << 62


@attrs.frozen
class LoadedFiles:
    """What a start knows about the append-only file. `offset` is the last one that it names, or 0."""

    exist: bool
    was_edited: bool
    was_repaired: bool
    offset: int
    continues_empty_start: bool
    was_torn: bool = False


def peek(server: Server) -> SavedState:
    """Return the state file before the data are loaded, or an empty state. restore() reports the errors."""
    try:
        return parse_state(server.drivers.in_sync.load())
    except (OSError, ValueError):
        return SavedState("", "")


def restore(server: Server, files: LoadedFiles) -> None:
    """Read the state file. Raises OSError, and ValueError with a text for the log."""
    host = server.drivers.in_sync
    text = host.load()
    if not text:
        return
    saved = parse_state(text)
    conflict = sync_conflict(server.config)
    if conflict and saved.node_id in saved.member_nodes():
        raise ValueError(f"this node is in the in-sync set, and {conflict}")
    history = server.replication.history
    history_id = "" if server.replication.backlog is None else history.resume_id().decode()
    has_data = files.exist and (history_id != "" or server.keyspace.size() > 0 or saved.offset == 0)
    offset = history.offset if history_id else files.offset
    may_be_overwritten = saved.stamp != "" and not host.has_stamp(saved.stamp)
    findings = files.was_edited, files.was_repaired, may_be_overwritten, files.was_torn
    loaded = LoadedData(has_data, host.boot_id(), host.files_id(), history_id, offset, *findings)
    myself, reason = identity.member_after_start(saved, loaded, server.random)
    if files.was_edited or files.was_repaired or (files.was_torn and reason):
        # The next start no longer sees what has happened to the files.
        host.store(
            encode_state(attrs.evolve(saved, node_id=myself.node, data_id=myself.data_id, offset=0, history_id=""))
        )
    elif saved.history_id and myself.node == saved.node_id:
        # The append-only file is about to get a new replication ID. After a crash, it would count as replaced.
        host.store(encode_state(attrs.evolve(saved, history_id="")))
    if reason and saved.member_nodes():
        server.log.warning(f"This node is no member of the in-sync set: {reason}")
    loaded_offset = history.offset if history_id or myself.node != saved.node_id else saved.offset
    if files.was_edited and not reason:
        loaded_offset = _BEYOND_ALL_OFFSETS
    if not history_id:
        # Data without a history counts from 0 again. Without a boot ID, the next save() writes the file.
        saved = attrs.evolve(saved, offset=0, boot_id="", is_durable=False)
    server.synchronous.restore(saved, myself, loaded_offset)
    if may_be_overwritten and reason:
        server.synchronous.in_sync.note_overwritten_files()


def save(server: Server, *, is_final: bool = False, expects_snapshot: bool = False) -> None:
    """Sync the data and write the state file, if that has changed. A failure is in the machine's `save_error`."""
    machine, config, file = server.synchronous, server.config, server.drivers.in_sync
    before = machine.saved_state
    if before is None and not (config.appendonly and (machine.in_sync.members() or machine.in_sync.proposal)):
        machine.saved(None)
        return
    wanted = machine.state_to_save()
    wanted = attrs.evolve(
        wanted,
        # A failed sync can lose the same writes as a power failure.
        boot_id="" if server.aof.has_gap() else file.boot_id(),
        files_id=file.files_id(),
        is_durable=is_final or (config.appendfsync == ALWAYS and not config.no_appendfsync_on_rewrite),
        offset=0 if before is None or expects_snapshot or before.node_id != wanted.node_id else before.offset,
        stamp="" if before is None else before.stamp,
    )
    if wanted == before and not is_final:
        machine.saved(before)
        return
    wanted = _with_synced_data(server, wanted, is_final)
    try:
        # With a new stamp, the next start would no longer doubt the files.
        if machine.in_sync.overwritten_in is None:
            wanted = attrs.evolve(wanted, stamp=file.stamp(wanted.stamp, is_final=is_final))
        file.store(encode_state(wanted))
    except OSError as error:
        if not machine.save_error:
            server.log.warning(f"Cannot write the state file of synchronous replication: {error}. Trying again")
        machine.save_failed(error.strerror or "unknown error")
        return
    machine.saved(wanted)
    server.reach(_SAVED)


def _with_synced_data(server: Server, saved: SavedState, is_final: bool) -> SavedState:
    """Sync the append-only file, and return `saved` with the point at which it ends."""
    replication = server.replication
    if not is_final and server.aof.state == ON:
        aof.record_point(server)
        aof.flush_and_sync(server)
    if server.aof.state != ON or server.aof.data_at_risk():
        before = server.synchronous.saved_state
        return attrs.evolve(saved, is_durable=saved.is_durable and before is not None and before.is_durable)
    link = replication.primary_link
    if not server.synchronous.in_sync.members():
        # Any primary may replace this data.
        return attrs.evolve(saved, offset=0)
    if replication.backlog is None or server.slot_imports or (link is not None and not replication.can_resume):
        return saved
    if is_final:
        return attrs.evolve(saved, offset=replication.history.offset, history_id=replication.history.id.decode())
    # A snapshot can take a replica back to a smaller offset.
    return attrs.evolve(saved, offset=replication.history.offset) if link is None or link.state == CONNECTED else saved
