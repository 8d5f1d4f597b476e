"""The choice of the node to promote.

A replica is up to date if it has followed the present primary until the primary failed. The replication IDs in INFO
tell that: a replica takes the ID of its primary, and a promoted node keeps it as its second one.

Other nodes are outdated: a former primary that has returned, or a replica that had lost its primary long before. Writes
that the failed primary has acknowledged are missing there. So the primary gets `outdated-replica-delay` to come back.
After that, or when an operator sends SENTINEL FAILOVER, an outdated node is promoted, and those writes are lost. While
the primary works, SENTINEL FAILOVER waits for a replica that synchronizes. A primary that is down only because it
cannot write its files still has its data, so the wait for a replica that has copied it has no limit.
(Redis Sentinel documentation, "Replica selection and priority". Redis promotes outdated nodes without a delay.)

With synchronous replication, the members of the record are up to date, and no other node is ever promoted.
If there is none, a node that the failed primary was adding is asked. It finds out itself whether that was decided.
"""

from typing import Final

from trivet_sentinel.machine import detection, record, successors
from trivet_sentinel.machine.state import Group, Node, Sentinel

# A replica with an older INFO is not promoted: the limits while the primary is down, and while it is up.
INFO_VALID_MS: Final = 5000
INFO_VALID_PRIMARY_UP_MS: Final = 30_000
# A new replica gets its first data within this time: the primary waits for further replicas before it starts.
_SYNC_START_MS: Final = 10_000


def select_replica(sentinel: Sentinel, group: Group, *, is_forced: bool = False) -> Node | None:
    """Return the best node to promote, or None if there is no suitable one. An operator forces a failover.

    A replica that another leader has promoted comes first, because a second promotion would make two primaries. Then
    the lowest priority wins (0 means never), then the highest replication offset, then the smallest run ID. The primary
    itself is the last choice, if it reports the role of a replica, unless it follows a replica with less data.
    If the primary has a successor, only an operator can choose another node.
    """
    successor = None if is_forced else successors.find(sentinel, group)
    candidates = group.nodes() if successor is None else [successor]
    suitable = [node for node in candidates if _is_suitable(sentinel, group, node)]
    up_to_date = [node for node in suitable if not is_outdated(sentinel, group, node)]
    if not up_to_date and record.active(sentinel, group) is None and _may_promote_outdated(sentinel, group, is_forced):
        up_to_date = suitable
    if not up_to_date and group.primary.down_since_ms is not None:
        up_to_date = [node for node in suitable if record.may_have_joined(sentinel, group, node)]
    return min(up_to_date, key=lambda node: _rank(group, node), default=None)


def synchronizes_soon(sentinel: Sentinel, group: Group) -> bool:
    """Return whether a replica that lacks data will probably get it from the working primary within seconds."""
    return group.primary.down_since_ms is None and any(
        _is_suitable(sentinel, group, node) and node.primary_link_down_ms <= _SYNC_START_MS for node in group.nodes()
    )


def _rank(group: Group, node: Node) -> tuple[bool, bool, int, int, str]:
    is_last = node is group.primary and not _follows_older_replica(group, node)
    return is_last, not node.was_promoted, node.priority, -node.offset, node.run_id or "~"


def _follows_older_replica(group: Group, node: Node) -> bool:
    """After FAILOVER, the successor can restart from its old files, as a replica again. Then each follows the other."""
    followed = (node.primary_host, node.primary_port)
    return any(
        (other.address.host, other.address.port) == followed and other.role == "slave" and other.offset < node.offset
        for other in group.replicas.values()
    )


def _is_suitable(sentinel: Sentinel, group: Group, node: Node) -> bool:
    now = sentinel.now_ms
    if node is group.primary and (node.role != "slave" or group.cluster):
        return False
    if detection.is_silent(sentinel, group, node) or not node.link.is_open or node.priority == 0:
        return False
    info_valid_ms = INFO_VALID_PRIMARY_UP_MS if group.primary.down_since_ms is None else INFO_VALID_MS
    if node.info_received_ms is None or now - node.info_received_ms > info_valid_ms:
        return False
    return now - node.link.last_valid_pong_ms <= INFO_VALID_MS


def is_outdated(sentinel: Sentinel, group: Group, node: Node) -> bool:
    """Return whether the failed primary may have acknowledged writes that `node` lacks, besides the latest ones."""
    present = record.active(sentinel, group)
    if present is not None:
        return node.member not in present.members
    if node is successors.find(sentinel, group):
        return False
    latest = _latest_history_ids(group)
    if node.was_demoted or (latest and latest.isdisjoint(node.history_ids)):
        return True
    if has_only_lost_its_disk(sentinel, group.primary) and not (node.primary_link_up or node.was_promoted):
        return True
    down_since = _primary_missing_since_ms(group.primary)
    down_for_ms = 0 if down_since is None else sentinel.now_ms - down_since
    return node.primary_link_down_ms > down_for_ms + group.settings.down_after_ms * 10


def has_only_lost_its_disk(sentinel: Sentinel, primary: Node) -> bool:
    """Return whether the primary refuses writes because of its files. It has its data, and replicas can copy that."""
    link = primary.link
    # The connection may be closed: it is renewed again and again while no valid answer comes.
    is_current = sentinel.now_ms - link.last_pong_ms <= INFO_VALID_MS
    return is_current and primary.role == "master" and link.last_disk_error_ms == link.last_pong_ms


def _latest_history_ids(group: Group) -> set[str]:
    """Return the replication ID of the primary. If it failed before it reported one, return the IDs of the replicas."""
    if group.history_id:
        return {group.history_id}
    return {node.history_ids[0] for node in group.replicas.values() if node.role == "slave" and node.history_ids}


def _primary_missing_since_ms(primary: Node) -> int | None:
    """Return since when the replicas have had no primary: it is silent, or was a replica or loaded its data before."""
    if primary.down_since_ms is None:
        return None
    role_since = primary.role_since_ms if primary.role == "slave" else primary.down_since_ms
    return min(primary.down_since_ms, role_since, primary.rebooted_ms or primary.down_since_ms)


def outdated_promotion_ms(sentinel: Sentinel, group: Group) -> int | None:
    """Return from when on an outdated node may be promoted, or None if the primary is awaited without a limit."""
    missing_since = _primary_missing_since_ms(group.primary)
    if missing_since is None or has_only_lost_its_disk(sentinel, group.primary):
        return None
    return missing_since + group.settings.outdated_replica_delay_ms


def _may_promote_outdated(sentinel: Sentinel, group: Group, is_forced: bool) -> bool:
    if is_forced:
        return group.primary.down_since_ms is not None
    due = outdated_promotion_ms(sentinel, group)
    if due is None:
        return False
    if sentinel.now_ms < due:
        sentinel.wake_at(due)
        return False
    return True
