"""A replica that cannot apply a write of its primary."""

import pytest

from tests.support.replication import ReplicationNode, synchronized
from trivet_node.replication.handshake import FULL_RESYNC
from trivet_node.server.propagation import feed_stream
from trivet_wire.connection import encode_request


def stream(*lines):
    return b"".join(encode_request(line.split(" ")) for line in lines)


def receive(data, step=1 << 30, **settings):
    """Return a primary, and a replica that has received `data` between two writes."""
    primary, replica = ReplicationNode("a"), ReplicationNode("b", **settings)
    link = synchronized(replica, primary, step)
    primary.run("SET k a")
    feed_stream(primary.server, stream("REPLCONF GETACK *") + data)
    primary.run("SET later 1")
    primary.send_request("WAIT", 1, 100)
    link.pump()
    replica.remove_closed_clients()
    primary.tick(200)
    return primary, replica


@pytest.mark.parametrize("step", [1, 1 << 30])
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (stream("SET k b NEWER a"), "'set' failed with ERR syntax error"),
        (stream("NEWER secret"), "ERR unknown command 'NEWER'"),
        (stream("A=\x1b,\nB"), "ERR unknown command 'A    B'"),
        (stream("SELECT 99", "SET k b"), "'select' failed with ERR DB index is out of range"),
        (stream("MULTI", "INCR n", "SET k b NEWER a", "EXEC"), "'set' failed with ERR syntax error"),
        (stream("MULTI", "INCR n", "NEWER", "EXEC"), "ERR unknown command 'NEWER'"),
        (b"*1\r\n$-5\r\n", "protocol error (invalid bulk length)"),
    ],
)
def test_it_stops_until_a_full_synchronization(data, reason, step):
    primary, replica = receive(data, step)
    assert primary.first.read() == [0]
    assert replica.run("MGET k later") == [b"a", None]
    info = replica.first.info("replication")
    assert (info["master_link_status"], info["master_link_error"], info["slave_priority"]) == ("down", reason, "0")
    missing = int(primary.replication_info("master_repl_offset")) - int(info["slave_repl_offset"])
    assert missing == len(data + stream("SET later 1", "REPLCONF GETACK *"))
    assert "lacks writes" in replica.call("PSYNC", info["master_replid"], 1, "FAILOVER")

    assert synchronized(replica, primary).outcome == FULL_RESYNC
    assert replica.contents() == primary.contents()
    assert replica.replication_info("slave_priority") == "100"


def test_ignore_continues():
    primary, replica = receive(stream("NEWER"), propagation_error_behavior="ignore")
    assert (primary.first.read(), replica.run("GET later")) == ([1], b"1")


@pytest.mark.parametrize("behavior", ["panic", "panic-on-replicas"])
@pytest.mark.parametrize("read_only", [True, False])
def test_panic_ends_a_read_only_replica(behavior, read_only):
    primary, replica = receive(stream("NEWER"), propagation_error_behavior=behavior, replica_read_only=read_only)
    assert len(replica.host.crashes) == read_only
    assert primary.first.read() == [0]


def test_an_operator_can_promote_it_to_a_history_of_its_own():
    _, replica = receive(stream("MULTI", "INCR n", "INCR k", "EXEC"))
    assert replica.run("REPLICAOF NO ONE") == b"OK"
    assert replica.replication_info("master_replid2") == "0" * 40
    assert replica.run("INCR n") == 2


@pytest.mark.parametrize("at_start", [True, False])
def test_the_limit_for_values_of_clients_does_not_apply_to_the_primary(at_start):
    primary, replica = ReplicationNode("a"), ReplicationNode("b", proto_max_bulk_len=1 << (20 if at_start else 29))
    link = synchronized(replica, primary)
    assert replica.run("CONFIG SET proto-max-bulk-len 1mb") == b"OK"
    primary.call("SET", "k", bytes(2 << 20))
    link.pump()
    assert replica.run("STRLEN k") == 2 << 20
