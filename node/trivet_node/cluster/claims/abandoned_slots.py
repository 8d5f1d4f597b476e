"""Slots that nobody claims, because their target has failed between its claim and the replication of that claim.

The source has given such a slot up. The target's successor does not know that the slot is its own:

    every node      A primary that is replaced and silent claims nothing. So the source wins its slots without a new
                    epoch if it still has them. The node tells the successor which slots are left.
    the successor   It takes the unclaimed slots that were on their way to its shard. Before that, it asks every other
                    primary for a heartbeat, because an operator may have given the slots to a third shard.

A primary that has begun an import itself has missed no claim. If that slot loses its owner, the operator decides: the
source may still have keys. But it takes a slot whose move had ended, and that the source had won back
(reopened_imports.py).

If the target returns before, it still claims these slots, and would stay a second primary of its shard. So the
successor also takes the slots of a predecessor that answers.

With a ledger, a slot that moves atomically is never abandoned: the source keeps it until the members have the claim.
"""

from typing import Final

from trivet_node.cluster import sending, slot_ledger
from trivet_node.cluster.claims.dead_claims import disown_replaced
from trivet_node.cluster.epochs import EpochCause, may_take_epoch, take_epoch
from trivet_node.cluster.nodes import FAIL, same_shard
from trivet_node.cluster.slots import format_slots, slots_in
from trivet_node.cluster.state import ClusterState

_TAKE_BACK_MS: Final = 500


def abandoned(state: ClusterState, staged: int) -> int:
    """Return the slots that were on their way to this primary's shard, and that no other shard claims.

    `staged` are the slots of the atomic imports that this node has followed as a replica.
    """
    table = state.table
    left = sum([owner.slots for owner in disown_replaced(state, state.myself)])
    expected = 0
    for slot, source in table.importing.items():
        # If the source was replaced, this node must know its successor to ask it.
        primary = state.shard_primary(source)
        if primary is not None and primary.is_primary():
            expected |= 1 << slot
    expected = (expected & (left | ~table.own_imports)) | staged
    if table.spared and _can_ask_all_shards(state):
        expected |= table.spared
    for owner in state.voters() if expected else ():
        # It cannot be asked, and its shard may still have the keys, unless that is this node's own shard.
        if owner.flags & FAIL != 0 and slot_ledger.present_primary(state, owner.id) is owner:
            expected &= ~owner.slots | left
    return (expected & (table.unclaimed | ~table.assigned)) | _left_to_predecessor(state)


def _can_ask_all_shards(state: ClusterState) -> bool:
    """Return whether each shard has a working primary. A spared slot can have gone to any shard, and changed there.

    That includes a shard that seems to have no slots: this node may have missed its claim.
    """
    for node in state.other_nodes():
        if node.flags & FAIL == 0:
            primary = state.shard_primary(node)
            if primary is None or not primary.is_primary() or primary.flags & FAIL != 0:
                return False
        elif node.is_voter() and slot_ledger.present_primary(state, node.id) is node:
            return False
    return True


def _left_to_predecessor(state: ClusterState) -> int:
    """Return the slots of the primary that this node has replaced. With a ledger, that one decides."""
    former = state.nodes.get(state.predecessor_id)
    if former is None or not state.myself.is_voter() or slot_ledger.saved_ledger(state) is not None:
        return 0
    return former.slots if same_shard(former, state.myself) else 0


def awaits_predecessor(state: ClusterState) -> bool:
    """Return whether the replaced primary may yet announce a claim that a source would follow.

    A source waits for its target until that has failed or ended, and then needs a moment to take its slots back. For as
    long, the successor needs its staged keys.
    """
    former = state.nodes.get(state.predecessor_id)
    if former is None or not former.is_primary() or former.refuses_connections:
        return False
    return former.flags & FAIL == 0 or state.now_ms - former.failed_since_ms < _TAKE_BACK_MS


def has_asked_all(state: ClusterState, slots: int) -> bool:
    """Return whether all other shards have shown their claims since this node began to ask about `slots`.

    A PONG for an earlier PING does not count: its sender may have been promoted or got slots since it wrote that.
    Ask those that have not answered. Call this repeatedly, and with no slots to end the inquiry.
    """
    table = state.table
    if slots & ~table.inquired:
        table.inquired_ms = state.now_ms
    table.inquired = slots
    if not slots:
        return False
    missing = [
        node
        for node in state.other_nodes()
        if node.is_primary() and node.flags & FAIL == 0 and node.answered_ping_ms <= table.inquired_ms
        if node.id != state.predecessor_id
    ]
    sending.ping_idle(state, missing)
    return not missing


def may_claim(state: ClusterState) -> bool:
    """Return whether this node is certainly a primary, and may take a new epoch."""
    return not state.in_minority and may_take_epoch(state, EpochCause.ABANDONED_SLOTS)


def claim(state: ClusterState, slots: int) -> None:
    """Make this primary the owner of abandoned slots."""
    table = state.table
    assert not slots & table.assigned & ~table.unclaimed & ~_left_to_predecessor(state), "another shard has these slots"
    table.assign(slots, state.myself)
    for slot in slots_in(slots):
        table.importing.pop(slot, None)
    take_epoch(state, EpochCause.ABANDONED_SLOTS)
    state.log("warning", f"Slots {format_slots(slots)} were moving to this shard, and have no owner: taking them")
