"""What a node proposes when versions, requests and failures cross.

A is the primary, B is a member, and C is no member. P1 and the like are rules of docs/specification/synchronous.md.
"""

import attrs
import pytest

from trivet_node.server.synchronous.machine.in_sync_set import Facts, InSyncSet, Peer, State
from trivet_wire.record.messages import Member, Record

A, B, C = (Member(name, "1") for name in "abc")
BOTH = Record("id", 5, A, (A, B), ("x", "y", "z"))
ENDED = BOTH.successor(A, ())
# B after a power failure.
FORMER_B = Member("b", "2")


def step(node, record=None, **facts):
    node.step(Facts(record or node.configuration, **{"is_primary": node.myself == A, "down_after_ms": 5000, **facts}))
    return node


def primary():
    node = step(InSyncSet(A), BOTH)
    assert step(node, node.proposal).state is State.LEADS
    return node


def candidate(myself=B):
    node = step(InSyncSet(myself), BOTH)
    node.request_promotion()
    assert step(node).proposal.primary == myself
    return node


def returned(member, offset):
    return attrs.evolve(member, returned_offset=offset)


@pytest.mark.parametrize(
    ("peer", "is_removed"),
    [
        (Peer(B, 499, is_connected=False, has_disconnected=True), False),
        (Peer(B, 500, is_connected=False, has_disconnected=True), True),
        (Peer(B, 500), False),
    ],
)
def test_a_member_whose_connection_has_closed_has_half_a_second_to_return(peer, is_removed):
    """P2."""
    assert step(primary(), peers=(peer,)).is_only_copy() == is_removed


def test_the_primary_does_not_wait_for_a_replica_that_has_just_left_and_is_no_member():
    assert step(primary(), peers=(Peer(C, is_connected=False),)).waits_for() == [B]


def test_the_primary_removes_a_member_that_has_reported_a_power_failure_at_once():
    """Its former IDs will never acknowledge again."""
    node = primary()
    step(node, node.configuration.successor(A, (A, returned(B, 10))))
    assert node.proposal.members == (A,)


def test_a_change_of_the_members_is_no_end_of_the_mode():
    assert not step(primary(), peers=(Peer(C),)).proposes_end()


def test_a_proposal_stands_although_the_primary_has_lost_its_role():
    """V3: it can still win, so the node must go on with the fsyncs of an only copy."""
    node = step(primary(), peers=(Peer(B, 5000),))
    assert step(node, is_primary=False).proposal.members == (A,)


def test_a_proposal_stands_although_the_candidate_has_taken_new_ids():
    node = candidate()
    node.rename(C)
    assert step(node).proposal == BOTH.successor(B, (B,))
    assert node.state is State.FOLLOWS


def test_only_a_proposal_to_replace_another_primary_is_saved_as_a_candidacy():
    """After a restart, a candidate asks for the role again."""
    assert candidate().is_candidate()
    assert not step(primary(), peers=(Peer(B, 5000),)).is_candidate()
    assert not step(InSyncSet(A), BOTH).is_candidate()


@pytest.mark.parametrize(
    "decided", [BOTH.successor(A, (A,)), attrs.evolve(BOTH, version=7)], ids=["other members", "another version"]
)
def test_only_its_own_proposal_lets_a_restarted_primary_serve(decided):
    """P6: the process before it may have proposed what is decided, and more."""
    node = step(step(InSyncSet(A), BOTH), decided)
    assert (node.state, node.proposal) == (State.PROMOTING, decided.successor(A, decided.members))


@pytest.mark.parametrize(("leader", "members"), [(B, (B,)), (A, ())], ids=["replaced", "ended"])
def test_a_primary_that_has_ceased_to_lead_needs_a_proposal_of_its_own_to_lead_again(leader, members):
    node = primary()
    step(node, node.configuration.successor(leader, members))
    assert step(node, node.configuration.successor(A, (A,))).state is State.PROMOTING


def test_a_winner_that_is_still_a_replica_after_its_promotion_needs_a_new_version():
    """P6: a command may have made it a replica again, and it may have copied other data."""
    node = candidate()
    assert step(node, node.proposal).state is State.LEADS
    assert step(node, is_primary=False).state is State.PROMOTING


def test_a_request_to_take_over_does_not_outlast_the_mode():
    node = step(candidate(), ENDED)
    assert step(node, ENDED.successor(A, (A,))).proposal is None


@pytest.mark.parametrize("known", [None, ENDED])
def test_a_request_to_take_over_before_the_mode_begins_is_void(known):
    node = step(InSyncSet(B), known)
    node.request_promotion()
    assert step(node, ENDED.successor(A, (A,))).proposal is None


@pytest.mark.parametrize(("may_take_over", "state"), [(True, State.PROMOTING), (False, State.FOLLOWS)])
def test_a_member_replaces_a_primary_that_has_reported_a_power_failure_unless_its_priority_is_0(may_take_over, state):
    """P5: that node answers PING, so no sentinel asks the member."""
    assert step(InSyncSet(B), BOTH.successor(A, (returned(A, 10), B)), may_take_over=may_take_over).state is state


def test_the_report_of_a_power_failure_is_no_candidacy():
    node = step(InSyncSet(FORMER_B), BOTH)
    assert (node.proposal.primary, node.state) == (A, State.FOLLOWS)


def test_a_node_competes_with_the_offset_that_it_has_reported_and_not_with_that_of_a_later_start():
    """D2: all members must choose the same one."""
    node = InSyncSet(FORMER_B)
    node.loaded_offset = 30
    assert step(node, BOTH.successor(A, (returned(A, 20), returned(B, 10)))).proposal is None


def test_an_assertion_stops_a_primary_that_would_not_begin_alone():
    with pytest.raises(AssertionError, match="begins alone"):
        step(InSyncSet(A), ENDED, first=ENDED.successor(A, (A, B)))
    node = primary()
    with pytest.raises(AssertionError, match="begins alone"):
        step(node, new_voters=node.configuration.successor(B, (A, B)))


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("myself", "members"),
    [(C, (returned(A, 10), returned(B, 10))), (FORMER_B, (A, B))],
    ids=["it was no member", "another member may have all data"],
)
def test_an_assertion_stops_a_node_that_would_take_over_wrongly_after_a_power_failure(myself, members, monkeypatch):
    monkeypatch.setattr(InSyncSet, "_may_replace", lambda *_: True)
    with pytest.raises(AssertionError, match="no other node replaces the primary"):
        step(InSyncSet(myself), BOTH.successor(A, members))
