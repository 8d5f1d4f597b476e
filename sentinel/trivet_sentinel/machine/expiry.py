"""Expiry: removes replicas and sentinels that have been gone for long, if the group's options ask for that.

Redis keeps them until an operator sends SENTINEL RESET. Where servers get new addresses again and again, such as in
containers, dead entries pile up. Dead sentinels are the worse ones: they raise the majority that a failover needs.

A replica expires if it has not replied for `forget-replicas-after`, the primary works, and the primary has not listed
it in that time either. The sentinel must have seen that it is a replica. Otherwise it may be a former primary, which
must become a replica when it returns.

A sentinel expires if it has been silent for `forget-sentinels-after`. This lowers the majority, so it must not happen
on the smaller side of a partition:

1. A majority of all sentinels, those that may expire included, must be connected and have sent hello messages lately.
2. One sentinel expires at a time. Then the others get time to remove it as well.
3. A sentinel that is unknown gets no vote. One that is new, or that returns, gets none until a majority of the earlier
   ones has sent hello messages since then. may_vote_for() checks that. So it cannot win with the votes of members that
   have been cut off from the others.
"""

from typing import Final

from trivet_sentinel.machine import groups
from trivet_sentinel.machine.state import Group, Node, Peer, Sentinel

# Between two expired sentinels of a group, in periods of hello messages.
_PAUSE_PERIODS: Final = 5
# A peer whose latest hello message is older than this number of periods does not count as present.
_PRESENT_PERIODS: Final = 3


def remove_stale(sentinel: Sentinel, group: Group) -> None:
    """Remove what has expired by now."""
    settings = group.settings
    if settings.forget_replicas_after_ms and group.failover is None and not group.cluster:
        for replica in list(group.replicas.values()):
            if _is_replica_stale(sentinel, group, replica):
                groups.remove_replica(sentinel, group, replica)
    if settings.forget_sentinels_after_ms and group.failover is None:
        _remove_one_peer(sentinel, group)


def _is_replica_stale(sentinel: Sentinel, group: Group, replica: Node) -> bool:
    silent_since = replica.link.waiting_since_ms
    if silent_since is None or not replica.is_known_replica or group.primary.down_since_ms is not None:
        return False
    if group.primary.role != "master" or not group.primary.link.is_open:
        return False
    return sentinel.is_due(max(silent_since, replica.listed_ms or 0) + group.settings.forget_replicas_after_ms)


def _remove_one_peer(sentinel: Sentinel, group: Group) -> None:
    expiry_ms = group.settings.forget_sentinels_after_ms
    stale = []
    for peer in group.peers.values():
        if peer.link.waiting_since_ms is None:
            continue
        due = max(peer.link.waiting_since_ms, peer.hello_received_ms) + expiry_ms
        if sentinel.now_ms >= due:
            stale.append(peer)
        else:
            sentinel.wake_at(due)
    if not stale:
        return
    due = (group.peer_expired_ms or 0) + _PAUSE_PERIODS * sentinel.timing.publish_period_ms
    if group.peer_expired_ms is not None and sentinel.now_ms < due:
        sentinel.wake_at(due)
    elif 1 + sum(1 for peer in group.peers.values() if _is_present(sentinel, peer)) >= group.majority():
        group.peer_expired_ms = sentinel.now_ms
        groups.remove_peer(sentinel, group, stale[0])
        sentinel.wake_at(sentinel.now_ms + _PAUSE_PERIODS * sentinel.timing.publish_period_ms)
    else:
        sentinel.wake_at(sentinel.now_ms + sentinel.timing.publish_period_ms)


def _is_present(sentinel: Sentinel, peer: Peer) -> bool:
    age_ms = sentinel.now_ms - peer.hello_received_ms
    return peer.link.is_open and age_ms <= _PRESENT_PERIODS * sentinel.timing.publish_period_ms


def may_vote_for(group: Group, run_id: str) -> bool:
    """Return whether a candidate may get our vote, if sentinels of the group can expire; see rule 3 above."""
    if not group.settings.forget_sentinels_after_ms:
        return True
    candidate = group.peers.get(run_id)
    if candidate is None or candidate.added_ms is None:
        return candidate is not None
    earlier = [peer for peer in group.peers.values() if (peer.added_ms or 0) < candidate.added_ms]
    heard = 1 + sum(1 for peer in earlier if peer.hello_received_ms > candidate.added_ms)
    return heard >= (len(earlier) + 1) // 2 + 1
