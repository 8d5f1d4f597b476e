"""Claims on slots: the greater config epoch wins. A primary that loses all its slots becomes a replica of the winner.

(Redis Cluster specification, "Hash slots configuration propagation"; Redis: clusterUpdateSlotsConfigWith.)
"""

from typing import Final

from trivet_node.cluster import messages, reopened_imports, sending, slot_ledger, timeline
from trivet_node.cluster.effects import DeleteSlotKeys
from trivet_node.cluster.epochs import use_epoch
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ANNOUNCE, SAVE, ClusterState
from trivet_wire.host.steps import declare_step

_CLAIM_SAVED: Final = declare_step("election: a new primary has saved its claim, and has not announced it")


def accept_claim(state: ClusterState, claimant: ClusterNode, epoch: int, claimed: int) -> None:
    """Assign to `claimant` its `claimed` slots, unless their owners claim them with an epoch that is not older."""
    if claimant is not state.myself:
        _assign_claimed(state, claimant, epoch, claimed)
        _yield_to_successor(state, claimant, epoch)


def _yield_to_successor(state: ClusterState, claimant: ClusterNode, epoch: int) -> None:
    """Follow a newer primary of this shard, unless the record lets this node lead.

    The slots that are left have gone to other shards since the failover. An old ledger would keep them for ever.
    """
    myself = state.myself
    is_successor = claimant.is_primary() and claimant.shard_id == myself.shard_id and epoch > myself.config_epoch
    if is_successor and state.follows_record and not state.may_renew_claim and myself.is_voter():
        slots = myself.slots
        state.table.assign(slots, claimant)
        _handle_lost_slots(state, myself, claimant, slots, True)


def _assign_claimed(state: ClusterState, claimant: ClusterNode, epoch: int, claimed: int) -> None:
    table = state.table
    if epoch >= claimant.config_epoch:
        table.unclaimed = (table.unclaimed & ~(claimed & claimant.slots)) | (claimant.slots & ~claimed)
    if not claimed & ~claimant.slots:
        return
    disputed = claimed & ~_slots_imported_from_others(state, claimant)
    won = disputed & (~table.assigned | table.unclaimed)
    for owner in state.voters():
        if owner is not claimant and owner.config_epoch < epoch:
            won |= owner.slots & disputed
    won &= ~slot_ledger.kept_slots(state, claimant, epoch, won)
    if not won:
        return
    _record_promotion(state, claimant, epoch, won)
    primary = state.shard_primary(state.myself)
    lost = 0 if primary is None else primary.slots & won
    if not claimant.slots and any(node.is_replica() for node in state.nodes.values()):
        claimant.expects_replicas = True
    if state.myself.is_replica() and claimant.shard_id != state.myself.shard_id:
        table.lost |= won & _slots_from_before_failovers(state)
    if won & table.assigned or table.migrating or table.importing or table.lost:
        # After a restart, this node must not confirm the claim of the former owner.
        state.todo |= SAVE
    state.save_change_of(claimant)
    if primary is state.myself:
        lost &= ~reopened_imports.spare(state, claimant, lost)
    table.assign(won, claimant)
    _update_open_slots(state, claimant, won)
    if primary is not None and lost:
        _handle_lost_slots(state, primary, claimant, lost, claimed == lost)


def _slots_from_before_failovers(state: ClusterState) -> int:
    """Return the slots that this replica's shard has had before a failover. It may have missed that they have moved."""
    myself = state.myself
    former = [node for node in state.voters() if node.shard_id == myself.shard_id and node.id != myself.primary_id]
    return state.table.vacated | sum([node.slots for node in former])


