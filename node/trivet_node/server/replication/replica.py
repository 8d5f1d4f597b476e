"""The replica's side of replication: load the primary's data, follow its stream, acknowledge.

    continue_stream()          the primary accepted a partial synchronization
    replace_dataset()          the snapshot of a full synchronization is loaded
    require_loaded()           refuse a promotion while a whole snapshot waits to be loaded
    link_connected()           the primary's stream arrives from now on
    link_lost()                the connection to the primary is gone
    send_acknowledgement()     tell the primary which offset this node has applied

(Redis: slaveTryPartialResynchronization, readSyncBulkPayload, replicationSendAck.)
"""

from typing import Final

from trivet_node.clients.client import IN_TRANSACTION, PRIMARY, UNAUTHENTICATED, Client
from trivet_node.command import CommandError
from trivet_node.config.in_sync import sync_conflict
from trivet_node.keyspace.databases import replace_databases
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.aux_fields import earlier_ids, last_write, stream_database
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.replication.member_messages import ASYNC, CONFLICT, READY
from trivet_node.replication.primary_link import CONNECTED, PrimaryLinkState
from trivet_node.server import cluster
from trivet_node.server.execution import receipts
from trivet_node.server.failover.roles import disconnect_replicas
from trivet_node.server.persistence import aof
from trivet_node.server.replication import divergence
from trivet_node.server.scripting import sharing
from trivet_node.server.scripting.libraries import load_libraries
from trivet_node.server.state import Server
from trivet_wire import errors
from trivet_wire.host.steps import declare_step
from trivet_wire.replies import encode_command
from trivet_wire.requests import ANY_BULK_LEN

_CONTINUES: Final = declare_step("partial synchronization: the replica continues")
_DATA_REPLACED: Final = declare_step("full synchronization: the replica has new data in memory, and old data on disk")
_FILES_REPLACED: Final = declare_step("full synchronization: the replica has replaced its data")


def continue_stream(server: Server, replication_id: bytes) -> None:
    """Continue at the present offset. `replication_id` is the ID that the primary's history has now."""
    history = server.replication.history
    # Redis' test suite waits for this line (integration/replication).
    server.log.notice("Successful partial resynchronization with master.")
    if replication_id != history.id:
        server.log.notice(f"Master replication ID changed to {replication_id.decode()}")
        history.adopt_id(replication_id)
        # This node's own replicas reconnect at once and learn the new ID.
        disconnect_replicas(server)
    server.reach(_CONTINUES)


def replace_dataset(
    server: Server, keyspace: Keyspace, reader: RdbReader, replication_id: bytes, offset: int, *, snapshot: str = ""
) -> None:
    """Replace all data with the primary's snapshot, which `reader` has read into `keyspace`.

    `replication_id` and `offset` are its point in the primary's history. `snapshot` is its file on disk, which can
    become a part of the append-only file. Raises RdbError if a library of the snapshot does not compile; the old data
    then stays.
    """
    libraries = load_libraries(server, reader)
    server.log.notice("MASTER <-> REPLICA sync: Flushing old data")
    aof.prepare_restart(server)
    replace_databases(server.keyspace, keyspace)
    server.scripts.libraries = libraries
    receipts.load(server, reader.aux_fields)
    sharing.load(server, reader.aux_fields)
    server.search.load(reader.aux_fields, server.log)
    server.replication.history.reset(replication_id, offset, earlier_ids(reader.aux_fields))
    server.replication.history.last_write = last_write(reader.aux_fields, offset)
    # This node's own replicas need a full synchronization, too: the backlog does not lead to the new data.
    disconnect_replicas(server)
    server.replication.drop_backlog()
    server.replication.stream_database = min(stream_database(reader.aux_fields), server.config.database_count() - 1)
    server.reach(_DATA_REPLACED)
    aof.restart(server, snapshot)
    server.reach(_FILES_REPLACED)
    server.log.notice("MASTER <-> REPLICA sync: Finished with success")


def require_loaded(server: Server) -> None:
    """Raise CommandError if a promotion would discard a snapshot that has arrived. Its sender may be gone for good.

    A member of an in-sync set has all acknowledged writes without that snapshot.
    """
    if server.replication.has_arrived_snapshot() and not server.synchronous.in_sync.is_member():
        raise CommandError(errors.LOADING)


def link_connected(server: Server, client: Client) -> None:
    """Apply the stream that arrives through `client`, the connection to the primary, from now on."""
    replication = server.replication
    client.set_user(None)
    client.flags = (client.flags | PRIMARY) & ~UNAUTHENTICATED
    client.parser.authenticated = True
    client.parser.bulk_max = ANY_BULK_LEN
    client.database = server.keyspace.database(replication.stream_database)
    replication.can_resume = True
    replication.loaded_point, replication.has_newer_replica, replication.set_aside_error = None, False, ""
    replication.has_loaded_backup = False
    divergence.end(server)
    replication.create_backlog(server.config.repl_backlog_size)
    server.role.mark_connected(client)
    assert replication.primary_link is not None
    replication.source, replication.is_given_up = replication.primary_link.name(), False
    if replication.empty_start is not None:
        replication.empty_start.dirty_after_copy = int(server.keyspace.dirty)
    cluster.report_link(server)
    aof.record_point(server)


def link_lost(server: Server) -> None:
    """Note that the connection to the primary is gone. The shell connects again."""
    primary_link = server.replication.primary_link
    if primary_link is None or primary_link.state != CONNECTED:
        return
    client = primary_link.client
    server.replication.stream_database = server.replication.selected_database()
    server.role.mark_disconnected(server.monotonic_ms)
    if client is not None and client.flags & IN_TRANSACTION != 0:
        client.flags &= ~IN_TRANSACTION
        client.drop_queued()
    server.log.warning("Connection with master lost.")
    server.log.notice("Caching the disconnected master state.")


def send_acknowledgement(server: Server, primary_link: PrimaryLinkState) -> None:
    """Send `REPLCONF ACK <offset>` to the primary, and `FACK <offset>` for what is on disk.

    With `appendfsync always`, only what is on disk counts as applied, and complete_acknowledgement() sends the rest.
    """
    if primary_link.client is not None:
        aof.flush(server)
        offset = server.replication.history.offset
        primary_link.synced_offset = server.aof.synced_offset(offset)
        is_late = server.aof.must_sync and 0 <= primary_link.synced_offset < offset
        primary_link.owed_offset = offset if is_late else -1
        request = [b"REPLCONF", b"ACK", b"%d" % (primary_link.synced_offset if is_late else offset)]
        if primary_link.synced_offset >= 0:
            request += [b"FACK", b"%d" % primary_link.synced_offset]
        if primary_link.is_recent and not server.local_member.name:
            is_async = server.config.replication_mode == "async"
            request += [b"JOINS", ASYNC if is_async else CONFLICT if sync_conflict(server.config) else READY]
        primary_link.client.reply.raw(encode_command(request))
        server.mark_pending(primary_link.client)


def complete_acknowledgement(server: Server, primary_link: PrimaryLinkState) -> None:
    """Acknowledge again if the disk has reached the offset that the last acknowledgement had to leave out."""
    if 0 <= primary_link.owed_offset <= server.aof.synced_offset(server.replication.history.offset):
        send_acknowledgement(server, primary_link)
        primary_link.owed_offset = -1
