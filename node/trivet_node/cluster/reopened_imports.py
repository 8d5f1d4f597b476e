"""A slot that has moved key by key, and that the source's shard claims with a newer epoch before it has heard of that.

The source takes a new epoch when it returns from a partition, when epochs collide, or when its replica is promoted. Its
claim then wins against that of the target, which has all keys. Redis deletes them. Here the target keeps them, and
marks the slot as importing again. The next heartbeat of the source says how the move goes on:

    the source                        the target
    no longer claims the slot         takes the slot (abandoned_slots.py)
    still marks it as migrating       keeps the import open, so clients reach the keys by ASK
    claims it without that mark       closes the import and deletes the keys: the source knows nothing of the move
"""

from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import PRIMARY, ClusterNode
from trivet_node.cluster.slots import format_slots, slots_in
from trivet_node.cluster.state import ANNOUNCE, SAVE, ClusterState


def note_import(state: ClusterState, slot: int, source: ClusterNode) -> None:
    """Remember that each node of the source's shard may claim a slot that this primary has just taken."""
    for node in state.other_nodes():
        if node is source or node.shard_id == source.shard_id != "":
            node.exported_slots |= 1 << slot


def reopen(state: ClusterState, claimant: ClusterNode, lost: int) -> int:
    """Import again those of the slots `lost` that `claimant` has taken back, and return them."""
    slots = lost & claimant.exported_slots
    if slots:
        for slot in slots_in(slots):
            state.table.importing[slot] = claimant
        state.table.own_imports &= ~slots
        _changed(state)
        state.log("warning", f"Node {claimant.id} has missed the end of a move: importing {format_slots(slots)} again")
    return slots


def review(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> int:
    """Follow a heartbeat whose claim has been handled. Return the slots whose keys this node must delete."""
    if not sender.exported_slots:
        return 0
    sender.exported_slots &= record.slots
    if record.flags & PRIMARY == 0 or record.config_epoch < sender.config_epoch:
        return 0
    taken_back = sender.exported_slots & sender.slots
    sender.exported_slots &= ~taken_back
    closed = 0
    for slot in slots_in(taken_back & ~sum(record.migrating.values())):
        if state.myself.is_primary() and slot in state.table.importing and not state.table.own_imports >> slot & 1:
            del state.table.importing[slot]
            closed |= 1 << slot
            _changed(state)
    return closed


def _changed(state: ClusterState) -> None:
    state.table.version += 1
    state.todo |= SAVE | ANNOUNCE
