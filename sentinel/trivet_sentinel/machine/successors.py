"""A replica has taken over from the primary without the sentinels, usually by an operator's FAILOVER.

FAILOVER changes no configuration file, so the old primary restarts as a primary. Until the sentinels name the
successor, they would then demote it, and its writes would be lost. So the primary counts as down in three cases:

- The primary replicates the successor's data. The sentinel first waits a second, because the leader of a
  SENTINEL FAILOVER announces its own handover in that time.
- The primary has just restarted, and the successor has all that it has loaded. While the primary waits for its
  replicas, it runs no writes. Once it has written more than it had lost, it stays the primary. Here the successor's
  INFO must say that FAILOVER has promoted it: a replica that someone has detached may have any data.
- The sentinels have lost their state, and with it a failover. A listed replica has been a primary since their start,
  and the configured primary has restarted with less of the same history.

The usual election follows, or SENTINEL FAILOVER. The leader selects no other node and sends no promotion. It gives up
if the successor loses its role, for example by a second FAILOVER. Otherwise it lets both nodes save their roles.

Shards of a cluster and groups with synchronous replication follow such changes in clusters.py and record.py.
"""

from typing import Final

from trivet_sentinel.machine import record
from trivet_sentinel.machine.state import Group, Node, Sentinel

ANNOUNCEMENT_WAIT_MS: Final = 1000


def find(sentinel: Sentinel, group: Group) -> Node | None:
    """Return the listed replica that has become a primary by itself, and has all data of the group's primary."""
    if group.cluster or record.active(sentinel, group) is not None:
        return None
    return next((node for node in group.replicas.values() if _is_successor(sentinel, group, node)), None)


def is_primary_succeeded(sentinel: Sentinel, group: Group) -> bool:
    """Return whether the primary must count as down, because it has a successor."""
    if find(sentinel, group) is None:
        return False
    return group.primary.role != "slave" or sentinel.is_due(group.primary.role_since_ms + ANNOUNCEMENT_WAIT_MS)


def has_got_role(group: Group, node: Node) -> bool:
    """Return whether the group's primary has handed over to `node`, although no INFO may have shown the change."""
    primary = group.primary
    # INFO from before the primary's promotion has the ID of the node that it has replaced.
    is_current = primary.role == "master" or (primary.info_received_ms or 0) >= primary.role_since_ms
    is_continued = is_current and not set(primary.history_ids[:1]).isdisjoint(node.history_ids)
    return node.role == "master" and node.last_switch == "failover" and is_continued


def is_permitted(node: Node) -> bool:
    """Return whether `node` may become the group's primary. Priority 0 does not undo an operator's FAILOVER."""
    return node.priority != 0 or (node.role == "master" and node.last_switch == "failover")


def is_awaited(sentinel: Sentinel, group: Group) -> bool:
    """Return whether the primary has handed its role over, and no INFO has shown yet who has it."""
    primary = group.primary
    has_stepped_down = primary.role == "slave" and primary.last_switch == "failover" and primary.down_since_ms is None
    return has_stepped_down and find(sentinel, group) is None


def _is_successor(sentinel: Sentinel, group: Group, node: Node) -> bool:
    primary = group.primary
    if node.role != "master" or node.was_demoted or not is_permitted(node) or node.down_since_ms is not None:
        return False
    if _has_led(group, node):
        return True
    if not node.history_ids or not primary.history_ids:
        return False
    if primary.role == "slave":
        return (node.was_promoted or node.last_switch == "failover") and primary.history_ids[0] == node.history_ids[0]
    # A primary that was promoted since its start may have acknowledged writes, however small its offset is.
    is_from_files = primary.has_just_restarted(sentinel.now_ms) and not primary.last_switch
    return node.last_switch == "failover" and is_from_files and _has_all_data(group, node)


def _has_led(group: Group, node: Node) -> bool:
    """Return whether `node` seems to have replaced the configured primary before this sentinel started."""
    if not group.is_from_template or group.config_epoch or node.is_known_replica or node.listed_ms is not None:
        return False
    primary = group.primary
    is_related = not set(node.history_ids[1:]).isdisjoint(primary.history_ids[1:])
    return is_related and node.offset > primary.offset


def _has_all_data(group: Group, node: Node) -> bool:
    """A restarted primary has a new replication ID. The second one is that of its files, if they have one."""
    new_id, *loaded_ids = group.primary.history_ids
    if group.primary.recovered_id:
        loaded_ids = [group.primary.recovered_id]
    elif new_id in node.history_ids:
        # The node was promoted after the restart.
        return False
    if not loaded_ids:
        # The offsets cannot be compared.
        return group.primary.has_started_empty
    # After FAILOVER ABORT or FORCE, another replica can have writes that the node lacks.
    others = (each for each in group.replicas.values() if each.role == "slave")
    if any(each.offset > node.promotion_offset and node.history_ids[0] not in each.history_ids for each in others):
        return False
    has_followed = loaded_ids[0] == node.history_ids[0]
    return group.primary.offset <= (node.offset if has_followed else node.promotion_offset)
