"""Carries out each change of the role. replication/role.py says which changes are valid.

    take_configured_role()   the node starts
    resume_history()         the node has loaded a snapshot with its point in the replication history
    become_replica()         a primary is demoted, or a replica gets another primary
    give_up_data()           an operator has named the primary
    become_primary()         a replica is promoted
    accept_divergence()      a replica whose data differs from its primary's has become a primary
    leave_history()          a primary's data no longer descend from those of its shard

(Redis: replicationSetMaster, replicationUnsetMaster.)
"""

from typing import Final

from trivet_node.clients.blocking import KeyWait
from trivet_node.clients.client import CLOSE_AFTER_REPLY, CLOSE_NOW
from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.replication.history import new_replication_id
from trivet_node.replication.primary_link import PrimaryLinkState
from trivet_node.replication.role import Cause
from trivet_node.server.connections import first_replicas
from trivet_node.server.execution import receipts
from trivet_node.server.execution.blocking import redirect_if_needed
from trivet_node.server.persistence import aof
from trivet_node.server.replication import bookmarks, divergence
from trivet_node.server.replication.sentinels import report_promotion
from trivet_node.server.state import Server
from trivet_node.server.synchronous import output_commit
from trivet_node.server.synchronous.machine.in_sync_set import State
from trivet_wire.host.steps import declare_step

_UNBLOCKED: Final = b"UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)"

_DEMOTED: Final = declare_step("role: a primary has become a replica")
_MOVED: Final = declare_step("role: a replica has another primary")
PROMOTED: Final = declare_step("role: a replica has become a primary")


def take_configured_role(server: Server) -> None:
    """Take the role of the configuration file or of nodes.conf. Call this before the data is loaded.

    Loading depends on the role: a replica keeps expired keys, and continues its primary's history.
    """
    address, shard_id = server.config.replicaof, ""
    if server.cluster is not None:
        state = server.cluster.state
        primary = state.primary_of(state.myself)
        address = (primary.host, primary.port) if primary is not None and primary.host else None
        shard_id = state.myself.shard_id
    if address is not None and server.role.is_primary:
        server.role.change(PrimaryLinkState(address[0], address[1]), Cause.START, shard_id)
    _apply_role(server)


def become_replica(server: Server, host: str, port: int, cause: Cause, shard_id: str = "") -> None:
    """Replicate the primary at `host`:`port`, in place of the current one if there is one."""
    replication = server.replication
    was_primary = server.role.is_primary
    output_commit.step_down(server)
    receipts.step_down(server)
    bookmarks.step_down(server)
    _disconnect_primary(server)
    _end_waits(server)
    server.role.change(PrimaryLinkState(host, port), cause, shard_id)
    if cause is not Cause.RECOVERY:
        replication.empty_start = None
    if was_primary:
        # The data may be an earlier point of the new primary's history: try a partial synchronization first.
        replication.create_backlog(server.config.repl_backlog_size)
        replication.can_resume = True
    _finish_change(server, _DEMOTED if was_primary else _MOVED)


def keep_primary(server: Server, cause: Cause) -> None:
    """Stay the replica of the current primary, from now on for `cause`. RECOVERY means: only until the copy ends."""
    server.role.keep_primary(cause)
    if cause is not Cause.RECOVERY:
        server.replication.empty_start = None
    _update_setting(server)


def give_up_data(server: Server) -> None:
    """Let the next synchronization replace this replica's data, whatever they are: an operator has asked for it."""
    link = server.role.link
    if link is not None and link.client is None:
        server.replication.source, server.replication.is_given_up = "", True
        link.keeps_only_copy = False
        aof.record_point(server)


