"""Requests to the engine: in any fragments, in pipelines, valid and invalid."""

import random

import pytest

from tests.support.fake_host import FakeSockets
from tests.support.node import START_MS, TestNode, parse_replies
from trivet_node.clients.client import CLOSE_AFTER_REPLY, Client
from trivet_node.keyspace.prefetch import PREFETCHED_KEYS_MAX, is_worth_prefetching
from trivet_node.server.scripting.running import gateway_of
from trivet_node.server.state import Server
from trivet_wire.connection import encode_request

CONVERSATION = [
    *[["SET", "k", "v"], ["get", "k"], ["GeT", "none"], ["NOSUCH", "a", "b"], ["GET"], ["SET", "k", "", "EX", "0"]],
    *[["SET", "binary", "\r\n$5\r\n*1"], ["GET", "binary"], ["MULTI"], ["INCR", "n"], ["OBJECT", "ENCODING", "n"]],
    *[["EXEC"], ["HELLO", "3"], ["GET", "none"], ["LCS", "k", "binary", "IDX"], ["OBJECT", "NOSUCH", "k"], ["", "x"]],
]
INLINE = b'SET "a key" \'some value\'\r\n\r\nGET "a key"\nPING\r\n'


def conversation() -> bytes:
    return b"".join(map(encode_request, CONVERSATION)) + INLINE


def test_pieces_of_any_size_give_the_same_replies() -> None:
    node = TestNode()
    expected = node.first.send(conversation())
    assert expected.count(b"\r\n") > 30
    rng = random.Random(1)
    for largest in (1, 2, 7, 50):
        node = TestNode()
        data = conversation()
        replies = b""
        while data:
            size = rng.randint(1, largest)
            replies += node.first.send(data[:size])
            data = data[size:]
        assert replies == expected


def test_a_pipeline_is_answered_in_order() -> None:
    node = TestNode()
    data = b"".join(encode_request(["INCR", "n"]) for _ in range(10_000))
    assert parse_replies(node.first.send(data)) == list(range(1, 10_001))


@pytest.mark.parametrize(
    ("request_data", "error"),
    [
        (b"*1\r\n+PING\r\n", "expected '$', got '+'"),
        (b"*x\r\n", "invalid multibulk length"),
        (b"*1\r\n$x\r\n", "invalid bulk length"),
        (b'GET "a\r\n', "unbalanced quotes in request"),
    ],
)
def test_a_protocol_error_is_answered_and_ends_the_connection(request_data: bytes, error: str) -> None:
    node = TestNode()
    reply = node.first.send(encode_request(["PING"]) + request_data + encode_request(["SET", "k", "v"]))
    assert reply == b"+PONG\r\n-ERR Protocol error: " + error.encode() + b"\r\n"
    assert node.first.client.flags & CLOSE_AFTER_REPLY != 0
    assert node.database.size == 0
    assert node.server.stats.error_replies == 1


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["NOSUCH"], "ERR unknown command 'NOSUCH', with args beginning with: "),
        (["NOSUCH", "a", "b"], "ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b' "),
        (["NO\r\nSUCH"], "ERR unknown command 'NO  SUCH', with args beginning with: "),
        (["x" * 200], f"ERR unknown command '{'x' * 128}', with args beginning with: "),
        (["no", "y" * 200, "z"], f"ERR unknown command 'no', with args beginning with: '{'y' * 128}' "),
        (["GET"], "ERR wrong number of arguments for 'get' command"),
        (["gEt", "a", "b"], "ERR wrong number of arguments for 'get' command"),
        (["OBJECT"], "ERR wrong number of arguments for 'object' command"),
        (["OBJECT", "freq"], "ERR wrong number of arguments for 'object|freq' command"),
        (["object", "NoSuch"], "ERR unknown subcommand 'NoSuch'. Try OBJECT HELP."),
    ],
)
def test_requests_that_cannot_be_dispatched(arguments: list[str], error: str) -> None:
    node = TestNode()
    assert node.call(*arguments) == error
    assert node.call("PING") == b"PONG"


