"""The choice of the node to promote.

copies.py judges each node's copy, and trivet_wire/promotion.py says from when on such a copy may be promoted. Until
then the group waits. SENTINEL FAILOVER ends the wait, and accepts the loss. While the primary works, that command takes
only a current copy, and waits for a replica that synchronizes. A primary that is down only because it cannot write its
files still has its data, so the wait for a replica that has copied them has no limit.
(Redis Sentinel documentation, "Replica selection and priority". Redis promotes a restarted or empty replica at once.)

With synchronous replication, only a member of the record is ever promoted. If there is none, a node that the failed
primary was adding is asked. It finds out itself whether that was decided. For SENTINEL FAILOVER, a working primary
ends a mode that no user has chosen, and hands over to a server that cannot be a member, such as Redis.
"""

from typing import Final

from trivet_sentinel.machine import copies, detection, orders, record, shards, successors
from trivet_sentinel.machine.copies import Rule
from trivet_sentinel.machine.state import Group, Node, Sentinel
from trivet_wire.promotion import Copy, Wait, promotion_delay_ms

# A replica with an older INFO is not promoted: the limits while the primary is down, and while it is up.
INFO_VALID_MS: Final = 5000
INFO_VALID_PRIMARY_UP_MS: Final = 30_000
# A new replica gets its first data within this time: the primary waits for further replicas before it starts.
_SYNC_START_MS: Final = 10_000


def _is_silent(sentinel: Sentinel, group: Group, node: Node) -> bool:
    is_late = sentinel.now_ms - node.link.last_valid_pong_ms > INFO_VALID_MS
    return detection.is_unresponsive(sentinel, group, node) or not node.link.is_open or is_late


def _has_old_info(sentinel: Sentinel, group: Group, node: Node) -> bool:
    valid_ms = INFO_VALID_PRIMARY_UP_MS if group.primary.down_since_ms is None else INFO_VALID_MS
    return node.info_received_ms is None or sentinel.now_ms - node.info_received_ms > valid_ms


# Not even SENTINEL FAILOVER promotes a node to which one of these applies, whatever data it has.
OBSTACLES: Final = (
    Rule("primary", lambda _, g, n: n is g.primary and (n.role != "slave" or bool(g.cluster)), Copy.NONE, "leads"),
    Rule("silent", _is_silent, Copy.NONE, "does not answer"),
    Rule("priority", lambda _s, _g, n: not successors.is_permitted(n), Copy.NONE, "has replica-priority 0"),
    Rule("release", lambda _s, _g, n: n.release_refusal is not None, Copy.NONE, "runs a Trivet older than 0.11"),
    Rule("other-shard", shards.belongs_elsewhere, Copy.NONE, "belongs to another shard"),
    Rule("no-info", _has_old_info, Copy.NONE, "has not answered INFO lately"),
)


def select_replica(sentinel: Sentinel, group: Group, *, is_forced: bool = False) -> Node | None:
    """Return the best node to promote, or None if there is no suitable one. An operator forces a failover.

    The best copy wins. Among equal ones, a replica that another leader has promoted comes first, because a second
    promotion would make two primaries. One with the older data of a restarted primary comes late, and so does one that
    the cluster lists as failed, because it could not serve. Then the lowest priority wins (0 means never), then the
    highest replication offset, then the smallest run ID. The primary itself is the last choice, if it reports the role
    of a replica, unless it follows a replica with less data.
    """
    suitable = [node for node in candidates(sentinel, group) if _is_suitable(sentinel, group, node)]
    permitted = [node for node in suitable if _may_promote(sentinel, group, node, is_forced)]
    if _loading_replica(sentinel, group, permitted) is not None:
        return None
    if not permitted and group.primary.down_since_ms is not None:
        permitted = [node for node in suitable if record.may_have_joined(sentinel, group, node)]
    if not permitted and is_forced:
        permitted = [node for node in suitable if record.gives_way_to(sentinel, group, node)]
    ready = [node for node in permitted if node.arrived_offset is None]
    return min(ready, key=lambda node: _rank(sentinel, group, node), default=None)


def _loading_replica(sentinel: Sentinel, group: Group, rivals: list[Node]) -> Node | None:
    """Return a replica that loads a snapshot of the failed primary with more data than all `rivals` have."""
    has_promoted = any(each.was_promoted for each in rivals)
    if group.primary.down_since_ms is None or record.active(sentinel, group) or has_promoted:
        return None
    best_offset = max((node.offset for node in rivals if node.arrived_offset is None), default=-1)
    loading = [node for node in candidates(sentinel, group) if node.arrived_offset is not None]
    better = [node for node in loading if (node.arrived_offset or 0) > best_offset]
    return next((node for node in better if _is_suitable(sentinel, group, node)), None)


