"""A slot that has moved atomically, and that the source's successor claims because it has missed the move.

The successor has the newer epoch, but the target has acknowledged writes. So the target answers with a newer epoch. It
does so only if the source had given the slot up: until then, the source's shard may serve it again (M4 in
docs/specification/slot-moves.md). A target that restarts or is replaced forgets all this. With a ledger, that one
decides.
"""

from typing import Final

from trivet_node.cluster import sending, slot_ledger
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, may_take_epoch, take_epoch
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import NEVER, PRIMARY, ClusterNode, same_shard
from trivet_node.cluster.slots import format_slots, slots_by_node
from trivet_node.cluster.state import ClusterState

# Sentinels need longer than this to replace a primary. So a replica that has just answered has not taken over.
_FRESH_MS: Final = 500
_ASK_MS: Final = 200


def note_import(state: ClusterState, slots: int, source_id: str) -> None:
    """Remember from which node this primary has just taken slots."""
    for node in state.other_nodes():
        node.missed_slots &= ~slots
        if node.id == source_id:
            node.exported_slots |= slots


def follow_heartbeat(state: ClusterState, sender: ClusterNode, record: NodeRecord) -> None:
    """Note that a source has given slots up, or that a node of its shard has heard of that."""
    if sender.missed_slots:
        # A node that has joined this shard names the slots too, and may take them over.
        sender.missed_slots &= 0 if same_shard(sender, state.myself) else record.slots & state.myself.slots
    if not sender.exported_slots:
        return
    if record.primary_id == state.myself.id:
        # The source has given up its last slots, and has left its replicas to follow this node.
        for node in state.other_nodes():
            if node.primary_id == sender.id:
                node.missed_slots |= sender.exported_slots & state.myself.slots
    sender.exported_slots &= state.myself.slots if record.flags & PRIMARY != 0 else 0
    released = sender.exported_slots & ~record.slots
    sender.exported_slots &= ~released
    for node in state.other_nodes():
        if node is not sender and same_shard(node, sender):
            node.missed_slots |= released


def defend(state: ClusterState, claimant: ClusterNode, record: NodeRecord, is_doubtful: bool) -> None:
    """Outdate a claim on slots whose move the claimant has missed. Call this before the claim is accepted.

    `is_doubtful`: the claim is unconfirmed, or has had no votes.
    """
    if not claimant.missed_slots or same_shard(claimant, state.myself):
        return
    myself = state.myself
    slots = claimant.missed_slots & record.slots & myself.slots
    if not slots or record.config_epoch < myself.config_epoch or slot_ledger.saved_ledger(state) is not None:
        return
    slots &= ~sum(slots_by_node(state.table.migrating).values())
    is_certain = state.unconfirmed_since_ms == NEVER or (is_doubtful and _leads_shard(state))
    if slots and is_certain and may_take_epoch(state, EpochCause.DISPUTE):
        take_epoch(state, EpochCause.DISPUTE, max(record.config_epoch, greatest_epoch(state)) + 1)
        state.log("warning", f"Node {claimant.id} has missed the move of slots {format_slots(slots)}: keeping them")


def ask_replicas(state: ClusterState) -> None:
    """Keep the answers of this shard fresh while this node is unconfirmed, and may have to defend a slot."""
    for node in _replicas_to_ask(state):
        if state.now_ms >= node.answered_ping_ms + _ASK_MS:
            sending.ping(state, node)


def due_ms(state: ClusterState) -> int:
    """Return when to call ask_replicas(), or NEVER."""
    times_ms = [max(state.now_ms, node.answered_ping_ms + _ASK_MS) for node in _replicas_to_ask(state)]
    return min(times_ms) if times_ms else NEVER


def _replicas_to_ask(state: ClusterState) -> list[ClusterNode]:
    if state.unconfirmed_since_ms == NEVER or not any(node.missed_slots != 0 for node in state.other_nodes()):
        return []
    return [node for node in state.replicas_of(state.myself) if sending.can_ping(node)]


def _leads_shard(state: ClusterState) -> bool:
    """Return whether the rest of this shard has just answered as replicas. Otherwise one may have taken over."""
    since_ms = state.now_ms - _FRESH_MS
    shard = [node for node in state.other_nodes() if same_shard(node, state.myself)]
    return all(node.primary_id == state.myself.id and node.answered_ping_ms >= since_ms for node in shard)
