"""FAILOVER on the primary: pause writes, wait for a replica to catch up, exchange roles with it.

    start()              pause writes and wait for the target
    check_progress()     continue when the target has the whole stream, or after the timeout
    target_accepted()    the target has accepted PSYNC ... FAILOVER: it is the primary now, this node its replica
    target_refused()     the target has refused it: this node becomes the primary again
    abort()              FAILOVER ABORT
    give_way()           REPLICAOF ends a failover whose target does not answer

Clients whose writes are paused continue at the end. If this node is a replica by then, it refuses their writes. The
primary sends no pings meanwhile: they would move the offset that the target must reach.

With synchronous replication this node stays a primary until the record names the target: see replaced().
(Redis: replication.c failoverCommand, updateFailoverStatus.)
"""

from typing import Final

from trivet_node.clients.client import CLOSE_AFTER_REPLY
from trivet_node.clients.pause import BY_FAILOVER, NO_END_MS
from trivet_node.replication.failover import IN_PROGRESS, NONE, WAITS_FOR_SYNC, Failover, is_synced
from trivet_node.replication.member_messages import Farewell
from trivet_node.replication.replicas import ONLINE, Replica
from trivet_node.replication.role import Cause
from trivet_node.server.connections import pause
from trivet_node.server.failover import roles
from trivet_node.server.replication.sentinels import report_change
from trivet_node.server.replication.wait import request_acknowledgements
from trivet_node.server.state import Server
from trivet_node.server.synchronous import mode, output_commit
from trivet_node.server.synchronous.machine.in_sync_set import member_name
from trivet_wire.host.steps import declare_step

# For so long after it has stepped down, this node refuses REPLICAOF. Redis refuses it until FAILOVER ABORT.
_TARGET_PATIENCE_MS: Final = 5000
_GIVES_WAY_MS: Final = 1000

_PAUSED: Final = declare_step("FAILOVER: the primary has paused writes")
_INVITES: Final = declare_step("sync: the primary asks a member to take over")
_STEPPED_DOWN: Final = declare_step("FAILOVER: the primary is a replica, and has not promoted the target")


def start(server: Server, failover: Failover) -> None:
    """Start `failover`, whose target the caller has checked."""
    server.log.notice(f"FAILOVER requested to {failover.name()}.")
    failover.state = WAITS_FOR_SYNC
    server.replication.failover = failover
    request_acknowledgements(server)
    pause.pause(server, BY_FAILOVER, pause.kind_for_handover(server), NO_END_MS)
    server.reach(_PAUSED)
    check_progress(server)


def check_progress(server: Server) -> None:
    """Hand the role over if the target has caught up or the timeout is over. Do nothing without a failover."""
    failover = server.replication.failover
    if failover.state != WAITS_FOR_SYNC:
        return
    if server.synchronous.in_sync.members():
        _invite_member(server, failover)
        return
    if failover.is_due:
        _hand_over(server, failover, failover.host or "", failover.port)
        return
    if failover.is_late(server.stopwatch.clock.monotonic_ms()):
        if failover.is_forced:
            server.log.notice(f"FAILOVER to {failover.name()} time out exceeded, failing over.")
            _hand_over(server, failover, failover.host or "", failover.port)
        else:
            abort(server, "Replica never caught up before timeout")
        return
    for replica in server.replication.replicas.connected:
        if failover.is_target(replica) and is_synced(replica, server.replication.history.offset):
            server.log.notice(f"Failover target {replica.name()} is synced, failing over.")
            _hand_over(server, failover, replica.host(), replica.listening_port)
            return


def members_among_targets(server: Server, failover: Failover) -> list[Replica]:
    """Return the connected members of the in-sync set that `failover` may promote."""
    names = [member_name(member) for member in server.synchronous.in_sync.members()]
    return [one for one in server.replication.replicas.connected if failover.is_target(one) and one.member in names]


def asynchronous_targets(server: Server, failover: Failover) -> list[Replica]:
    """Return the targets that cannot become members, such as Redis. A mode that no user has chosen ends for them."""
    online = [] if mode.is_chosen(server) else server.replication.replicas.in_state(ONLINE)
    return [one for one in online if failover.is_target(one) and one.listening_port and mode.why_no_member(one)]


