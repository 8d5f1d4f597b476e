"""Loading snapshots without blocking clients: the snapshot on disk at the start, and the one that a primary sends."""

from pathlib import Path
from typing import Final

import attrs

from trivet_node.persistence.aux_fields import history_point
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.server.checks import set_check
from trivet_node.server.connections import first_replicas
from trivet_node.server.execution import receipts
from trivet_node.server.failover import recovery, roles
from trivet_node.server.persistence.aof import close_unchanged
from trivet_node.server.persistence.aof_loading import AofError
from trivet_node.server.scripting import sharing
from trivet_node.server.scripting.libraries import load_libraries
from trivet_node.server.shutdown_state import FINISHED
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_node.server.synchronous import driver as synchronous
from trivet_node.server.synchronous import state_file
from trivet_node.server.synchronous.machine.identity import Start
from trivet_node.shell import backups
from trivet_node.shell.aof import AofFiles
from trivet_node.shell.foreign_keys import keep_foreign_keys
from trivet_node.shell.in_sync import state_file_name
from trivet_node.shell.newer_file import NewerFile
from trivet_node.shell.saving import delay_s
from trivet_wire.host.host import Host

# Keys loaded before clients are served again: about 5 ms interpreted.
_KEYS_PER_STEP: Final = 1000
_SLOW_KEYS_PER_STEP: Final = 10
# How often the log shows the progress.
_LOG_EVERY_S: Final = 5.0


async def load_dataset(host: Host, server: Server, path: Path, aof: AofFiles, newer: NewerFile) -> bool:
    """Load the append-only file or the snapshot `path`, as `newer` decides. Return False if that fails.

    If the append-only file is on but there is none yet, it begins with the snapshot.
    """
    server.drivers.process.notify_supervisor("STATUS=Loading the data set...")
    set_check(server, CHECK_LOADING, True)
    started_s = host.monotonic_s()
    reader = None
    try:
        start = _read_state_file(server)
        is_snapshot_newer = newer.is_snapshot(is_member=start.saved.is_member())
        if not is_snapshot_newer:
            start = await aof.load(start)
        if not start.has_files:
            reader = await _load_file(host, server, path)
        if server.config.appendonly:
            if is_snapshot_newer:
                newer.set_aside()
                await aof.load(start)
            await aof.open(path)
    except AofError as error:
        server.log.warning(str(error))
        return False
    except (RdbError, OSError) as error:
        server.log.warning(f"Fatal error loading the DB from {path}: {error}. Exiting; the file was not changed.")
        return False
    if not await keep_foreign_keys(host, server):
        return False
    if server.shutdown.state == FINISHED:
        # The stop has come too late to cancel the load.
        return True
    set_check(server, CHECK_LOADING, False)
    server.snapshots.loaded(int(server.keyspace.dirty))
    try:
        _resume(server, start if reader is None else attrs.evolve(start, point=history_point(reader.aux_fields)), aof)
    except AofError as error:
        close_unchanged(server)
        server.log.warning(f"{error}. Exiting.")
        # Clients may be served once more before the process ends.
        set_check(server, CHECK_LOADING, True)
        return False
    first_replicas.begin(server)
    _guard_backup(host, server, path, is_loaded=reader is not None)
    if reader is not None:
        keys = f"keys loaded: {reader.keys_loaded}, keys expired: {reader.keys_expired}"
        if reader.empty_keys_skipped:
            keys += f", empty keys skipped: {reader.empty_keys_skipped}"
        server.log.notice(f"Done loading RDB, {keys}.")
        server.log.notice(f"DB loaded from disk: {host.monotonic_s() - started_s:.3f} seconds")
    return True


def _read_state_file(server: Server) -> Start:
    try:
        return state_file.read(server)
    except (OSError, ValueError) as error:
        raise AofError(
            f"Cannot start with the state file {state_file_name(server.config)}: {error}. If you delete it, this node "
            "keeps its data, but is no member of the in-sync set."
        ) from error


def _guard_backup(host: Host, server: Server, path: Path, *, is_loaded: bool) -> None:
    """If the snapshot is a backup, keep the node's later snapshots from destroying it."""
    is_backup = backups.take_note(host.disk, path)
    backups.remember_while_running(host.disk, server, path)
    if is_loaded:
        server.replication.has_loaded_backup = is_backup
    elif host.disk.is_file(path):
        server.log.notice(f"{path} was not loaded, because the append-only file has all its writes")


def _resume(server: Server, start: Start, aof: AofFiles) -> None:
    """Take up replication with the loaded data. Raises AofError."""
    # A replica cannot continue an open slot migration: it needs a full synchronization.
    point = None if server.slot_imports and server.replication.primary_link else start.point
    if point is not None and (not point.has_more or recovery.may_keep_torn_point(server)):
        roles.resume_history(server, point)
    try:
        has_record = synchronous.start(server, start)
    except OSError as error:
        raise AofError(f"Cannot write the state file {state_file_name(server.config)}: {error}") from error
    if point is not None and not has_record:
        # Also after a shutdown, because the files can be an older copy.
        recovery.begin(server, point if point.has_more else None)
    elif point is None and not start.was_edited:
        recovery.note_empty_start(server, aof.continues_empty_start)
    try:
        aof.finish_start(start)
    except OSError as error:
        raise AofError(f"Cannot record that the append-only file was edited or repaired: {error}") from error


async def load_keys(host: Host, server: Server, reader: RdbReader) -> None:
    """Load a snapshot to its end; other tasks run in between. Raises RdbError."""
    snapshots = server.snapshots
    next_log_s = host.monotonic_s() + _LOG_EVERY_S
    more = True
    while more:
        delay = server.config.key_load_delay
        more = reader.step(_SLOW_KEYS_PER_STEP if delay else _KEYS_PER_STEP)
        snapshots.load_progressed(reader.source.offset(), reader.keys_loaded, reader.keys_expired)
        if host.monotonic_s() >= next_log_s:
            percent = 100 * snapshots.loaded_bytes // max(1, snapshots.load_bytes)
            server.log.notice(f"Loading the snapshot: {reader.keys_loaded} keys, {percent}% of the file")
            next_log_s += _LOG_EVERY_S
        if delay:
            await host.sleep(delay_s(delay, _SLOW_KEYS_PER_STEP))
        else:
            await host.sleep(0)
    for warning in reader.warnings:
        server.log.warning(warning)


async def _load_file(host: Host, server: Server, path: Path) -> RdbReader | None:
    """Load keys and libraries, and return the reader, or None if there is no file. Raises RdbError and OSError."""
    # A replica keeps expired keys until its primary deletes them.
    expired_before_ms = int(server.keyspace.now_ms) if server.role.is_primary else KEEP_EXPIRED
    try:
        file = host.disk.open(path, "rb")
    except FileNotFoundError:
        return None
    with file:
        reader = RdbReader(file.read, server.keyspace, server.encoding_limits, expired_before_ms)
        server.snapshots.load_began(host.disk.size(file), server.stopwatch.clock.now_ms())
        await load_keys(host, server, reader)
    server.scripts.libraries = load_libraries(server, reader)
    receipts.load(server, reader.aux_fields)
    sharing.load(server, reader.aux_fields)
    server.search.load(reader.aux_fields, server.log)
    return reader
