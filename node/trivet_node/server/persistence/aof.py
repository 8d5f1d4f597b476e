"""Drives the machine of the append-only file (persistence/aof.py) in the running node.

    flush()               write the effects of the burst, and start their fsync. server/output.py holds the replies
    flush_and_sync()      do so while the node waits, before a rare step that depends on the file
    record_point()        record the present point of the replication history
    sync_ended()          the fsync in the background has ended
    started()             the files are loaded, and open for writing
    tick()                sync each second, notice a disk that hangs, rewrite a file that has grown
    start_rewrite()       BGREWRITEAOF
    file_switched()       its new file for commands is open
    rewrite_ended()       the child that writes the new base file has ended
    switch_on() off()     CONFIG SET appendonly
    restart()             a full synchronization has replaced all data
    finish()              the node ends

The file gets the commands that replicas get, from propagate().
(Redis: aof.c flushAppendOnlyFile, rewriteAppendOnlyFileBackground.)
"""

from typing import Final

from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.metrics import latency
from trivet_node.persistence import aof_marks
from trivet_node.persistence.aof import (
    ALWAYS,
    BEGIN_FILE,
    CLOSE,
    EXIT,
    NEVER,
    OFF,
    ON,
    START_REWRITE,
    START_SYNC,
    STOP_REWRITE,
    SWITCH_FILE,
    USE_SNAPSHOT,
    WAITS_FOR_BASE,
    WARN,
    WRITE,
    AofEffect,
)
from trivet_node.persistence.aof_history import ALIVE_EVERY_MS
from trivet_node.persistence.aux_fields import offset_annotation
from trivet_node.scripting.libraries import LibrarySet
from trivet_node.server.checks import set_check
from trivet_node.server.persistence import aof_history
from trivet_node.server.propagation import aof_point, release_stream
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S, US_PER_MS, US_PER_S

_REWRITE_STARTED: Final = declare_step("rewrite: commands go to a new file, and the new base is incomplete")
_REWRITE_ENDED: Final = declare_step("rewrite: the new base is in use")


def _carry_out(server: Server, effects: list[AofEffect]) -> None:
    """Perform effects in order. What follows from the result of one comes before the next one."""
    aof = server.aof
    for effect in effects:
        try:
            _perform(server, effect)
        except OSError as error:
            _carry_out(server, aof.failed(effect, error.strerror or str(error), server.monotonic_ms))
        else:
            _carry_out(server, aof.done(effect, server.replication.history.offset, server.monotonic_ms))


def _perform(server: Server, effect: AofEffect) -> None:
    """Perform one effect. Raises OSError."""
    files = server.drivers.aof
    kind = effect.kind
    if kind == WRITE:
        _write(server)
    elif kind == START_SYNC:
        _start_sync(server)
    elif kind == START_REWRITE:
        if not files.start_rewrite():
            raise OSError("no child process")
    elif kind == SWITCH_FILE:
        files.switch_file()
    elif kind == STOP_REWRITE:
        files.stop_rewrite()
    elif kind == USE_SNAPSHOT:
        files.replace_files(effect.text)
    elif kind == CLOSE:
        files.close()
    elif kind == BEGIN_FILE:
        _begin_file(server)
    elif kind == EXIT:
        files.give_up()
    else:
        assert kind == WARN
        server.log.warning(effect.text)


def _begin_file(server: Server) -> None:
    server.propagation.selected = -1
    aof_history.begin_file(server)
    # A start has not resumed the loaded point yet. If it fails, the files must still end with that point.
    if not server.aof.history.is_starting:
        record_point(server)
    flush(server)


def flush(server: Server) -> None:
    """Write the buffer, and start the fsync that the policy asks for. This never waits for an fsync."""
    aof = server.aof
    if server.role.is_primary:
        # Its annotations count too: a bookmark can name the offset of one.
        aof.await_buffer()
    _carry_out(server, aof.flush(server.monotonic_ms, server.snapshots.in_progress, _awaits_file(server)))
    if not aof.is_syncing and aof.is_collecting(server.monotonic_ms):
        server.drivers.cron.tick_by(aof.sharing.delay_end_ms)


