"""Held replies, acknowledgements and leases of a primary whose one member is named `b`."""

import pytest

from tests.support.node import TestNode
from trivet_node.changes import Changes
from trivet_node.replication.recent_writes import RecentWrites
from trivet_node.replication.replicas import Replica
from trivet_node.server.synchronous.machine.held_replies import HELD_MAX_BYTES, HeldReplies

LEASE_MS = 250
TIMEOUT_MS = 3000


class Primary:
    """It serves at offset 10, which the member has, and has a lease."""

    def __init__(self):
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

    def answer(self, replica, offset=None, **burst):
        """Let a replica acknowledge, and answer a new lease request."""
        self.wait(50, **burst)
        self.held.want_leases()
        asked_ms = self.acknowledgements.take_lease_request(self.now_ms)
        self.acknowledgements.receive(replica, offset or self.offset, asked_ms, LEASE_MS, self.now_ms)
        self.end_burst(**burst)

    def write(self):
        self.offset += 10
        self.end_burst()
        self.held.hold(self.client, b"+OK\r\n")


@pytest.fixture
def primary():
    return Primary()


def test_reads_wait_when_the_lease_has_ended(primary):
    assert not primary.held.must_hold
    primary.wait(LEASE_MS)
    assert primary.held.must_hold


def test_a_suspended_primary_has_given_up_its_leases(primary):
    """In a handover, the successor does not wait for their end."""
    assert primary.held.has_leases()
    primary.held.suspend("")
    assert not primary.held.has_leases()


def test_a_primary_that_serves_again_asks_for_new_leases_at_once(primary):
    assert primary.acknowledgements.take_lease_request(primary.now_ms) == -1
    primary.held.suspend("")
    primary.serve()
    assert primary.acknowledgements.take_lease_request(primary.now_ms) >= primary.now_ms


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


def test_a_replica_can_join_only_when_it_has_granted_a_lease(primary):
    """One that acknowledges and grants none would stop all output."""
    primary.acknowledgements.receive(primary.link("c"), primary.offset, -1, 0, primary.now_ms)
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
    assert primary.acknowledgements.take_lease_request(primary.now_ms) >= 0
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
