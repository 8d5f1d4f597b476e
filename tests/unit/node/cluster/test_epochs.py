"""Two primaries have the same config epoch: which of them takes a new one."""

from random import Random

import pytest

from trivet_node.cluster import messages, sending
from trivet_node.cluster.claims import collisions
from trivet_node.cluster.epochs import NO_DOUBT, UNCONFIRMED, WITHOUT_VOTES
from trivet_node.cluster.nodes import PRIMARY, REPLICA, ClusterNode
from trivet_node.cluster.options import ClusterOptions
from trivet_node.cluster.slots import range_of_slots
from trivet_node.cluster.state import ClusterState, new_state
from trivet_wire.requests import RequestParser

SMALLER, GREATER = "a" * 40, "b" * 40
EPOCH = 7
SLOTS = range_of_slots(0, 99)
DOUBTS = (NO_DOUBT, WITHOUT_VOTES, UNCONFIRMED)


def primary_with(node_id: str, doubt: int, slots: int = SLOTS) -> ClusterState:
    state = new_state(ClusterOptions(), Random(1), node_id, "c" * 40)
    state.myself.port, state.myself.bus_port = 6379, 16379
    state.current_epoch = state.myself.config_epoch = EPOCH
    state.table.assign(slots, state.myself)
    if doubt == WITHOUT_VOTES:
        state.takeover_epoch = EPOCH
    elif doubt == UNCONFIRMED:
        state.unconfirmed_since_ms = 1
    return state


def header_of(state: ClusterState) -> messages.NodeRecord:
    parser = RequestParser()
    parser.feed(sending.encode_heartbeat(state, messages.PING, []))
    return messages.decode_message(parser.next() or [], {}).sender


def takes_new_epoch(state: ClusterState, other: ClusterState, flags: int = PRIMARY) -> bool:
    """Return whether a primary takes a new epoch when it hears of another node with the same one."""
    node = ClusterNode(other.myself.id, flags)
    node.config_epoch = EPOCH
    collisions.resolve(state, node, header_of(other))
    assert state.myself.config_epoch in (EPOCH, EPOCH + 1)
    return state.myself.config_epoch != EPOCH


@pytest.mark.parametrize("node_id", [SMALLER, GREATER])
@pytest.mark.parametrize(
    ("less", "more"), [(NO_DOUBT, WITHOUT_VOTES), (NO_DOUBT, UNCONFIRMED), (WITHOUT_VOTES, UNCONFIRMED)]
)
def test_the_less_doubtful_claim_on_the_same_slots_wins(node_id: str, less: int, more: int) -> None:
    other_id = SMALLER if node_id == GREATER else GREATER
    assert takes_new_epoch(primary_with(node_id, less), primary_with(other_id, more))
    assert not takes_new_epoch(primary_with(node_id, more), primary_with(other_id, less))


@pytest.mark.parametrize("doubt", DOUBTS)
def test_the_smaller_id_takes_a_new_epoch_if_both_claims_are_equally_doubtful(doubt: int) -> None:
    assert takes_new_epoch(primary_with(SMALLER, doubt), primary_with(GREATER, doubt))
    assert not takes_new_epoch(primary_with(GREATER, doubt), primary_with(SMALLER, doubt))


@pytest.mark.parametrize("other_slots", [0, range_of_slots(100, 199)])
@pytest.mark.parametrize("doubts", [(NO_DOUBT, UNCONFIRMED), (WITHOUT_VOTES, NO_DOUBT)])
def test_the_smaller_id_takes_a_new_epoch_if_the_slots_differ(other_slots: int, doubts: tuple[int, int]) -> None:
    mine, others = doubts
    assert takes_new_epoch(primary_with(SMALLER, mine), primary_with(GREATER, others, other_slots))
    assert not takes_new_epoch(primary_with(GREATER, mine), primary_with(SMALLER, others, other_slots))


@pytest.mark.parametrize("other_slots", [0, range_of_slots(100, 199)])
@pytest.mark.parametrize("ids", [(SMALLER, GREATER), (GREATER, SMALLER)])
def test_an_unconfirmed_primary_keeps_its_epoch_if_the_slots_differ(other_slots, ids):
    assert not takes_new_epoch(primary_with(ids[0], UNCONFIRMED), primary_with(ids[1], NO_DOUBT, other_slots))


def test_the_epoch_of_a_replica_is_no_collision() -> None:
    assert not takes_new_epoch(primary_with(SMALLER, NO_DOUBT), primary_with(GREATER, UNCONFIRMED), REPLICA)


def test_a_new_epoch_ends_the_doubt_about_a_takeover() -> None:
    state = primary_with(SMALLER, WITHOUT_VOTES)
    assert header_of(state).doubt == WITHOUT_VOTES
    state.myself.config_epoch += 1
    assert header_of(state).doubt == NO_DOUBT
