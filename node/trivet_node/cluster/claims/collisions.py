"""No two primaries may share a config epoch. If two do, one of them takes a new one:

    They claim the same slots    the primary whose claim is less doubtful, so that it keeps them
    Otherwise                    the primary with the smaller ID. Without common slots, it first confirms its claim

The first rule is not in Redis. CLUSTER FAILOVER TAKEOVER can promote a replica that no other node hears. Then another
replica can win an election in the same epoch, and clients write to it. (Redis Cluster specification, "conflicts
resolution algorithm".)
"""

from trivet_node.cluster.epochs import UNCONFIRMED, EpochCause, claim_doubt, may_take_epoch, take_epoch
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import ClusterNode, same_shard
from trivet_node.cluster.state import ClusterState


def resolve(state: ClusterState, other: ClusterNode, record: NodeRecord) -> None:
    """Take a new config epoch if `other` has the same one, and this node must change its own.

    `record` is the header of a message from `other`. If this node may take no epoch now, a later message resolves it.
    """
    myself = state.myself
    if not (myself.is_primary() and other.is_primary()) or other.config_epoch != myself.config_epoch:
        return
    cause = EpochCause.DISPUTE if record.slots & myself.slots else EpochCause.COLLISION
    doubt, other_doubt = claim_doubt(state), record.doubt
    if not same_shard(myself, other):
        doubt, other_doubt = min(doubt, UNCONFIRMED), min(other_doubt, UNCONFIRMED)
    doubt_decides = cause is EpochCause.DISPUTE and doubt != other_doubt
    must_change = doubt < other_doubt if doubt_decides else myself.id < other.id
    if must_change and may_take_epoch(state, cause):
        take_epoch(state, cause)
        state.log("verbose", f"Node {other.id} has the same config epoch: changed ours to {myself.config_epoch}")
