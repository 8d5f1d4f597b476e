"""The primary's side of PSYNC: synchronize a replica.

A replica that lacks only bytes of the backlog is sent those: a partial synchronization. Any other replica is sent a
snapshot and then the stream: a full synchronization. Its steps, with the replica's state after each:

    synchronize_replica()   the replica asks                            WAITS_FOR_SNAPSHOT
    snapshot_started()      the shell has taken the snapshot            SNAPSHOT_UNDER_WAY
    snapshot_ready()        its bytes can be sent                       RECEIVES_SNAPSHOT
    snapshot_sent()         the replica has the snapshot                ONLINE

The stream from snapshot_started() on is held back for the replica, and sent after the snapshot. A replica that asks
while a snapshot is under way shares that snapshot. (Redis: syncCommand, masterTryPartialResync.)
"""

from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW, REPLICA, Client
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.aux_fields import snapshot_aux_fields
from trivet_node.persistence.back_lengths import is_short_by_version
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.replication.member_messages import Acknowledgement
from trivet_node.replication.replicas import (
    ONLINE,
    RECEIVES_SNAPSHOT,
    SNAPSHOT_UNDER_WAY,
    WAITS_FOR_SNAPSHOT,
    Replica,
)
from trivet_node.server.failover import recovery
from trivet_node.server.persistence.snapshots import must_save_history, save_if_due
from trivet_node.server.propagation import release_stream
from trivet_node.server.replication.offsets import count_offsets
from trivet_node.server.replication.sentinels import report_change
from trivet_node.server.replication.wait import unblock_satisfied_waits
from trivet_node.server.state import CHECK_GOOD_REPLICAS, Server
from trivet_node.server.synchronous import questions
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_wire.host.steps import declare_step
from trivet_wire.units import MS_PER_S

_SNAPSHOT_TAKEN: Final = declare_step("full synchronization: the primary has taken the snapshot")
_SNAPSHOT_SENT: Final = declare_step("full synchronization: the primary has sent the snapshot, but not the stream")
_CONTINUED: Final = declare_step("partial synchronization: the primary has accepted it")


def synchronize_replica(server: Server, client: Client, replication_id: bytes, next_offset: int) -> None:
    """Synchronize `client`, which has sent PSYNC with these arguments.

    `replication_id` names the history of the replica's data, `?` if it has none; `next_offset` is the first byte of
    the stream that it lacks.
    """
    replica = server.replication.replicas.get_or_create(client)
    server.log.notice(f"Replica {replica.name()} asks for synchronization")
    if is_short_by_version(replica.valkey_version):
        replica.short_back_lengths = True
    if replica.short_back_lengths is not False:
        server.replication.replicas.may_need_short_back_lengths = True
    if server.replication.empty_start is not None and replica.listening_port != 0:
        server.replication.empty_start.served.add(f"{replica.host()}:{replica.listening_port}")
    if server.config.repl_disable_tcp_nodelay:
        server.drivers.sockets.enable_nagle(client)
    if _can_resync_partially(server, replica, replication_id, next_offset):
        _send_backlog(server, replica, next_offset)
    else:
        if replication_id != b"?":
            server.stats.partial_syncs_refused += 1
        _start_full_sync(server, replica)
    report_change(server)


def waits_to_lead(server: Server) -> bool:
    """Return whether this is a synchronous primary that the voters have not confirmed. No replica may copy it."""
    in_sync = server.synchronous.in_sync
    return server.role.is_primary and len(in_sync.members()) != 0 and in_sync.state is not State.LEADS


def is_backup(server: Server, replica: Replica) -> bool:
    """Return whether a client wants only a snapshot, which changes nothing here. A new backlog would change the ID."""
    return not replica.wants_stream and server.replication.backlog is not None


def next_receivers(server: Server) -> list[Replica]:
    """Return the replica that has waited longest for a snapshot, and the others that read the same form of it."""
    waiting = server.replication.replicas.in_state(WAITS_FOR_SNAPSHOT)
    return [replica for replica in waiting if replica.short_back_lengths == waiting[0].short_back_lengths]


def snapshot_started(server: Server) -> None:
    """Tell next_receivers() the offset of their snapshot: the present one. Call this when it is taken."""
    # The stream after the snapshot must begin with SELECT: the replicas have no database selected.
    server.propagation.selected = -1
    for replica in next_receivers(server):
        replica.held = []
        replica.held_bytes = 0
        _send_full_resync(server, replica, server.replication.history.offset)
    server.reach(_SNAPSHOT_TAKEN)


