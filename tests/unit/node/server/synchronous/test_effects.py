"""The machine of synchronous replication without a node: what it asks of its driver after which events.

A is the primary, B is a member, and C is no member. P1 and the like are rules of docs/specification/synchronous.md.
"""

from random import Random

import attrs
import pytest

from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.server.synchronous.machine.effects import (
    Acknowledge,
    Action,
    Log,
    NodeFacts,
    Reach,
    Serve,
    Suspend,
    TakeRole,
)
from trivet_node.server.synchronous.machine.handshake import HandshakeMessage
from trivet_node.server.synchronous.machine.identity import SavedState, Start
from trivet_node.server.synchronous.machine.in_sync_set import Peer, State, member_name
from trivet_node.server.synchronous.machine.machine import SyncMachine
from trivet_wire.record.messages import Member, Record, Report, Vote, Watermark

A, B, C = (Member(name, "1", f"{name}:1") for name in "abc")
VOTERS = ("x-1", "y-1", "z-1")
BOTH = Record("id", 5, A, (A, B), VOTERS)
ENDED = BOTH.successor(A, ())
OTHER_SHARD = Record("other", 1, Member("d", "1"), (Member("d", "1"),), VOTERS)
# The leases of an earlier process are over, and clients still have patience.
SOON_MS = 1000
LATE_MS = 60_000


class Node:
    """A machine that has just started with `record` in its state file, and a driver that only reports outcomes."""

    def __init__(self, myself, record=None, **facts):
        self.machine = SyncMachine("run", Random(1))
        self.in_sync, self.voting = self.machine.in_sync, self.machine.voting
        self.machine.restore(Start(SavedState(myself.node, myself.data_id, record, is_durable=True), has_files=True))
        self.machine.start(0)
        self.can_save = self.can_fsync = True
        usual = NodeFacts(
            now_ms=SOON_MS,
            is_primary=myself == A,
            offset=100,
            address=myself.address,
            shard_id="",
            is_mode_on=True,
            may_take_over=True,
            min_replicas=0,
            peers=(),
            granted_until_ms=0,
            obstacle="",
            has_diverged=False,
            lacks_slots=False,
            successor="",
        )
        self.facts = attrs.evolve(usual, **facts)

    def meet_sentinels(self, voters=VOTERS, is_to_primary=True):
        for client_id, voter in enumerate(voters):
            self.voting.receive(client_id, Report(voter, Vote(), down_after_ms=1000, is_to_primary=is_to_primary), 0)
        return self

    def lose_sentinels(self):
        self.voting.observe([], 0)

    def step(self, **changes):
        self._observe(**changes)
        if self.machine.rests(self.facts.is_mode_on):
            return []
        return [self._carry_out(effect) for effect in self.machine.effects()]

    def learn(self, record, **changes):
        self.voting.learn(record)
        return self.step(**changes)

    def proposal(self):
        """Return what the node asks of the sentinels."""
        return self.voting.proposer.proposal

    def win(self, **changes):
        assert self.proposal() is not None
        return self.learn(self.proposal(), **changes)

    def take_over(self, accepts_loss=False, **changes):
        if accepts_loss:
            self.machine.accept_loss()
            return self.step(**changes)
        self.in_sync.request_promotion()
        self.step()
        return self.win(**changes)

    def may_copy(self, answer, is_gone=False):
        """Give the node the answer to a handshake."""
        self.step()
        self.machine.learn_from_primary(answer, is_gone)
        self.step()
        refusal = self.machine.choose_source(answer, is_gone, self.facts.may_take_over)
        self.step()
        return not refusal

    def reason(self, is_linked=False):
        return self.machine.wait_reason(self.facts, is_linked)

    def _observe(self, **changes):
        self.facts = attrs.evolve(self.facts, **changes)
        self.machine.observe(self.facts)

    def _carry_out(self, effect):
        if effect is Action.SAVE_STATE and self.can_save:
            self.machine.saved(self.machine.state_to_save())
        elif effect is Action.SAVE_STATE:
            self.machine.begin_save(self.machine.state_to_save())
            self.machine.end_save("No space left on device")
        elif effect in (Action.SYNC_EACH_BURST, Action.SYNC_AS_CONFIGURED):
            self.machine.data_stored(self.can_fsync)
        elif isinstance(effect, TakeRole) and effect.leads:
            self._observe(is_primary=True)
        return effect