def _awaits_file(server: Server) -> bool:
    """Return whether replies, or the acknowledgements of this member, wait until the file has each write."""
    return server.held_replies.is_active or len(server.local_member.name) != 0


def write_now(server: Server, on_disk: bool = False) -> None:
    """Write the buffer, and sync it if `on_disk`. The node waits for that, and for the running fsync."""
    aof = server.aof
    while aof.is_switching or (aof.is_syncing and (on_disk or aof.must_sync)):
        if aof.is_switching:
            _carry_out(server, aof.continue_switch(server.monotonic_ms))
        server.drivers.aof.finish_sync()
    _carry_out(server, aof.write_now(on_disk))
    if on_disk and aof.is_syncing:
        server.drivers.aof.finish_sync()


def _finish_work(server: Server) -> None:
    """Let the work on the files end, before the state changes or a rewrite stops."""
    if server.aof.is_switching:
        write_now(server)
    server.drivers.aof.finish_rewrite()


def flush_and_sync(server: Server) -> None:
    """Write and sync everything, whatever the policy is."""
    write_now(server, on_disk=True)


def started(server: Server, size_bytes: int, base_bytes: int) -> None:
    """Record that the files are loaded and open. Their size is `size_bytes`, that of the base file `base_bytes`."""
    _carry_out(server, server.aof.opened(size_bytes, base_bytes))
    server.drivers.snapshots.follow_aof()


def record_point(server: Server, is_final: bool = False, is_awaited: bool = True) -> None:
    """Record the present point of the replication history, so that replication continues after a restart.

    Call this where the history or the role changes, and where the stream has bytes that the file does not have.
    `is_final`: the node ends. Without `is_awaited`, a replica leaves the fsync to its next write.
    """
    if server.aof.is_recording():
        server.aof.record_point(aof_point(server, is_final))
        if is_awaited:
            server.aof.await_buffer()
        server.aof.history.may_have_new_state = True


def sync_ended(server: Server, failure: str) -> None:
    """Record the end of an fsync in the background. `failure` is empty if it succeeded."""
    if server.config.appendfsync == ALWAYS:
        duration_ms = server.stopwatch.clock.monotonic_ms() - server.aof.sync_began_ms
        server.stopwatch.record_event(latency.AOF_SYNC, duration_ms * US_PER_MS)
    _carry_out(server, server.aof.sync_ended(failure, server.monotonic_ms))
    if server.synchronous.in_sync.proposal is not None:
        # It may wait for this fsync.
        server.tick_soon()


def tick(server: Server) -> None:
    """Do what is due. This is called about ten times a second."""
    aof = server.aof
    if server.role.is_replica or server.replication.replicas.connected or server.held_replies.acknowledgements.awaited:
        _carry_out(server, aof.watch_sync(server.monotonic_ms))
    flush(server)
    rewrite_if_due(server)
    _tend_history(server)


def rewrite_if_due(server: Server) -> None:
    """Under load, an fsync runs in each tick. So call this also when one has ended."""
    aof = server.aof
    is_possible = not (aof.is_syncing and aof.must_sync) and not must_postpone_rewrite(server)
    if is_possible and aof.is_rewrite_due(server.monotonic_ms) and not server.debug.cron_paused:
        if not aof.is_rewrite_scheduled():
            server.log.notice(f"Starting automatic rewriting of AOF on {aof.growth()}% growth")
        # Otherwise acknowledged writes would be only in memory during the switch of the files.
        start_rewrite(server, waits=not (aof.must_sync or _awaits_file(server)))


def file_switched(server: Server, failure: str) -> None:
    """Record that the new file for commands of a rewrite is open, or why it is not."""
    _carry_out(server, server.aof.file_switched(failure, server.monotonic_ms))
    if not failure:
        server.reach(_REWRITE_STARTED)