def snapshot_ready(server: Server) -> list[Replica]:
    """Return the replicas that the snapshot must be sent to. Replicas that ask later wait for the next one."""
    replicas = server.replication.replicas.in_state(SNAPSHOT_UNDER_WAY)
    for replica in replicas:
        replica.state = RECEIVES_SNAPSHOT
    return replicas


def snapshot_failed(server: Server, replicas: list[Replica]) -> None:
    """Close the connections of these replicas. They reconnect and ask again."""
    for replica in replicas:
        server.log.warning(f"SYNC failed. BGSAVE child returned an error, closing {replica.name()}")
        server.close_client(replica.client, CLOSE_NOW)


def snapshot_sent(server: Server, replica: Replica) -> None:
    """Send the stream that was held back for the replica; from now on it receives the stream directly.

    If it wants only the snapshot, close its connection instead.
    """
    if not replica.wants_stream:
        server.log.notice(f"Replica {replica.name()} has the snapshot and wants no more: closing it")
        server.close_client(replica.client, CLOSE_AFTER_REPLY)
        return
    server.reach(_SNAPSHOT_SENT)
    server.replication.replicas.mark_online(replica, server.monotonic_ms)
    release_stream(server)
    server.log.notice(f"Synchronization with replica {replica.name()} succeeded")


def streamed_snapshot_sent(server: Server, replica: Replica) -> None:
    """Wait until the replica acknowledges the snapshot, and send the stream then.

    The replica looks for the mark at the end of what it has received, so nothing may follow the mark before.
    """
    if replica.wants_stream:
        replica.must_acknowledge_snapshot = True
        replica.acknowledged_ms = server.monotonic_ms
    else:
        snapshot_sent(server, replica)


def replica_acknowledged(server: Server, replica: Replica, message: Acknowledgement) -> None:
    """Note how far a replica has applied the stream. Unblock the clients whose WAIT that completes."""
    replica.acknowledge(message.offset, server.monotonic_ms)
    replica.synced = max(replica.synced, message.synced_offset)
    if replica.must_acknowledge_snapshot:
        replica.must_acknowledge_snapshot = False
        snapshot_sent(server, replica)
    if server.checks & CHECK_GOOD_REPLICAS != 0:
        server.changes.report()
    unblock_satisfied_waits(server)
    if message.readiness and message.readiness != replica.readiness:
        replica.readiness = message.readiness
        server.tick_soon()
    if message.member:
        questions.receive_acknowledgement(server, replica, message)


def start_snapshot_if_needed(server: Server) -> None:
    """Start a snapshot if replicas wait for one. The shell does nothing while another child runs.

    While slots are imported, the replicas wait: a snapshot has no staged keys. They also keep their data until it is
    certain that this node remains their primary. The first ones wait until a snapshot on disk names their history: else
    a crash of this node could cost them newer data. If that snapshot fails, they wait no longer.
    """
    if must_save_history(server) and server.snapshots.last_succeeded:
        return
    waiting = server.replication.replicas.in_state(WAITS_FOR_SNAPSHOT)
    if recovery.is_under_way(server) or (server.cluster is not None and server.cluster.state.must_keep_replicas()):
        # An operator may have to repair the voters before this ends, and first wants a backup.
        is_for_backups = waits_to_lead(server) and all(is_backup(server, replica) for replica in waiting)
        if not is_for_backups:
            return
    if waiting and not server.slot_imports and not _may_wait_for_more(server, waiting):
        server.drivers.snapshots.start_replica_snapshot()


def can_stream_snapshot(server: Server) -> bool:
    """Return whether the waiting replicas can receive a snapshot while it is written. (Redis: repl-diskless-sync.)"""
    waiting = server.replication.replicas.in_state(WAITS_FOR_SNAPSHOT)
    return server.config.repl_diskless_sync and all(replica.accepts_eof for replica in waiting)


def _may_wait_for_more(server: Server, waiting: list[Replica]) -> bool:
    """Return whether the snapshot should start later, so that further replicas share it."""
    config = server.config
    if not can_stream_snapshot(server) or 0 < config.repl_diskless_sync_max_replicas <= len(waiting):
        return False
    return server.monotonic_ms - waiting[0].asked_ms < config.repl_diskless_sync_delay * MS_PER_S