def test_calls_rejections_and_failures_are_counted() -> None:
    node = TestNode()
    node.run("SET text x")
    # All tests in a process share the command table and its counters.
    row = node.server.command_table[b"incr"]
    before = (row.calls, row.failed_calls, row.rejected_calls)
    for request in ("INCR n", "incr text", "INCR", "INCR a b", "INCR n"):
        node.run(request)
    assert (row.calls, row.failed_calls, row.rejected_calls) == (before[0] + 3, before[1] + 1, before[2] + 2)
    assert node.server.stats.error_replies == 3
    assert node.server.stats.errors == {b"ERR": 3}


def test_time_reaches_keys_through_ticks() -> None:
    node = TestNode()
    node.run("SET k v PX 10")
    now_ms = node.keyspace.now_ms
    node.engine.tick(now_ms + 10)
    assert node.database.size == 1
    node.engine.tick(now_ms + 11)
    assert node.database.size == 0


@pytest.mark.long
def test_a_flushed_database_is_freed_by_ticks() -> None:
    node = TestNode()
    for number in range(25_000):
        node.database.put(b"%d" % number, b"x")
    node.run("FLUSHALL")
    ticks = 1
    while node.tick():
        ticks += 1
    assert 3 <= ticks <= 10


def takes_long(server: Server, client: Client, arguments: list[bytes]) -> None:
    server.stopwatch.clock.time_us += 3_000
    client.reply.ok()


def test_many_arguments_are_freed_by_ticks(monkeypatch: pytest.MonkeyPatch) -> None:
    node = TestNode()
    monkeypatch.setattr(node.server.command_table[b"del"], "handler", takes_long)
    request = encode_request(["DEL", *range(25_000)])
    half = len(request) // 2
    assert node.first.send(request[:half]) == b""
    assert node.first.send(request[half:] + encode_request(["PING"])) == b"+OK\r\n+PONG\r\n"
    assert node.keyspace.lazyfree.waiting() == 25_001
    # Those of the next request are freed at once, or a client could send them faster than they are freed.
    node.first.send(request)
    assert node.keyspace.lazyfree.waiting() == 25_001
    while node.tick():
        pass
    assert node.keyspace.lazyfree.waiting() == 0
    assert node.keyspace.lazyfree.freed_total == 0


def fails(server: Server, client: Client, arguments: list[bytes]) -> None:
    """Fail as late as a handler can: with a partial reply and a changed propagation."""
    client.reply.simple(b"half a reply")
    server.propagation.rewrite_as([[b"NEVER"]])
    raise ZeroDivisionError


def test_an_exception_in_a_transaction_keeps_earlier_effects_in_the_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    node = TestNode()
    node.host.expects_exceptions = True
    node.record_stream()
    monkeypatch.setattr(node.server.command_table[b"append"], "handler", fails)
    for text in ("MULTI", "SET a 1", "GETDEL a", "APPEND b x"):
        node.run(text)
    assert b"internal error" in node.first.send(b"EXEC\r\n")
    assert len(node.host.exceptions) == 1
    assert node.take_stream() == [[b"SELECT", b"0"], [b"MULTI"], [b"SET", b"a", b"1"], [b"DEL", b"a"], [b"EXEC"]]
    assert node.connect().run("SET c 1") == b"OK"
    assert node.take_stream() == [[b"SET", b"c", b"1"]]


@pytest.mark.parametrize("propagates", [True, False])
def test_an_exception_in_a_script_keeps_other_effects_in_the_stream(
    monkeypatch: pytest.MonkeyPatch, propagates: bool
) -> None:
    node = TestNode()
    node.host.expects_exceptions = True
    node.record_stream()
    monkeypatch.setattr(node.server.command_table[b"append"], "handler", fails)
    repl = "" if propagates else "redis.set_repl(redis.REPL_NONE)"
    script = f"redis.call('SET', 'a', '1') {repl} redis.pcall('APPEND', 'b', 'x') return redis.call('INCR', 'n')"
    assert node.call("EVAL", script, 0) == 1
    assert len(node.host.exceptions) == 1
    done = [[b"MULTI"], [b"SET", b"a", b"1"], [b"INCR", b"n"], [b"EXEC"]] if propagates else [[b"SET", b"a", b"1"]]
    assert node.take_stream() == [[b"SELECT", b"0"], *done]
    assert node.run("SET c 1") == b"OK"
    assert node.take_stream() == [[b"SET", b"c", b"1"]]


