"""What a node asks of which sentinels while their reports, groups and connections change."""

from random import Random

import attrs
import pytest

from trivet_node.server.synchronous.machine.voting import Voting
from trivet_wire.record import acceptor
from trivet_wire.record.messages import Ballot, Member, Record, Report, Request, Vote
from trivet_wire.record.proposer import Proposer

A, B = Member("a", "1"), Member("b", "1")
VOTERS = ("x-1", "y-1", "z-1")
BOTH = Record("id", 5, A, (A, B), VOTERS)
ALONE = BOTH.successor(A, (A,))
OTHER_SHARD = Record("other", 9, B, (B,), VOTERS)


def connected(decided, voters=VOTERS):
    voting = Voting("run", Random(1))
    for client_id, voter in enumerate(voters):
        voting.receive(client_id, Report(voter, Vote(decided)), 0)
    voting.take_pushes(0)
    return voting


def outcome(voting, voters=VOTERS):
    """Let the sentinels and a member answer both phases of a ballot."""
    voters = (*voters, "a-node1")
    votes = [Vote(voting.decided())] * len(voters)
    voting.receive(len(voters) - 1, Report(voters[-1], votes[-1], member="a"), 0)
    for _ in range(2):
        for client_id, _, request in voting.take_pushes(0):
            votes[client_id] = acceptor.answer(votes[client_id], request)
            voting.receive(client_id, Report(voters[client_id], votes[client_id], member=voters[client_id][0]), 0)
    return voting.decided()


def test_a_later_proposal_replaces_an_earlier_one_that_no_sentinel_has_accepted():
    voting = connected(BOTH)
    assert voting.propose(ALONE)
    assert not voting.propose(ALONE)
    assert voting.propose(BOTH.successor(B, (B,)))
    assert outcome(voting).primary == B


def test_a_proposal_begins_anew_after_the_node_has_forgotten_its_ballots():
    voting = connected(BOTH)
    voting.propose(ALONE)
    voting.proposer.reset(BOTH)
    voting.propose(ALONE)
    assert outcome(voting) == ALONE


def test_a_node_may_rest_only_without_news_and_without_a_proposal():
    voting = connected(BOTH)
    assert not voting.may_push()
    voting.learn(ALONE)
    assert voting.may_push()
    voting.take_pushes(0)
    voting.propose(ALONE.successor(A, ()))
    assert voting.may_push()


def test_a_sentinel_does_not_become_a_voter_by_connecting():
    sentinels = (*VOTERS, "new-1")
    voting = connected(BOTH, sentinels)
    voting.propose(ALONE)
    assert outcome(voting, sentinels).voters == VOTERS


def test_a_first_version_does_not_shrink_to_two_voters_when_one_leaves():
    voting = connected(None)
    voting.propose(voting.first(A, Random(1), 0))
    voting.observe([0, 1], 0)
    assert outcome(voting) is None


@pytest.mark.parametrize(
    ("known_to_sentinel", "is_proposed"),
    [(BOTH, True), (attrs.evolve(BOTH, version=4, voters=("v-1", "x-1", "y-1")), False), (None, False)],
)
def test_a_wish_for_other_voters_counts_only_in_place_of_the_current_ones(known_to_sentinel, is_proposed):
    voting = connected(BOTH)
    wanted = ("new-1", "x-1", "y-1")
    voting.receive(0, Report("x-1", Vote(known_to_sentinel), wanted_voters=wanted), 0)
    assert voting.wanted_voters(0) == (attrs.evolve(BOTH, version=6, voters=wanted) if is_proposed else None)


def test_a_node_that_has_left_its_shard_ignores_the_wishes_of_its_sentinels():
    voting = connected(BOTH)
    voting.receive(0, Report("x-1", Vote(BOTH), wanted_voters=("new-1", "x-1", "y-1")), 0)
    voting.proposer.reset(None)
    assert voting.wanted_voters(0) is None


@pytest.mark.parametrize(("current", "stale"), [("m", "n"), ("n", "m")])
@pytest.mark.parametrize("stale_record", [None, OTHER_SHARD])
def test_a_node_in_two_groups_of_a_sentinel_asks_the_one_that_has_its_configuration(current, stale, stale_record):
    voting = Voting("run", Random(1))
    voting.receive(0, Report("x-1", Vote(BOTH), current), 0)
    voting.receive(0, Report("x-1", Vote(stale_record), stale), 0)
    voting.propose(ALONE)
    assert {push.group for push in voting.take_pushes(0)} == {current}


def test_a_node_does_not_adopt_a_later_version_of_another_shard():
    proposer = Proposer("run", Random(1), BOTH)
    proposer.learn(OTHER_SHARD)
    assert proposer.record == BOTH


def test_a_sentinel_ignores_a_ballot_that_is_based_on_an_earlier_version():
    """It would take the proposal for one of the next version."""
    late = Request(BOTH, Ballot(9, "run"), BOTH.successor(B, (B,)))
    assert acceptor.answer(Vote(ALONE), late) == Vote(ALONE)