def primary(record=BOTH, **facts):
    node = Node(A, record, **facts).meet_sentinels()
    node.step()
    assert serves(node.win())
    return node


def replica(myself=B, record=BOTH, **facts):
    node = Node(myself, record, **facts).meet_sentinels(is_to_primary=False)
    assert node.may_copy(HandshakeMessage(record, leads=True))
    return node


def asynchronous_primary(**facts):
    node = Node(A, is_mode_on=False, **facts)
    node.step()
    return node


def remove(node, member):
    node.step(peers=(Peer(member, LATE_MS),))
    return node.win(peers=())


def of_kind(kind, effects):
    return [effect for effect in effects if isinstance(effect, kind)]


def serves(effects):
    return bool(of_kind(Serve, effects)) or Action.SWITCH_OFF in effects


def warnings(effects):
    return [log.text for log in of_kind(Log, effects) if log.level == "warning"]


def steps(effects):
    return [reach.step.removeprefix("sync: ") for reach in of_kind(Reach, effects) if "not saved" not in reach.step]


def returned(member):
    return attrs.evolve(member, returned_offset=100)


# The beginning and the end of the mode.


def test_a_working_primary_serves_on_while_the_sentinels_vote_on_the_first_version():
    node = asynchronous_primary().meet_sentinels()
    assert serves(node.step(is_mode_on=True))
    assert serves(node.step(now_ms=LATE_MS))


def test_a_primary_serves_on_if_the_mode_is_switched_on_again_while_it_ends():
    node = primary()
    node.step(is_mode_on=False)
    assert serves(node.win(is_mode_on=True))


def test_a_primary_that_starts_with_the_mode_waits_for_a_version():
    """It may have lost its state file, and another node may be the primary."""
    assert Suspend("") in Node(A).step()


def test_a_promoted_replica_waits_for_the_first_version():
    node = asynchronous_primary()
    node.step(is_mode_on=True, is_primary=False)
    assert not serves(node.step(is_primary=True))


def test_a_primary_that_waits_for_the_first_version_serves_when_the_mode_is_switched_off():
    node = Node(A)
    node.step()
    assert serves(node.step(is_mode_on=False))


def test_a_node_without_the_mode_still_heeds_a_version_that_it_learns():
    assert Suspend("") in asynchronous_primary().learn(BOTH.successor(B, (B,)))


@pytest.mark.parametrize(
    ("obstacle", "sentinels", "reason"),
    [
        ("its file is not complete", {}, "its file is not complete"),
        ("", {"voters": VOTERS[:2]}, "it needs 3 sentinels"),
        ("", {"is_to_primary": False}, "the sentinels know another primary"),
    ],
)
def test_a_primary_proposes_no_first_version_against_an_obstacle_and_names_it(obstacle, sentinels, reason):
    node = Node(A, obstacle=obstacle).meet_sentinels(**sentinels)
    node.step()
    assert node.proposal() is None
    assert reason in node.reason()


def test_without_an_obstacle_a_primary_proposes_itself_alone_and_says_that_the_sentinels_vote():
    node = Node(A).meet_sentinels()
    node.step()
    assert (node.proposal().members, node.proposal().voters) == ((A,), VOTERS)
    assert node.reason().endswith("the sentinels are voting")


def test_a_replica_proposes_no_first_version_even_if_the_sentinels_take_it_for_the_primary():
    node = Node(B).meet_sentinels()
    node.step()
    assert node.proposal() is None


def test_a_new_beginning_under_another_primary_is_no_loss():
    node = Node(A, BOTH.successor(B, ()), is_mode_on=False).meet_sentinels()
    node.step()
    effects = node.step(is_mode_on=True)
    assert serves(effects)
    assert Action.CLOSE_HELD not in effects
    assert warnings(node.win()) == []


