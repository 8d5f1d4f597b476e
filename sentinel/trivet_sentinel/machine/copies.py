"""Judges what each node has of the primary's data, for the rule in trivet_wire/promotion.py.

1. A replica that has followed the primary is current, unless someone has seen writes that it lacks (sightings.py).
2. Files do not tell how much was written after them, so a node that has restarted is stale.
3. What a replica has after the primary has fallen silent is final. Each node whose data contain that is as good as
   that replica, also the same node after a restart.
4. A replica that is known to have the last write of the primary is current, if Redis would promote it too.

With synchronous replication, the members of the record are current, and no other node has a copy.
"""

from typing import Final

from trivet_sentinel.machine import record, shards, sightings, successors
from trivet_sentinel.machine.state import FinalPoint, Group, Node, Sentinel
from trivet_wire.lineage import contains
from trivet_wire.promotion import Copy

_DISK_ERROR_VALID_MS: Final = 5000


def judge(sentinel: Sentinel, group: Group, node: Node) -> Copy:
    present = record.active(sentinel, group)
    if present is not None:
        return Copy.CURRENT if node.member in present.members else Copy.NONE
    copy = _judge_alone(sentinel, group, node)
    if copy in (Copy.CURRENT, Copy.NONE) or has_only_lost_its_disk(sentinel, group.primary):
        return copy
    for other in group.replicas.values():
        point = other.final_point
        if point is None or point.silent_since_ms != _silent_since_ms(group):
            continue
        if point.is_after_return and contains(point.lineage, node.lineage):
            # The primary serves again, so only a node with more data than it has returned with may replace it.
            continue
        if contains(node.lineage, point.lineage) and not sightings.lacks_writes(group, other, point.lineage):
            copy = min(copy, point.copy)
    return max(copy, Copy.BEHIND) if node.was_demoted else copy


def note_final_point(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Remember how far a replica has come, if the primary is silent. Call this after its INFO."""
    since_ms = _silent_since_ms(group)
    if not node.primary_link_up:
        node.seen_without_link_ms = sentinel.now_ms
    if since_ms is not None and node.has_had_stream:
        has_reconnected = node.primary_link_up and node.seen_without_link_ms >= since_ms
        is_after_return = has_reconnected and sentinel.follows(node, group.primary)
        node.final_point = FinalPoint(since_ms, node.lineage, _judge_alone(sentinel, group, node), is_after_return)


def _silent_since_ms(group: Group) -> int | None:
    times_ms = (group.primary.link.waiting_since_ms, group.primary.down_since_ms)
    return min((each for each in times_ms if each is not None), default=None)


def has_older_data(group: Group, node: Node) -> bool:
    """Return whether `node` follows a primary that had less data than another replica, and has not written since."""
    return any(
        contains(other.lineage, node.lineage) and not contains(node.lineage, other.lineage)
        for other in group.replicas.values()
        if other.role == "slave" and set(node.history_ids[:1]).isdisjoint(other.history_ids)
    )


def _judge_alone(sentinel: Sentinel, group: Group, node: Node) -> Copy:
    if node is successors.find(sentinel, group):
        return Copy.CURRENT
    if lacks_first_copy(node) or shards.belongs_elsewhere(sentinel, group, node):
        return Copy.NONE
    if _is_stale(sentinel, group, node):
        return Copy.STALE
    latest = _latest_history_ids(group)
    return Copy.BEHIND if latest and latest.isdisjoint(node.history_ids) else Copy.CURRENT


def lacks_first_copy(node: Node) -> bool:
    if node.role != "slave":
        return False
    if node.own_copy is not None:
        return node.own_copy is Copy.NONE
    # Redis begins with offset 1.
    return not node.has_had_stream and node.offset <= 1


def _is_stale(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` may lack the writes of any length of time."""
    if node is group.primary or node.was_promoted or (node.role == "master" and _is_heir(group, node)):
        return False
    if has_only_lost_its_disk(sentinel, group.primary):
        return node.role == "master" or not node.primary_link_up
    if sightings.has_last_write(sentinel, group, node):
        return False
    if node.role == "master" or not node.has_had_stream or node.own_copy is Copy.STALE:
        return True
    is_behind = sightings.lacks_writes(group, node, node.lineage) or sightings.has_left_early(sentinel, group, node)
    return is_behind or not _is_related(sentinel, group, node)


def _is_heir(group: Group, node: Node) -> bool:
    """Return whether FAILOVER has given `node` the primary's role and data, although no INFO has shown the change."""
    is_continued = not set(group.primary.history_ids[:1]).isdisjoint(node.history_ids)
    return node.has_role_by_failover and not node.was_demoted and is_continued


def _is_related(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether a replica's stream has come from this group. It may have had a primary in another one."""
    if node.own_copy is Copy.CURRENT and sentinel.follows(node, group.primary):
        return True
    known = {group.history_id, *group.primary.history_ids} - {""}
    if known and node.history_ids and not shards.has_stranger_as_primary(sentinel, group):
        return not known.isdisjoint(node.history_ids)
    # The name of a failed primary may have no address any more, so only a link that is up counts against the node.
    has_other_primary = node.primary_link_up and not any(sentinel.follows(node, each) for each in group.nodes())
    return node.own_copy is not Copy.BEHIND and not has_other_primary


def primary_has_files(group: Group) -> bool:
    """Return whether the primary can return with its data. If it has never answered, the other nodes are the guide."""
    primary = group.primary
    if primary.keeps_files is None:
        return any(node.keeps_files for node in group.replicas.values())
    # It may have returned already: empty, and as the replica that its configuration makes it.
    return primary.keeps_files and (bool(group.cluster) or not lacks_first_copy(primary))


def has_only_lost_its_disk(sentinel: Sentinel, primary: Node) -> bool:
    """Return whether the primary refuses writes because of its files. It has its data, and replicas can copy that."""
    link = primary.link
    # The connection may be closed: it is renewed again and again while no valid answer comes.
    is_current = sentinel.now_ms - link.last_pong_ms <= _DISK_ERROR_VALID_MS
    return is_current and primary.role == "master" and link.last_disk_error_ms == link.last_pong_ms


def _latest_history_ids(group: Group) -> set[str]:
    """Return the replication ID of the primary. If it failed before it reported one, return the IDs of the replicas."""
    if group.history_id:
        return {group.history_id}
    return {node.history_ids[0] for node in group.replicas.values() if node.role == "slave" and node.history_ids}
