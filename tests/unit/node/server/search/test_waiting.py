"""Indexes are built in steps, and no query returns a part of its result meanwhile."""

import pytest

from tests.support.indexed_node import COUNT, CREATE, MANY, fill, found, index_info, settle
from tests.support.node import TestNode
from tests.support.receipts import opened, resume
from tests.support.replication import ReplicationNode, synchronized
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


@pytest.fixture
def altered(node):
    """Its index has got two fields, and the new build has not begun."""
    settle(node)
    assert node.first.run_all("FT.ALTER docs SCHEMA ADD n NUMERIC\r\nFT.ALTER docs SCHEMA ADD t TEXT") == [b"OK", b"OK"]
    return node


def test_searches_on_the_old_fields_go_on_during_ft_alter_and_see_each_write(altered):
    altered.first.run_all("DEL doc:1 doc:2\r\nHSET doc:new tag red,blue n 5\r\nPEXPIRE doc:3 1")
    altered.advance(2)
    assert altered.run(COUNT) == [MANY - 2]
    assert altered.run("FT.SEARCH docs @tag:{blue} RETURN 1 n") == [1, b"doc:new", [b"n", b"5"]]
    assert altered.run("FT.AGGREGATE docs @tag:{blue} GROUPBY 1 @n") == [1, [b"n", b"5"]]
    assert altered.run("FT.TAGVALS docs tag") == [b"blue", b"red"]
    info = index_info(altered)
    assert (int(info["indexing"]), int(info["num_docs"]), len(info["attributes"]) > 1) == (1, MANY - 2, True)


@pytest.mark.long
@pytest.mark.parametrize("query", ["'@tag:{red} @n:[5 5]'", "word", "@tag:{blue} SORTBY n", "@t:wor*"])
def test_a_search_that_needs_a_new_field_waits_for_it(altered, query):
    altered.run("HSET doc:new tag red,blue n 5 t word")
    client = waiting(altered, f"FT.SEARCH docs {query} NOCONTENT")
    settle(altered)
    assert (client.read(), altered.server.search.unfreed_bytes) == ([[1, b"doc:new"]], 0)


@pytest.mark.parametrize("line", ["SWAPDB 0 1", "FLUSHALL"])
def test_the_index_from_before_ft_alter_ends_with_its_keys(altered, line):
    altered.first.run_all(f"{line}\r\n{CREATE}")
    assert altered.run(COUNT) == [0]
    settle(altered)
    assert altered.server.search.unfreed_bytes == 0


def test_a_replica_does_not_take_a_new_option_of_a_field_for_a_new_field():
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    fill(link.primary, 150)
    link.primary.run(CREATE)
    link.pump()
    settle(link.replica)
    link.primary.first.run_all(f"FT.DROPINDEX docs\r\n{CREATE} SEPARATOR e")
    link.pump()
    assert link.replica.run(COUNT) == [0]
