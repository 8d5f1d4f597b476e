"""News of a failover that arrive in the wrong order, or not at all.

The claim of the new primary and the new role of the old one come over different links. These functions recognize the
cases; ownership.py changes owners and roles.
"""

from trivet_node.cluster import messages, sending, slot_ledger
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import FAIL, ClusterNode, same_shard
from trivet_node.cluster.state import ClusterState


def anticipated(state: ClusterState, former: ClusterNode, record: NodeRecord) -> ClusterNode | None:
    """Return the replica that has replaced the primary `former`, if its `record` tells that before the claim does.

    Without an owner of the slots, the cluster would be down until the claim arrives.
    """
    successor = state.nodes.get(record.primary_id)
    if successor is None or successor is state.myself or successor.primary_id != former.id:
        return None
    return successor if former.slots & record.slots and record.config_epoch > former.config_epoch else None


def pass_claim_on(state: ClusterState, successor: ClusterNode) -> None:
    """Send the successor's claim over all links, before this node's new role.

    Not every node can anticipate it. Without it, two successors of this node can both stay primaries.
    """
    claim = messages.encode_claim(successor, successor.slots & ~state.table.unclaimed)
    for link in state.links.values():
        node = link.node
        if node is None or node is successor or node.known_by_gossip or node.is_handshaking():
            continue
        if link.number < 0 or node.link_is_up:
            sending.send_message(state, link.number, messages.UPDATE, [claim])


def precedes_claim(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> bool:
    """Return whether the sender wrote `record` as a replica, and its later claim came first over the other link."""
    if record.current_epoch != sender.config_epoch:
        return record.current_epoch < sender.config_epoch
    # A candidate has the epoch of its claim already. To be replaced within its shard, it must have seen a greater one.
    primary = state.nodes.get(record.primary_id)
    return primary is not None and same_shard(primary, sender)


def must_yield(state: ClusterState, claimant: ClusterNode, epoch: int) -> bool:
    """Return whether this primary must follow a newer one of its shard, because the configuration does not name it.

    The slots that are left have gone to other shards since the failover. An old ledger would keep them for ever.
    """
    myself = state.myself
    is_successor = claimant.is_primary() and same_shard(claimant, myself) and epoch > myself.config_epoch
    return is_successor and state.follows_record and not state.may_renew_claim and myself.is_voter()


def awaits_successor(state: ClusterState) -> bool:
    """Return whether a working successor is about to take the slots that this replaced primary has left.

    The successor has missed the claim on them. It takes them with its own copy of the keys (abandoned_slots.py), so a
    write that this node ran until then would be lost.
    """
    successor = state.nodes.get(state.successor_id)
    if successor is None or state.follows_record or not successor.is_voter() or successor.flags & FAIL != 0:
        return False
    return same_shard(successor, state.myself) and successor.config_epoch > state.myself.config_epoch


def earlier_predecessor(state: ClusterState) -> str:
    """Return the ID of a primary that has slots left since an earlier failover of this shard; empty if none has."""
    myself = state.myself
    older = [node for node in state.voters() if node.is_replaced and node.config_epoch < myself.config_epoch]
    return next((node.id for node in older if same_shard(node, myself)), "")


def new_primary(state: ClusterState) -> ClusterNode | None:
    """Return the node that this replica must follow instead of its primary; None if it stays.

    That is the primary's own primary, or the successor of a failed primary whose claim this node has never heard. The
    second rule is narrow, because a primary can really have no slots, and the keys that it was importing may have no
    other copy.
    """
    primary = state.primary_of(state.myself)
    if primary is None:
        return None
    successor = state.primary_of(primary)
    if successor is not None and successor is not state.myself and successor.is_primary():
        return successor
    if not primary.known_by_gossip or primary.slots or not primary.is_failing() or state.myself.has_data():
        return None
    successor = slot_ledger.present_primary(state, primary.id)
    return successor if successor is not None and successor.is_voter() else None
