"""Passes the effects of commands on to the append-only file and the replicas.

Commands collect their effects in `Server.propagation`. The file and the replication stream get the same bytes, so that
a restart can find the replication offset by counting them.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW, PRIMARY, Client
from trivet_node.clients.limits import replica_limit
from trivet_node.persistence.aof import OFF
from trivet_node.persistence.aof_reader import OMISSION_MARK, RECEIPTS_MARK
from trivet_node.persistence.aux_fields import NO_POINT, history_annotation
from trivet_node.replication.replicas import ONLINE, RECEIVES_SNAPSHOT, SNAPSHOT_UNDER_WAY, Replica
from trivet_node.server.state import Server

# A ReplyBuffer takes a chunk of this size without copying it.
_CHUNK_BYTES: Final = 64 * 1024


def collect_expired(server: Server) -> None:
    """Add the deletions of expired keys and fields to the effects that will be propagated."""
    keyspace = server.keyspace
    if keyspace.expired:
        for index, key, fields in keyspace.expired:
            server.propagation.add_deletion(index, key, fields)
        keyspace.expired.clear()


def propagate(server: Server, writer: Client | None = None) -> None:
    """Append the collected effects to the append-only file and the replication stream.

    If there are any, WAIT and WAITAOF of the client `writer` wait for them.
    """
    if server.propagation.is_split:
        if not _propagate_split(server):
            return
    else:
        data = server.propagation.take()
        if len(data) == 0:
            return
        if server.aof.state != OFF:
            _append_to_aof(server, data)
        # A replica relays the stream of its primary instead.
        if server.role.is_primary:
            feed_stream(server, data, server.propagation.has_write)
    # Not for the hello messages that sentinels publish on a replica.
    if server.propagation.has_write or writer is None or writer.flags & PRIMARY != 0:
        server.aof.await_buffer()
    server.propagation.has_write = False
    if writer is not None:
        writer.write_offset = server.replication.history.offset
        if writer.aof_write != server.aof.next_write:
            if writer.flags & PRIMARY == 0:
                server.aof.sharing.add_writer(writer.aof_write, server.monotonic_ms)
            writer.aof_write = server.aof.next_write


def _propagate_split(server: Server) -> bool:
    """Propagate a script that has kept effects from the file or the stream. Return whether either gets any."""
    for_file, for_stream, file_lacks_effects = server.propagation.take_split()
    is_primary = server.role.is_primary
    if is_primary:
        # A restart finds the replication offset by counting the bytes in the file, and these must not count.
        server.aof.record_point(b"")
    if file_lacks_effects:
        server.aof.append(OMISSION_MARK + b"\r\n")
    if for_file:
        _append_to_aof(server, for_file)
    if is_primary:
        server.bookmarks.incomplete_until = server.replication.history.offset
        if for_stream:
            feed_stream(server, for_stream)
        server.aof.record_point(aof_point(server, False))
    return len(for_file) != 0 or len(for_stream) != 0


def aof_point(server: Server, is_final: bool) -> bytes:
    """Return the annotations for AofMachine.record_point(). `is_final`: the node ends."""
    point = history_annotation(server.replication, server.propagation.selected, is_final)
    return point if len(server.sessions) == 0 else (point or NO_POINT) + RECEIPTS_MARK + b"\r\n"


def _append_to_aof(server: Server, data: bytes) -> None:
    if server.config.aof_timestamp_enabled:
        server.aof.annotate(int(server.keyspace.now_ms))
    server.aof.append(data)


def feed_stream(server: Server, data: bytes, has_write: bool = True) -> None:
    """Append encoded commands to the backlog and to the output of every replica.

    Replicas get a write when it enters the append-only file. After a kill, a replica with more than that file would
    take the difference for lost writes, and set its data aside.
    """
    server.replication.append(data, has_write)
    for replica in server.replication.replicas.connected:
        if replica.state == ONLINE and replica.held_bytes == 0 and not server.aof.is_collecting(server.monotonic_ms):
            replica.client.reply.raw(data)
            server.mark_pending(replica.client)
        elif replica.state in (ONLINE, SNAPSHOT_UNDER_WAY, RECEIVES_SNAPSHOT):
            _hold(server, replica, data)
    for export in server.slot_exports:
        if export.records_writes():
            export.stream.feed(data)


def release_stream(server: Server) -> None:
    """Give the replicas that have their snapshot the part of the stream that was held for them."""
    for replica in server.replication.replicas.connected:
        if replica.held_bytes != 0 and replica.state == ONLINE:
            for part in replica.held:
                replica.client.reply.raw(part)
            replica.held, replica.held_bytes = [], 0
            server.mark_pending(replica.client)


def _hold(server: Server, replica: Replica, data: bytes) -> None:
    """Keep a part of the stream until release_stream(), or close the replica at its limit."""
    held, config = replica.held, server.config
    if (replica.held_bytes + len(data)) % (2 * _CHUNK_BYTES) < len(data):
        # Single short writes would need twice their size now, and two more copies when all are sent at once.
        first = len(held)
        while first > 0 and len(held[first - 1]) < _CHUNK_BYTES:
            first -= 1
        if first < len(held):
            held[first:] = [b"".join(held[first:])]
    replica.hold(data)
    limit = replica_limit(config.client_output_buffer_limit.replica, config.repl_backlog_size).hard_bytes
    if 0 < limit < replica.held_bytes and replica.client.flags & CLOSE_NOW == 0:
        server.log.warning(f"Replica {replica.name()} closed for overcoming of output buffer limits.")
        server.stats.output_buffer_limit_disconnections += 1
        server.close_client(replica.client, CLOSE_NOW)
