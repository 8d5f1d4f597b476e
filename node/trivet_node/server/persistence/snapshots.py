"""Start snapshots, and refuse writes after a failed one.

The shell writes the file in the background, and calls background_save_ended(). If a snapshot has failed, and
stop-writes-on-bgsave-error is on, writes are refused until one succeeds. (Redis: rdb.c, serverCron.)
"""

from trivet_node.persistence.aof import ON
from trivet_node.server.state import CHECK_LOADING, Server


def save(server: Server) -> bool:
    """SAVE: write a snapshot while the whole node waits. Return whether it succeeded."""
    # INFO counts attempts.
    server.snapshots.count += 1
    return _save(server)


def schedule_replacement(server: Server) -> None:
    """Replace the snapshot on disk after FLUSHALL, so that a restart does not restore the deleted keys.

    The new one is written after the present command is propagated, so that it matches the replication offset.
    (Redis: flushAllDataAndResetRDB.)
    """
    stop_background_save(server)
    # A FLUSHALL from the append-only file has had its snapshot. The one on disk may be a backup by now.
    if server.config.save and server.checks & CHECK_LOADING == 0:
        server.snapshots.must_be_replaced = True


def replace_snapshot(server: Server) -> None:
    """Write the snapshot that schedule_replacement() has scheduled. Do nothing while a command runs."""
    snapshots = server.snapshots
    if server.call_depth == 0:
        snapshots.must_be_replaced = False
        # As in Redis, INFO does not count it.
        _save(server)


def stop_background_save(server: Server) -> None:
    """End the background save, if there is one. It could overwrite a later snapshot."""
    if server.snapshots.in_progress:
        server.snapshots.stopped()
        server.drivers.snapshots.stop_background_save()


def start_background_save(server: Server) -> bool:
    """BGSAVE: start a snapshot in the background. Return whether it started."""
    now_ms = server.monotonic_ms
    # Record the start first: the shell may report the end before its start_background_save() returns.
    server.snapshots.started(now_ms, int(server.keyspace.dirty))
    started = server.drivers.snapshots.start_background_save()
    if not started:
        server.snapshots.failed_to_start(now_ms)
    return started


def background_save_ended(server: Server, succeeded: bool) -> None:
    """Record the result of a snapshot in the background."""
    server.snapshots.ended(server.monotonic_ms, int(server.keyspace.now_ms), succeeded)


def must_save_history(server: Server) -> bool:
    """Return whether the snapshot on disk must be replaced by one that names the replication history.

    Without that, a primary cannot tell after a crash that its replicas have newer data of its own. An append-only file
    names the history, too.
    """
    config = server.config
    uses_snapshots = bool(config.save) and server.aof.state != ON
    return server.snapshots.lacks_history and uses_snapshots and config.replica_recovery_wait != 0


def save_if_due(server: Server) -> None:
    """Start a snapshot in the background if one is scheduled, is due, has failed, or none names the history."""
    snapshots = server.snapshots
    if snapshots.in_progress or server.aof.is_rewriting:
        return
    now_ms = server.monotonic_ms
    if snapshots.scheduled or (must_save_history(server) and not snapshots.waits_after_failure(now_ms)):
        is_for_history = not snapshots.scheduled
        start_background_save(server)
        snapshots.is_for_history = is_for_history
        return
    point = snapshots.due(now_ms, int(server.keyspace.dirty))
    if point is not None:
        if snapshots.last_succeeded:
            server.log.notice(f"{point[1]} changes in {point[0]} seconds. Saving...")
        else:
            server.log.notice("The last snapshot has failed. Saving again...")
        start_background_save(server)


def _save(server: Server) -> bool:
    succeeded = server.drivers.snapshots.save()
    if succeeded:
        server.snapshots.saved(server.monotonic_ms, int(server.keyspace.now_ms), int(server.keyspace.dirty))
    return succeeded
