"""A new primary waits for `min-replicas-to-write`: rule X12 of docs/specification/receipts.md."""

import pytest

from tests.support.receipts import opened, pass_time
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.server.connections.first_replicas import WAIT_MS

REFUSED = "NOREPLICAS Not enough good replicas to write."
WRITES = ["INCR n", "EVAL \"return redis.call('INCR', 'n')\" 0", "EVAL \"#!lua\\nreturn redis.call('INCR', 'n')\" 0"]


@pytest.fixture
def promoted():
    node = ReplicationNode("b", min_replicas_to_write=1)
    synchronized(node, ReplicationNode("a"))
    node.run("REPLICAOF NO ONE")
    return node


@pytest.mark.parametrize("options", ["ORDERED", ""])
@pytest.mark.parametrize("write", WRITES)
def test_a_write_waits_for_the_first_replica(promoted, write, options):
    connection, _ = opened(promoted, options)
    assert connection.run_all(f"GET n\r\nPUBLISH c m\r\n{write}\r\nGET n") == [None, 0]
    assert promoted.run("INCR n") == REFUSED
    pass_time(promoted, WAIT_MS - 1)
    assert connection.read() == []
    synchronized(ReplicationNode("c"), promoted)
    promoted.tick()
    assert connection.read() == [1, b"1"]


def test_a_transaction_waits_too(promoted):
    connection, _ = opened(promoted)
    assert connection.run_all("MULTI\r\nINCR n\r\nEXEC") == [b"OK"]
    synchronized(ReplicationNode("c"), promoted)
    promoted.tick()
    assert connection.read() == [b"QUEUED", [1]]


def test_the_wait_is_limited(promoted):
    connection, _ = opened(promoted)
    connection.run_all("INCR n")
    pass_time(promoted, WAIT_MS)
    assert connection.read() == [REFUSED]
    assert connection.run("INCR n") == REFUSED


def test_after_the_first_replica_a_write_is_refused_at_once(promoted):
    synchronized(ReplicationNode("c"), promoted).cut()
    assert opened(promoted)[0].run("INCR n") == REFUSED


def test_a_new_setting_refuses_at_once():
    node = ReplicationNode("b")
    synchronized(node, ReplicationNode("a"))
    node.first.run_all("REPLICAOF NO ONE\r\nCONFIG SET min-replicas-to-write 1")
    assert opened(node)[0].run("INCR n") == REFUSED
