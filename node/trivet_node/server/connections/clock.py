"""A test moves or stops the time of day: the data follow, the connections do not.

That is a change of `test-clock-offset-ms`, or, for a node inside the test's process, the work of a library.
Failure detection uses the monotonic clock. Replication and idle clients use the time of day, so their times move too.
"""

from trivet_node.server.state import Server
from trivet_wire.units import US_PER_MS


def follow_jump(server: Server, jump_ms: int) -> None:
    """Continue at a time that is `jump_ms` later, or earlier if it is negative, without a timeout of any link."""
    if jump_ms < 0:
        _move_deadlines(server, jump_ms)
    server.set_time(server.keyspace.now_ms + jump_ms)
    server.snapshots.last_save_ms = min(server.snapshots.last_save_ms, int(server.keyspace.now_ms))
    if server.stopwatch.is_enabled:
        server.stopwatch.started_us += jump_ms * US_PER_MS
    if server.cluster is not None:
        server.cluster.state.unix_offset_ms += jump_ms
    for client in server.clients.values():
        client.created_ms += jump_ms
        client.last_active_ms += jump_ms
        if client.over_soft_limit_since_ms != 0:
            client.over_soft_limit_since_ms += jump_ms
    for export in server.slot_exports:
        export.migration.acknowledged_ms += jump_ms
    for importing in server.slot_imports:
        importing.migration.acknowledged_ms += jump_ms
    replication = server.replication
    replication.no_replicas_since_ms += jump_ms
    server.bookmarks.lost_at_ms += jump_ms
    for replica in replication.replicas.connected:
        replica.acknowledged_ms += jump_ms
    link = replication.primary_link
    if link is not None:
        link.last_io_ms += jump_ms
        if link.down_since_ms != 0:
            link.down_since_ms += jump_ms
        if link.earlier_contact_ms != 0:
            link.earlier_contact_ms += jump_ms


def follow_standstill(server: Server, passed_ms: int) -> None:
    """Let time pass for links, timeouts and periodic work, although the time of day has stood still."""
    server.pauses.updated_ms = max(server.pauses.updated_ms, int(server.keyspace.now_ms)) + passed_ms
    server.set_time(server.keyspace.now_ms + passed_ms)
    follow_jump(server, -passed_ms)


def _move_deadlines(server: Server, jump_ms: int) -> None:
    """Let no wait become longer because the time goes back."""
    server.blocking.move_timeouts(jump_ms)
    server.aof.follow_clock_step(jump_ms)
    replication = server.replication
    replication.last_cron_ms += jump_ms
    replication.last_ping_ms += jump_ms
    replication.recovery.counted_at_ms += jump_ms
    for replica in replication.replicas.connected:
        replica.asked_ms += jump_ms
    for export in server.slot_exports:
        export.granted_ms += jump_ms