def anticipate_claim(state: ClusterState, former: ClusterNode, record: NodeRecord) -> None:
    """Pass on the slots of a primary whose `record` says that its replica has replaced it.

    The successor's own claim comes over another link, and may be late. Without an owner of the slots, the cluster would
    be down until then. The slots count as unclaimed, so any claim still takes them.
    """
    successor = state.nodes.get(record.primary_id)
    slots = former.slots & record.slots
    if successor is None or successor is state.myself or successor.primary_id != former.id:
        return
    if not slots or record.config_epoch <= former.config_epoch:
        return
    _record_promotion(state, successor, record.config_epoch, slots)
    state.make_primary(successor)
    successor.config_epoch = max(successor.config_epoch, record.config_epoch)
    state.table.assign(slots, successor)
    state.table.unclaimed |= slots
    _update_open_slots(state, successor, slots)


def give_up(state: ClusterState, target: ClusterNode, slots: int) -> None:
    """Make `target` the owner of slots of this primary, whatever the epochs are."""
    state.table.assign(slots, target)
    state.todo |= SAVE | ANNOUNCE
    _handle_lost_slots(state, state.myself, target, slots, False)


def _record_promotion(state: ClusterState, claimant: ClusterNode, epoch: int, won: int) -> None:
    """Add a step to CLUSTER TIMELINE if `claimant` replaces the primary of its shard."""
    for owner in state.voters():
        if owner is not claimant and owner.shard_id == claimant.shard_id and not owner.slots & ~won:
            state.record(owner, timeline.PROMOTED, claimant, f"epoch {epoch}")


def _slots_imported_from_others(state: ClusterState, claimant: ClusterNode) -> int:
    """Return the slots that this node imports, except those that `claimant` has from its shard by a failover.

    CLUSTER SETSLOT decides when such a slot gets a new owner, as long as the present one claims it.
    """
    slots = 0
    if state.myself.is_replica():
        return slots
    for slot, source in state.table.importing.items():
        if source is claimant or not source.shard_id or source.shard_id != claimant.shard_id:
            slots |= 1 << slot
    return slots & state.table.assigned & ~state.table.unclaimed


def _update_open_slots(state: ClusterState, winner: ClusterNode, won: int) -> None:
    """Import slots from their new owner. Stop exporting slots that this node has lost. Follow failovers."""
    table = state.table
    for slot in [slot for slot in table.importing if won >> slot & 1]:
        table.importing[slot] = winner
    for slot, target in list(table.migrating.items()):
        if won >> slot & 1:
            del table.migrating[slot]
        elif target.slots == 0 and target.shard_id and target.shard_id == winner.shard_id:
            # The winner has replaced the target in a failover.
            table.migrating[slot] = winner


def _handle_lost_slots(
    state: ClusterState, primary: ClusterNode, winner: ClusterNode, lost: int, is_failover: bool
) -> None:
    """Change the role or delete keys after this shard has lost slots.

    `is_failover`: the winner has no other slots, so it is the new primary of this shard.
    """
    if winner.id == state.predecessor_id:
        # It has the newer claim now.
        state.predecessor_id = ""
    if primary is state.myself and is_failover:
        _pass_claim_on(state, winner)
    # A replaced primary can win slots that its successor has given up.
    is_outdated = winner.config_epoch < primary.config_epoch
    if state.follows_record and winner.shard_id == state.myself.shard_id and not is_outdated:
        # A shard has one primary. If the record names this node, it takes all slots back, and needs their keys.
        state.table.assign(primary.slots, winner)
        is_failover = True
    successor = slot_ledger.present_primary(state, primary.id)
    if successor is not None and successor is not primary and successor.is_voter() and successor is not state.myself:
        # Slots may have moved to or from the shard since the failover. Then `winner` does not show it.
        if winner.shard_id != successor.shard_id:
            # This node keeps their keys until it synchronizes, and may be promoted before that.
            state.table.lost |= lost
        winner, is_failover = successor, True
    if primary.slots == 0 and (is_failover or state.options.allow_replica_migration):
        state.log("notice", f"All slots lost to node {winner.id}: becoming its replica")
        become_replica(state, winner)
        return
    state.table.lost |= lost
    if primary is state.myself:
        state.effects.append(DeleteSlotKeys(lost))


