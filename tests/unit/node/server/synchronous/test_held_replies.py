"""Held replies, questions and acknowledgements of a primary whose one member is named `b`."""

import itertools

import pytest

from tests.support.node import TestNode
from trivet_node.changes import Changes
from trivet_node.replication.member_messages import BUSY, MEMBER, Acknowledgement
from trivet_node.replication.recent_writes import RecentWrites
from trivet_node.replication.replicas import Replica
from trivet_node.server.synchronous.machine.held_replies import HELD_MAX_BYTES, HeldReplies

LEASE_MS = 250
TIMEOUT_MS = 3000


class Primary:
    """It serves at offset 10, which the member has."""

    def __init__(self, lease_ms=0):
        self.lease_ms = lease_ms
        self.node = TestNode()
        self.client = self.node.connect().client
        self.held = HeldReplies(Changes(), RecentWrites())
        self.acknowledgements = self.held.acknowledgements
        self.now_ms, self.offset = 1000, 10
        self.held.switch_on(self.offset, self.now_ms)
        self.serve()
        self.member = self.link("b")
        # The primary asks a new link again at once.
        for _ in range(2):
            self.answer(self.member)

    def link(self, name):
        replica = Replica(self.node.connect().client)
        replica.member = name
        return replica

    def serve(self):
        self.held.serve(["b"], TIMEOUT_MS, self.now_ms)

    def end_burst(self, is_stored=True, is_script_running=False):
        self.held.advance(self.offset, self.offset, self.offset if is_stored else -1, is_script_running, self.now_ms)
        self.held.check_invariants()

    def wait(self, duration_ms, **burst):
        for _ in range(0, duration_ms, 50):
            self.now_ms += 50
            self.end_burst(**burst)

    def ask(self):
        return self.acknowledgements.take_question(self.lease_ms, self.now_ms)

    def receive(self, replica, question=None, offset=None, status=MEMBER):
        """The member always grants a lease, as one of 0.11 does."""
        message = Acknowledgement(offset or self.offset, status, replica.member)
        if question is not None:
            message.question, message.lease_ms = question.number, LEASE_MS
        self.acknowledgements.receive(replica, message, self.lease_ms, self.now_ms)

    def answer(self, replica, offset=None, **burst):
        """Let a replica acknowledge, and answer a heartbeat."""
        self.wait(50, **burst)
        self.held.note_use()
        self.receive(replica, self.ask(), offset)
        self.end_burst(**burst)

    def read(self, reply=b":1\r\n"):
        self.end_burst()
        self.held.hold(self.client, reply, shows_only_stored=True)

    def released(self, **burst):
        self.end_burst(**burst)
        return self.client.released

    def write(self):
        self.offset += 10
        self.end_burst()
        self.held.hold(self.client, b"+OK\r\n")


@pytest.fixture
def primary():
    return Primary()


def test_only_a_question_after_a_read_confirms_it_although_no_time_passes(primary):
    primary.read(b"first")
    early = primary.ask()
    primary.read(b"second")
    late = primary.ask()
    primary.receive(primary.member, early)
    assert primary.released() == [b"first"]
    primary.receive(primary.member, late)
    assert primary.released() == [b"first", b"second"]


def test_one_question_serves_all_waiting_replies(primary):
    primary.read()
    primary.read()
    question = primary.ask()
    assert primary.ask() is None
    primary.receive(primary.member, question)
    assert len(primary.released()) == 2


def test_a_write_needs_no_question(primary):
    primary.write()
    assert primary.ask() is None
    primary.receive(primary.member)
    assert primary.released() == [b"+OK\r\n"]


def test_a_later_write_confirms_a_read_but_an_earlier_one_does_not(primary):
    primary.offset += 10
    primary.end_burst()
    primary.read()
    primary.receive(primary.member)
    assert primary.released() == []
    primary.offset += 10
    primary.end_burst()
    primary.receive(primary.member)
    assert primary.released() == [b":1\r\n"]


def test_all_members_must_answer(primary):
    other = primary.link("c")
    primary.held.serve(["b", "c"], TIMEOUT_MS, primary.now_ms)
    primary.answer(other)
    primary.read()
    question = primary.ask()
    primary.receive(other, question)
    assert primary.released() == []
    primary.receive(primary.member, question, status=BUSY)
    assert primary.released() == [b":1\r\n"]


def test_reads_of_one_client_wait_for_no_disk_unless_they_follow_its_write(primary):
    primary.offset += 10
    primary.read(b"first")
    primary.read(b"second")
    primary.write()
    primary.read(b"third")
    primary.receive(primary.member, primary.ask(), offset=10)
    assert primary.released() == [b"first", b"second"]


def test_a_decision_needs_a_question_after_its_facts(primary):
    assert not primary.held.is_confirmed("epoch", 1)
    question = primary.ask()
    assert not primary.held.is_confirmed("epoch", 2)
    primary.receive(primary.member, question)
    assert not primary.held.is_confirmed("epoch", 2)
    primary.receive(primary.member, primary.ask())
    assert primary.held.is_confirmed("epoch", 2)
    primary.held.withdraw("epoch")
    assert not primary.held.is_confirmed("epoch", 2)


def test_replies_keep_their_order_through_two_suspensions(primary):
    primary.held.suspend("")
    primary.end_burst()
    primary.held.hold(primary.node.connect().client, b"of another client", shows_only_stored=True)
    primary.serve()
    primary.read(b"first")
    primary.held.hold(primary.client, b"second")
    primary.held.suspend("")
    primary.answer(primary.member)
    assert primary.released() == [b"first", b"second"]


