"""A primary tells other servers where its writes end, so that they can vouch for a replica after its failure.

A replica that was cut off or down cannot know whether it has missed a write. Witnesses can:

    sentinels   read `last_write_offset` in INFO
    voters      read the position in the heartbeats of a primary that has been idle for a node timeout. They repeat it
                in their failure reports, which reach the replica

The next write withdraws both statements, before a client gets its reply. Otherwise a replica that has been away for
an hour would take over without the writes since the last INFO or heartbeat. A busy primary thus sends one message for
each INFO, and none on the cluster bus.

If the primary is cut off, the withdrawal does not arrive, and the promotion loses its writes. So witnesses count only
for a replica that Redis would promote too, without any witness.

With synchronous replication, the shard configuration names the nodes that have all writes, so no witness is needed.
"""

from trivet_node.cluster.election import has_recent_link
from trivet_node.cluster.failure import failure_report_count
from trivet_node.cluster.state import ClusterState
from trivet_node.replication.history import History
from trivet_node.server import cluster
from trivet_node.server.connections.pubsub import deliver
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.lineage import contains, format_lineage, parse_lineage
from trivet_wire.pushes import HELLO_CHANNEL, WRITE_PREFIX


def info_fields(server: Server) -> list[tuple[str, str]]:
    """Return the fields for INFO replication. A sentinel may read them, so the next write will be reported."""
    replication = server.replication
    if not _counts_writes(server):
        is_vouched_for = server.cluster is not None and server.cluster.state.standing.has_last_write
        return [("has_last_write", "1")] if is_vouched_for else []
    # Also without a subscriber, because a sentinel's SUBSCRIBE can arrive after its first INFO.
    _state_last_write(server)
    return [("last_write_offset", str(replication.history.last_write))]


def report_write(server: Server) -> None:
    """Tell the witnesses if what they know is no longer true. Call this before replies leave."""
    replication = server.replication
    stated = replication.stated_write
    if stated < 0 or (stated == replication.history.last_write and _counts_writes(server)):
        return
    replication.stated_write = -1
    if server.role.is_primary and HELLO_CHANNEL.encode() in server.pubsub.channels.subscribers:
        report = f"{server.run_id} {_last_write(replication.history)}"
        deliver(server, HELLO_CHANNEL.encode(), WRITE_PREFIX + report.encode())
        subscribers = server.pubsub.channels.subscribers.get(HELLO_CHANNEL.encode(), {})
        replication.witnesses = [client for client in subscribers.values() if client.is_sentinel()]
    if server.cluster is not None and server.cluster.state.myself.idle_at:
        server.cluster.state.myself.idle_at = ""
        cluster.send_heartbeats(server)


def tick(server: Server) -> None:
    """In a cluster, let an idle primary say so, and let the replica of a failed one judge the voters' reports."""
    if server.cluster is None:
        return
    state, replication = server.cluster.state, server.replication
    history = replication.history
    state.standing.has_last_write = (
        replication.can_resume and has_recent_link(state) and _is_vouched_for(state, history)
    )
    if replication.idle_offset != history.last_write or not _counts_writes(server):
        replication.idle_offset, replication.idle_since_ms = history.last_write, state.now_ms
    elif not state.myself.idle_at and state.now_ms - replication.idle_since_ms >= state.options.node_timeout_ms:
        _state_last_write(server)
        state.myself.idle_at = _last_write(history)


def _counts_writes(server: Server) -> bool:
    """Without a backlog, writes do not move the offset."""
    is_serving = server.role.is_primary and server.checks & CHECK_LOADING == 0
    return is_serving and server.replication.backlog is not None and not server.held_replies.is_on


def _state_last_write(server: Server) -> None:
    # A write in this burst may have ended an earlier statement, on which another witness still relies.
    report_write(server)
    server.replication.stated_write = server.replication.history.last_write


def _last_write(history: History) -> str:
    """Return the position of the last write under the current and the previous ID."""
    return format_lineage(history.lineage(history.last_write)[:2])


def _is_vouched_for(state: ClusterState, history: History) -> bool:
    """Return whether most voters report this replica's primary as failed, each with a last write that the replica has.

    A single voter may have lost the primary long before its failure. Without most voters, a primary stops writing.
    """
    primary = state.primary_of(state.myself)
    if primary is None or not primary.is_failing() or failure_report_count(state, primary) == 0:
        return False
    reporters = [voter for voter in state.voters() if voter.id in primary.failure_reports]
    own = history.lineage(history.offset)
    for voter in reporters:
        reported = primary.idle_reports.get(voter.id, "")
        # After a pause, the sockets may hold reports about an earlier failure of the primary.
        is_fresh = voter.answered_ping_ms >= state.standing.woken_ms
        if not (reported and is_fresh and contains(own, parse_lineage(reported))):
            return False
    return len(reporters) >= state.quorum()
