"""WITHCURSOR and FT.CURSOR: batches, owners and limits."""

import pytest

from tests.support.indexed_node import MANY, fill, settle
from tests.support.node import TestNode
from trivet_node.search.aggregation.cursors import MAX_CURSORS_OF_AN_INDEX
from trivet_node.search.requests import MAX_IDLE_MS

QUERY = "FT.AGGREGATE numbers * LOAD 1 n WITHCURSOR"


@pytest.fixture
def node() -> TestNode:
    node = TestNode()
    node.run("FT.CREATE numbers SCHEMA n NUMERIC")
    for number in range(7):
        node.run(f"HSET number:{number} n {number}")
    return node


def numbers(batch: list) -> list[int]:
    return [int(row[1]) for row in batch[1:]]


def read_all(node: TestNode, line: str) -> list:
    """Return the total and the rows of all batches."""
    (total, *rows), cursor = node.run(line)
    while cursor:
        batch, cursor = node.run(f"FT.CURSOR READ numbers {cursor}")
        assert batch[0] == total
        rows += batch[1:]
    return [total, *rows]


def test_a_read_shows_the_current_documents_and_keeps_the_last_count(node):
    first, cursor = node.run("FT.AGGREGATE numbers '@n:[0 50]' LOAD 1 n WITHCURSOR COUNT 1")
    node.first.run_all("DEL number:2\r\nHSET number:3 n 99\r\nHSET number:4 n 40\r\nHSET number:7 n 7")
    replies = [node.run(f"FT.CURSOR READ numbers {cursor}{count}") for count in ("", " COUNT 2", "")]
    assert [numbers(first)] + [numbers(batch) for batch, _ in replies] == [[0], [1], [40, 5], [6]]
    assert [(batch[0], following) for batch, following in replies] == [(7, cursor)] * 2 + [(7, 0)]
    assert node.run(f"FT.CURSOR READ numbers {cursor}") == f"Cursor not found, id: {cursor}"


def test_a_read_skips_keys_that_have_expired(node):
    node.keyspace.active_expiry = False
    _, cursor = node.run(f"{QUERY} COUNT 5")
    node.first.run_all("PEXPIRE number:5 10\r\nPEXPIRE number:6 10")
    node.advance(11)
    assert node.run(f"FT.CURSOR READ numbers {cursor}") == [[7], 0]


def test_a_read_waits_until_the_index_is_built_again(node):
    _, cursor = node.run(f"{QUERY} COUNT 6")
    fill(node, MANY)
    node.first.run_all("SWAPDB 0 1\r\nSWAPDB 0 1")
    assert node.first.run_all(f"FT.CURSOR READ numbers {cursor}") == []
    settle(node)
    assert node.first.read() == [[[7, [b"n", b"6"]], 0]]


def test_a_range_of_vectors_gives_its_distances_at_each_read(node):
    node.run("FT.ALTER numbers SCHEMA ADD v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2")
    node.first.run_all("HSET number:1 v a\r\nHSET number:2 v b\r\nHSET number:3 v c")
    query = "'@v:[VECTOR_RANGE 9 $v]=>{$YIELD_DISTANCE_AS: d}' PARAMS 2 v a DIALECT 2"
    _, cursor = node.run(f"FT.AGGREGATE numbers {query} WITHCURSOR COUNT 1")
    node.run("DEL number:2")
    assert node.run(f"FT.CURSOR READ numbers {cursor}") == [[3, [b"d", b"4"]], 0]


@pytest.mark.parametrize(
    "steps",
    [
        "ADDSCORES LOAD *",
        "LOAD 2 n __key APPLY @n*2 AS n FILTER @n>2 APPLY @n+1 AS m",
        "LOAD * SORTBY 2 @n DESC LIMIT 1 5 FILTER @n!=3 APPLY @n+1 AS m",
        "LOAD 1 __key LIMIT 2 4",
        "LOAD 1 n APPLY @n%3 AS r GROUPBY 1 @r REDUCE TOLIST 1 @n AS all",
    ],
)
def test_a_cursor_has_the_rows_of_the_same_request_without_one(node, steps):
    line = f"FT.AGGREGATE numbers * {steps}"
    assert read_all(node, f"{line} WITHCURSOR COUNT 2") == node.run(line)


def test_a_result_that_fits_one_batch_needs_no_cursor(node):
    batch, cursor = node.run(QUERY)
    assert (numbers(batch), cursor) == (list(range(7)), 0)


def test_resp3(node):
    node.run("HELLO 3")
    _, cursor = node.run(f"{QUERY} COUNT 6")
    batch, cursor = node.run(f"FT.CURSOR READ numbers {cursor}")
    assert (batch[b"results"], cursor) == ([{b"extra_attributes": {b"n": b"6"}, b"values": []}], 0)


def test_bad_arguments_leave_the_cursor_as_it_is(node):
    _, cursor = node.run(f"{QUERY} COUNT 1")
    assert node.run("FT.CURSOR READ numbers x") == "Bad cursor ID"
    assert node.run(f"FT.CURSOR READ numbers {cursor} COUNT -1") == "Bad value for COUNT: `-1`"
    assert node.run(f"FT.CURSOR READ numbers {cursor} SIZE 1") == "Unknown argument `SIZE`"
    assert numbers(node.run(f"FT.CURSOR READ numbers {cursor}")[0]) == [1]


