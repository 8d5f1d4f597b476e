"""Claims on slots: the greater config epoch wins. A primary that loses all its slots becomes a replica of the winner.

(Redis Cluster specification, "Hash slots configuration propagation"; Redis: clusterUpdateSlotsConfigWith.)
"""

from typing import Final

from trivet_node.cluster import slot_ledger, timeline
from trivet_node.cluster.claims import reopened_imports, successors
from trivet_node.cluster.effects import DeleteSlotKeys
from trivet_node.cluster.epochs import EpochCause, take_epoch
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import ClusterNode, same_shard
from trivet_node.cluster.state import ANNOUNCE, SAVE, ClusterState
from trivet_wire.host.steps import declare_step

_CLAIM_SAVED: Final = declare_step("election: a new primary has saved its claim, and has not announced it")


def accept_claim(state: ClusterState, claimant: ClusterNode, epoch: int, claimed: int) -> None:
    """Assign to `claimant` its `claimed` slots, unless their owners claim them with an epoch that is not older."""
    if claimant is state.myself:
        return
    _assign_claimed(state, claimant, epoch, claimed)
    if successors.must_yield(state, claimant, epoch):
        slots = state.myself.slots
        state.table.assign(slots, claimant)
        _handle_lost_slots(state, state.myself, claimant, slots, True)


def _assign_claimed(state: ClusterState, claimant: ClusterNode, epoch: int, claimed: int) -> None:
    table = state.table
    if claimed == claimant.slots and not table.unclaimed:
        # Nearly every heartbeat ends here. Each operation below makes a number of 2 KB.
        return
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
    if state.myself.is_replica() and not same_shard(claimant, state.myself):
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
    former = [node for node in state.voters() if same_shard(node, myself) and node.id != myself.primary_id]
    return state.table.vacated | sum([node.slots for node in former])


def anticipate_claim(state: ClusterState, former: ClusterNode, record: NodeRecord) -> None:
    """Pass on the slots of a primary whose `record` says that its replica has replaced it.

    The slots count as unclaimed, so any claim still takes them.
    """
    successor = successors.anticipated(state, former, record)
    if successor is None:
        return
    slots = former.slots & record.slots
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
    """If `claimant` replaces the primary of its shard, note that for CLUSTER SHARDS and CLUSTER TIMELINE."""
    for owner in state.voters():
        if owner is not claimant and same_shard(owner, claimant) and not owner.slots & ~won:
            owner.is_replaced = owner is not state.myself
            state.record(owner, timeline.PROMOTED, claimant, f"epoch {epoch}")


def _slots_imported_from_others(state: ClusterState, claimant: ClusterNode) -> int:
    """Return the slots that this node imports, except those that `claimant` has from its shard by a failover.

    CLUSTER SETSLOT decides when such a slot gets a new owner, as long as the present one claims it.
    """
    slots = 0
    if state.myself.is_replica():
        return slots
    for slot, source in state.table.importing.items():
        if source is claimant or not same_shard(source, claimant):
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
        elif target.slots == 0 and same_shard(target, winner):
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
        successors.pass_claim_on(state, winner)
    # A replaced primary can win slots that its successor has given up.
    is_outdated = winner.config_epoch < primary.config_epoch
    if state.follows_record and same_shard(winner, state.myself) and not is_outdated:
        # A shard has one primary. If the record names this node, it takes all slots back, and needs their keys.
        state.table.assign(primary.slots, winner)
        is_failover = True
    successor = slot_ledger.present_primary(state, primary.id)
    if successor is not None and successor is not primary and successor.is_voter() and successor is not state.myself:
        # Slots may have moved to or from the shard since the failover. Then `winner` does not show it.
        if not same_shard(winner, successor):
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
        if state.is_handing_over:
            # The target defends the slots only after it has this node's heartbeat (missed_moves.py).
            state.todo |= ANNOUNCE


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
    # Its own history begins here. A node with a greater offset has other writes, not newer ones.
    state.loaded_history_id = ""
    state.make_primary(state.myself)
    state.end_failovers()
    if primary is not None:
        primary.is_replaced = True
        state.table.assign(primary.slots, state.myself)
    # CLUSTER BUMPEPOCH can raise the epoch of a candidate during its election.
    take_epoch(state, EpochCause.PROMOTION, max(epoch, state.myself.config_epoch + 1))
    state.reach(_CLAIM_SAVED)


def follow_new_primary(state: ClusterState) -> None:
    """Let this replica leave a primary that has been replaced, although no claim has shown that."""
    successor = successors.new_primary(state)
    if successor is not None:
        state.log("notice", f"Node {successor.id} has replaced the primary: becoming its replica")
        become_replica(state, successor)
