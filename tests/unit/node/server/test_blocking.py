"""Clients blocked on keys: which one is served first, and what makes a key ready."""

from tests.support.node import Connection, TestNode
from trivet_node.clients.blocking import FOREVER, KeyWait
from trivet_node.clients.client import BLOCKED
from trivet_node.keyspace.keyspace import Database
from trivet_node.server.state import Server


class TakeString(KeyWait):
    """Waits for a string, deletes the key, and replies with the string."""

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        if not isinstance(value, bytes):
            return False
        self.database.delete(key)
        server.propagation.rewrite_as([[b"DEL", key]])
        self.client.reply.bulk(value)
        return True

    def time_out(self) -> None:
        self.client.reply.null()


class Broken(TakeString):
    """Raises an exception when it is served."""

    def serve(self, server: Server, key: bytes, value: object) -> bool:
        self.client.reply.array(2)
        raise ZeroDivisionError


def wait(node: TestNode, *keys: bytes, timeout_at_ms: int = FOREVER, database: Database | None = None) -> Connection:
    client = node.connect()
    node.server.blocking.block_on_keys(TakeString(client.client, timeout_at_ms, database or node.database, list(keys)))
    return client


def test_the_client_that_waits_longest_is_served_first() -> None:
    node = TestNode()
    first, second = wait(node, b"a", b"b"), wait(node, b"b")
    assert node.call("SET", "b", "one") == b"OK"
    assert (first.read_bytes(), second.read_bytes()) == (b"$3\r\none\r\n", b"")
    assert first.client.flags & BLOCKED == 0
    node.call("SET", "b", "two")
    assert second.read_bytes() == b"$3\r\ntwo\r\n"
    node.call("SET", "b", "three")
    assert node.call("GET", "b") == b"three"
    assert not node.database.awaited


def test_blocked_clients_are_served_after_exec() -> None:
    node = TestNode()
    client = wait(node, b"a")
    node.call("MULTI")
    node.call("SET", "a", "one")
    node.call("SET", "a", "two")
    assert node.call("EXEC") == [b"OK", b"OK"]
    assert client.read_bytes() == b"$3\r\ntwo\r\n"


def test_serving_a_client_is_propagated_as_a_unit() -> None:
    node = TestNode()
    node.record_stream()
    wait(node, b"a")
    node.call("MSET", "x", "1", "a", "one")
    stream = [command for command in node.take_stream() if command[0] != b"SELECT"]
    assert stream == [[b"MSET", b"x", b"1", b"a", b"one"], [b"DEL", b"a"]]


def test_other_databases_and_other_types_do_not_serve() -> None:
    node = TestNode()
    client = wait(node, b"a")
    node.call("SET", "a", "17")
    node.call("SELECT", "1")
    node.call("SET", "a", "one")
    assert client.read_bytes() == b""
    node.call("SWAPDB", "0", "1")
    assert client.read_bytes() == b"$3\r\none\r\n"


def test_clients_that_disconnect_or_time_out_stop_waiting() -> None:
    node = TestNode()
    gone = wait(node, b"a")
    late = wait(node, b"a", timeout_at_ms=node.server.monotonic_ms + 10)
    node.disconnect(gone)
    node.tick(10)
    assert late.read_bytes() == b"$-1\r\n"
    assert not node.database.awaited
    node.call("SET", "a", "kept")
    assert node.call("GET", "a") == b"kept"


def test_a_killed_client_takes_nothing() -> None:
    node = TestNode()
    client = wait(node, b"a")
    node.call("CLIENT", "KILL", "ID", client.client.id)
    assert node.call("CLIENT", "UNBLOCK", client.client.id) == 0
    node.call("SET", "a", "kept")
    assert node.call("GET", "a") == b"kept"


def test_clients_with_replies_off_are_served_without_a_reply() -> None:
    node = TestNode()
    off, skipped, timed_out = node.connect(), node.connect(), node.connect()
    off.send(b"CLIENT REPLY OFF\r\nBLPOP a 0\r\n")
    skipped.send(b"CLIENT REPLY SKIP\r\nBLPOP b 0\r\n")
    timed_out.send(b"CLIENT REPLY SKIP\r\nBLPOP c 0.01\r\n")
    assert (node.call("RPUSH", "a", "1"), node.call("RPUSH", "b", "1")) == (1, 1)
    node.tick(100)
    assert (off.read_bytes(), skipped.read_bytes(), timed_out.read_bytes()) == (b"", b"", b"")
    assert node.call("EXISTS", "a", "b") == 0
    assert skipped.send(b"PING\r\n") == b"+PONG\r\n"


def test_an_exception_while_serving_affects_one_client_only() -> None:
    node = TestNode()
    node.host.expects_exceptions = True
    client = node.connect()
    node.server.blocking.block_on_keys(Broken(client.client, FOREVER, node.database, [b"a"]))
    other = wait(node, b"b")
    assert node.call("MSET", "a", "one", "b", "two") == b"OK"
    assert client.client.is_closing()
    assert client.read_bytes().startswith(b"-ERR internal error")
    assert node.host.exceptions
    assert other.read_bytes() == b"$3\r\ntwo\r\n"


def test_info_counts_blocked_clients_and_their_keys() -> None:
    node = TestNode()

    def counted() -> list[bytes]:
        lines = node.call("INFO", "clients").splitlines()
        return [line for line in lines if line.startswith((b"blocked_clients", b"total_blocking_keys:"))]

    first, _, _ = wait(node, b"a"), wait(node, b"a"), wait(node, b"b")
    assert counted() == [b"blocked_clients:3", b"total_blocking_keys:2"]
    node.disconnect(first)
    node.call("MSET", "a", "x", "b", "y")
    assert counted() == [b"blocked_clients:0", b"total_blocking_keys:0"]
