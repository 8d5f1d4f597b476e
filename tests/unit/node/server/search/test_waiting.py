"""Indexes are built in steps, and no query returns a part of its result meanwhile."""

import pytest

from tests.support.indexed_node import COUNT, CREATE, MANY, fill, found, index_info, settle
from tests.support.node import TestNode
from tests.support.receipts import opened, resume
from trivet_node.metrics.clock import Clock
from trivet_node.search.index import Index


@pytest.fixture
def node():
    """The build of its index has not begun."""
    node = TestNode()
    fill(node, MANY)
    assert node.run(CREATE) == b"OK"
    return node


def waiting(node, lines):
    client = node.connect()
    assert client.run_all(lines) == []
    return client


def test_a_query_waits_while_others_are_served(node):
    monitor = node.connect()
    monitor.run("MONITOR")
    client = waiting(node, f"{COUNT}\r\nPING")
    assert node.first.run_all("DEL doc:1 doc:2 doc:3\r\nHSET doc:new tag red") == [3, 1]
    assert settle(node) > 1
    assert client.read() == [[MANY - 2], b"PONG"]
    assert sum(b"FT.SEARCH" in line for line in monitor.read()) == 1
    assert node.first.info("commandstats")["cmdstat_ft.search"].startswith("calls=1,")


def test_ft_info_tells_the_progress(node):
    info = index_info(node)
    assert (int(info["indexing"]), 0 < float(info["percent_indexed"]) < 1) == (1, True)
    settle(node)
    info = index_info(node)
    assert (int(info["indexing"]), float(info["percent_indexed"]), int(info["num_docs"])) == (0, 1, MANY)


@pytest.mark.long
def test_a_build_survives_a_table_that_grows_and_shrinks(node):
    fill(node, 1500)
    node.run("FT.ALTER docs SCHEMA ADD n NUMERIC")
    node.tick()
    node.call("DEL", *[f"doc:{number}" for number in range(100, 1500)])
    node.tick()
    node.call("MSET", *[word for number in range(1500) for word in (f"text:{number}", "x")])
    settle(node)
    assert found(node) == sorted(f"doc:{number}" for number in range(100))


def test_neither_steady_writes_nor_other_builds_hold_a_query_up(node):
    node.run("FT.CREATE last PREFIX 1 doc: SCHEMA tag TAG")
    client = waiting(node, COUNT.replace("docs", "last"))
    for _ in range(4):
        fill(node, 150)
        node.tick()
    assert client.read() == [[MANY]]


def test_a_transaction_finishes_the_build(node):
    assert node.first.run_all(f"MULTI\r\n{COUNT}\r\nEXEC")[-1] == [[MANY]]


def test_a_wait_ends_at_the_time_limit(node):
    client = waiting(node, f"{COUNT} TIMEOUT 50")
    node.tick(50)
    (error,) = client.read()
    assert error.startswith("Timeout limit was reached: the index is not up to date yet (")


class HastyClock(Clock):
    def monotonic_ms(self):
        self.time_us += 1000
        return super().monotonic_ms()


def test_a_script_gets_an_error_at_the_time_limit():
    node = TestNode(clock=HastyClock())
    fill(node, 100)
    node.first.run_all(f"{CREATE}\r\nCONFIG SET search-timeout 20")
    error = node.call("EVAL", "return redis.pcall('FT.SEARCH', 'docs', '*')", 0)
    assert error.startswith("Timeout limit was reached: the index is not up to date yet (")


@pytest.mark.sweep(3)
@pytest.mark.parametrize(
    ("lines", "reply"),
    [
        ("FT.DROPINDEX docs", "No such index docs"),
        ("ACL SETUSER default -ft.search", "NOPERM this user has no permissions to run the 'ft.search' command"),
        ("ACL SETUSER default resetkeys ~doc:1", [1]),
        ("SWAPDB 0 1", [0]),
    ],
)
def test_a_waiting_query_sees_what_has_changed(node, lines, reply):
    client = waiting(node, COUNT)
    assert node.run(lines) == b"OK"
    settle(node)
    assert client.read() == [reply]


def test_a_skipped_reply_stays_skipped(node):
    client = waiting(node, f"CLIENT REPLY SKIP\r\n{COUNT}\r\nPING")
    settle(node)
    assert client.read() == [b"PONG"]


def test_a_drop_waits_for_all_documents_and_for_a_pause_and_gets_its_receipt(node):
    node.record_stream()
    client, session = opened(node)
    assert client.run_all("FT.DROPINDEX docs DD") == []
    node.run("CLIENT PAUSE 1000 WRITE")
    settle(node)
    assert (client.read(), node.run("DBSIZE")) == ([], MANY)
    node.tick(1001)
    assert (client.read(), node.run("DBSIZE")) == ([b"OK"], 0)
    assert [request[0] for request in node.take_stream()[-MANY - 4 :]] == [
        *[b"MULTI", *[b"DEL"] * MANY],
        *[b"PING", b"PING", b"EXEC"],
    ]
    assert resume(node, session, 0, 1) == [1, [b"+OK\r\n"]]


def test_a_query_waits_while_many_documents_expire():
    node = TestNode()
    node.first.run_all(f"{CREATE}\r\nHSET doc:kept tag red")
    fill(node, MANY, ttl_ms=5)
    node.keyspace.active_expiry = False
    node.advance(10)
    client = waiting(node, COUNT)
    settle(node)
    assert (client.read(), node.run("DBSIZE")) == ([[1]], 1)


@pytest.mark.interpreted
def test_an_index_with_an_internal_error_refuses_queries_and_no_writes(node, monkeypatch):
    monkeypatch.setattr(Index, "put", lambda *_: 1 / 0)
    logged = []
    monkeypatch.setattr(node.server.log, "exception", logged.append)
    settle(node)
    assert node.run("HSET doc:new tag red") == 1
    assert node.run(COUNT) == "ERR The index has failed with an internal error, see the log of the server"
    assert (len(logged), node.run("FT.DROPINDEX docs")) == (1, b"OK")
