"""WAIT and WAITAOF inside a script or a transaction, where they cannot block."""

import pytest

from tests.support.replication import ReplicationNode, synchronized

WAIT = "EVAL \"return redis.call('WAIT', 1, 0)\" 0"


@pytest.fixture
def link():
    link = synchronized(ReplicationNode("a"), ReplicationNode("b"))
    link.primary.run("SET k old")
    acknowledge(link)
    return link


def acknowledge(link):
    link.pump()
    for replica in link.primary.server.replication.replicas.connected:
        replica.acknowledged = replica.synced = link.primary.server.replication.history.offset


def test_a_script_counts_a_replica_only_when_that_has_the_callers_write(link):
    link.primary.run("SET k new")
    assert link.primary.run(WAIT) == 0
    acknowledge(link)
    assert link.primary.run(WAIT) == 1


@pytest.mark.parametrize(("wait", "none", "one"), [("'WAIT', 1, 0", 0, 1), ("'WAITAOF', 0, 1, 0", [0, 0], [0, 1])])
def test_no_replica_has_the_writes_of_the_running_script(link, wait, none, one):
    assert link.primary.call("EVAL", f"redis.call('GET', 'k') return redis.call({wait})", 0) == one
    assert link.primary.call("EVAL", f"redis.call('SET', 'k', 'new') return redis.call({wait})", 0) == none


@pytest.mark.parametrize(("wait", "none", "one"), [("WAIT 1 0", 0, 1), ("WAITAOF 0 1 0", [0, 0], [0, 1])])
def test_no_replica_has_the_writes_of_the_running_transaction(link, wait, none, one):
    replies = link.primary.first.run_all(f"MULTI\r\n{wait}\r\nSET k new\r\n{wait}\r\nEXEC")
    assert replies[-1] == [one, b"OK", none]
