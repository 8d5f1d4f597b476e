"""With synchronous replication, the shard's record names the primary, and the claims on slots follow it."""

from trivet_node.cluster import slot_ledger
from trivet_node.cluster.claims.ownership import become_primary
from trivet_node.cluster.epochs import EpochCause, greatest_epoch, may_take_epoch, take_epoch
from trivet_node.cluster.nodes import same_shard
from trivet_node.cluster.state import ClusterState


def claim_shard(state: ClusterState) -> bool:
    """Make the record's primary the owner of all slots of its shard. Return whether that has changed anything."""
    myself = state.myself
    slots = 0
    for node in state.voters():
        if node is not myself and same_shard(node, myself):
            slots |= node.slots & ~state.table.unclaimed
    ledger = slot_ledger.saved_ledger(state)
    if ledger is not None:
        slots &= ledger.slots
    if myself.is_replica():
        become_primary(state, greatest_epoch(state) + 1)
        slot_ledger.restore(state)
    elif slots and may_take_epoch(state, EpochCause.SHARD_CONFIGURATION):
        take_epoch(state, EpochCause.SHARD_CONFIGURATION)
    else:
        return False
    state.table.assign(slots, myself)
    return True