def test_a_script_ends_if_its_reply_cannot_be_encoded(monkeypatch: pytest.MonkeyPatch) -> None:
    node = TestNode()
    node.host.expects_exceptions = True
    node.record_stream()

    def cannot_encode(*arguments: object) -> list[bytes]:
        raise ZeroDivisionError

    script = "redis.call('SET', 'a', '1') return {1}"
    machine = node.server.scripts.script_state(gateway_of(node.server))
    with monkeypatch.context() as patches:
        patches.setattr(machine, "_encode", cannot_encode)
        assert b"internal error" in node.first.send_request("EVAL", script, "0")
    assert len(node.host.exceptions) == 1
    assert node.take_stream() == [[b"SELECT", b"0"], [b"SET", b"a", b"1"]]
    other = node.connect()
    assert other.run("SCRIPT KILL").startswith("NOTBUSY")
    assert other.call("EVAL", script, 0) == [1]


def test_an_exception_of_another_client_keeps_the_effects_of_a_busy_script(monkeypatch: pytest.MonkeyPatch) -> None:
    node = TestNode()
    node.host.expects_exceptions = True
    let_scripts_take_a_minute(node)
    node.record_stream()
    other = node.connect()
    node.host.while_busy = lambda: None if other.client.is_closing() else node.engine.feed(other.client, b"MULTI\r\n")
    monkeypatch.setattr(node.server.command_table[b"multi"], "handler", fails)
    script = "redis.call('SET', 'a', '1') for i = 1, 10000000 do end return redis.call('INCR', 'b')"
    assert node.call("EVAL", script, 0) == 1
    assert other.client.is_closing()
    assert len(node.host.exceptions) == 1
    assert [words[0] for words in node.take_stream()] == [b"SELECT", b"MULTI", b"SET", b"INCR", b"EXEC"]


def let_scripts_take_a_minute(node: TestNode) -> None:
    clock = node.server.stopwatch.clock
    clock.time_us = START_MS * 1000

    class Sockets(FakeSockets):
        def answer_sentinels(self) -> None:
            clock.time_us += 60_000_000

    node.host.sockets = Sockets(node.host)


def test_a_busy_script_also_gets_its_turn() -> None:
    node = TestNode()
    clock = node.server.stopwatch.clock
    let_scripts_take_a_minute(node)
    turns: list[int] = []

    def serve() -> None:
        turns.append(clock.time_us)
        clock.time_us += 10_000

    node.host.while_busy = serve
    assert node.call("EVAL", "for i = 1, 10000000 do end return 1", 0) == 1
    assert len(turns) == 1


def test_nodes_of_one_process_count_their_own_calls() -> None:
    first, second = TestNode(), TestNode()
    first.run("CONFIG GET hz")
    first.run("GET a")
    assert second.first.info("commandstats") == {}


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu"])
def test_prefetching_the_keys_of_a_request_has_no_visible_effect(policy: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("trivet_node.keyspace.prefetch.IS_COMPILED", True)
    keys = ["text", "expired", "set", "missing", "", "long" * 100, "text", "number"]
    many = keys * (PREFETCHED_KEYS_MAX // len(keys) + 1)

    def observe(other_keys: int) -> list[object]:
        node = TestNode()
        for number in range(other_keys):
            node.database.put(b"other:%d" % number, b"v")
        assert is_worth_prefetching(node.database.table) == (other_keys > 0)
        node.call("CONFIG", "SET", "maxmemory-policy", policy, "lfu-log-factor", "0", "notify-keyspace-events", "EAm")
        subscriber = node.connect()
        subscriber.call("PSUBSCRIBE", "*")
        seen: list[object] = []
        for name in ("MGET", "EXISTS", "TOUCH", "SUNION", "MSETNX", "MSET", "DEL"):
            for arguments in (keys, many, keys[:5]):
                node.call("DEL", *keys)
                node.call("MSET", "text", "v", "number", "1", "long" * 100, "v")
                node.call("SADD", "set", "member")
                node.call("SET", "expired", "v", "PX", "1")
                node.advance(2000)
                seen += [node.send_request(name, *arguments), subscriber.read_bytes()]
                seen += [node.keyspace.hits, node.keyspace.misses, node.database.usage_of(b"text")]
        return seen

    assert observe(10_000) == observe(0)
