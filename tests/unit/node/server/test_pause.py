"""Pauses: which pause counts, which clients wait, and what runs afterwards."""

import pytest

from tests.support.node import TestNode
from trivet_node.changes import Changes
from trivet_node.clients.pause import BY_COMMAND, BY_FAILOVER, EVERYTHING, NO_END_MS, NOTHING, WRITES, Pauses
from trivet_node.server.connections import pause

_PAUSE_MS = 500


def test_a_pause_becomes_longer_and_stricter_only() -> None:
    pauses = Pauses(Changes())
    pauses.begin(BY_COMMAND, EVERYTHING, 100, 0)
    pauses.begin(BY_COMMAND, WRITES, 300, 0)
    assert (pauses.kind, pauses.until_ms) == (EVERYTHING, 300)
    pauses.begin(BY_COMMAND, EVERYTHING, 200, 0)
    assert (pauses.kind, pauses.until_ms) == (EVERYTHING, 300)
    pauses.update(300)
    assert pauses.kind == EVERYTHING
    pauses.update(301)
    assert (pauses.kind, pauses.until_ms) == (NOTHING, 0)


def test_the_strictest_pause_counts_until_its_end() -> None:
    pauses = Pauses(Changes())
    pauses.begin(BY_FAILOVER, WRITES, NO_END_MS, 0)
    pauses.begin(BY_COMMAND, EVERYTHING, 100, 0)
    assert (pauses.kind, pauses.until_ms) == (EVERYTHING, 100)
    pauses.update(101)
    assert (pauses.kind, pauses.until_ms) == (WRITES, NO_END_MS)
    pauses.end(BY_COMMAND, 101)
    assert pauses.kind == WRITES
    pauses.end(BY_FAILOVER, 101)
    assert pauses.kind == NOTHING


def test_a_pause_in_the_past_has_no_effect() -> None:
    pauses = Pauses(Changes())
    pauses.begin(BY_COMMAND, EVERYTHING, 99, 100)
    assert pauses.kind == NOTHING


def test_paused_clients_continue_in_order_after_the_pause() -> None:
    node = TestNode()
    clients = [node.connect() for _ in range(3)]
    clients[0].run(f"CLIENT PAUSE {_PAUSE_MS} WRITE")
    assert node.server.checks != 0
    for number, client in enumerate(clients):
        assert client.send(f"APPEND k {number}\r\nGET k\r\n") == b""
    assert len(node.server.blocking) == 3
    node.tick(_PAUSE_MS)
    assert clients[0].read() == []
    node.tick(1)
    assert [client.read() for client in clients] == [[1, b"0"], [2, b"01"], [3, b"012"]]
    assert node.server.checks == 0


def test_a_pause_ends_without_a_tick() -> None:
    node = TestNode()
    client = node.connect()
    client.run(f"CLIENT PAUSE {_PAUSE_MS}")
    node.advance(_PAUSE_MS + 1)
    assert client.run("SET k 1") == b"OK"
    assert node.server.checks == 0


def test_a_paused_request_is_propagated_unchanged() -> None:
    node = TestNode()
    client, other = node.connect(), node.connect()
    node.server.replication.create_backlog(16 * 1024)
    backlog = node.server.replication.create_backlog(1 << 20)
    node.server.replication.no_replicas_since_ms = node.server.monotonic_ms
    first = backlog.next_offset
    other.run("CLIENT PAUSE 100000 WRITE")
    for data in (b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n", b"$1\r\nv\r\nINCR n\r\n"):
        client.send(data)
    assert len(backlog.since(first)) == 0
    other.run("CLIENT UNPAUSE")
    assert client.read() == [b"OK", 1]
    assert backlog.since(first).endswith(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n")


def test_sentinels_greet_each_other_during_a_pause_of_writes() -> None:
    """Otherwise, they would regard a primary as down that waits for its successor."""
    node = TestNode()
    sentinel, other = node.connect(), node.connect()
    node.server.replication.create_backlog(16 * 1024)
    backlog = node.server.replication.create_backlog(1 << 20)
    first = backlog.next_offset
    pause.pause(node.server, BY_FAILOVER, WRITES, NO_END_MS)
    assert sentinel.run("PUBLISH __sentinel__:hello text") == 0
    assert sentinel.run("PING") == b"PONG"
    assert other.send("PUBLISH channel text\r\n") == b""
    assert len(backlog.since(first)) == 0


def test_paused_clients_can_be_killed_but_not_unblocked() -> None:
    node = TestNode()
    client, waiting = node.connect(), node.connect()
    client.run("CLIENT PAUSE 100000 WRITE")
    waiting.send("SET k 1\r\n")
    assert client.run(f"CLIENT UNBLOCK {waiting.client.id}") == 0
    assert client.run(f"CLIENT KILL ID {waiting.client.id}") == 1
    assert len(node.server.blocking) == 0
    client.run("CLIENT UNPAUSE")
    assert client.run("GET k") is None


@pytest.mark.parametrize("kind", ["WRITE", "ALL"])
def test_nothing_is_deleted_while_clients_are_paused(kind: str) -> None:
    node = TestNode()
    client = node.connect()
    client.run("SET k 1 PX 10")
    client.run("CLIENT PAUSE 1000 " + kind)
    node.tick(11)
    database = node.keyspace.database(0)
    assert database.size == 1
    assert database.find(b"k") is None
    assert database.size == 1
    node.tick(1000)
    node.tick(1)
    assert database.size == 0


def test_client_unpause_does_not_end_the_pause_of_a_failover() -> None:
    node = TestNode()
    client = node.connect()
    pause.pause(node.server, BY_FAILOVER, WRITES, NO_END_MS)
    client.run("CLIENT UNPAUSE")
    assert client.send("SET k 1\r\n") == b""
    pause.unpause(node.server, BY_FAILOVER)
    node.tick(0)
    assert client.read() == [b"OK"]
