"""A restarted primary takes newer data from its replicas before it serves clients."""

import pytest

from tests.support.replication import ReplicationLink, ReplicationNode, synchronized
from tests.support.snapshots import snapshot_of, start_from
from trivet_node.replication.handshake import FULL_RESYNC, RECOVERY, HandshakeError
from trivet_node.server.failover import recovery
from trivet_node.server.persistence import aof
from trivet_node.server.persistence.snapshots import background_save_ended


def run_for(node, duration_ms):
    """Let time pass as in a running process. One long tick would count as an absence."""
    for _ in range(duration_ms // 100):
        node.tick(100)


def restarted(snapshot: bytes, **settings: int) -> ReplicationNode:
    """Return a new primary that has loaded a snapshot, as after a crash."""
    primary = ReplicationNode("p", **settings)
    start_from(primary.server, snapshot)
    recovery.begin(primary.server)
    return primary


def crashed_pair(backlog_bytes: int = 1 << 20) -> tuple[ReplicationNode, bytes]:
    """Return a replica, and a snapshot of its crashed primary that lacks the key `new`."""
    primary, replica = ReplicationNode("p"), ReplicationNode("r", repl_backlog_size=backlog_bytes)
    link = synchronized(replica, primary)
    primary.send_request("SET", "old", "1")
    snapshot = snapshot_of(primary.server)
    primary.send_request("SET", "new", "x" * 20_000)
    link.pump()
    link.cut()
    return replica, snapshot


@pytest.mark.parametrize("backlog_bytes", [1 << 20, 16384])
def test_newer_data_of_a_replica_are_taken(backlog_bytes: int) -> None:
    """With the smaller backlog, the replica must send a snapshot."""
    replica, snapshot = crashed_pair(backlog_bytes)
    primary = restarted(snapshot)
    client = primary.connect()
    client.send(b"STRLEN new\r\n")
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    assert primary.server.replication.primary_link is not None
    assert primary.server.replication.primary_link.name() == "r:7000"

    back = synchronized(primary, replica, purpose=RECOVERY)
    assert (back.outcome == FULL_RESYNC) is (backlog_bytes == 16384)
    assert client.read_bytes() == b""
    primary.tick(100)
    assert primary.server.role.is_primary
    primary.remove_closed_clients()
    run_for(primary, 1500)
    assert client.read_bytes() == b":20000\r\n"

    link = ReplicationLink(replica, primary)
    assert link.outcome != FULL_RESYNC
    primary.send_request("SET", "after", "1")
    link.pump()
    assert replica.contents() == primary.contents()
    assert len(primary.contents()) == 3


@pytest.mark.parametrize("writes_before", [False, True])
def test_newer_data_are_taken_from_a_replica_that_joined_after_a_restart(writes_before: bool) -> None:
    """The snapshot on disk names a history that ended before this replica got its first data."""
    _, snapshot = crashed_pair()
    primary, replica = ReplicationNode("s"), ReplicationNode("r")
    start_from(primary.server, snapshot)
    if writes_before:
        primary.send_request("SET", "before", "1")
    link = synchronized(replica, primary)
    primary.send_request("SET", "after", "1")
    link.pump()
    link.cut()
    primary = restarted(snapshot)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    synchronized(primary, replica, purpose=RECOVERY)
    assert primary.contents() == replica.contents()
    assert (0, b"after") in primary.contents()


def test_a_primary_serves_its_data_if_no_replica_has_newer_data() -> None:
    replica, _ = crashed_pair()
    primary = restarted(snapshot_of(replica.server))
    client = primary.connect()
    client.send(b"GET old\r\n")
    link = ReplicationLink(replica, primary)
    assert link.outcome != FULL_RESYNC
    other = primary.connect()
    other.send(b"PSYNC ? -1\r\n")
    assert other.read_bytes() == b"", "a replica keeps its data until the wait is over"
    assert client.read_bytes() == b""
    run_for(primary, 1500)
    assert client.read_bytes() == b"$1\r\n1\r\n"
    primary.tick(100)
    assert b"+FULLRESYNC" in other.read_bytes()


def test_a_replica_that_refuses_does_not_stop_the_primary() -> None:
    replica, snapshot = crashed_pair()
    primary = restarted(snapshot)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    recovery.refused(primary.server)
    assert primary.server.role.is_primary
    primary.remove_closed_clients()
    run_for(primary, 1500)
    assert ReplicationLink(replica, primary).outcome == FULL_RESYNC


def test_an_unreachable_replica_does_not_stop_the_primary() -> None:
    replica, snapshot = crashed_pair()
    primary = restarted(snapshot)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    run_for(primary, 4900)
    assert primary.replication_info("recovery_source") == "r:7000"
    primary.tick(100)
    assert primary.server.role.is_primary
    # Other replicas get their time again.
    run_for(primary, 1500)
    assert primary.send_request("GET", "old") == b"$1\r\n1\r\n"


@pytest.mark.parametrize("step_ms", [400, 3_600_000, -3_600_000])
@pytest.mark.parametrize("is_before_the_offer", [True, False])
def test_a_stall_or_a_step_of_the_clock_keeps_the_wait_for_newer_data(step_ms: int, is_before_the_offer: bool) -> None:
    """The replica's request can be the first thing that the primary handles afterwards, before any tick."""
    replica, snapshot = crashed_pair()
    primary = restarted(snapshot)
    move = primary.advance if step_ms > 0 else primary.step_clock
    move(step_ms if is_before_the_offer else 0)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    move(0 if is_before_the_offer else step_ms)
    primary.tick(1)
    run_for(primary, 4600)
    assert primary.replication_info("recovery_source") == "r:7000"
    run_for(primary, 400)
    assert primary.server.role.is_primary


def test_without_the_wait_a_primary_serves_at_once() -> None:
    _, snapshot = crashed_pair()
    assert restarted(snapshot, replica_recovery_wait=0).send_request("GET", "old") == b"$1\r\n1\r\n"


def test_replicaof_ends_the_recovery() -> None:
    replica, snapshot = crashed_pair()
    primary = restarted(snapshot)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    assert primary.send_request("REPLICAOF", "r", "7000") == b"+OK Already connected to specified master\r\n"
    run_for(primary, 6000)
    assert primary.replication_info("role") == "slave"
    assert primary.send_request("GET", "old") == b"$1\r\n1\r\n"
    assert primary.send_request("SET", "old", "2").startswith(b"-READONLY")


def returned_pair() -> tuple[ReplicationNode, ReplicationNode]:
    """Return a restarted primary that takes newer data from its replica, and that replica."""
    replica, snapshot = crashed_pair()
    primary = restarted(snapshot)
    with pytest.raises(HandshakeError, match="NOMASTERLINK"):
        ReplicationLink(replica, primary)
    return primary, replica


@pytest.mark.parametrize("serves_stale_data", [True, False])
def test_clients_wait_while_newer_data_are_taken(serves_stale_data: bool) -> None:
    """No write is refused, and none is applied before the newer data are there."""
    primary, replica = returned_pair()
    primary.server.config.replica_serve_stale_data = serves_stale_data
    primary.server.changes.report()
    requests = [
        "APPEND new y",
        "GET new",
        "EVAL \"return redis.call('APPEND', 'new', 'y')\" 0",
        "MULTI\r\nAPPEND new y\r\nEXEC",
        "BLPOP list 0",
        "PUBLISH channel message",
    ]
    clients = [primary.connect() for _ in requests]
    for client, request in zip(clients, requests, strict=True):
        assert client.send(request + "\r\n") in (b"", b"+OK\r\n"), request
    back = synchronized(primary, replica, purpose=RECOVERY)
    assert back.outcome != FULL_RESYNC
    late = primary.connect()
    assert late.send("APPEND new y\r\n") == b""
    assert primary.contents()[0, b"new"] == replica.contents()[0, b"new"]
    primary.tick(100)
    assert primary.server.role.is_primary
    primary.remove_closed_clients()
    run_for(primary, 1500)
    assert clients[0].read() == [20_001]
    assert late.read() == [20_004]


def test_replicas_wait_until_a_snapshot_names_the_history() -> None:
    """Else a primary that is killed after that would not know that its replica has newer data."""
    primary = ReplicationNode("p")
    primary.host.saves_at_once = False
    primary.run("SET a 1")
    assert primary.run("BGSAVE") == b"Background saving started"
    far = primary.connect()
    assert far.send("PSYNC ? -1\r\n") == b""
    # That snapshot was started before the history.
    background_save_ended(primary.server, succeeded=True)
    primary.tick(100)
    assert primary.host.actions == ["bgsave", "bgsave"]
    assert b"FULLRESYNC" not in far.read_bytes()
    background_save_ended(primary.server, succeeded=True)
    primary.tick(100)
    assert b"+FULLRESYNC" in far.read_bytes()
    assert primary.host.actions == ["bgsave", "bgsave"]


def test_replicas_do_not_wait_for_a_snapshot_that_cannot_be_written() -> None:
    primary = ReplicationNode("p")
    primary.host.saves_at_once = False
    far = primary.connect()
    assert far.send("PSYNC ? -1\r\n") == b""
    background_save_ended(primary.server, succeeded=False)
    primary.tick(100)
    assert b"+FULLRESYNC" in far.read_bytes()
    assert primary.run("SET a 1").startswith("MISCONF")
    # Without writes, no save point is reached. Yet it tries again.
    run_for(primary, 6000)
    background_save_ended(primary.server, succeeded=True)
    assert primary.run("SET a 1") == b"OK"


def test_a_snapshot_names_the_history_when_the_append_only_file_is_switched_off() -> None:
    primary = ReplicationNode("p", appendonly=True)
    aof.switch_on(primary.server)
    aof.rewrite_ended(primary.server, succeeded=True)
    synchronized(ReplicationNode("r"), primary)
    assert "bgsave" not in primary.host.actions
    primary.run("CONFIG SET appendonly no")
    aof.apply_setting(primary.server)
    primary.tick(100)
    assert "bgsave" in primary.host.actions