def _tend_history(server: Server) -> None:
    aof, history, now_ms = server.aof, server.aof.history, server.monotonic_ms
    if history.generations and now_ms >= history.next_limit_ms:
        history.next_limit_ms = now_ms + MS_PER_S
        server.drivers.aof.limit_generations()
    if aof.release_notes():
        flush(server)
    if aof.is_timed and now_ms >= history.next_alive_ms:
        aof_history.record_state(server)
        record_alive(server)


def record_alive(server: Server) -> None:
    """Record that the file has all writes up to now, if it has. During a sync, that write could block the node."""
    aof = server.aof
    if aof.is_timed and aof.has_everything(False) and not aof.is_syncing:
        aof.history.next_alive_ms = server.monotonic_ms + ALIVE_EVERY_MS
        aof.begin_times()
        server.drivers.aof.write_alive()


def must_postpone_rewrite(server: Server) -> bool:
    """Return whether a rewrite can start only later: because of a snapshot, a transaction or a slot migration.

    The keys that a migration has brought so far are not in the data yet, so the new base would lack them.
    """
    return server.snapshots.in_progress or server.call_depth > 1 or len(server.slot_imports) != 0


def start_rewrite(server: Server, *, waits: bool = True) -> bool:
    """Start a child that writes a new base file. Return whether it started. `waits`: for the new file for commands."""
    server.aof.release_notes()
    write_now(server)
    _carry_out(server, server.aof.start_rewrite(server.monotonic_ms))
    if waits and server.aof.is_switching:
        write_now(server)
    return server.aof.is_rewriting


def rewrite_ended(server: Server, succeeded: bool, size_bytes: int = 0, copied_bytes: int = 0) -> None:
    """Record the end of a rewrite. `size_bytes` is the size of the files, `copied_bytes` the memory that it needed."""
    _carry_out(server, server.aof.rewrite_ended(succeeded, size_bytes, copied_bytes, server.monotonic_ms))
    if succeeded:
        server.drivers.snapshots.follow_aof()
        server.reach(_REWRITE_ENDED)


def delete_history(server: Server) -> None:
    """Delete the files that a rewrite has replaced, unless aof-disable-auto-gc is on."""
    server.drivers.aof.delete_history()


def apply_setting(server: Server) -> str:
    """Apply `appendonly`. Return an error text, or an empty string."""
    if server.config.appendonly:
        return switch_on(server)
    switch_off(server)
    return ""


def switch_on(server: Server) -> str:
    """Start the append-only file: CONFIG SET appendonly yes. Return an error text, or an empty string."""
    aof = server.aof
    if aof.state != OFF:
        return ""
    _finish_work(server)
    _carry_out(server, aof.switch_on())
    if must_postpone_rewrite(server):
        server.log.warning("The append-only file is on. Its first rewrite starts as soon as possible.")
    elif not start_rewrite(server):
        _carry_out(server, aof.close())
        return "Unable to turn on AOF. Check server logs."
    return ""


def switch_off(server: Server) -> None:
    """End the append-only file: CONFIG SET appendonly no. The files stay."""
    if server.aof.state == OFF:
        return
    _finish_work(server)
    aof_history.end(server, aof_marks.SETTING)
    flush_and_sync(server)
    _carry_out(server, server.aof.close())
    server.drivers.snapshots.follow_aof()
    if server.replication.backlog is not None:
        # Only the file named the history.
        server.snapshots.history_started()


def close_unchanged(server: Server) -> None:
    """Close the files without writing the buffer, because the start has failed."""
    _carry_out(server, server.aof.close())


def prepare_restart(server: Server) -> None:
    """Complete the files for the history. Call this while the data and the replication offset are the old ones."""
    _finish_work(server)
    if server.aof.is_timed:
        aof_history.end(server, aof_marks.SYNCHRONIZATION)
        flush_and_sync(server)


def restart(server: Server, snapshot: str) -> None:
    """Replace the files after a full synchronization has replaced all data. Do nothing if the file is off.

    `snapshot` is the file with the new data, which becomes the base file. If it is empty or cannot be used, the old
    files stay until a rewrite has written a base file.
    """
    if server.aof.state == OFF:
        return
    _finish_work(server)
    _carry_out(server, server.aof.replace_data(snapshot))
    if server.aof.state == WAITS_FOR_BASE and not must_postpone_rewrite(server):
        start_rewrite(server)


