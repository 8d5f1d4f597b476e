"""A long query takes turns with other clients, and its result shows the data of one moment."""

from operator import itemgetter
from random import Random

import pytest

from tests.support.indexed_node import settle
from tests.support.node import TestNode
from trivet_node.metrics.clock import Clock
from trivet_node.search.turns import finished, sorted_in_turns

DOCUMENTS = 8000
VECTOR = "PARAMS 2 v ab DIALECT 2"
GROUPS = "FT.AGGREGATE docs * GROUPBY 1 @tag REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum"


class SlowMachine(Clock):
    """While `lap_step_us` is large, each query seems to take long. With `step_ms`, it uses up its time limit."""

    lap_step_us = laps_us = step_ms = steps_ms = 0

    def monotonic_ms(self):
        self.steps_ms += self.step_ms
        return super().monotonic_ms() + self.steps_ms

    def lap_us(self):
        self.laps_us += self.lap_step_us
        return self.laps_us


def filled() -> TestNode:
    node = TestNode(clock=SlowMachine())
    node.run(
        "FT.CREATE docs PREFIX 1 doc: SCHEMA tag TAG n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2"
    )
    lines = (f"HSET doc:{at} tag t{at % 3} n {at % 1000} x {at} v {at % 97:02}" for at in range(DOCUMENTS))
    node.first.run_all("\r\n".join(lines))
    settle(node)
    return node


@pytest.fixture(scope="module")
def shared():
    """Its tests may change documents, but must keep the index."""
    return filled()


def begun(node, line):
    client = node.connect()
    node.server.stopwatch.clock.lap_step_us = 100_000
    replies = client.run_all(line)
    node.server.stopwatch.clock.lap_step_us = 0
    assert replies == []
    node.tick(0)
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
        "FT.AGGREGATE docs * LOAD 2 n x FILTER @n>5 APPLY @n%7 AS m GROUPBY 2 @m @tag REDUCE SUM 1 @x",
        "FT.AGGREGATE docs @tag:{t0|t1} LOAD 3 __key n x FILTER @n>5 APPLY @n*2 AS m",
        "FT.AGGREGATE docs * LOAD * SORTBY 2 @n DESC LIMIT 3 40",
        "FT.AGGREGATE docs * LOAD * SORTBY 2 @n ASC MAX 5000",
        "FT.AGGREGATE docs -@tag:{t2} LOAD * LIMIT 0 30",
        f"FT.AGGREGATE docs '*=>[KNN 700 @v $v]' LOAD * {VECTOR}",
        "FT.SEARCH docs @tag:{t0|t1} SORTBY n DESC LIMIT 2 900",
        "FT.SEARCH docs '@n:[0 900]' SORTBY tag",
        f"FT.SEARCH docs '@tag:{{t1}}=>[KNN 20 @v $v AS d]' SORTBY d {VECTOR}",
        f"FT.SEARCH docs '@v:[VECTOR_RANGE 4000 $v]' SORTBY n {VECTOR}",
        "FT.TAGVALS docs tag",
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
def test_a_hybrid_query_takes_turns_and_reports_their_duration(shared):
    line = "FT.HYBRID docs SEARCH '@n:[0 5]' VSIM @v $v PARAMS 2 v ab"
    client = begun(shared, line)
    settle(shared)
    ((*reply, duration_ms),) = client.read()
    assert (reply, float(duration_ms) >= 100) == (at_once(shared, line)[:-1], True)


@pytest.mark.long
def test_a_script_takes_no_turns(shared):
    shared.server.stopwatch.clock.lap_step_us = 100_000
    reply = shared.call("EVAL", "return redis.call('FT.SEARCH', 'docs', '*', 'NOCONTENT')", 0)
    shared.server.stopwatch.clock.lap_step_us = 0
    assert reply == shared.run("FT.SEARCH docs * NOCONTENT")


