"""Failure detection: subjectively down (for this sentinel) and objectively down (for a quorum of sentinels).

An instance is subjectively down if it has not given a valid answer to PING for down-after-milliseconds. A primary is
objectively down if at least `quorum` sentinels, this one included, say so. A sentinel asks the others by SENTINEL
IS-MASTER-DOWN-BY-ADDR as soon as the primary is down for itself. It asks often in the first seconds, because the others
detect the failure within milliseconds of each other.
(Redis Sentinel documentation, "SDOWN and ODOWN failure state".)

In a synchronous shard, a node is also down as soon as its process seems to have ended. With derived limits, so is a
primary whose host seems to have vanished. Neither is a proof, because a firewall can look the same. But there a
needless failover loses nothing, since the former primary cannot reply without its members.
"""

from typing import Final

from trivet_sentinel.machine import copies, election, isolation, links, record, shards, successors
from trivet_sentinel.machine.state import Group, Instance, Node, Peer, Port, Sentinel

ASK_PERIOD_URGENT_MS: Final = 100
URGENT_FOR_MS: Final = 3000
ANSWER_VALID_PERIODS: Final = 5
# A primary may report the role of a replica for this time beyond down-after-milliseconds. INFO comes every second then.
ABANDONED_ROLE_MS: Final = 4000


def check_subjectively_down(sentinel: Sentinel, group: Group, instance: Instance) -> None:
    """Mark `instance` as subjectively down, or as up again."""
    primary_failed = instance is group.primary and (
        _abandoned_its_role(sentinel, group, group.primary)
        or successors.is_primary_succeeded(sentinel, group)
        or shards.has_stranger_as_primary(sentinel, group)
        or _reboots_too_long(sentinel, group, group.primary)
        or record.is_primary_replaced(sentinel, group)
        or isolation.is_isolated(sentinel, group)
    )
    if is_unresponsive(sentinel, group, instance) or primary_failed:
        if instance.down_since_ms is None:
            instance.down_since_ms = sentinel.now_ms
            sentinel.announce_instance("+sdown", group, instance)
    elif instance.down_since_ms is not None:
        instance.down_since_ms = None
        sentinel.announce_instance("-sdown", group, instance)
        if isinstance(instance, Node):
            instance.returned_ms = sentinel.now_ms
            if group.primary.down_since_ms is not None:
                # If a network partition has ended, the primary is reachable too.
                links.reconnect(sentinel, group.primary.link)


def is_unresponsive(sentinel: Sentinel, group: Group, instance: Instance) -> bool:
    """Return whether the instance is gone, or has not given a valid answer to PING for down-after-milliseconds."""
    since = instance.link.waiting_since_ms
    if since is None:
        return False
    is_gone = _has_ended(instance) or _has_vanished(sentinel, group, instance)
    return is_gone or sentinel.is_due(since + group.settings.down_after_ms)


def _has_vanished(sentinel: Sentinel, group: Group, instance: Instance) -> bool:
    """Return whether neither the primary nor its kernel has answered within the derived limit."""
    end_ms = links.silence_end_ms(group, instance)
    return end_ms is not None and instance.link.port is Port.CLOSED and sentinel.is_due(end_ms)


def _has_ended(instance: Instance) -> bool:
    """Return whether a node of a synchronous shard has closed both of its links, and its port.

    After CLIENT KILL, so many clients can connect at once that the kernel drops a probe. The subscription then shows
    that the process lives.
    """
    if not isinstance(instance, Node) or not instance.link.is_probed or instance.link.port is not Port.CLOSED:
        return False
    return instance.subscription is None or not instance.subscription.is_open


def _abandoned_its_role(sentinel: Sentinel, group: Group, primary: Node) -> bool:
    """Return whether the primary has reported the role of a replica for too long.

    This does not concern shards of a cluster: clusters.py follows their changes of role. A busy node refuses INFO, so
    its known role can be that from before its promotion.
    """
    if group.cluster or primary.role != "slave" or primary.is_busy:
        return False
    if _has_returned_as_empty_replica(sentinel, group, primary):
        return True
    return sentinel.is_due(primary.role_since_ms + group.settings.down_after_ms + ABANDONED_ROLE_MS)