def test_the_end_of_the_mode_releases_the_held_replies():
    node = primary(min_replicas=1)
    node.step(is_mode_on=False)
    effects = node.win()
    assert Action.SWITCH_OFF in effects
    assert Action.CLOSE_HELD not in effects


def test_a_member_acknowledges_until_the_end_is_decided_whatever_its_own_setting_is():
    """An operator switches one node after the other. The primary would wait for this one."""
    assert of_kind(Acknowledge, replica(B).step(is_mode_on=False))


def test_a_replica_that_is_no_member_acknowledges_only_with_the_mode():
    node = replica(C)
    assert of_kind(Acknowledge, node.step())
    assert not of_kind(Acknowledge, node.step(is_mode_on=False))


def test_a_replica_acknowledges_nothing_after_the_end():
    assert not of_kind(Acknowledge, replica().learn(ENDED))


@pytest.mark.parametrize(("record", "is_synchronous"), [(None, False), (BOTH, True), (ENDED, False)])
def test_a_node_that_names_no_mode_has_that_of_its_configuration(record, is_synchronous):
    assert Node(B, record).meet_sentinels().machine.is_shard_synchronous() == is_synchronous


def test_only_the_primary_of_a_new_shard_takes_the_mode_of_its_cluster():
    def takes_it(record, is_to_primary):
        node = Node(A, record)
        node.voting.receive(0, Report("x-1", Vote(record), is_to_primary=is_to_primary, is_cluster_synchronous=True), 0)
        return node.machine.is_shard_synchronous()

    assert takes_it(None, True)
    # A replica follows its primary, which may name `async`.
    assert not takes_it(None, False)
    # An operator has ended the mode in this shard.
    assert not takes_it(ENDED, True)


# Slots.


def test_a_new_primary_without_slots_serves_alone_and_keeps_what_it_imports():
    """No sentinel monitors it before it has a slot. It is the only copy, and the first version needs its ledger."""
    for node in (Node(A, lacks_slots=True), asynchronous_primary(lacks_slots=True)):
        effects = node.step(is_mode_on=True)
        assert [one.awaited for one in of_kind(Serve, effects)] == [[]]
        assert Action.SYNC_EACH_BURST in effects
        assert Action.FORGET_LEDGER not in effects


def test_a_primary_without_slots_does_not_serve_alone_if_its_shard_has_members():
    assert not serves(Node(A, BOTH, lacks_slots=True).step())


def test_a_replica_without_slots_syncs_as_configured():
    assert Action.SYNC_AS_CONFIGURED in Node(B, lacks_slots=True).step()


def test_the_ledger_goes_only_where_slots_can_move_without_an_entry():
    assert Action.FORGET_LEDGER in asynchronous_primary().step(is_mode_on=True)
    assert Action.FORGET_LEDGER in Node(B).step()
    assert Action.FORGET_LEDGER not in Node(A).step()
    assert Action.FORGET_LEDGER not in primary().step()


# Changes of the primary and the members.


@pytest.mark.parametrize("members", [(B,), ()], ids=["replaced", "the successor has ended the mode"])
def test_a_replaced_primary_closes_its_held_replies_and_does_not_release_them(members):
    """W5: they may concern writes that the successor lacks."""
    node = primary()
    effects = node.learn(node.in_sync.configuration.successor(B, members))
    assert effects.index(Suspend("")) < effects.index(Action.CLOSE_HELD)
    assert not serves(effects)


def test_a_primary_that_learns_of_another_before_its_first_version_closes_its_held_replies():
    node = Node(A, lacks_slots=True)
    node.step()
    assert Action.CLOSE_HELD in node.learn(BOTH.successor(B, (B,)))


def test_a_replica_that_begins_to_follow_goes_on_with_its_clients():
    effects = Node(B).learn(BOTH)
    assert not of_kind(Suspend, effects)
    assert Action.CLOSE_HELD not in effects


@pytest.mark.parametrize(("min_replicas", "closes"), [(0, False), (1, True)])
def test_held_replies_leave_after_a_removal_only_if_their_writes_have_enough_copies(min_replicas, closes):
    assert (Action.CLOSE_HELD in remove(primary(min_replicas=min_replicas), B)) == closes