def reload(server: Server) -> bool:
    """DEBUG LOADAOF: load the files into the running node. Return False if that fails: then the data is unchanged."""
    _finish_work(server)
    write_now(server)
    if server.aof.buffer or server.aof.state == WAITS_FOR_BASE:
        server.log.warning("The append-only file lacks some of the data, and is not loaded.")
        return False
    libraries = server.scripts.libraries
    server.scripts.libraries = LibrarySet()
    entries = server.search.catalog.entries()
    server.search.catalog.replace([])
    keyspace = server.keyspace
    dirty = keyspace.dirty
    previous = new_staging_keyspace(keyspace)
    replace_databases(previous, keyspace)
    # A script in the file can run for so long that other clients are served.
    set_check(server, CHECK_LOADING, True)
    succeeded = server.drivers.aof.reload()
    set_check(server, CHECK_LOADING, False)
    if not succeeded:
        replace_databases(keyspace, previous)
        server.scripts.libraries = libraries
        server.search.catalog.replace(entries)
        # They lack the records after the error.
        server.sessions.clear()
    keyspace.dirty = dirty
    if succeeded:
        # As in Redis, the data now counts as saved.
        server.snapshots.loaded(int(dirty))
    server.snapshots.load_ended()
    return succeeded


def write_durably(server: Server) -> str:
    """Write and sync everything now, because another node is about to delete the same data.

    Return why the files may lack data; empty if they do not. `appendfsync no` leaves the sync to the system, also here.
    """
    if server.config.appendfsync == NEVER:
        write_now(server)
    else:
        flush_and_sync(server)
    return "its first rewrite is not complete" if server.aof.state == WAITS_FOR_BASE else server.aof.data_at_risk()


def finish(server: Server, is_forced: bool) -> bool:
    """Write and sync everything before the node ends. Return False if the node must not end."""
    aof = server.aof
    _finish_work(server)
    if aof.state == WAITS_FOR_BASE and not is_forced:
        server.log.warning("Writing initial AOF, can't exit.")
        return False
    if aof.state == ON:
        server.log.notice("Calling fsync() on the AOF file.")
        aof_history.end(server, aof_marks.SHUTDOWN)
        record_point(server, is_final=True)
        flush_and_sync(server)
        if aof.data_at_risk() and not is_forced:
            server.log.warning(f"The AOF may lack writes, can't exit without SHUTDOWN FORCE: {aof.data_at_risk()}")
            record_point(server)
            return False
    _carry_out(server, aof.stop_rewrite())
    return True


def continue_after_finish(server: Server) -> None:
    """Call this if the node does not end after finish()."""
    if not server.aof.is_timed:
        aof_history.begin(server, aof_marks.START, int(server.keyspace.now_ms))


def _start_sync(server: Server) -> None:
    if server.aof.begin_sync(server.monotonic_ms):
        server.drivers.aof.start_sync()


def _write(server: Server) -> None:
    aof = server.aof
    if server.debug.aof_flush_sleep_us:
        server.drivers.process.sleep(server.debug.aof_flush_sleep_us / US_PER_S)
    if aof.is_timed:
        aof_history.stamp(server)
    if aof.has_point() and server.role.is_replica and server.replication.can_resume:
        # The file has the effects of the primary's stream, not its bytes. So their end must be recorded.
        aof.append(offset_annotation(server.replication))
    stopwatch = server.stopwatch
    started_us = stopwatch.clock.now_us()
    server.drivers.aof.write(aof.buffer.chunks())
    release_stream(server)
    stopwatch.record_event_since(latency.AOF_WRITE, started_us)
    if aof.is_syncing:
        stopwatch.record_event_since(latency.AOF_WRITE_DURING_SYNC, started_us)
    elif server.snapshots.in_progress or aof.is_rewriting:
        stopwatch.record_event_since(latency.AOF_WRITE_WITH_CHILD, started_us)
    else:
        stopwatch.record_event_since(latency.AOF_WRITE_ALONE, started_us)
