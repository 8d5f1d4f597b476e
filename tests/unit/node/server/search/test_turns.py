"""A long aggregation takes turns with other clients, and its result shows the data of one moment."""

from operator import itemgetter
from random import Random

import pytest

from tests.support.indexed_node import settle
from tests.support.node import TestNode
from trivet_node.search.turns import finished, sorted_in_turns

DOCUMENTS = 8000
GROUPS = "FT.AGGREGATE docs * GROUPBY 1 @tag REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum"


def filled() -> TestNode:
    node = TestNode()
    node.run("FT.CREATE docs PREFIX 1 doc: SCHEMA tag TAG n NUMERIC")
    node.first.run_all("\r\n".join(f"HSET doc:{at} tag t{at % 3} n {at % 1000} x {at}" for at in range(DOCUMENTS)))
    settle(node)
    return node


@pytest.fixture(scope="module")
def shared():
    """Its tests may change documents, but must keep the index."""
    return filled()


def begun(node, line):
    client = node.connect()
    assert client.run_all(line) == []
    return client


def at_once(node, line):
    return node.first.run_all(f"MULTI\r\n{line}\r\nEXEC")[-1][0]


def watchers(node):
    return node.server.search.indexes.live[b"docs"].index.watchers


def write_some(node, random, keys):
    """Change, add, delete or expire documents, also those that come first in each order."""
    for key in [*random.sample(keys, 20), "doc:0", "doc:999", f"doc:new{random.random()}"]:
        value = f"HSET {key} tag t{random.randrange(3)} n {random.randrange(1010)} x {random.random()}"
        node.run(random.choice([value, value, f"DEL {key}", f"PEXPIRE {key} 1"]))


@pytest.mark.long
@pytest.mark.parametrize(
    "line",
    [
        GROUPS,
        "FT.AGGREGATE docs @tag:{t0|t1} LOAD 3 __key n x FILTER @n>5 APPLY @n*2 AS m",
        "FT.AGGREGATE docs * LOAD * SORTBY 2 @n DESC LIMIT 3 40",
        "FT.AGGREGATE docs * LOAD * SORTBY 2 @n ASC MAX 5000",
        "FT.AGGREGATE docs -@tag:{t2} LOAD * LIMIT 0 30",
    ],
)
def test_the_result_is_that_of_the_turn_in_which_the_last_document_was_read(shared, line):
    random, keys = Random(1), [f"doc:{at}" for at in range(DOCUMENTS)]
    client = begun(shared, line)
    assert watchers(shared)
    while watchers(shared):
        write_some(shared, random, keys)
        shared.tick(2)
    expected = at_once(shared, line)
    while not (replies := client.read()):
        write_some(shared, random, keys)
        shared.tick(2)
    assert replies == [expected]


@pytest.mark.long
def test_turns_give_the_rows_of_a_small_index(shared):
    """An index with few documents takes another way."""
    shared.run("FT.CREATE few PREFIX 1 doc: FILTER @n<100 SCHEMA tag TAG n NUMERIC")
    settle(shared)
    for steps in ("LOAD * LIMIT 5 9", "LOAD * SORTBY 4 @tag ASC @n DESC MAX 300", "LOAD 1 n FILTER @n>7 GROUPBY 1 @n"):
        assert at_once(shared, f"FT.AGGREGATE docs '@n:[0 99]' {steps}") == shared.run(f"FT.AGGREGATE few * {steps}")
    shared.run("FT.DROPINDEX few")


@pytest.mark.long
def test_a_query_that_ends_early_leaves_nothing(shared):
    client = begun(shared, f"{GROUPS} TIMEOUT 50")
    shared.tick(50)
    assert (client.read(), watchers(shared)) == (["Timeout limit was reached"], {})
    shared.disconnect(begun(shared, GROUPS))
    assert watchers(shared) == {}


@pytest.mark.long
def test_a_query_counts_once_and_keeps_the_order_of_its_pipeline(shared):
    shared.run("CONFIG RESETSTAT")
    client = begun(shared, "FT.AGGREGATE docs * LOAD 1 n FILTER @n>=0 WITHCURSOR COUNT 2\r\nPING")
    assert settle(shared) > 1
    (batch, cursor), pong = client.read()
    assert (len(batch), len(client.run(f"FT.CURSOR READ docs {cursor}")[0]), pong) == (3, 3, b"PONG")
    assert shared.first.info("commandstats")["cmdstat_ft.aggregate"].startswith("calls=1,")


@pytest.mark.long
def test_a_query_follows_changes_of_its_rights_and_of_its_index():
    node = filled()
    count = "FT.AGGREGATE docs * LOAD 1 n GROUPBY 0 REDUCE COUNT 0 AS count"
    for lines, reply in [
        ("ACL SETUSER default resetkeys ~doc:1", [1, [b"count", b"1"]]),
        ("FT.ALTER docs SCHEMA ADD x NUMERIC", [1, [b"count", b"%d" % DOCUMENTS]]),
        ("SWAPDB 0 1\r\nHSET doc:1 n 1", [1, [b"count", b"1"]]),
        ("FLUSHALL", "No such index docs"),
    ]:
        client = begun(node, count)
        node.first.run_all(lines)
        settle(node)
        assert client.read() == [reply], lines
        node.first.run_all("ACL SETUSER default ~*" + ("\r\nSWAPDB 0 1" if "SWAPDB" in lines else ""))
        settle(node)


@pytest.mark.long
def test_a_query_that_must_begin_again_and_again_stops_pausing(shared):
    client = begun(shared, GROUPS)
    for pattern in ("~doc:*", "~doc*"):
        shared.run(f"ACL SETUSER default resetkeys {pattern}")
        assert client.read() == []
        shared.tick()
    shared.run("ACL SETUSER default ~*")
    assert client.read() == [at_once(shared, GROUPS)]


@pytest.mark.long
def test_reducers_put_the_pieces_of_a_large_group_together():
    reducers = ["SUM 1 @x", "MAX 1 @x", "COUNT_DISTINCT 1 @n", "QUANTILE 2 @x 0.5", "FIRST_VALUE 4 @x BY @n DESC"]
    line = "FT.AGGREGATE docs * LOAD 1 x GROUPBY 0 REDUCE TOLIST 1 @tag REDUCE " + " REDUCE ".join(reducers)
    assert at_once(filled(), line)[1][1::2] == [[b"t0", b"t1", b"t2"], b"31996000", b"7999", b"1000", b"3999", b"1999"]


@pytest.mark.parametrize("reverse", [False, True])
def test_sorting_in_turns_keeps_the_order_of_equal_items(reverse):
    items = [(at * 7919 % 13, at) for at in range(9000)]
    assert finished(sorted_in_turns(items, itemgetter(0), reverse)) == sorted(items, key=itemgetter(0), reverse=reverse)