def _invite_member(server: Server, failover: Failover) -> None:
    """Ask a member that has caught up to take over, and close its link.

    The answer to its next handshake repeats the invitation. That alone would be too late for a distant member:
    a handshake with TLS and a password takes eight round trips.
    """
    is_late = failover.is_late(server.stopwatch.clock.monotonic_ms())
    members = members_among_targets(server, failover)
    for replica in members:
        is_ready = is_synced(replica, server.replication.history.offset) and server.held_replies.is_drained()
        if is_ready or (is_late and failover.is_forced):
            server.log.notice(f"Failover target {replica.name()} is synced, failing over.")
            failover.state = IN_PROGRESS
            failover.host, failover.port, failover.member = replica.host(), replica.listening_port, replica.member
            output_commit.suspend(server, "")
            replica.client.reply.raw(Farewell.HANDS_OVER.encode())
            server.close_client(replica.client, CLOSE_AFTER_REPLY)
            server.reach(_INVITES)
            return
    if not members and asynchronous_targets(server, failover):
        _end_mode_for_target(server, failover, is_late)
    elif is_late or not members:
        abort(server, "No member of the in-sync set has caught up")


def _end_mode_for_target(server: Server, failover: Failover, is_late: bool) -> None:
    """Writes stay paused until the target has taken over, so the end of the mode loses none."""
    for replica in asynchronous_targets(server, failover):
        if (is_late and failover.is_forced) or (not is_late and is_synced(replica, server.replication.history.offset)):
            failover.host, failover.port, failover.is_due = replica.host(), replica.listening_port, True
            server.synchronous.give_way(server.monotonic_ms + _GIVES_WAY_MS)
            server.changes.report()
            return
    if is_late:
        abort(server, "Replica never caught up before timeout")


def replaced(server: Server) -> None:
    """End the failover, if there is one: the shard's record has another primary."""
    _end(server)


def target_accepted(server: Server) -> None:
    """End the failover: the target is the primary now. Do nothing without a failover."""
    if server.replication.failover.state == IN_PROGRESS:
        _end(server)
        report_change(server)


def target_refused(server: Server) -> None:
    """Abort the failover: the target did not become the primary. Do nothing without a failover."""
    if server.replication.failover.state == IN_PROGRESS:
        abort(server, "Failover target rejected psync request")


def abort(server: Server, reason: str) -> None:
    """End the failover under way with this node as the primary."""
    failover = server.replication.failover
    server.log.notice(f"FAILOVER to {failover.name()} aborted: {reason}")
    if failover.state == IN_PROGRESS and server.role.is_replica:
        roles.become_primary(server, Cause.FAILOVER)
    _end(server)


def may_give_way(server: Server) -> bool:
    """Return whether REPLICAOF may end the failover. Otherwise sentinels could never repair a shard without target."""
    failover = server.replication.failover
    waited_ms = server.stopwatch.clock.monotonic_ms() - failover.stepped_down_ms
    return failover.state == IN_PROGRESS and server.role.is_replica and waited_ms >= _TARGET_PATIENCE_MS


def give_way(server: Server) -> None:
    """End the failover, and leave the role to the caller. Do nothing without a failover."""
    if is_under_way(server):
        server.log.notice(f"FAILOVER to {server.replication.failover.name()} aborted: REPLICAOF has set another role")
        _end(server)


def is_under_way(server: Server) -> bool:
    return server.replication.failover.state != NONE


def _hand_over(server: Server, failover: Failover, host: str, port: int) -> None:
    assert server.pauses.includes(BY_FAILOVER)
    failover.state = IN_PROGRESS
    failover.host, failover.port = host, port
    failover.stepped_down_ms = server.stopwatch.clock.monotonic_ms()
    roles.become_replica(server, host, port, Cause.FAILOVER)
    server.reach(_STEPPED_DOWN)


def _end(server: Server) -> None:
    server.replication.failover = Failover()
    pause.unpause(server, BY_FAILOVER)