def test_a_new_member_closes_no_replies_although_there_are_still_too_few_copies():
    node = primary(min_replicas=5)
    node.step(peers=(Peer(C),))
    assert Action.CLOSE_HELD not in node.win()


def test_only_a_node_that_takes_over_without_being_a_member_warns_of_a_loss():
    assert "writes after that offset are lost" in warnings(replica(C).take_over(accepts_loss=True))[0]
    assert warnings(replica(B).take_over()) == []
    assert warnings(replica(C).learn(BOTH.successor(B, (B,)))) == []


def test_a_primary_runs_no_command_while_its_successor_asks_for_the_role():
    """It has given up its leases, so the successor can serve at any moment."""
    effects = primary().step(successor=member_name(B))
    assert not serves(effects)
    assert Action.ABORT_HANDOVER not in effects


def test_a_handover_is_aborted_if_no_majority_can_decide_it():
    node = primary()
    node.lose_sentinels()
    assert Action.ABORT_HANDOVER not in node.step()
    assert Action.ABORT_HANDOVER in node.step(successor=member_name(B))


def test_a_primary_keeps_the_down_after_of_sentinels_that_it_has_lost():
    node = primary()
    assert Serve([member_name(B)], 3000) in node.step()
    node.lose_sentinels()
    assert Serve([member_name(B)], 3000) in node.step()


def test_a_successor_vouches_for_the_former_members_while_it_adds_new_ones():
    """D3."""
    node = replica()
    node.take_over()
    node.step(peers=(Peer(C),))
    node.win()
    assert node.machine.former_members == "a b"


@pytest.mark.parametrize(("leader", "members"), [(C, (C,)), (B, ())], ids=["replaced", "ended"])
def test_a_successor_vouches_for_nobody_once_writes_can_be_acknowledged_without_it(leader, members):
    node = replica()
    node.take_over()
    node.learn(node.in_sync.configuration.successor(leader, members))
    assert node.machine.former_members == ""


def test_a_successor_that_has_only_its_files_vouches_for_nobody():
    """Someone may have cut off their end while it was stopped."""
    node = Node(B, BOTH).meet_sentinels()
    assert serves(node.take_over())
    assert node.machine.former_members == ""


# Failing disks.


def test_a_successor_takes_the_role_and_serves_only_when_it_has_saved_its_version():
    """P3."""
    node = replica()
    node.in_sync.request_promotion()
    node.step()
    node.can_save = False
    assert TakeRole(leads=False, has_members=True) in node.win()


def test_a_primary_does_not_act_on_a_version_that_it_cannot_save():
    node = primary()
    node.step(peers=(Peer(B, LATE_MS),))
    node.can_save = False
    assert not serves(node.win(peers=()))
    node.can_save = True
    assert serves(node.step())


def test_a_replica_that_cannot_save_its_state_acknowledges_nothing():
    node = replica()
    node.can_save = False
    assert not of_kind(Acknowledge, node.step())


def test_a_primary_proposes_to_be_the_only_copy_only_when_its_disk_has_all_data():
    """W1: until then, some writes survive a power failure only because the member has them."""
    node = primary()
    node.can_fsync = False
    node.step(peers=(Peer(B, LATE_MS),))
    assert not node.machine.may_ask_to_accept()
    node.can_fsync = True
    node.step()
    assert node.machine.may_ask_to_accept()
    assert node.proposal().members == (A,)


def test_a_primary_whose_fsync_fails_can_still_add_a_member():
    node = primary()
    node.can_fsync = False
    node.step()
    node.step(peers=(Peer(C),))
    assert node.proposal().members == (A, B, C)


# The handshake (P4).


@pytest.mark.parametrize("record", [None, OTHER_SHARD])
def test_a_node_that_its_shard_does_not_need_can_join_another_under_new_ids(record):
    node = replica(C)
    assert node.may_copy(HandshakeMessage(record, leads=record is not None))
    assert node.in_sync.configuration == record
    assert node.in_sync.myself.node != C.node


