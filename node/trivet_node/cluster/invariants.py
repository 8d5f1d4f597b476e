"""What holds for the cluster machine between two steps, whatever other nodes send. The simulation checks it."""

from trivet_node.cluster.nodes import NEVER
from trivet_node.cluster.state import ClusterState


def check_invariants(state: ClusterState) -> None:
    _check_slots(state)
    myself = state.myself
    assert state.nodes[myself.id] is myself
    assert myself.is_primary() != myself.is_replica()
    assert myself.is_primary() == (myself.primary_id == "")
    assert state.current_epoch >= myself.config_epoch, "a new epoch must be greater than this node's own"
    assert myself.is_replica() or state.candidacy.request_at_ms == NEVER, "only a replica is a candidate"
    assert myself.is_primary() or not state.manual_failover.replica_id, "only a primary hands over"
    assert myself.is_primary() or not state.table.spared, "only a primary spares keys"
    assert not state.table.spared & myself.slots, "a spared slot is lost"
    assert not (state.healthy and state.in_minority), "a node in the minority serves nothing"
    assert state.healthy or 1 not in state.served_slots


def _check_slots(state: ClusterState) -> None:
    table = state.table
    owned = 0
    for node in state.nodes.values():
        if node.slots:
            assert not node.is_replica(), "a replica owns no slots"
            assert not owned & node.slots, "a slot has one owner"
            assert table.owners[node.slots.bit_length() - 1] is node
            owned |= node.slots
    assert owned == table.assigned, "the table and the nodes agree about assigned slots"
    assert table.unclaimed & owned == table.unclaimed, "an unclaimed slot has a former owner"