@pytest.mark.long
@pytest.mark.parametrize("steps", ["LOAD 1 x", "LOAD 1 x GROUPBY 1 @x"], ids=["keys", "rows"])
def test_a_large_read_of_a_cursor_takes_turns(shared, steps):
    total, *rows = at_once(shared, f"FT.AGGREGATE docs * {steps}")
    client = begun(shared, f"FT.AGGREGATE docs * {steps} WITHCURSOR COUNT 2500")
    settle(shared)
    ((first, cursor),) = client.read()
    client, late = begun(shared, f"FT.CURSOR READ docs {cursor}"), begun(shared, f"FT.CURSOR READ docs {cursor}")
    settle(shared)
    batches = [first, client.read()[0][0], late.read()[0][0]]
    assert batches == [[total, *rows[start : start + 2500]] for start in (0, 2500, 5000)]
    shared.run(f"FT.CURSOR DEL docs {cursor}")


@pytest.mark.long
def test_turns_give_the_rows_of_a_small_index(shared):
    shared.run("FT.CREATE few PREFIX 1 doc: FILTER @n<100 SCHEMA tag TAG n NUMERIC")
    settle(shared)
    for steps in ("LOAD * LIMIT 5 9", "LOAD * SORTBY 4 @tag ASC @n DESC MAX 300", "LOAD 1 n FILTER @n>7 GROUPBY 1 @n"):
        client = begun(shared, f"FT.AGGREGATE docs '@n:[0 99]' {steps}")
        settle(shared)
        assert client.read() == [shared.run(f"FT.AGGREGATE few * {steps}")]
    shared.run("FT.DROPINDEX few")


@pytest.mark.long
def test_two_long_queries_run_at_a_time_and_their_waiting_does_not_count(shared):
    expected = at_once(shared, GROUPS)
    clients = [begun(shared, f"{GROUPS} TIMEOUT 50") for _ in range(6)]
    assert shared.run("FT.SEARCH docs @tag:{none}") == [0]
    answered = []
    while len(answered) < len(clients):
        assert len(watchers(shared)) <= 2
        shared.server.stopwatch.clock.steps_ms += 100
        shared.tick(100)
        answered += [(client, reply) for client in clients for reply in client.read()]
    assert answered == [(client, expected) for client in clients]


@pytest.mark.long
def test_the_limit_of_the_wait_for_an_index_ends_with_that_wait(shared):
    shared.first.run_all("SWAPDB 0 1\r\nSWAPDB 0 1")
    # The node can tell in advance that this query is long.
    line = "FT.AGGREGATE docs * LOAD 1 n"
    client = begun(shared, f"{line} TIMEOUT 50")
    while not watchers(shared):
        assert shared.tick(0)
    shared.tick(100)
    settle(shared)
    assert client.read() == [at_once(shared, line)]


@pytest.mark.long
def test_a_query_that_ends_early_leaves_nothing(shared):
    client = begun(shared, f"{GROUPS} TIMEOUT 50")
    shared.server.stopwatch.clock.step_ms = 1
    settle(shared)
    shared.server.stopwatch.clock.step_ms = 0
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


@pytest.mark.release
@pytest.mark.parametrize("count", ["FT.AGGREGATE docs * LOAD 1 n LIMIT 0 0", "FT.SEARCH docs * LIMIT 0 1 NOCONTENT"])
def test_a_query_follows_changes_of_its_rights_and_of_its_index(count):
    node = filled()
    for lines, reply in [
        ("ACL SETUSER default resetkeys ~doc:1", 1),
        ("FT.ALTER docs SCHEMA ADD x NUMERIC", DOCUMENTS),
        ("SWAPDB 0 1\r\nHSET doc:1 n 1", 1),
        ("FLUSHALL", "No such index docs"),
    ]:
        client = begun(node, count)
        node.first.run_all(lines)
        settle(node)
        assert [each if isinstance(each, str) else each[0] for each in client.read()] == [reply], lines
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