@pytest.mark.parametrize("known", [None, BOTH])
def test_a_node_keeps_its_ids_in_its_first_and_in_its_own_shard(known):
    node = Node(C, known)
    assert node.may_copy(HandshakeMessage(BOTH, leads=True))
    assert (node.in_sync.myself, node.in_sync.configuration) == (C, BOTH)


@pytest.mark.parametrize("myself", [B, attrs.evolve(B, data_id="2")], ids=["member", "after a power failure"])
@pytest.mark.parametrize(
    "answer",
    [HandshakeMessage(), HandshakeMessage(BOTH), HandshakeMessage(OTHER_SHARD, leads=True)],
    ids=["no configuration", "a replica of the shard", "the primary of another shard"],
)
def test_a_node_whose_data_the_shard_may_need_copies_only_its_primary(myself, answer):
    node = Node(myself, BOTH)
    assert not node.may_copy(answer)
    assert (node.in_sync.myself, node.in_sync.configuration) == (myself, BOTH)
    assert not of_kind(Acknowledge, node.step())


def test_no_node_copies_a_primary_that_does_not_serve():
    """That one may have returned empty, and this node may have the last copy."""
    node = replica(C)
    assert not node.may_copy(HandshakeMessage(waits=True))
    assert (node.in_sync.myself, node.in_sync.configuration) == (C, BOTH)


def test_a_replica_stays_in_its_shard_if_a_stranger_has_the_address_of_its_primary():
    node = replica(C)
    node.may_copy(HandshakeMessage(), is_gone=True)
    assert (node.in_sync.myself, node.in_sync.configuration) == (C, BOTH)


def test_a_member_does_not_copy_a_primary_that_does_not_know_yet_that_it_is_replaced():
    node = Node(B, BOTH.successor(C, (C, B)))
    assert not node.may_copy(HandshakeMessage(BOTH, leads=True))


@pytest.mark.parametrize("may_take_over", [True, False])
@pytest.mark.parametrize(
    ("answer", "is_gone"), [(HandshakeMessage(), True), (HandshakeMessage(BOTH, lacks_data=True), False)]
)
def test_a_member_replaces_a_primary_that_has_lost_its_data_unless_its_priority_is_0(answer, is_gone, may_take_over):
    """P5: the node at the primary's address answers PING, so the sentinels see no failure."""
    node = replica(may_take_over=may_take_over)
    node.may_copy(answer, is_gone)
    assert node.proposal() == (BOTH.successor(B, (B,)) if may_take_over else None)


@pytest.mark.parametrize(
    "answer",
    [HandshakeMessage(BOTH, waits=True), HandshakeMessage(OTHER_SHARD, lacks_data=True)],
    ids=["its primary has restarted with all data", "a node of another shard lacks data"],
)
def test_a_member_does_not_replace_a_primary_that_may_be_sound(answer):
    node = replica()
    assert not node.may_copy(answer)
    assert node.proposal() is None


# A node's IDs.


def test_a_member_that_the_cluster_moves_to_another_shard_leaves_its_configuration():
    node = replica()
    node.step(shard_id="other")
    assert node.in_sync.configuration is None
    assert node.in_sync.myself.node != B.node


def test_a_first_version_that_is_decided_after_its_proposer_has_moved_does_not_name_it():
    node = Node(A).meet_sentinels()
    node.step()
    proposal = node.proposal()
    node.step(shard_id="other", is_primary=False)
    assert node.proposal() is None
    assert node.in_sync.myself not in proposal.members


def test_a_node_that_no_version_can_name_keeps_its_ids_in_another_shard():
    node = Node(C)
    node.step(shard_id="other")
    assert node.in_sync.myself == C


def test_a_replica_that_cannot_apply_a_write_takes_new_ids_once():
    """Each change of the IDs costs a write of the state file."""
    node = replica()
    node.step(has_diverged=True)
    renamed = node.in_sync.myself
    node.step()
    assert node.in_sync.myself == renamed != B


# What operators and simulations are told.


