"""A primary tells other servers where its writes end, so that they can vouch for a replica after its failure.

A replica that was cut off or down cannot know whether it has missed a write. Witnesses can:

    sentinels   read `last_write_offset` in INFO
    voters      read the position in the heartbeats of a primary that has been idle for a node timeout. They repeat it
                in their failure reports, which reach the replica

The next write withdraws both statements, before a client gets its reply. Otherwise a replica that has been away for
an hour would take over without the writes since the last INFO or heartbeat. A busy primary thus sends one message for
each INFO, and none on the cluster bus.

If the primary is cut off, the withdrawal does not arrive, and such a replica takes over. Redis would not promote it,
and so would keep the primary's writes. So the first write in an `Absence` of all replicas gets its reply only when the
witnesses that have not confirmed it are too few for an election (rule E6). Further writes are paused until then.
Sentinels register and confirm by REPLCONF, and voters confirm by answering a later PING.

A primary that has lost most voters refuses writes anyway, and may never hear from them again. So it ends the wait: it
closes the connections whose replies it has withheld, and the paused writes get CLUSTERDOWN. Its next write waits anew.

With synchronous replication, the shard configuration names the nodes that have all writes, so no witness is needed.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.clients.pause import BY_WITNESSES, NO_END_MS, WRITES
from trivet_node.cluster.failure import failure_report_count
from trivet_node.cluster.state import ClusterState
from trivet_node.replication.history import History
from trivet_node.replication.replicas import Absence
from trivet_node.server import cluster
from trivet_node.server.connections import pause
from trivet_node.server.connections.pubsub import deliver
from trivet_node.server.failover.promotion import keeps_files
from trivet_node.server.state import CHECK_LOADING, Server
from trivet_wire.lineage import contains, format_lineage, parse_lineage
from trivet_wire.pushes import HELLO_CHANNEL, WRITE_PREFIX

# Replicas and sentinels are heard once a second, and a sentinel tries to connect at least every two seconds.
_LAG_MAX_S: Final = 2
_SILENCE_MAX_MS: Final = 3000
_LOGGED_AFTER_MS: Final = 1000


def info_fields(server: Server) -> list[tuple[str, str]]:
    """Return the fields for INFO replication. A sentinel may read them, so the next write will be reported."""
    replication = server.replication
    if not _counts_writes(server):
        is_vouched_for = server.cluster is not None and server.cluster.state.standing.has_last_write
        return [("has_last_write", "1")] if is_vouched_for else []
    fields = [("last_write_offset", str(replication.history.last_write))]
    absence = replication.replicas.absence
    if HELLO_CHANNEL.encode() in server.pubsub.channels.subscribers:
        _state_last_write(server)
        if absence is not None and absence.written_ms is None:
            fields.append(("idle_alone_ms", str(server.stopwatch.clock.monotonic_ms() - absence.began_ms)))
    if absence is not None and absence.sentinels:
        fields.append(("witnesses", " ".join(absence.sentinels)))
    return fields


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


def add_sentinel(server: Server, client: Client, name: str, last_write: int, majority: int) -> None:
    """Register a sentinel that takes `last_write` for final."""
    absence = server.replication.replicas.absence
    if absence is not None and absence.written_ms is None and absence.last_write == last_write:
        absence.sentinels[name], absence.majority = client, majority


def remove_sentinel(server: Server, name: str) -> None:
    absence = server.replication.replicas.absence
    if absence is not None:
        absence.sentinels.pop(name, None)
        if not _may_elect(server, absence):
            pause.unpause(server, BY_WITNESSES)


def forget_sentinels(server: Server) -> None:
    """Stop waiting for sentinels, because the operator accepts that they may have replaced this primary."""
    absence = server.replication.replicas.absence
    if absence is not None:
        absence.sentinels.clear()


def note_writes(server: Server, absence: Absence) -> bool:
    """Call this before replies leave. Return whether there are new writes whose replies must wait for witnesses."""
    last_write = server.replication.history.last_write
    if absence.last_write == last_write:
        return False
    absence.last_write = last_write
    if absence.written_ms is None and _counts_writes(server):
        absence.written_ms = server.stopwatch.clock.monotonic_ms()
        absence.is_unconfirmed = True
    if absence.is_unconfirmed:
        absence.is_unconfirmed = _counts_writes(server) and _may_elect(server, absence)
        if absence.is_unconfirmed:
            pause.pause(server, BY_WITNESSES, WRITES, NO_END_MS)
    return are_awaited(server) and server.role.is_primary


def are_awaited(server: Server) -> bool:
    return server.pauses.includes(BY_WITNESSES)


def _may_elect(server: Server, absence: Absence) -> bool:
    """Return whether the witnesses that have not confirmed the first write are enough to promote a replica."""
    if len(absence.sentinels) >= absence.majority:
        return True
    written_ms = absence.written_ms
    if server.cluster is None or not absence.has_told_voters or written_ms is None:
        return False
    state = server.cluster.state
    unaware = [voter for voter in state.voters() if voter is not state.myself and voter.answered_ping_ms <= written_ms]
    return len(unaware) >= state.quorum()


def tick(server: Server) -> None:
    _tick_in_cluster(server)
    absence = _update_absence(server)
    if not are_awaited(server):
        return
    is_in_minority = server.cluster is not None and server.cluster.state.in_minority
    if absence is None or is_in_minority or not _may_elect(server, absence):
        pause.unpause(server, BY_WITNESSES)
        return
    cluster.ping_voters(server)
    if not absence.is_logged and server.stopwatch.clock.monotonic_ms() - (absence.written_ms or 0) >= _LOGGED_AFTER_MS:
        absence.is_logged = True
        order = "REPLICAOF NO ONE" if server.cluster is None else "REPLCONF NO-WITNESS for each of INFO's witnesses"
        server.log.warning(
            "Writes wait, because this primary reaches no replica, and the servers that may have replaced it do not "
            f"answer. If the sentinels are gone for good, send it {order}."
        )


def _update_absence(server: Server) -> Absence | None:
    """Without files, the primary is replaced even by a stale replica, so that witnesses make no difference."""
    replicas, now_ms = server.replication.replicas, int(server.keyspace.now_ms)
    if not _counts_writes(server) or not keeps_files(server) or replicas.count_good(_LAG_MAX_S, now_ms) != 0:
        replicas.absence = None
        return None
    absence = replicas.absence
    if absence is None:
        absence = Absence(server.stopwatch.clock.monotonic_ms(), server.replication.history.last_write)
        replicas.absence = absence
    for name, client in list(absence.sentinels.items()):
        if client.id not in server.clients:
            _follow_sentinel(server, absence, name, client)
    if server.cluster is not None and absence.written_ms is None:
        state = server.cluster.state
        if state.myself.idle_at and state.myself.is_voter() and state.replicas_of(state.myself):
            absence.has_told_voters = True
    return absence


def _follow_sentinel(server: Server, absence: Absence, name: str, closed: Client) -> None:
    """Forget a sentinel that has ended, as it forgets what it has seen.

    A sentinel also closes its connection during a partition. That arrives at the end of the partition, and a new
    connection follows. A connection that has timed out says nothing.
    """
    now_ms = server.stopwatch.clock.monotonic_ms()
    renewed = [client for client in server.clients.values() if client.name == closed.name]
    if renewed:
        absence.sentinels[name] = renewed[-1]
        absence.closed_ms.pop(closed.id, None)
    elif closed.id not in absence.closed_ms:
        if int(server.keyspace.now_ms) - int(closed.last_active_ms) <= _SILENCE_MAX_MS:
            absence.closed_ms[closed.id] = now_ms
    elif now_ms - absence.closed_ms[closed.id] >= _SILENCE_MAX_MS:
        del absence.sentinels[name]
        del absence.closed_ms[closed.id]


def _tick_in_cluster(server: Server) -> None:
    """In a cluster, let an idle primary say so, and let the replica of a failed one judge the voters' reports."""
    if server.cluster is None:
        return
    state, replication = server.cluster.state, server.replication
    history = replication.history
    state.standing.has_last_write = replication.can_resume and _is_vouched_for(state, history)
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
