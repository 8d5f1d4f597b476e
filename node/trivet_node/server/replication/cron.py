"""The periodic work of replication: pings, acknowledgements, timeouts. (Redis: replicationCron.)"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW
from trivet_node.replication.history import new_replication_id
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.replicas import ONLINE, SNAPSHOT_UNDER_WAY, WAITS_FOR_SNAPSHOT, Replica
from trivet_node.server.failover import failover, recovery
from trivet_node.server.persistence import aof
from trivet_node.server.propagation import feed_stream
from trivet_node.server.replication import bookmarks, witnesses
from trivet_node.server.replication.replica import send_acknowledgement
from trivet_node.server.replication.sync import start_snapshot_if_needed
from trivet_node.server.replication.wait import unblock_satisfied_waits
from trivet_node.server.state import Server
from trivet_wire.replies import encode_command
from trivet_wire.units import MS_PER_S

_PERIOD_MS: Final = 1000
# If the periodic work has not run for this long, the process was stopped.
_STOPPED_MS: Final = 3000


def tick(server: Server) -> None:
    """Do the work that is due. It is called about ten times a second; most of the work is due once a second."""
    replication = server.replication
    now_ms = server.monotonic_ms
    start_snapshot_if_needed(server)
    failover.check_progress(server)
    recovery.tick(server)
    unblock_satisfied_waits(server)
    bookmarks.tick(server)
    witnesses.tick(server)
    link = replication.primary_link
    if link is not None and server.aof.synced_offset(replication.history.offset) > link.synced_offset:
        send_acknowledgement(server, link)
    if now_ms - replication.last_cron_ms < _PERIOD_MS:
        return
    if now_ms - replication.last_cron_ms > _STOPPED_MS:
        _excuse_member_links(server, now_ms)
    replication.last_cron_ms = now_ms
    if link is not None:
        _check_primary(server, link, now_ms)
        # Its file has the effects of the stream, not its bytes. So each point must be recorded.
        _record_point(server)
    elif replication.replicas.connected:
        _ping_replicas(server, now_ms)
    else:
        # A new replica gets its first PING after a whole period, as in Redis.
        replication.last_ping_ms = now_ms
    _check_replicas(server, now_ms)
    _free_unused_backlog(server, now_ms)
    # A replica that is silent for too long no longer counts as a good one.
    server.changes.report()


def _excuse_member_links(server: Server, now_ms: int) -> None:
    """This node has not run, and the other end may have slept too. A timeout would cost the shard a member."""
    link = server.replication.primary_link
    if link is not None and link.client is not None and server.local_member.name:
        link.client.last_active_ms = now_ms
    for replica in server.replication.replicas.connected:
        if replica.member:
            replica.client.last_active_ms = now_ms


def _check_primary(server: Server, primary_link: PrimaryLinkState, now_ms: int) -> None:
    client = primary_link.client
    if client is None:
        return
    if now_ms - int(client.last_active_ms) > server.config.repl_timeout * MS_PER_S:
        server.log.warning("MASTER timeout: no data nor PING received...")
        server.close_client(client, CLOSE_NOW)
    else:
        send_acknowledgement(server, primary_link)


def _ping_replicas(server: Server, now_ms: int) -> None:
    replication = server.replication
    # CONFIG SET can change the period at any time.
    period_ms = server.config.repl_ping_replica_period * MS_PER_S
    if now_ms - replication.last_ping_ms >= period_ms and not _waits_for_replica(server):
        replication.last_ping_ms = now_ms
        feed_stream(server, encode_command([b"PING"]), has_write=False)
        _record_point(server)


def _record_point(server: Server) -> None:
    """Record the point of the history in the append-only file, although no write follows."""
    aof.record_point(server, is_awaited=False)
    aof.flush(server)


def _waits_for_replica(server: Server) -> bool:
    """Return whether a replica takes over, or this node takes its data. Then the stream must not grow."""
    return server.must_keep_offset() or failover.is_under_way(server) or recovery.is_under_way(server)


def _check_replicas(server: Server, now_ms: int) -> None:
    for replica in list(server.replication.replicas.connected):
        if replica.state in (WAITS_FOR_SNAPSHOT, SNAPSHOT_UNDER_WAY):
            # Empty lines before the snapshot keep the replica from timing out.
            replica.client.reply.raw(b"\n")
            server.mark_pending(replica.client)
        elif _has_timed_out(server, replica, now_ms):
            server.log.warning(f"Disconnecting timedout replica (streaming sync): {replica.name()}")
            server.close_client(replica.client, CLOSE_NOW)


def _has_timed_out(server: Server, replica: Replica, now_ms: int) -> bool:
    """Return whether a replica has sent nothing for repl-timeout. While it loads a snapshot, it sends empty lines."""
    silent_ms = now_ms - max(replica.acknowledged_ms, int(replica.client.last_active_ms))
    is_sending = replica.state == ONLINE or replica.must_acknowledge_snapshot
    return is_sending and not replica.uses_sync and silent_ms > server.config.repl_timeout * MS_PER_S


def _free_unused_backlog(server: Server, now_ms: int) -> None:
    """Free the backlog of a primary that has had no replica for repl-backlog-ttl seconds."""
    replication = server.replication
    ttl_s = server.config.repl_backlog_ttl
    if server.role.is_replica or replication.replicas.connected or server.held_replies.is_on:
        return
    if replication.backlog is None or ttl_s == 0 or now_ms - replication.no_replicas_since_ms <= ttl_s * MS_PER_S:
        return
    if server.bookmarks.clients or now_ms - server.bookmarks.lost_at_ms <= ttl_s * MS_PER_S:
        return
    # Writes are no longer counted, so no replica may continue this history.
    replication.history.start_new(new_replication_id(server.random))
    replication.drop_backlog()
    replication.empty_start = None
    aof.record_point(server)
    server.log.notice(
        f"Dropped the backlog: no replica for {ttl_s} seconds (repl-backlog-ttl). The next one copies all data."
    )