def _pass_claim_on(state: ClusterState, successor: ClusterNode) -> None:
    """Send the successor's claim over all links, before this node's new role. Earlier releases do not anticipate it."""
    claim = messages.encode_claim(successor, successor.slots & ~state.table.unclaimed)
    for link in state.links.values():
        node = link.node
        if node is None or node is successor or node.known_by_gossip or node.is_handshaking():
            continue
        if link.number < 0 or node.link_is_up:
            sending.send_message(state, link.number, messages.UPDATE, [claim])


def outdated_slots(state: ClusterState) -> int:
    """Return the slots whose keys this node must delete when it has loaded them as a primary, or is promoted.

    Other nodes have taken them over.
    """
    outdated = state.table.lost & ~state.myself.slots
    if not state.table.ledger:
        outdated &= state.table.assigned
    for slot in state.table.importing:
        outdated &= ~(1 << slot)
    return outdated


def newer_owners(state: ClusterState, claimant: ClusterNode, epoch: int, claimed: int) -> list[ClusterNode]:
    """Return the nodes that own, and still claim, some of the claimed slots since an epoch after `epoch`."""
    claimed &= ~state.table.unclaimed
    return [
        owner
        for owner in state.voters()
        if owner is not claimant and owner.slots & claimed and owner.config_epoch > epoch
    ]


def become_replica(state: ClusterState, primary: ClusterNode) -> None:
    """Make this node a replica of `primary`, in the same shard."""
    assert primary is not state.myself
    assert state.myself.is_replica() or not state.myself.slots, "a primary first loses its slots"
    state.make_replica(state.myself, primary.id)
    state.predecessor_id = ""
    manual = state.manual_failover
    # The data is out of date until the next synchronization, unless this node has just handed over to its replica.
    state.myself.is_synced = manual.has_paused and manual.replica_id == primary.id
    state.end_failovers()
    if primary.shard_id:
        state.myself.shard_id = primary.shard_id
    state.todo |= SAVE | ANNOUNCE


def become_primary(state: ClusterState, epoch: int) -> None:
    """Make this replica the primary of its shard and the owner of the shard's slots since `epoch`."""
    assert state.myself.is_replica()
    primary = state.primary_of(state.myself)
    state.record(primary, timeline.PROMOTED, state.myself, f"epoch {epoch}")
    state.predecessor_id = state.myself.primary_id
    state.promoted_ms = state.now_ms
    state.make_primary(state.myself)
    state.end_failovers()
    if primary is not None:
        state.table.assign(primary.slots, state.myself)
    use_epoch(state, epoch)
    state.reach(_CLAIM_SAVED)


def avoid_replica_chain(state: ClusterState) -> None:
    """Replicate the primary's own primary if the primary has become a replica."""
    primary = state.primary_of(state.myself)
    grand_primary = state.primary_of(primary) if primary is not None else None
    if grand_primary is not None and grand_primary is not state.myself and grand_primary.is_primary():
        state.log("notice", f"The primary has become a replica: replicating its primary {grand_primary.id}")
        become_replica(state, grand_primary)


def leave_replaced_primary(state: ClusterState) -> None:
    """Replicate the shard's new primary if this replica has never heard the claim of the failed one.

    In this node's view the failed primary had no slots to lose, so no claim has shown the failover. The rule is so
    narrow because a primary can really have no slots, and the keys that it was importing may have no other copy.
    """
    primary = state.primary_of(state.myself)
    if primary is None or not primary.known_by_gossip:
        return
    if primary.slots or not primary.is_failing() or state.myself.has_data():
        return
    successor = slot_ledger.present_primary(state, primary.id)
    if successor is not None and successor.is_voter():
        state.log("notice", f"Node {successor.id} has replaced the failed primary: becoming its replica")
        become_replica(state, successor)
