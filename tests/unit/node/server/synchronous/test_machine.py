"""A primary with three sentinels that only vote: the order of effects, and what INFO promises."""

import pytest

from tests.support.fake_host import FakeSmallFile
from tests.support.node import TestNode
from trivet_node.server import output
from trivet_node.server.persistence import aof
from trivet_node.server.synchronous import driver
from trivet_wire.record import acceptor
from trivet_wire.record.messages import Report, Vote, encode, parse_request


class Shard:
    def __init__(self):
        self.node = TestNode()
        self.file = self.node.host.in_sync = FakeSmallFile()
        self.node.run("CONFIG SET appendonly yes")
        aof.rewrite_ended(self.node.server, True)
        self.sentinels = {f"{name}-1": self.node.connect() for name in "abc"}
        self.votes = dict.fromkeys(self.sentinels, Vote())
        self.requests = {voter: [] for voter in self.sentinels}
        for voter in self.sentinels:
            self.report(voter)

    def report(self, voter):
        report = Report(voter, self.votes[voter], down_after_ms=1000, is_to_primary=True)
        self.take(voter, self.sentinels[voter].send_request("REPLCONF", "RECORD", encode(report)))

    def take(self, voter, data):
        self.requests[voter] += [parse_request(line) for line in data.splitlines() if line.startswith(b"{")]

    def vote(self):
        """Let each sentinel answer the requests that it has so far."""
        for voter, connection in self.sentinels.items():
            self.file.finish_store()
            self.node.host.votes.finish_store()
            self.node.server.drivers.aof.finish_sync()
            output.prepare(self.node.server)
            self.take(voter, b"".join(output.take(self.node.server, connection.client)))
            requests, self.requests[voter] = self.requests[voter], []
            for request in requests:
                self.votes[voter] = acceptor.answer(self.votes[voter], request)
            self.report(voter)
            driver.check_invariants(self.node.server)

    def states_while_voting(self):
        states = [self.state()]
        for _ in range(8):
            self.vote()
            states += [self.state()] if self.state() != states[-1] else []
        return states

    def state(self):
        return self.node.connect().info("replication").get("sync_state")


@pytest.fixture
def shard():
    return Shard()


def test_a_node_proposes_nothing_before_it_has_saved_its_state(shard):
    shard.file.is_full = True
    shard.node.run("CONFIG SET replication-mode sync")
    assert shard.states_while_voting() == ["starting"]
    assert {vote.accepted for vote in shard.votes.values()} == {None}
    shard.file.is_full = False
    assert shard.states_while_voting() == ["starting", "active"]


def test_the_data_is_on_disk_before_a_node_proposes_to_be_the_only_copy(shard):
    shard.node.run("CONFIG SET appendfsync everysec")
    shard.node.run("SET first 1")
    assert b"first" not in shard.node.host.aof_synced
    shard.node.run("CONFIG SET replication-mode sync")
    assert b"first" in shard.node.host.aof_synced


def test_the_promise_is_not_active_while_a_proposal_to_end_it_can_win(shard):
    shard.node.run("CONFIG SET replication-mode sync")
    assert shard.states_while_voting() == ["starting", "active"]
    shard.node.run("CONFIG SET replication-mode async")
    shard.node.run("CONFIG SET replication-mode sync")
    assert "majority of the sentinels" in shard.node.connect().info("replication")["sync_reason"]
    assert shard.states_while_voting() == ["stopping", "starting", "active"]
