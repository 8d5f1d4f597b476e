"""A replica has taken over from the primary without the sentinels, usually by an operator's FAILOVER.

FAILOVER changes no configuration file, so the old primary restarts as a primary. Until the sentinels name the
successor, they would then demote it, and its writes would be lost. So the primary counts as down in the two cases
below. The usual election follows, and its leader selects the successor and lets both nodes save their roles.

- The primary replicates the successor's data. The sentinel first waits a second, because the leader of a
  SENTINEL FAILOVER announces its own handover in that time.
- The primary has restarted, and the successor has all that it has loaded. While the primary waits for its replicas, it
  runs no writes. Once it has written more than it had lost, it stays the primary.

A replica that has only got REPLICAOF NO ONE from someone is no successor: nodes.py makes it a replica again.
Shards of a cluster and groups with synchronous replication follow such changes in clusters.py and record.py.
"""

from typing import Final

from trivet_sentinel.machine import record
from trivet_sentinel.machine.state import Group, Node, Sentinel

ANNOUNCEMENT_WAIT_MS: Final = 1000


def is_primary_succeeded(sentinel: Sentinel, group: Group) -> bool:
    """Return whether the primary must count as down, because it has a successor."""
    if not any(is_successor(sentinel, group, node) for node in group.replicas.values()):
        return False
    due_ms = group.primary.role_since_ms + ANNOUNCEMENT_WAIT_MS
    if group.primary.role == "slave" and sentinel.now_ms < due_ms:
        sentinel.wake_at(due_ms)
        return False
    return True


def is_successor(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` has become a primary by itself, has all data of the group's primary, and can stay one."""
    primary = group.primary
    if not node.was_promoted or node is primary or node.priority == 0 or node.down_since_ms is not None:
        return False
    if not node.history_ids or not primary.history_ids or group.cluster or record.active(sentinel, group) is not None:
        return False
    if primary.role == "slave":
        return primary.history_ids[0] == node.history_ids[0]
    return primary.has_restarted and _has_all_loaded_data(node, primary)


def _has_all_loaded_data(node: Node, primary: Node) -> bool:
    """A restarted primary has a new replication ID. The second one is that of its files, if they have one."""
    new_id, *loaded_ids = primary.history_ids
    if not loaded_ids or new_id in node.history_ids:
        # The offsets cannot be compared, or the node was promoted after the restart.
        return False
    has_followed = loaded_ids[0] == node.history_ids[0]
    return primary.offset <= (node.offset if has_followed else node.promotion_offset)