@pytest.mark.parametrize("end", ["FT.CURSOR DEL numbers {}", "FT.DROPINDEX numbers", "FLUSHALL"])
def test_a_cursor_ends_and_frees_its_memory(node, end):
    _, cursor = node.run(f"{QUERY} COUNT 1")
    assert node.server.search.cursors.used_bytes > 0
    assert node.run(end.format(cursor)) == b"OK"
    assert node.run(f"FT.CURSOR DEL numbers {cursor}") == "Cursor does not exist"
    assert node.server.search.cursors.used_bytes == 0


@pytest.mark.parametrize("drop", ["FT.DROPINDEX numbers", "FLUSHALL"])
def test_a_new_index_does_not_inherit_the_cursors_of_its_name(node, drop):
    _, cursor = node.run(f"{QUERY} COUNT 1")
    assert node.first.run_all(f"{drop}\r\nFT.CREATE numbers SCHEMA n NUMERIC") == [b"OK", b"OK"]
    assert node.run(f"FT.CURSOR READ numbers {cursor}") == f"Cursor not found, id: {cursor}"


def test_a_cursor_outlasts_a_change_of_the_schema(node):
    _, cursor = node.run(f"{QUERY} COUNT 1")
    assert node.run("FT.ALTER numbers SCHEMA ADD tag TAG") == b"OK"
    assert numbers(node.run(f"FT.CURSOR READ numbers {cursor} COUNT {2**63 - 1}")[0]) == [1, 2, 3, 4, 5, 6]


def test_a_clock_that_is_set_back_does_not_keep_a_cursor(node):
    node.run(f"{QUERY} MAXIDLE 500 COUNT 1")
    node.tick(-3_600_000)
    node.tick(501)
    assert node.server.search.cursors.used_bytes == 0


@pytest.mark.parametrize(("option", "idle_ms"), [("MAXIDLE 500", 500), ("MAXIDLE 999999999", MAX_IDLE_MS)])
def test_an_idle_cursor_expires_and_each_read_renews_it(node, option, idle_ms):
    _, cursor = node.run(f"{QUERY} {option} COUNT 1")
    for number in (1, 2):
        node.tick(idle_ms)
        assert numbers(node.run(f"FT.CURSOR READ numbers {cursor}")[0]) == [number]
    node.tick(idle_ms + 1)
    assert node.server.search.cursors.used_bytes == 0
    assert node.run(f"FT.CURSOR READ numbers {cursor}") == f"Cursor not found, id: {cursor}"


def test_only_the_same_user_with_the_same_key_patterns_finds_a_cursor(node):
    ann, ann_again, bob = node.connect(), node.connect(), node.connect()
    for name, connection in (("ann", ann), ("ann", ann_again), ("bob", bob)):
        node.run(f"ACL SETUSER {name} on nopass +@all ~*")
        assert connection.run(f"AUTH {name} any") == b"OK"
    _, cursor = ann.run(f"{QUERY} COUNT 1")
    assert bob.run(f"FT.CURSOR READ numbers {cursor}") == f"Cursor not found, id: {cursor}"
    assert bob.run(f"FT.CURSOR DEL numbers {cursor}") == "Cursor does not exist"
    assert numbers(ann_again.run(f"FT.CURSOR READ numbers {cursor}")[0]) == [1]
    node.run("ACL SETUSER ann resetkeys ~number:0")
    assert ann.run(f"FT.CURSOR READ numbers {cursor}") == f"Cursor not found, id: {cursor}"


def test_an_index_has_a_limited_number_of_cursors(node):
    cursors = {node.run(f"{QUERY} COUNT 6")[1] for _ in range(MAX_CURSORS_OF_AN_INDEX)}
    assert len(cursors) == MAX_CURSORS_OF_AN_INDEX
    assert node.run(f"{QUERY} COUNT 6") == "INDEX_CURSOR_LIMIT of 128 has been reached for an index"
    node.run(f"FT.CURSOR DEL numbers {cursors.pop()}")
    assert node.run(f"{QUERY} COUNT 6")[1] > 0


def test_a_cursor_over_large_documents_needs_little_memory(node):
    for number in range(7):
        node.call("HSET", f"number:{number}", "text", "x" * 100_000)
    node.run("CONFIG SET maxmemory 1500000")
    _, cursor = node.run("FT.AGGREGATE numbers * LOAD * WITHCURSOR COUNT 1")
    assert 0 < node.server.search.cursors.used_bytes < 1000
    assert len(node.run(f"FT.CURSOR READ numbers {cursor} COUNT 10")[0]) == 7


def test_kept_rows_evict_nothing_and_take_at_most_a_quarter_of_maxmemory(node):
    node.call("HSET", "number:6", "text", "x" * 100_000)
    node.call("SET", "filler", "x" * 700_000)
    node.run("CONFIG SET maxmemory 1000000 maxmemory-policy allkeys-random")
    query = "FT.AGGREGATE numbers * LOAD 1 text GROUPBY 1 @text WITHCURSOR COUNT 1"
    cursors = [node.run(query)[1], node.run(query)[1]]
    assert node.run(query) == "ERR The unread rows of all cursors would exceed the limit of 250000 bytes"
    node.tick()
    assert (node.run("SET small x"), node.run("DBSIZE")) == (b"OK", 9)
    assert int(node.first.info("memory")["mem_not_counted_for_evict"]) == pytest.approx(200_000, rel=0.01)
    assert [node.run(f"FT.CURSOR READ numbers {cursor}")[1] for cursor in cursors] == [0, 0]
    assert node.server.search.cursors.used_bytes == 0