def become_primary(server: Server, cause: Cause) -> None:
    """Make this replica a primary, and keep the data."""
    replication = server.replication
    _disconnect_primary(server)
    server.role.change(None, cause)
    replication.source, replication.is_given_up = "", False
    history = replication.history
    history.branch(new_replication_id(server.random))
    server.log.warning(
        f"Setting secondary replication ID to {history.previous_id.decode()}, valid up to offset: "
        f"{history.previous_end}. New replication ID is {history.id.decode()}",
    )
    accept_divergence(server)
    # The replicas reconnect at once, learn the new ID and continue at their offset.
    disconnect_replicas(server)
    replication.no_replicas_since_ms = server.monotonic_ms
    server.propagation.selected = -1
    if server.synchronous.in_sync.state is not State.OFF:
        # server/synchronous/driver.py decides when this node serves.
        output_commit.suspend(server, "")
        report_promotion(server)
    first_replicas.begin(server)
    _finish_change(server, PROMOTED)


def accept_divergence(server: Server) -> None:
    """Start a history that no other node can continue, if this primary has diverged as a replica."""
    replication = server.replication
    if replication.divergence and server.role.is_primary:
        server.log.warning(f"This primary lacks writes of its former primary: {replication.divergence}")
        leave_history(server)
        divergence.end(server)


def leave_history(server: Server) -> None:
    """Start a history that continues no other, so that this primary's data count as no later state of its shard."""
    server.replication.history.start_new(new_replication_id(server.random))
    aof.record_point(server)
    disconnect_replicas(server)


def resume_history(server: Server, point: HistoryPoint) -> None:
    """Continue the history at the point of the snapshot that was loaded. A primary gets a new replication ID."""
    replication = server.replication
    history = replication.history
    own_id = history.id
    history.reset(point.replication_id, point.offset, point.earlier_ids)
    history.last_write = point.last_write
    history.is_loaded = True
    if point.has_more:
        # No other node has exactly this data. The backlog begins after the gap, so no node continues across it.
        history.branch_after_torn_write(own_id)
    replication.stream_database = min(point.database, server.config.database_count() - 1)
    replication.create_backlog(server.config.repl_backlog_size)
    replication.no_replicas_since_ms = server.monotonic_ms
    if server.role.is_replica:
        replication.can_resume = True
        replication.source = point.source
        server.role.mark_loaded(point.shard_id)
    elif not point.has_more:
        history.branch(own_id)
    aof.record_point(server)


def disconnect_replicas(server: Server) -> None:
    for replica in server.replication.replicas.connected:
        server.close_client(replica.client, CLOSE_NOW)


def _finish_change(server: Server, step: str) -> None:
    _update_setting(server)
    _apply_role(server)
    # No client could resume here so far. The last tick can be long ago, because a promotion waits for the disk.
    server.sessions.serves_since_ms = server.stopwatch.clock.monotonic_ms()
    server.drivers.primary_link.primary_changed()
    server.reach(step)


def _update_setting(server: Server) -> None:
    """Let `replicaof` name the role that a restart must find. A cluster has nodes.conf for that."""
    link = server.role.reported_link()
    if server.role.cause is not Cause.CLUSTER:
        server.config.replicaof = None if link is None else (link.host, link.port)


def _apply_role(server: Server) -> None:
    aof.record_point(server)
    server.drivers.process.apply_role(server.role.is_replica)


def _disconnect_primary(server: Server) -> None:
    primary_link = server.replication.primary_link
    if primary_link is None or primary_link.client is None:
        return
    client = primary_link.client
    server.replication.stream_database = server.replication.selected_database()
    server.role.mark_disconnected(server.monotonic_ms)
    server.close_client(client, CLOSE_NOW)


def _end_waits(server: Server) -> None:
    """Unblock the clients that a replica must not serve: a pop would change only its own copy.

    A cluster redirects them, as Valkey does. All others get an error, and are closed.
    (Redis: disconnectAllBlockedClients.)
    """
    for wait in server.blocking.waits():
        if server.cluster is not None and isinstance(wait, KeyWait) and server.cluster.state.myself.is_replica():
            redirect_if_needed(server, server.cluster.state, wait)
        elif wait.can_be_unblocked:
            server.fail_wait(wait, _UNBLOCKED)
            wait.client.flags |= CLOSE_AFTER_REPLY