def test_a_replica_waits_unless_it_has_a_link_to_the_primary_of_the_latest_version():
    node = replica()
    assert node.reason(is_linked=True) == ""
    assert node.reason(is_linked=False) == "waiting for the data of a:1"
    node.learn(BOTH.successor(C, (C, B)))
    assert node.reason(is_linked=True) == "waiting for the data of c:1"


def test_after_a_power_failure_a_node_names_the_members_that_have_not_returned():
    node = Node(C, BOTH)
    node.learn(BOTH.successor(A, (returned(A), B)))
    assert node.reason() == "waiting for the data of b:1"
    node.learn(node.in_sync.configuration.successor(A, (returned(A), returned(B))))
    assert node.reason() == "waiting for the data of the member with the most writes"


def test_only_a_primary_without_data_that_has_waited_in_vain_mentions_accept_loss():
    def mentions_it(myself, is_primary, now_ms):
        node = Node(myself, BOTH, is_primary=is_primary)
        node.step()
        node.step(now_ms=now_ms)
        return "ACCEPT-LOSS" in node.reason()

    assert mentions_it(C, True, LATE_MS)
    # A member is about to take over.
    assert not mentions_it(C, True, SOON_MS)
    assert not mentions_it(C, False, LATE_MS)
    # After a power failure, the members find the longest history themselves.
    assert not mentions_it(attrs.evolve(A, data_id="2"), True, LATE_MS)


def test_nothing_is_logged_or_reached_while_nothing_changes():
    for node in (primary(), replica()):
        assert of_kind((Log, Reach), node.step()) == []


def test_a_simulation_can_aim_at_each_step_of_a_takeover():
    node = replica(granted_until_ms=SOON_MS + 1)
    node.in_sync.request_promotion()
    assert steps(node.step()) == ["a node proposes itself as the primary"]
    assert steps(node.win()) == ["a new primary waits for its leases to end"]
    assert steps(node.step(now_ms=SOON_MS + 1)) == ["a new primary serves"]


def test_a_simulation_can_aim_at_each_change_of_the_members_on_the_primary():
    node = primary()
    assert steps(remove(node, B)) == ["the primary has removed a member"]
    node.step(peers=(Peer(C),))
    assert steps(node.win()) == ["the primary has added a member"]
    node.step(peers=(Peer(attrs.evolve(C, address="moved:1")),))
    assert steps(node.win()) == []
    assert steps(replica().learn(BOTH.successor(A, (A, B, C)))) == []


def test_a_restarted_primary_whose_earlier_proposal_wins_proposes_again():
    """P6."""
    node = Node(A, BOTH).meet_sentinels()
    node.step()
    assert "a new primary waits for its leases to end" not in steps(node.learn(BOTH.successor(A, (A, B, C))))
    assert (node.in_sync.state, node.proposal().members) == (State.PROMOTING, (A, B, C))


def test_a_restarted_candidate_that_has_won_serves_only_after_it_has_compared_with_the_voters():
    """D1. It hears of its victory from a replica, and its disk may have been rolled back since."""
    node = Node(B)
    node.machine.restore(Start(SavedState(B.node, B.data_id, BOTH, is_candidate=True, is_durable=True), has_files=True))
    node.step()
    node.learn(BOTH.successor(B, (B,)))
    node.step(now_ms=LATE_MS)
    assert (node.in_sync.state, node.proposal()) == (State.PROMOTING, None)
    node.meet_sentinels().step()
    node.win()
    assert node.in_sync.state is State.LEADS


def test_a_node_that_was_behind_when_the_mode_ended_can_begin_it_again():
    """D1. It has copied an asynchronous primary since its start, so the data of that start no longer count."""
    node = Node(B, BOTH, is_mode_on=False).meet_sentinels()
    node.voting.learn(ENDED, Watermark(ENDED.version - 1, 500, ("history",)))
    saved = SavedState(B.node, B.data_id, BOTH, is_durable=True)
    node.machine.restore(Start(saved, has_files=True, point=HistoryPoint(b"history", 100, 0)))
    node.step()
    node.step(is_mode_on=True, is_primary=True)
    node.win()
    assert node.in_sync.state is State.LEADS
