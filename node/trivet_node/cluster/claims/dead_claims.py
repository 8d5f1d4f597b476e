"""Claims that outlive the primary that has made them.

A primary can announce a new epoch or new slots, and fail before its replica or the other party of a move has heard
that. Only third nodes know the claim then. Heartbeats do not settle it, because its author sends none any more:

    the claim is unknown to    without this module                       the third node sends UPDATE, and the receiver
    a replica                  voters refuse it for its older epoch      accepts the claim
    the source of a slot       it goes on claiming the slot in vain      follows the claim if the slot is migrating
    a primary of equal epoch   neither claim wins, for ever              takes a newer epoch if the slots are its own
"""

from trivet_node.cluster import slot_ledger
from trivet_node.cluster.epochs import EpochCause, may_take_epoch, take_epoch
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import ClusterNode, same_shard
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.cluster.state import ClusterState


def unknown_to(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> list[ClusterNode]:
    """Return the owners whose claims the sender of a heartbeat must learn, beside ownership.newer_owners()."""
    if sender.is_primary():
        disputed = 0 if record.slots == sender.slots else record.slots & ~sender.slots & ~state.table.unclaimed
        if not disputed:
            return []
        return [
            owner for owner in state.voters() if owner.slots & disputed and owner.config_epoch == record.config_epoch
        ]
    primary = state.primary_of(sender)
    if primary is None or primary is state.myself or not primary.is_voter() or not is_silent(primary):
        return []
    is_behind = primary.config_epoch > record.config_epoch or primary.slots & ~state.table.unclaimed & ~record.slots
    return [primary] if is_behind else []


def is_silent(node: ClusterNode) -> bool:
    """Return whether a node probably cannot announce its claim itself."""
    return node.is_failing() or not node.link_is_up


def disown_replaced(state: ClusterState, successor: ClusterNode) -> list[ClusterNode]:
    """Regard the slots that are left to silent former primaries of a shard as unclaimed. Return these nodes."""
    if not successor.is_voter():
        return []
    replaced = [
        owner
        for owner in state.voters()
        if same_shard(owner, successor)
        and owner.config_epoch < successor.config_epoch
        and owner is not state.myself
        and is_silent(owner)
    ]
    for owner in replaced:
        state.table.unclaimed |= owner.slots
    return replaced


def expected_slots(state: ClusterState, owner: ClusterNode) -> int:
    """Return the slots for which this node believes an UPDATE about `owner` that brings no new epoch.

    A target may claim a slot that moves key by key without a new epoch. If this node has replaced the target, it sees
    such a slot as unclaimed, or without any owner once the source has become a replica.
    """
    claimed = state.table.assigned & ~state.table.unclaimed
    slots = ALL_SLOTS & ~claimed & ~owner.slots if owner.id == state.predecessor_id else 0
    for slot, target in state.table.migrating.items() if state.myself.is_primary() else ():
        if same_shard(target, owner):
            slots |= 1 << slot
    for slot in state.table.importing if state.myself.primary_id == owner.id else ():
        slots |= 1 << slot
    return slots


def contest(state: ClusterState, owner: ClusterNode, epoch: int, claimed: int) -> None:
    """Outdate a claim on slots of this primary that a third node prefers, if this primary is certainly right."""
    myself = state.myself
    if not claimed & myself.slots or epoch < myself.config_epoch:
        return
    if slot_ledger.saved_ledger(state) is not None:
        slot_ledger.note_claim(state, epoch, claimed & myself.slots)
        return
    is_tie = epoch == myself.config_epoch and owner.id == state.predecessor_id
    if is_tie and may_take_epoch(state, EpochCause.DISPUTE):
        take_epoch(state, EpochCause.DISPUTE)
        state.log(
            "notice", f"The replaced primary {owner.id} has the same epoch: changed ours to {myself.config_epoch}"
        )
