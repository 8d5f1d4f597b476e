"""Shutdown: replicas first receive everything, and nothing enters the stream after the snapshot."""

import pytest

from tests.support.replication import ReplicationLink, ReplicationNode, synchronized
from tests.support.snapshots import start_from
from trivet_node.clients.client import BLOCKED
from trivet_node.replication.handshake import FULL_RESYNC
from trivet_node.server import shutdown
from trivet_wire.replies import encode_command

PING = encode_command([b"PING"])
FAILED = b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n"


def offset(node: ReplicationNode) -> int:
    return int(node.replication_info("master_repl_offset"))


def lagging_pair(**settings: int) -> tuple[ReplicationNode, ReplicationLink]:
    """Return a primary and the link of a replica that lacks a key, which expires after 500 ms."""
    primary = ReplicationNode("p", **settings)
    link = synchronized(ReplicationNode("r"), primary)
    primary.send_request("SET", "a", "1", "PX", "500")
    return primary, link


def test_nothing_enters_the_stream_after_the_last_snapshot() -> None:
    primary, link = lagging_pair(shutdown_timeout=60, repl_ping_replica_period=5)
    # The first ping is sent at once. The next one is due after the shutdown.
    primary.tick(1000)
    link.pump()
    primary.send_request("SET", "b", "2", "PX", "500")
    assert primary.send_request("SHUTDOWN", "SAVE") == b""
    before = offset(primary)
    primary.tick(5000)
    # While the node waits, it sends pings, but expired keys are not deleted.
    assert offset(primary) == before + len(PING)
    assert (0, b"b") in primary.contents()
    assert not primary.host.snapshot
    link.pump()
    assert primary.host.shutdown_requested
    end = offset(primary)
    # Without the shutdown, the stream would now contain a ping, a deletion and two writes.
    assert primary.connect().send_request("SET", "c", "3") == b""
    assert primary.connect().send_request("GET", "b") == b""
    for _ in range(10):
        primary.tick(5000)
    assert offset(primary) == end

    again = ReplicationNode("p")
    start_from(again.server, primary.host.snapshot or b"")
    link.cut()
    assert ReplicationLink(link.replica, again).outcome != FULL_RESYNC
    assert link.replica.contents() == again.contents()


def test_shutdown_does_not_wait_for_replicas_that_are_in_sync() -> None:
    primary, link = lagging_pair()
    link.pump()
    link.replica.tick(1000)
    link.pump()
    # Later requests of the same pipeline do not run any more.
    primary.first.send(encode_command([b"SHUTDOWN"]) + encode_command([b"SET", b"b", b"2"]))
    assert primary.host.shutdown_requested
    assert primary.connect().send_request("SET", "c", "3") == b""
    assert (0, b"b") not in primary.contents()
    assert (0, b"c") not in primary.contents()


def test_an_acknowledgement_ends_the_wait_for_replicas() -> None:
    primary, link = lagging_pair()
    primary.send_request("SHUTDOWN", "NOSAVE")
    assert not primary.host.shutdown_requested
    link.pump()
    assert primary.host.shutdown_requested
    assert not primary.host.snapshot
    assert link.replica.contents() == primary.contents()
    assert "notice: 1 of 1 replicas have all writes before the shutdown." in primary.host.log_lines


@pytest.mark.parametrize("words", [["NOW"], ["NOSAVE", "NOW"]])
def test_shutdown_now_waits_for_no_replica(words: list[str]) -> None:
    primary, _ = lagging_pair()
    primary.send_request("SHUTDOWN", *words)
    assert primary.host.shutdown_requested


def test_a_timeout_of_zero_waits_for_no_replica() -> None:
    primary, _ = lagging_pair(shutdown_timeout=0)
    primary.send_request("SHUTDOWN")
    assert primary.host.shutdown_requested


def test_the_wait_for_a_silent_replica_times_out() -> None:
    primary, _ = lagging_pair(shutdown_timeout=3)
    primary.send_request("SHUTDOWN")
    primary.tick(2900)
    assert not primary.host.shutdown_requested
    primary.tick(100)
    assert primary.host.shutdown_requested
    assert primary.host.snapshot
    lines = [line for line in primary.host.log_lines if line.startswith("warning: Lagging replica ")]
    assert len(lines) == 1
    assert lines[0].startswith("warning: Lagging replica r:7000 lacks ")
    assert lines[0].endswith(" of writes (lag=3, state=online). Promote another one, or restart this node.")


def test_shutdown_waits_for_a_replica_that_receives_a_snapshot() -> None:
    primary = ReplicationNode("p")
    primary.send_request("SET", "a", "1")
    link = ReplicationLink(ReplicationNode("r"), primary)
    primary.send_request("SHUTDOWN")
    primary.finish_snapshot()
    link.receive_snapshot()
    assert not primary.host.shutdown_requested
    link.pump()
    link.replica.tick(1000)
    link.pump()
    assert primary.host.shutdown_requested
    assert link.replica.contents() == primary.contents()


def test_writes_are_paused_until_the_shutdown_is_aborted() -> None:
    primary, link = lagging_pair()
    assert primary.send_request("SHUTDOWN") == b""
    assert b"shutdown_in_milliseconds:10000\r\n" in primary.connect().send_request("INFO", "server")
    assert primary.connect().send_request("GET", "a") == b"$1\r\n1\r\n"
    assert primary.connect().send_request("CLIENT", "UNBLOCK", str(primary.first.client.id)) == b":0\r\n"
    writer = primary.connect()
    writer.send_request("SET", "b", "2")
    assert writer.read_bytes() == b""
    second = primary.connect()
    second.send_request("SHUTDOWN", "NOW")
    assert second.client.flags & BLOCKED
    assert primary.connect().send_request("SHUTDOWN", "ABORT") == b"+OK\r\n"
    assert primary.first.read_bytes() == FAILED
    assert second.read_bytes() == FAILED
    assert writer.read_bytes() == b"+OK\r\n"
    assert primary.connect().send_request("SHUTDOWN", "ABORT") == b"-ERR No shutdown in progress.\r\n"
    assert b"shutdown_in_milliseconds" not in primary.connect().send_request("INFO", "server")
    link.pump()
    primary.tick(1000)
    assert link.replica.contents().keys() == {(0, b"a"), (0, b"b")}
    assert not primary.host.shutdown_requested


def test_a_node_that_cannot_save_does_not_shut_down() -> None:
    primary, link = lagging_pair()
    primary.host.can_save = False
    primary.send_request("SHUTDOWN")
    link.pump()
    assert primary.first.read_bytes() == FAILED
    assert not primary.host.shutdown_requested
    assert primary.connect().send_request("SET", "b", "2") == b"+OK\r\n"
    assert primary.host.log_lines[-1].startswith("warning: Errors trying to shut down the server. Check the logs")


def test_a_replica_waits_for_its_own_replicas_at_shutdown() -> None:
    primary, middle, last = ReplicationNode("p"), ReplicationNode("m"), ReplicationNode("z")
    upper, lower = synchronized(middle, primary), synchronized(last, middle)
    primary.send_request("SET", "a", "1")
    upper.pump()
    assert not shutdown.start(middle.server, frozenset())
    # Writes from the primary are delayed, because the snapshot would not contain them.
    primary.send_request("SET", "b", "2")
    upper.pump()
    lower.pump()
    last.tick(1000)
    lower.pump()
    assert middle.host.shutdown_requested
    assert last.contents().keys() == {(0, b"a")}
    assert offset(last) == offset(middle)
