"""A primary asks to be replaced before it shuts down (`shutdown-on-sigterm failover`), or if its disk has failed.

In a cluster it invites a replica to a manual failover (cluster/manual_failover.py). Otherwise it asks its sentinels,
and their leader sends it FAILOVER. The node serves clients until that failover pauses writes. So a request that nobody
follows costs clients nothing, and one that arrives late loses no write.

Sentinels notice a failed disk by the error of PING. Nodes that vote need a silent primary, so there it must ask.
"""

from typing import Final

from trivet_node.cluster import manual_failover
from trivet_node.cluster.nodes import NEVER
from trivet_node.replication.replicas import ONLINE
from trivet_node.server import cluster
from trivet_node.server.checks import has_failed_disk
from trivet_node.server.failover import failover
from trivet_node.server.replication.sentinels import report_handover
from trivet_node.server.state import Server
from trivet_node.server.synchronous import bus
from trivet_wire.pushes import HELLO_CHANNEL

# After this many requests without an effect, the next replica is invited.
_REQUESTS_PER_REPLICA: Final = 5
_MS_PER_REPLICA: Final = 500


def is_primary(server: Server) -> bool:
    """Return whether no other node has taken over yet."""
    return server.role.is_primary or failover.is_under_way(server)


def obstacle(server: Server) -> str:
    """Return why no replica can take over from this primary; empty if one may."""
    machine = server.cluster
    if machine is not None:
        return manual_failover.handover_obstacle(machine.state, len(server.replication.replicas.connected) > 0)
    if failover.is_under_way(server):
        return ""
    if not any(replica.state == ONLINE for replica in server.replication.replicas.connected):
        return "no replica is in sync"
    return "" if HELLO_CHANNEL.encode() in server.pubsub.channels.subscribers else "no sentinel monitors this node"


def request(server: Server, earlier_requests: int) -> None:
    """Ask for the failover. The caller repeats this about ten times a second while there is no obstacle."""
    machine = server.cluster
    if machine is None:
        report_handover(server)
    else:
        manual_failover.invite(machine.state, earlier_requests // _REQUESTS_PER_REPLICA)
        cluster.commit(server)


def leave_failed_disk(server: Server) -> None:
    """Invite a replica if this cluster primary has been unable to write its files for the node timeout."""
    if server.cluster is None:
        return
    state = server.cluster.state
    is_own_task = has_failed_disk(server) and (not state.follows_record or server.synchronous.voting.has_node_voters())
    if not is_own_task or not state.myself.is_voter():
        state.disk_failed_ms = NEVER
        return
    now_ms = server.stopwatch.clock.monotonic_ms()
    timeout_ms = bus.limits(server)[0] if state.follows_record else state.options.node_timeout_ms
    if state.disk_failed_ms == NEVER:
        state.disk_failed_ms = now_ms
        if manual_failover.has_automatic_successor(state):
            server.log.warning(f"This primary cannot write its files. After {timeout_ms} ms, a replica takes over")
    overdue_ms = now_ms - state.disk_failed_ms - timeout_ms
    if overdue_ms >= 0 and not obstacle(server):
        manual_failover.invite(state, overdue_ms // _MS_PER_REPLICA, is_automatic=True)
        cluster.commit(server)