def candidates(sentinel: Sentinel, group: Group) -> list[Node]:
    """A successor runs writes already, so not even SENTINEL FAILOVER may promote another node beside it."""
    successor = successors.find(sentinel, group)
    return group.nodes() if successor is None else [successor]


def _may_promote(sentinel: Sentinel, group: Group, node: Node, is_forced: bool) -> bool:
    if copies.judge(sentinel, group, node) is Copy.CURRENT:
        return True
    if record.active(sentinel, group) is not None:
        return False
    if is_forced:
        return group.primary.down_since_ms is not None
    due_ms = promotion_due_ms(sentinel, group, node)
    return due_ms is not None and sentinel.is_due(due_ms)


def promotion_due_ms(sentinel: Sentinel, group: Group, node: Node) -> int | None:
    """Return from when on `node` may be promoted, or None if the primary works or is awaited without a limit."""
    missing_since_ms = group.primary.missing_since_ms()
    if missing_since_ms is None or copies.has_only_lost_its_disk(sentinel, group.primary):
        return None
    copy, settings = copies.judge(sentinel, group, node), group.settings
    delays_ms = settings.outdated_replica_delay_ms, settings.stale_replica_delay_ms or None
    delay_ms = promotion_delay_ms(copy, copies.expects_better(group, copy), *delays_ms)
    return None if delay_ms is None else missing_since_ms + delay_ms


def explain_wait(sentinel: Sentinel, group: Group) -> Wait:
    """Return what the group waits for. Call this if its primary is down, and select_replica() finds no node."""
    address = str(sentinel.announced_address(group.primary.address))
    present = record.active(sentinel, group)
    if present is not None:
        members = " or ".join(member.address for member in present.members)
        reason = f"No member of '{group.name}' can be promoted until one returns with its files"
        return Wait(members, reason, "FAILOVER ACCEPT-LOSS")
    if (loading := _loading_replica(sentinel, group, [])) is not None:
        reason = f"the primary of '{group.name}' has failed, and this replica still loads its snapshot"
        return Wait(str(sentinel.announced_address(loading.address)), reason, "")
    best = select_replica(sentinel, group, is_forced=True)
    if best is None:
        return Wait(address, f"'{group.name}' has no replica that answers and may be promoted", "")
    command = f"SENTINEL FAILOVER {group.name}"
    if copies.has_only_lost_its_disk(sentinel, group.primary):
        return Wait(
            address, f"the primary of '{group.name}' cannot write its files, and no replica has its data", command
        )
    lack = copies.deciding_rule(sentinel, group, best)
    reason = f"the primary of '{group.name}' has failed, and its best replica {best.address} {lack}"
    if best.own_copy is Copy.NONE and best.keeps_files and not orders.can_describe(best):
        # The replica cannot tell this sentinel from one that does not know what it lacks.
        request = "CLUSTER FAILOVER TAKEOVER" if group.cluster else "REPLICAOF NO ONE"
        return Wait(address, f"{reason}. To accept the loss, send {request} to that replica", "")
    is_limited = promotion_due_ms(sentinel, group, best) is not None
    return Wait(address, f"{reason}. It is promoted after a delay" if is_limited else reason, command)


def synchronizes_soon(sentinel: Sentinel, group: Group) -> bool:
    """Return whether a replica that lacks data will probably get it from the working primary within seconds."""
    return group.primary.down_since_ms is None and any(
        _is_suitable(sentinel, group, node) and node.primary_link_down_ms <= _SYNC_START_MS for node in group.nodes()
    )


def _rank(sentinel: Sentinel, group: Group, node: Node) -> tuple[Copy, bool, bool, bool, bool, int, int, str]:
    return (
        copies.judge(sentinel, group, node),
        node is group.primary and not _follows_older_replica(group, node),
        not node.was_promoted,
        copies.has_older_data(group, node),
        node.has_failed_on_bus,
        node.priority,
        -node.offset,
        node.run_id or "~",
    )


def _follows_older_replica(group: Group, node: Node) -> bool:
    """After FAILOVER, the successor can restart from its old files, as a replica again. Then each follows the other."""
    followed = (node.primary_host, node.primary_port)
    return any(
        (other.address.host, other.address.port) == followed and other.role == "slave" and other.offset < node.offset
        for other in group.replicas.values()
    )


def _is_suitable(sentinel: Sentinel, group: Group, node: Node) -> bool:
    return not any(rule.applies(sentinel, group, node) for rule in OBSTACLES)


def log_refusals(sentinel: Sentinel, group: Group) -> None:
    """Name the rule for each replica that cannot be promoted at once."""
    for node in group.replicas.values():
        rule = next((rule for rule in OBSTACLES if rule.applies(sentinel, group, node)), None)
        if rule is None and copies.judge(sentinel, group, node) is not Copy.CURRENT:
            rule = copies.deciding_rule(sentinel, group, node)
        if rule is not None:
            sentinel.log(f"Replica {node.address} of '{group.name}' {rule}")
