"""Epochs decide which of two claims on a slot is newer.

`current_epoch` is the greatest epoch seen in any message. Every takeover or election uses a new one. A primary's
`config_epoch` is the epoch in which it got its slots. Of two claims on a slot, the greater config epoch wins, so no two
primaries may share one. If two do, one of them takes a new epoch:

    They claim the same slots    the primary whose claim is less doubtful, so that it keeps them
    Otherwise                    the primary with the smaller ID. Without common slots, it first confirms its claim

The first rule is not in Redis. CLUSTER FAILOVER TAKEOVER can promote a replica that no other node hears. Then another
replica can win an election in the same epoch, and clients write to it. (Redis Cluster specification, "Configuration
epochs", "conflicts resolution algorithm".)
"""

from typing import Final

from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import NEVER, ClusterNode
from trivet_node.cluster.state import ANNOUNCE, SAVE, SAVE_DURABLY, SAVE_SOON, ClusterState

# How doubtful a primary's claim on its slots is. Without votes, the other nodes may not know the claim.
NO_DOUBT: Final = 0
WITHOUT_VOTES: Final = 1
UNCONFIRMED: Final = 2


def observe_epoch(state: ClusterState, epoch: int) -> None:
    """Raise the current epoch to `epoch`, which another node uses."""
    if epoch > state.current_epoch:
        state.current_epoch = epoch
        state.todo |= SAVE_SOON


def greatest_epoch(state: ClusterState) -> int:
    """Return the greatest epoch that this node knows."""
    return max([state.current_epoch, *[node.config_epoch for node in state.nodes.values()]])


def use_epoch(state: ClusterState, epoch: int) -> None:
    """Make `epoch` this node's config epoch. It is saved durably before it is announced."""
    state.current_epoch = max(state.current_epoch, epoch)
    state.myself.config_epoch = epoch
    state.todo |= SAVE | SAVE_DURABLY | ANNOUNCE


def bump_epoch(state: ClusterState) -> bool:
    """Give this node a new config epoch without a vote. Return False if its epoch was already the greatest.

    While this node hands over slots, also return False: it gets the new epoch afterwards.
    (Redis: clusterBumpConfigEpochWithoutConsensus.)
    """
    greatest = greatest_epoch(state)
    if state.myself.config_epoch != 0 and state.myself.config_epoch == greatest:
        return False
    if state.is_handing_over:
        state.renews_claim = True
        return False
    use_epoch(state, greatest + 1)
    return True


def claim_doubt(state: ClusterState) -> int:
    """Return how doubtful this node's claim on its slots is."""
    if not state.myself.is_voter():
        return NO_DOUBT
    if state.unconfirmed_since_ms != NEVER:
        return UNCONFIRMED
    return WITHOUT_VOTES if state.myself.config_epoch == state.takeover_epoch else NO_DOUBT


def resolve_collision(state: ClusterState, other: ClusterNode, record: NodeRecord) -> None:
    """Take a new config epoch if `other` has the same one, and this node must change its own.

    `record` is the header of a message from `other`.
    """
    myself = state.myself
    if not (myself.is_primary() and other.is_primary()) or other.config_epoch != myself.config_epoch:
        return
    doubt = claim_doubt(state)
    if record.slots & myself.slots and doubt != record.doubt:
        must_change = doubt < record.doubt
    elif doubt == UNCONFIRMED and not record.slots & myself.slots:
        # This node may have been replaced, and a new epoch would outdate its successor.
        must_change = False
    else:
        must_change = myself.id < other.id
    # After a handover, the next message of `other` resolves the collision.
    if must_change and not state.is_handing_over:
        use_epoch(state, state.current_epoch + 1)
        state.log("verbose", f"Node {other.id} has the same config epoch: changed ours to {myself.config_epoch}")
