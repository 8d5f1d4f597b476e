"""Effects of a primary on clients of its replica: broken watches, refused transactions, published messages."""

import pytest

from tests.support.replication import ReplicationNode, synchronized
from trivet_wire.replies import encode_command

BROKEN = b"*-1\r\n"
READ_ONLY = b"-EXECABORT Transaction discarded because of: READONLY You can't write against a read only replica.\r\n"
NO_PRIMARY = (
    b"-EXECABORT Transaction discarded because of: MASTERDOWN Link with MASTER is down and replica-serve-stale-data is "
    b"set to 'no'.\r\n"
)


def execute(node: ReplicationNode, *request: str) -> bytes:
    """Run a transaction of one request (PING by default), and return the reply to EXEC."""
    node.send_request("MULTI")
    node.send_request(*(request or ("PING",)))
    return node.send_request("EXEC")


def test_changes_by_the_primary_break_watches_on_its_replica() -> None:
    replica, primary = ReplicationNode("R"), ReplicationNode("P")
    primary.send_request("SET", "k", "1")
    link = synchronized(replica, primary)
    replica.send_request("WATCH", "k", "none")
    primary.send_request("SET", "other", "1")
    link.pump()
    assert execute(replica) == b"*1\r\n+PONG\r\n"
    for change in (("SET", "k", "2"), ("DEL", "k"), ("FLUSHALL",), ("SET", "none", "1")):
        primary.send_request("SETNX", "k", "1")
        link.pump()
        replica.send_request("WATCH", "k", "none")
        primary.send_request(*change)
        link.pump()
        assert execute(replica) == BROKEN, change


def test_a_watched_key_that_expires_on_the_primary() -> None:
    replica, primary = ReplicationNode("R"), ReplicationNode("P")
    link = synchronized(replica, primary)
    primary.send_request("SET", "k", "1", "PX", "50")
    link.pump()
    replica.send_request("WATCH", "k")
    for node in (replica, primary):
        node.server.keyspace.now_ms += 51
    assert execute(replica) == BROKEN, "it has expired, but is not deleted yet"
    replica.send_request("WATCH", "k")
    primary.send_request("GET", "k")
    link.pump()
    assert not replica.contents()
    assert execute(replica) == b"*1\r\n+PONG\r\n", "it was missing before"


@pytest.mark.parametrize("key", ["k", "new", "none"])
def test_a_full_synchronization_breaks_the_watches_on_keys_that_are_or_were_there(key: str) -> None:
    replica, primary = ReplicationNode("R"), ReplicationNode("P")
    replica.send_request("SET", "k", "1")
    primary.send_request("SET", "new", "1")
    replica.send_request("WATCH", key)
    synchronized(replica, primary)
    assert execute(replica) == (b"*1\r\n+PONG\r\n" if key == "none" else BROKEN)


def test_a_transaction_that_began_before_the_node_became_a_replica() -> None:
    node = ReplicationNode("P")
    for request in (("MULTI",), ("SET", "k", "1")):
        node.send_request(*request)
    other = node.connect()
    other.send_request("REPLICAOF", "P", "6379")
    assert node.send_request("EXEC") == READ_ONLY
    assert node.send_request("EXEC") == b"-ERR EXEC without MULTI\r\n"
    assert execute(node, "GET", "k") == b"*1\r\n$-1\r\n"


def test_a_transaction_that_reads_stale_data_may_be_refused() -> None:
    node = ReplicationNode("R")
    node.send_request("MULTI")
    node.send_request("GET", "k")
    other = node.connect()
    node.server.config.replica_serve_stale_data = False
    other.send_request("REPLICAOF", "P", "6379")
    assert node.send_request("EXEC") == NO_PRIMARY
    assert execute(node, "PUBLISH", "a", "x") == b"*1\r\n:0\r\n"
    assert execute(node, "GET", "k") == b"-EXECABORT Transaction discarded because of previous errors.\r\n"


def test_subscribers_of_a_replica_receive_messages_from_its_primary() -> None:
    replica, primary = ReplicationNode("R"), ReplicationNode("P")
    link = synchronized(replica, primary)
    replica.send_request("SUBSCRIBE", "a")
    replica.send_request("SSUBSCRIBE", "s")
    primary.send_request("PUBLISH", "a", "1")
    primary.send_request("SPUBLISH", "s", "2")
    primary.send_request("MULTI")
    primary.send_request("PUBLISH", "a", "3")
    primary.send_request("EXEC")
    link.pump()
    heard = [(b"message", b"a", b"1"), (b"smessage", b"s", b"2"), (b"message", b"a", b"3")]
    assert replica.first.read_bytes() == b"".join(encode_command(list(message)) for message in heard)


def test_messages_published_on_a_replica_stay_there() -> None:
    replica, primary = ReplicationNode("R"), ReplicationNode("P")
    link = synchronized(replica, primary)
    primary.send_request("SUBSCRIBE", "a")
    assert replica.send_request("PUBLISH", "a", "x") == b":0\r\n"
    link.pump()
    assert primary.first.read_bytes() == b""
    assert replica.server.replication.history.offset == primary.server.replication.history.offset


@pytest.mark.parametrize("inside", ["", "INCR n\n"])
def test_no_write_is_kept_from_the_stream_after_a_promotion_in_a_transaction(inside: str) -> None:
    """Sentinels promote in this way. Without an append-only file, the transaction begins without any receiver."""
    promoted, other, primary = ReplicationNode("R"), ReplicationNode("O"), ReplicationNode("P")
    for replica in (promoted, other):
        synchronized(replica, primary).cut()
    promoted.run("CONFIG SET replica-read-only no")
    offset = promoted.server.replication.history.offset
    promoted.first.run_all(f"MULTI\nREPLICAOF NO ONE\n{inside}EXEC")
    assert (promoted.server.replication.history.offset > offset) == bool(inside)
    promoted.connect().run("SET first write")
    synchronized(other, promoted)
    assert promoted.first.info("stats")["sync_full"] == "0"
    assert other.contents() == promoted.contents()
