"""Replica migration: a replica leaves a primary that has several, and replicates one that has lost its last replica.

A primary is orphaned if it owns slots and none of its replicas works. It must have had one, or have been one itself:
if an operator wants a primary without replicas, it stays without. After five seconds, one replica moves to it. Its old
primary keeps at least `cluster-migration-barrier` working replicas. (Redis: clusterHandleSlaveMigration.)

All replicas choose the same one. It leaves the copies of both shards on different hosts and in different zones, as far
as possible. Among equals, it is a replica of a primary that has the most, and then the one with the smallest ID.
Places count only if all candidates announce a host or a zone.
"""

from typing import Final

from trivet_node.cluster.claims.ownership import become_replica
from trivet_node.cluster.nodes import FAIL, NEVER, ClusterNode
from trivet_node.cluster.state import ClusterState
from trivet_wire.places import HOST_ID, ZONE, crowding, place_of

# The orphan's own replicas may still be on their way to it, after a failover.
_DELAY_MS: Final = 5000


def migrate_if_needed(state: ClusterState) -> None:
    """Replicate an orphaned primary if this replica is the one to move. Call this about once a second."""
    primary = state.primary_of(state.myself)
    if primary is None or not state.options.allow_replica_migration:
        return
    if state.is_record_candidate or (state.follows_record and state.primary_link_down_ms != 0):
        # This node may have the only copy of acknowledged writes.
        return
    replicas = _working_replicas(state)
    orphan = _longest_orphaned(state, replicas)
    if orphan is None or not state.healthy or state.now_ms - orphan.orphaned_since_ms <= _DELAY_MS:
        return
    steady = [node for node in replicas.get(primary.id, []) if not node.is_failing()]
    if len(steady) <= state.options.migration_barrier or _candidate(state, replicas, orphan) is not state.myself:
        return
    state.log("warning", f"Migrating to orphaned master {orphan.id}")
    become_replica(state, orphan)


def _working_replicas(state: ClusterState) -> dict[str, list[ClusterNode]]:
    """Return the replicas by the ID of their primary. Those that are marked FAIL, or whose primary is, do not count."""
    replicas: dict[str, list[ClusterNode]] = {}
    for node in state.nodes.values():
        primary = state.primary_of(node)
        if primary is not None and (node.flags | primary.flags) & FAIL == 0:
            replicas.setdefault(node.primary_id, []).append(node)
    return replicas


def _longest_orphaned(state: ClusterState, replicas: dict[str, list[ClusterNode]]) -> ClusterNode | None:
    """Return the primary that has been orphaned for the longest time. Record for all since when they are."""
    longest: ClusterNode | None = None
    # A primary whose replicas have all failed is orphaned.
    with_replicas = {node.primary_id for node in state.nodes.values()}
    for node in state.voters():
        expects_replicas = node.expects_replicas or node.id in with_replicas
        if node.flags & FAIL != 0 or node.id in replicas or not expects_replicas:
            node.orphaned_since_ms = NEVER
            continue
        if node.orphaned_since_ms == NEVER:
            node.orphaned_since_ms = state.now_ms
        if longest is None or node.orphaned_since_ms < longest.orphaned_since_ms:
            longest = node
    return longest


def _candidate(state: ClusterState, replicas: dict[str, list[ClusterNode]], orphan: ClusterNode) -> ClusterNode | None:
    """Return the replica that has to move; None if no primary can spare one."""
    kept = max(1, state.options.migration_barrier)
    candidates = [node for group in replicas.values() if len(group) > kept for node in group]
    uses_places = all(HOST_ID in node.metadata or ZONE in node.metadata for node in candidates)

    def rank(node: ClusterNode) -> tuple[int, int, str]:
        shard = [state.nodes[node.primary_id], *replicas[node.primary_id]]
        remaining = [each for each in shard if each is not node]
        return _closeness([orphan, node]) + _closeness(remaining) if uses_places else 0, -len(shard), node.id

    return min(candidates, key=rank, default=None)


def _closeness(shard: list[ClusterNode]) -> int:
    """Return how much a primary, the first node, shares with the replica that is farthest from it."""
    primary, *others = [
        place_of(each.host, each.metadata.get(HOST_ID, ""), each.metadata.get(ZONE, "")) for each in shard
    ]
    return min([crowding([primary, place]) for place in others])