def test_a_lease_counts_only_if_the_setting_asks_for_it(primary):
    assert primary.held.must_hold
    primary = Primary(LEASE_MS)
    assert not primary.held.must_hold
    primary.wait(LEASE_MS)
    assert primary.held.must_hold


def test_a_primary_that_serves_again_has_no_lease_and_asks_at_once():
    """In a handover, the successor does not wait for the end of the leases."""
    primary = Primary(LEASE_MS)
    assert primary.ask() is None
    primary.held.suspend("")
    primary.serve()
    primary.end_burst()
    assert primary.held.must_hold
    assert primary.ask() is not None


def test_a_busy_member_is_late_but_not_silent(primary):
    for _ in range(10):
        primary.wait(50)
        primary.receive(primary.member, primary.ask(), status=BUSY)
    progress = primary.acknowledgements.progress["b"]
    assert (progress.late_ms(primary.now_ms), progress.silent_ms(primary.now_ms)) == (450, 0)


def test_a_member_gets_its_whole_limit_of_silence_after_this_node_was_stopped(primary):
    primary.read()
    primary.ask()
    primary.wait(200)
    progress = primary.acknowledgements.progress["b"]
    assert progress.silent_ms(primary.now_ms) == 200
    primary.now_ms += 60_000
    primary.end_burst()
    assert progress.silent_ms(primary.now_ms) == 0


def test_each_heartbeat_keeps_the_promise_of_the_one_before(primary):
    promises = []
    for _ in range(70):
        primary.wait(50)
        if (question := primary.ask()) is not None:
            promises.append((primary.now_ms, question.next_ms))
            primary.receive(primary.member, question)
    assert {next_ms for _, next_ms in promises} == {50, 1000}
    assert all(later[0] == earlier[0] + earlier[1] for earlier, later in itertools.pairwise(promises))


def test_a_write_from_before_a_suspension_is_acknowledged_when_the_member_has_it(primary):
    primary.write()
    primary.held.suspend("")
    primary.answer(primary.member)
    assert primary.client.released == [b"+OK\r\n"]


def test_output_that_is_made_in_a_suspension_leaves_only_if_the_node_serves_again(primary):
    """Another node may have been the primary at that time."""
    primary.held.suspend("")
    primary.held.hold(primary.client, b":1\r\n")
    primary.answer(primary.member)
    assert primary.client.released == []
    primary.serve()
    primary.answer(primary.member)
    assert primary.client.released == [b":1\r\n"]


def test_a_replica_can_join_only_with_all_that_clients_may_have_seen(primary):
    replica = primary.link("c")
    primary.answer(replica, offset=9)
    assert not primary.held.has_all_acknowledged("c")
    primary.answer(replica)
    assert primary.held.has_all_acknowledged("c")


def test_a_replica_can_join_only_when_it_has_answered_a_question(primary):
    """One that acknowledges and answers none would stop all output."""
    primary.receive(primary.link("c"))
    assert not primary.held.has_all_acknowledged("c")


def test_the_primary_remembers_a_replica_that_is_no_member_for_as_long_as_it_is_connected(primary):
    replica = primary.link("c")
    primary.answer(replica)
    primary.serve()
    assert set(primary.acknowledgements.progress) == {"b", "c"}
    primary.acknowledgements.forget_link(replica, primary.now_ms)
    assert set(primary.acknowledgements.progress) == {"b"}


def test_the_late_end_of_an_old_link_does_not_disconnect_a_member(primary):
    new_link = primary.link("b")
    primary.answer(new_link)
    primary.acknowledgements.forget_link(primary.member, primary.now_ms)
    assert primary.acknowledgements.progress["b"].replica is new_link


def test_output_does_not_time_out_while_it_waits_for_a_running_script(primary):
    """No member can acknowledge writes that are not in the stream yet."""
    primary.end_burst(is_script_running=True)
    primary.held.hold(primary.client, b"a message")
    primary.wait(2 * TIMEOUT_MS, is_script_running=True)
    assert not primary.held.has_timed_out()


def test_a_stall_ends_when_the_member_answers_again_although_it_is_still_behind(primary):
    primary.write()
    primary.wait(50)
    assert primary.ask() is not None
    primary.wait(TIMEOUT_MS)
    assert not primary.held.makes_progress()
    primary.answer(primary.member, offset=10)
    assert primary.held.makes_progress()


def test_a_stall_does_not_end_while_the_own_file_lacks_writes(primary):
    primary.answer(primary.member, is_stored=False)
    assert not primary.held.makes_progress()


def test_a_member_that_delays_all_output_is_slow_until_the_primary_ceases_to_wait_for_it(primary):
    assert not primary.acknowledgements.is_slow("b", primary.now_ms)
    for _ in range(60):
        primary.write()
        primary.answer(primary.member)
    assert primary.acknowledgements.is_slow("b", primary.now_ms)
    primary.held.serve([], TIMEOUT_MS, primary.now_ms)
    assert not primary.acknowledgements.is_slow("b", primary.now_ms)


def test_large_replies_to_reads_slow_their_clients_down_as_writes_do(primary):
    primary.write()
    assert not primary.held.is_full(0, primary.offset)
    primary.held.hold(primary.client, bytes(HELD_MAX_BYTES))
    assert primary.held.is_full(0, primary.offset)


@pytest.mark.parametrize("remnant", ["output", "is_on", "must_hold"])
def test_an_assertion_finds_what_is_left_after_the_end_of_the_mode(primary, remnant):
    held = primary.held
    if remnant == "output":
        held.hold(primary.client, b"+OK\r\n")
    held.is_active, held.is_on, held.must_hold = False, remnant == "is_on", remnant == "must_hold"
    with pytest.raises(AssertionError, match="nothing is held"):
        held.check_invariants()
