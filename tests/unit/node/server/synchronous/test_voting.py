"""REPLCONF RECORD: the reports of sentinels at a node."""

from random import Random

from tests.support.node import TestNode
from trivet_node.server.synchronous.machine.voting import Voting
from trivet_wire.record.messages import Member, Record, Report, Vote, encode

MEMBER = Member("node", "data")
ENDED = Record("id", 2, MEMBER, (), ("a-1", "b-1", "c-1"))


def test_a_bad_report_is_refused() -> None:
    node = TestNode()
    assert node.run("REPLCONF RECORD {}").startswith("ERR Invalid report")
    node.run("MULTI")
    node.call("REPLCONF", "RECORD", encode(Report("a-1", Vote(ENDED))))
    assert "not allowed in a transaction" in str(node.run("EXEC"))
    assert node.server.synchronous.voting.decided() is None


def test_a_report_about_another_shard_is_ignored() -> None:
    voting = Voting("run", Random(1))
    voting.receive(1, Report("a-1", Vote(ENDED), shard_id="other"), 0)
    assert (voting.decided(), voting.reports()) == (None, [])


def test_the_first_version_waits_for_most_sentinels_and_briefly_for_all() -> None:
    voting = Voting("run", Random(1))
    for client_id, name in enumerate("aab"):
        voting.receive(client_id, Report(f"{name}-1", Vote(), peers=tuple("abcdef")), 0)
    assert "has 2" in voting.sentinels_obstacle(0)
    voting.receive(3, Report("c-1", Vote()), 0)
    assert "3 of 6" in voting.sentinels_obstacle(10_000)
    voting.receive(4, Report("d-1", Vote()), 10_000)
    assert "4 of 6" in voting.sentinels_obstacle(10_000)
    assert voting.sentinels_obstacle(20_000) == ""
    assert voting.first(MEMBER, Random(1), 20_000).voters == ("a-1", "b-1", "c-1", "d-1")
