"""A slot that has moved key by key, and that the source's shard claims with a newer epoch before it has heard of that.

The source takes a new epoch when it returns from a partition, when epochs collide, or when its replica is promoted. Its
claim then wins against that of the target, which has all keys. Redis deletes them. Here the target spares them until
a heartbeat of the slot's owner shows what has become of the move:

    the owner                            the target
    still marks the slot as migrating    opens the import again, so clients reach the keys by ASK
    claims it without that mark          deletes the keys: the owner knows nothing of the move
    no longer claims the slot            takes it if all shards answer, and none claims it (abandoned_slots.py)

A target that restarts or is replaced before that deletes the keys, as it does for any lost slot.
"""

from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import PRIMARY, ClusterNode, same_shard
from trivet_node.cluster.slots import format_slots, slots_by_node, slots_in
from trivet_node.cluster.state import ClusterState


def note_import(state: ClusterState, slot: int, source: ClusterNode) -> None:
    """Remember that each node of the source's shard may claim a slot that this primary has just taken."""
    for node in state.other_nodes():
        if same_shard(node, source):
            node.former_slots |= 1 << slot


def spare(state: ClusterState, claimant: ClusterNode, lost: int) -> int:
    """Return those of the slots that this primary is about to lose whose keys it keeps for now."""
    table = state.table
    slots = 0 if same_shard(claimant, state.myself) else lost & claimant.former_slots
    slots &= ~sum(slots_by_node(table.migrating).values())
    table.spared |= slots
    table.lost |= slots
    return slots


def follow_heartbeat(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> int:
    """Call this when the heartbeat's claim has been handled. Return the slots whose keys this node must delete."""
    table = state.table
    sender.former_slots &= record.slots
    if not table.spared or record.flags & PRIMARY == 0 or record.config_epoch < sender.config_epoch:
        return 0
    claimed = table.spared & sender.slots & record.slots
    table.spared &= ~claimed
    sender.former_slots &= ~claimed
    shard = [state.myself, *state.shard_of(state.myself)]
    moving = claimed & sum([record.migrating.get(node.id, 0) for node in shard])
    if moving:
        _reopen(state, sender, moving)
    if claimed & ~moving:
        state.log("notice", f"Slots {format_slots(claimed & ~moving)} belong to {sender.id}: deleting their keys")
    return claimed & ~moving


def _reopen(state: ClusterState, source: ClusterNode, slots: int) -> None:
    for slot in slots_in(slots):
        state.table.importing[slot] = source
    state.table.own_imports &= ~slots
    state.announce_open_slots()
    state.log(
        "warning",
        f"Node {source.id} has missed the end of a move: importing {format_slots(slots)} again."
        " If the move stays open, run `trivet cluster rebalance`",
    )