def _can_resync_partially(server: Server, replica: Replica, replication_id: bytes, next_offset: int) -> bool:
    replication = server.replication
    history = replication.history
    if replication_id == b"?" or next_offset < 0:
        return False
    if not history.can_continue(replication_id, next_offset):
        server.log.notice(
            f"A replica needs a full copy, because its history '{replication_id.decode(errors='replace')}' at "
            f"{next_offset} is not part of this node's: '{history.id.decode()}', and before it "
            f"'{history.previous_id.decode()}' up to {history.previous_end}.",
        )
        return False
    if replication.backlog is None or not replication.backlog.has(next_offset):
        server.log.notice(
            f"Unable to partial resync with replica {replica.name()} for lack of backlog "
            f"(Replica request was: {next_offset}).",
        )
        return False
    return True


def _send_backlog(server: Server, replica: Replica, next_offset: int) -> None:
    replication = server.replication
    assert replication.backlog is not None, "_can_resync_partially() has checked"
    missing = replication.backlog.since(next_offset)
    client = replica.client
    client.flags |= REPLICA
    replication.history.is_shared = True
    replica.acknowledged_ms = server.monotonic_ms
    replication.replicas.add(replica, ONLINE)
    client.reply.raw(b"+CONTINUE %s\r\n" % replication.history.id if replica.supports_psync2 else b"+CONTINUE\r\n")
    client.reply.raw(missing)
    # The backlog can have writes of this burst. Like the stream, it must leave before their replies.
    server.mark_pending(client)
    server.stats.partial_syncs_accepted += 1
    server.search.must_repeat = server.search.catalog.size_bytes != 0
    server.log.notice(
        f"Replica {replica.name()} continues at offset {next_offset}, and gets the {len(missing)} bytes that it lacks."
    )
    server.reach(_CONTINUED)


def _start_full_sync(server: Server, replica: Replica) -> None:
    replication = server.replication
    server.stats.full_syncs += 1
    server.log.notice(f"Full resync requested by replica {replica.name()}")
    replica.client.flags |= REPLICA
    replica.asked_ms = server.monotonic_ms
    # A snapshot that has begun earlier may lack writes that this replica has acknowledged as a member.
    others = [] if server.held_replies.is_on else replication.replicas.in_state(SNAPSHOT_UNDER_WAY)
    # Only a replica that wants the stream has the writes since the snapshot began.
    others = [other for other in others if other.wants_stream or not replica.wants_stream]
    others = [other for other in others if other.short_back_lengths == replica.short_back_lengths]
    replication.replicas.add(replica, WAITS_FOR_SNAPSHOT)
    if count_offsets(server) or replication.has_backlog_without_replica:
        replication.has_backlog_without_replica = False
        server.log.notice(
            f"This node now keeps a backlog for replicas. Its history is '{replication.history.id.decode()}', "
            f"and the one before was '{replication.history.previous_id.decode()}'.",
        )
        server.snapshots.history_started()
        save_if_due(server)
    if not replica.wants_keys:
        _send_functions(server, replica)
    elif others and (replica.accepts_eof or not replication.replicas.are_streamed_to):
        if replica.wants_stream:
            replica.held = list(others[0].held)
            replica.held_bytes = others[0].held_bytes
        _send_full_resync(server, replica, others[0].snapshot_offset)
    else:
        start_snapshot_if_needed(server)


def _send_functions(server: Server, replica: Replica) -> None:
    """Send a snapshot without keys. It is small, so that no child needs to write it."""
    # The stream after the snapshot must begin with SELECT.
    server.propagation.selected = -1
    memory_bytes = server.drivers.process.memory_info()["used_memory"]
    aux_fields = snapshot_aux_fields(server.replication, -1, int(server.keyspace.now_ms), memory_bytes)
    config = server.config
    options = WriterOptions(config.rdbchecksum, config.rdbcompression)
    libraries = server.scripts.libraries.codes() if replica.wants_functions else []
    snapshot = b"".join(RdbWriter(Keyspace(1), aux_fields, server.encoding_limits, options, libraries).chunks())
    _send_full_resync(server, replica, server.replication.history.offset)
    replica.client.reply.raw(b"$%d\r\n" % len(snapshot))
    replica.client.reply.raw(snapshot)
    snapshot_sent(server, replica)


def _send_full_resync(server: Server, replica: Replica, offset: int) -> None:
    replica.state = SNAPSHOT_UNDER_WAY
    replica.snapshot_offset = offset
    if not waits_to_lead(server):
        # After a mere backup, a primary that turns out to be replaced can still continue its successor's stream.
        server.replication.history.is_shared = True
    if not replica.uses_sync:
        replica.client.reply.raw(b"+FULLRESYNC %s %d\r\n" % (server.replication.history.id, offset))
        server.mark_pending(replica.client)
