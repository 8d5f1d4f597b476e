"""In a cluster, the parts of a long query and their merge take turns."""

import pytest

from tests.simulation.search.library import BY_YEAR, SLOT, YEARS
from trivet_node.server.search import queries, upkeep
from trivet_node.server.search.cluster import commands
from trivet_node.server.search.live import LiveIndex

pytestmark = pytest.mark.long

COUNT = 3000
FILL = "for at = 1, ARGV[1] do redis.call('HSET', 'book:{b}many' .. at, 'year', 1) end"
SUM = "FT.AGGREGATE books * GROUPBY 0 REDUCE COUNT 0 AS count REDUCE SUM 1 @year AS sum"
RESULT = [1, [b"count", b"%d" % (COUNT + len(YEARS)), b"sum", b"%d" % (COUNT + sum(YEARS.values()))]]


@pytest.fixture
def large(library, monkeypatch):
    """The clock of a simulation stands still, so the shards must be told that each query is long."""
    run_at_once = queries.run_local_part

    def run_long_part(server, request, live, view):
        view.expect_work(10**9)
        return run_at_once(server, request, live, view)

    monkeypatch.setattr(queries, "run_local_part", run_long_part)
    monkeypatch.setattr(commands, "_MERGED_AT_ONCE_BYTES", 0)
    assert library.system.call(library.primaries[0], "EVAL", FILL, 1, "{b}", COUNT) is None
    return library


@pytest.mark.parametrize(
    ("query", "result"),
    [
        (SUM, RESULT),
        ("FT.SEARCH books * NOCONTENT SORTBY year DESC LIMIT 1 5", [COUNT + len(YEARS), *BY_YEAR[-2:-7:-1]]),
        ("FT.TAGVALS books shelf", [b"a", b"b", b"c"]),
    ],
    ids=["aggregate", "search", "tagvals"],
)
def test_each_document_counts_once_while_its_slot_moves(large, query, result):
    source, target, coordinator = large.primaries
    assert large.call(coordinator, query) == result
    assert large.call(source, f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.state.myself.id}") == b"OK"
    for _ in range(100):
        assert large.call(coordinator, query) == result
        if target.claims(SLOT):
            break
    assert target.claims(SLOT)
    assert large.call(source, query) == result


@pytest.mark.release
@pytest.mark.parametrize("query", [SUM, "FT.SEARCH books * SORTBY year"], ids=["aggregate", "search"])
def test_a_write_between_the_turns_of_a_shard_is_in_the_result(large, monkeypatch, query):
    shard, _, coordinator = large.primaries
    take_turn, deleted = queries.take_turn, []

    def delete_after_turn(server, *arguments):
        has_ended = take_turn(server, *arguments)
        if server is shard.server and not has_ended and not deleted:
            deleted.append(server.keyspace.database(0).delete(b"book:{b}many1"))
        return has_ended

    monkeypatch.setattr(queries, "take_turn", delete_after_turn)
    reply = large.call(coordinator, query)
    assert (deleted, int(reply[1][1] if query == SUM else reply[0])) == ([True], COUNT + len(YEARS) - 1)


def slow_down(monkeypatch, turn_s):
    """Let each node pause after each turn. Return the list of the turns of parts and merges, with their servers."""
    take_turn, taken = queries.take_turn, []

    def take_slow_turn(server, turns, *arguments):
        has_ended = take_turn(server, turns, *arguments)
        taken.append((server, turns))
        server.drivers.process.sleep(turn_s)
        return has_ended

    monkeypatch.setattr(queries, "take_turn", take_slow_turn)
    return taken


@pytest.mark.release
def test_long_queries_wait_for_older_ones_beyond_their_limit_and_short_ones_pass(large, monkeypatch):
    assert large.call(large.primaries[0], SUM) == RESULT
    slow_down(monkeypatch, 0.05)
    calls = [large.ask(node, f"{SUM} TIMEOUT 100") for node in large.primaries * 5]
    large.system.expect(lambda: any(call.is_done for call in calls), "the first reply")
    assert len(large.primaries[0].server.search.indexes.live[b"books"].index.watchers) <= 2
    assert large.call(large.replicas[0], "FT.INFO books")[:2] == [b"index_name", b"books"]
    assert sum(call.is_done for call in calls) < 8
    large.system.expect(lambda: all(call.is_done for call in calls), "the replies")
    assert [call.value for call in calls] == [RESULT] * len(calls)


def test_a_shard_drops_the_long_queries_of_clients_that_have_left(large, monkeypatch):
    shard, coordinator = large.primaries[0], large.replicas[1]
    assert large.call(coordinator, SUM) == RESULT
    taken = slow_down(monkeypatch, 0.05)
    for _ in range(20):
        large.ask(coordinator, SUM)
    large.system.expect(lambda: taken, "the first turn")
    assert large.call(coordinator, "CLIENT KILL TYPE normal") >= 20
    assert large.call(coordinator, SUM) == RESULT
    assert len({turns for server, turns in taken if server is shard.server}) < 10


@pytest.mark.release
def test_a_coordinator_that_takes_no_signs_of_work_gets_an_error_before_it_gives_up(large, monkeypatch):
    assert large.call(large.primaries[0], SUM) == RESULT
    within = commands._within
    monkeypatch.setattr(commands, "_within", lambda *arguments: within(*arguments)._replace(accepts_working=False))
    slow_down(monkeypatch, 0.05)
    calls = [large.ask(large.replicas[0], f"{SUM} TIMEOUT 300") for _ in range(15)]
    large.system.expect(lambda: all(call.is_done for call in calls), "the replies")
    errors = [str(call.value) for call in calls if call.value != RESULT]
    assert 0 < len(errors) < len(calls)
    assert all(error.endswith("has too many queries to run") for error in errors)


@pytest.mark.release
@pytest.mark.interpreted
def test_searches_and_counts_go_on_while_the_shards_rebuild_after_ft_alter(large, monkeypatch):
    node = large.primaries[2]
    assert large.call(node, SUM) == RESULT
    build_one = LiveIndex.build_one
    monkeypatch.setattr(LiveIndex, "build_one", lambda live: None if live.previous else build_one(live))
    monkeypatch.setattr(upkeep, "work", lambda server: False)
    assert large.call(node, "FT.ALTER books SCHEMA ADD title TEXT") == b"OK"
    assert large.call(node, SUM) == RESULT
    info = large.call(node, "FT.INFO books")
    assert [info[info.index(name) + 1] for name in (b"indexing", b"num_docs")] == [1, COUNT + len(YEARS)]


def test_a_cursor_has_the_rows_of_all_shards_during_ft_alter(large):
    node = large.replicas[1]
    assert large.call(node, "FT.ALTER books SCHEMA ADD title TEXT") == b"OK"
    (total, *rows), cursor = large.call(node, "FT.AGGREGATE books * LOAD 1 @__key WITHCURSOR")
    while cursor:
        batch, cursor = large.call(node, f"FT.CURSOR READ books {cursor}")
        rows += batch[1:]
    assert total == len(rows) == len({key for _, key in rows}) == COUNT + len(YEARS)