def _has_returned_as_empty_replica(sentinel: Sentinel, group: Group, primary: Node) -> bool:
    """Such a node may soon copy the old data of a former primary, and pass them on to the replicas with the only copy.

    A primary that copies from one of its replicas is not meant: it has stepped down.
    """
    if not primary.has_just_restarted(sentinel.now_ms) or primary.is_loading or primary.has_started_empty:
        return False
    is_recovering = any(node.role == "slave" and sentinel.follows(primary, node) for node in group.replicas.values())
    return copies.lacks_first_copy(primary) and not is_recovering


def _reboots_too_long(sentinel: Sentinel, group: Group, primary: Node) -> bool:
    """Return whether the primary has restarted and still loads its data after `master-reboot-down-after-period`."""
    period_ms = group.settings.reboot_down_after_ms
    if primary.link.last_ready_ms >= primary.link.opened_ms:
        # The connection is younger than the restart, so the primary is ready.
        primary.rebooted_ms = None
    return period_ms != 0 and primary.rebooted_ms is not None and sentinel.is_due(primary.rebooted_ms + period_ms)


def check_objectively_down(sentinel: Sentinel, group: Group) -> None:
    """Mark the primary as objectively down or not, by the latest answers of the other sentinels."""
    if group.failover is not None and group.failover.is_promoted():
        # The other sentinels monitor the new primary already and no longer report on the old one.
        return
    quorum = group.settings.quorum
    agreeing = count_agreeing(sentinel, group)
    if agreeing >= quorum:
        if group.objectively_down_since_ms is None:
            group.objectively_down_since_ms = sentinel.now_ms
            sentinel.announce_instance("+odown", group, group.primary, f" #quorum {agreeing}/{quorum}")
    elif group.objectively_down_since_ms is not None:
        group.objectively_down_since_ms = None
        group.wait = None
        group.failed_attempts = 0
        sentinel.announce_instance("-odown", group, group.primary)


def count_agreeing(sentinel: Sentinel, group: Group) -> int:
    """Return for how many sentinels the primary is down; 0 if it is up for this one."""
    if group.primary.down_since_ms is None:
        return 0
    return 1 + sum(1 for peer in group.peers.values() if _says_down_now(sentinel, peer))


def _says_down_now(sentinel: Sentinel, peer: Peer) -> bool:
    valid_ms = ANSWER_VALID_PERIODS * sentinel.timing.ask_period_ms
    if peer.answered_ms is None or sentinel.now_ms - peer.answered_ms > valid_ms:
        return False
    return peer.says_down


def forget_answers(sentinel: Sentinel, group: Group) -> None:
    """Call this when the primary goes down. A synchronous one may have been down and up again a moment ago."""
    if record.active(sentinel, group) is not None:
        for peer in group.peers.values():
            peer.says_down, peer.asked_ms = False, None


def note_question(sentinel: Sentinel, group: Group) -> None:
    """Call this when another sentinel asks about a primary that is down, which shows that it now agrees.

    The request does not name its sender, so all sentinels that have not agreed yet are asked again.
    """
    if record.active(sentinel, group) is not None:
        for peer in group.peers.values():
            if not peer.says_down:
                peer.asked_ms = None
        sentinel.request_review(group)


def ask_peers(sentinel: Sentinel, group: Group) -> None:
    """Ask the other sentinels again and again whether the primary is down, while it is down for this one."""
    if group.primary.down_since_ms is None and not election.is_candidate(group):
        return
    for peer in group.peers.values():
        due = (peer.asked_ms or 0) + _ask_period_ms(sentinel, group)
        if peer.asked_ms is not None and sentinel.now_ms < due:
            sentinel.wake_at(due)
        elif peer.link.is_open:
            election.ask_peer(sentinel, group, peer)
            sentinel.wake_at(sentinel.now_ms + _ask_period_ms(sentinel, group))


def _ask_period_ms(sentinel: Sentinel, group: Group) -> int:
    down_for_ms = sentinel.now_ms - (group.primary.down_since_ms or sentinel.now_ms)
    is_urgent = election.is_candidate(group) or down_for_ms < URGENT_FOR_MS
    period = sentinel.timing.ask_period_ms
    return min(ASK_PERIOD_URGENT_MS, period) if is_urgent else period
