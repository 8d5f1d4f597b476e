"""Judges what each node has of the primary's data, for the rule in trivet_wire/promotion.py.

A replica's INFO tells whether it has been connected since its start, and when it lost its link. The replication IDs
tell whose data it has: a replica takes the ID of its primary, and a promoted node keeps it as its second one. Trivet's
nodes add their own judgement, which needs no INFO of the primary.

Files do not tell how much was written after them. So a node that has restarted is stale until it has synchronized,
unless it has loaded all that a better replica has, or all that it had itself after the primary fell silent.

A primary that restarts from older files starts a new history there, and a replica with equally old files follows it at
once. That replica is current, but until the primary writes, a replica with more of the earlier history has newer data.

With synchronous replication, the members of the record are current, and no other node has a copy.
"""

from typing import Final

from trivet_sentinel.machine import record, shards, successors
from trivet_sentinel.machine.state import FinalPoint, Group, Node, Sentinel
from trivet_wire.promotion import Copy

# A replica is stale if it has lost its link so many times down-after-milliseconds before the failure, as in Redis.
_LINK_DOWN_FACTOR: Final = 10
_DISK_ERROR_VALID_MS: Final = 5000
# A replica's files may lack the last PING of the stream. Every write is longer.
_PING_BYTES: Final = 14


def judge(sentinel: Sentinel, group: Group, node: Node) -> Copy:
    present = record.active(sentinel, group)
    if present is not None:
        return Copy.CURRENT if node.member in present.members else Copy.NONE
    copy = _judge_alone(sentinel, group, node)
    if copy in (Copy.CURRENT, Copy.NONE) or has_only_lost_its_disk(sentinel, group.primary):
        return copy
    covered = (
        other
        for other in group.replicas.values()
        if _is_witness(group, other)
        and (_has_newer_data(sentinel, group, node, other) or (copy is Copy.STALE and _has_all_of(node, other)))
    )
    return min([copy, *(_judge_alone(sentinel, group, other) for other in covered)])


def has_older_data(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` follows a primary that had less data than another replica, and has not written since."""
    return any(_has_newer_data(sentinel, group, other, node) for other in group.replicas.values())


def _has_newer_data(sentinel: Sentinel, group: Group, node: Node, other: Node) -> bool:
    """Return whether the latest history of `other` has no writes, and `node` has writes from after its beginning."""
    if other.role != "slave" or len(other.history_ids) < 2 or other.offset > other.promotion_offset + _PING_BYTES:
        return False
    latest_id, earlier_id = other.history_ids
    if latest_id in node.history_ids or earlier_id not in node.history_ids:
        return False
    common_offset = node.offset if earlier_id == node.history_ids[0] else node.promotion_offset
    has_more = common_offset >= other.promotion_offset and node.offset > other.promotion_offset + _PING_BYTES
    return has_more and node.role == "slave" and sentinel.follows(node, group.primary)


def _is_witness(group: Group, node: Node) -> bool:
    """Return whether a replica's INFO is from after the primary's last write. An older one says nothing of the rest."""
    since_ms = group.primary.link.waiting_since_ms or group.primary.down_since_ms
    return node.role == "slave" and since_ms is not None and (node.info_received_ms or 0) > since_ms


def _has_all_of(node: Node, other: Node) -> bool:
    if node is other or not other.history_ids or other.history_ids[0] not in node.history_ids:
        return False
    offset = node.offset if other.history_ids[0] == node.history_ids[0] else node.promotion_offset
    return offset + _PING_BYTES >= other.offset


def _judge_alone(sentinel: Sentinel, group: Group, node: Node) -> Copy:
    if node is successors.find(sentinel, group):
        return Copy.CURRENT
    if lacks_first_copy(node) or shards.belongs_elsewhere(sentinel, group, node):
        return Copy.NONE
    if is_stale(sentinel, group, node):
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


def is_stale(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether `node` may lack the writes of any length of time."""
    if node is group.primary or node.was_promoted or (node.role == "master" and _is_heir(group, node)):
        return False
    if has_only_lost_its_disk(sentinel, group.primary):
        return node.role == "master" or not node.primary_link_up
    if node.role == "master" or not node.has_had_stream:
        return not _has_final_point(group, node)
    if node.own_copy is Copy.STALE or not _is_related(sentinel, group, node):
        return True
    return node.primary_link_down_ms > _unserved_ms(sentinel, group) + _LINK_DOWN_FACTOR * group.settings.down_after_ms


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


def _unserved_ms(sentinel: Sentinel, group: Group) -> int:
    """Return for how long the primary has run no writes. It may have crashed again and again while it was loading."""
    since_ms = primary_missing_since_ms(group.primary)
    if since_ms is None:
        return 0
    ready_ms = group.primary.link.last_ready_ms
    return sentinel.now_ms - (min(since_ms, ready_ms + group.settings.down_after_ms) if ready_ms >= 0 else since_ms)


def note_final_point(sentinel: Sentinel, group: Group, node: Node) -> None:
    """Remember how far a current replica has come, if the primary has not answered since. Call this after its INFO."""
    since_ms = group.primary.link.waiting_since_ms
    if since_ms is None or node.role != "slave" or not node.has_had_stream or not node.history_ids:
        return
    if judge(sentinel, group, node) is Copy.CURRENT:
        node.final_point = FinalPoint(since_ms, node.history_ids[0], node.offset)


def _has_final_point(group: Group, node: Node) -> bool:
    point = node.final_point
    if point is None or point.silent_since_ms != group.primary.link.waiting_since_ms or node.was_demoted:
        return False
    return point.history_id in node.history_ids and node.offset + _PING_BYTES >= point.offset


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


def primary_missing_since_ms(primary: Node) -> int | None:
    """Return since when the replicas have had no primary: it is silent, or was a replica or loaded its data before."""
    if primary.down_since_ms is None:
        return None
    role_since = primary.role_since_ms if primary.role == "slave" else primary.down_since_ms
    return min(primary.down_since_ms, role_since, primary.rebooted_ms or primary.down_since_ms)
