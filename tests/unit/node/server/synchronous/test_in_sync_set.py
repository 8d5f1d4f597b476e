"""The rules of the in-sync set."""

import attrs
import pytest

from trivet_node.server.synchronous.machine.in_sync_set import Facts, InSyncSet, Peer, State
from trivet_wire.record.messages import Member, Record

A, B, C = (Member(name, "1") for name in "abc")
BOTH = Record("id", 5, A, (A, B), ("x", "y", "z"))


def step(machine, record=None, **facts):
    machine.step(
        Facts(record or machine.configuration, **{"is_primary": machine.myself == A, "down_after_ms": 1000, **facts})
    )
    return machine


def leader():
    machine = step(InSyncSet(A), BOTH)
    assert machine.state == State.PROMOTING
    assert step(machine, machine.proposal).state == State.LEADS
    return machine


def test_the_primary_waits_for_a_silent_member_until_its_removal_is_decided():
    machine = leader()
    assert step(machine, peers=(Peer(B, 999),)).proposal is None
    step(machine, peers=(Peer(B, 1000),))
    assert (machine.waits_for(), machine.is_only_copy()) == ([B], True)
    assert step(machine, machine.proposal).waits_for() == []


def test_the_primary_waits_for_a_new_member_before_and_while_it_is_proposed():
    machine = step(leader(), peers=(Peer(C, has_all_acknowledged=False),))
    assert (machine.waits_for(), machine.proposal) == ([B, C], None)
    assert step(machine, peers=(Peer(C),)).proposal.members == (A, B, C)
    assert step(machine, peers=(Peer(C, 9000, is_connected=False),)).waits_for() == [B, C]


def test_the_record_gets_the_new_address_of_a_member():
    peers = (Peer(attrs.evolve(B, address="moved:1")),)
    machine = step(leader(), peers=peers)
    assert machine.proposal.members[1].address == "moved:1"
    assert step(machine, machine.proposal, peers=peers).proposal is None


def test_no_replica_joins_without_voters():
    assert step(leader(), peers=(Peer(C),), has_voters=False).waits_for() == [B]


def test_the_mode_ends_when_that_is_decided():
    machine = step(leader(), is_mode_on=False)
    assert (machine.state, machine.waits_for()) == (State.LEADS, [B])
    assert step(machine, machine.proposal, is_mode_on=False).state == State.OFF


def test_a_primary_that_has_lost_its_role_needs_a_new_version():
    machine = step(leader(), is_primary=False)
    assert machine.state == State.PROMOTING
    assert step(machine, machine.configuration.successor(B, (B,))).state == State.FOLLOWS


def test_a_restarted_primary_that_loses_its_role_before_it_serves_asks_again():
    machine = step(InSyncSet(A), BOTH)
    step(machine, machine.proposal, has_granted_lease=True)
    assert step(machine, is_primary=False).state == State.PROMOTING


def test_a_promoted_member_stops_acknowledging_and_waits_for_its_leases():
    machine = step(InSyncSet(B), BOTH)
    machine.set_source(A)
    machine.request_promotion()
    assert step(machine).is_only_copy()
    assert machine.may_acknowledge()
    assert step(machine, machine.proposal, has_granted_lease=True).state == State.PROMOTING
    assert not machine.may_acknowledge()
    assert step(machine).state == State.LEADS


@pytest.mark.parametrize("winner", [BOTH.successor(A, (A,)), BOTH.successor(C, (C, B))])
def test_a_candidate_gives_up_when_it_is_removed_or_another_has_won(winner):
    machine = step(InSyncSet(B), BOTH)
    machine.request_promotion()
    assert step(step(machine), winner).proposal is None


@pytest.mark.parametrize(("offset", "winner"), [(9, "a"), (10, "a"), (11, "b")])
def test_the_longest_history_wins_when_all_members_have_returned(offset, winner):
    first, second = InSyncSet(Member("a", "2")), InSyncSet(Member("b", "2"))
    first.loaded_offset, second.loaded_offset = 10, offset
    record = step(first, BOTH).proposal
    assert step(first, record).proposal is None
    assert step(InSyncSet(Member("empty", "1")), record).proposal is None
    record = step(second, record).proposal
    assert (step(first, record).proposal or record).primary == Member(winner, "2")
