"""In a cluster, the parts of a long aggregation and their merge take turns."""

import pytest

from tests.simulation.search.library import SLOT, YEARS

COUNT = 3000
FILL = "for at = 1, ARGV[1] do redis.call('HSET', 'book:{b}many' .. at, 'year', 1) end"
SUM = "FT.AGGREGATE books * GROUPBY 0 REDUCE COUNT 0 AS count REDUCE SUM 1 @year AS sum"
RESULT = [1, [b"count", b"%d" % (COUNT + len(YEARS)), b"sum", b"%d" % (COUNT + sum(YEARS.values()))]]


@pytest.fixture
def large(library):
    assert library.system.call(library.primaries[0], "EVAL", FILL, 1, "{b}", COUNT) is None
    return library


def test_each_document_counts_once_while_its_slot_moves(large):
    source, target, coordinator = large.primaries
    assert large.call(coordinator, SUM) == RESULT
    assert large.call(source, f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target.state.myself.id}") == b"OK"
    for _ in range(100):
        assert large.call(coordinator, SUM) == RESULT
        if target.claims(SLOT):
            break
    assert target.claims(SLOT)
    assert large.call(source, SUM) == RESULT


def test_a_cursor_has_the_rows_of_all_shards_during_ft_alter(large):
    node = large.replicas[1]
    assert large.call(node, "FT.ALTER books SCHEMA ADD title TEXT") == b"OK"
    (total, *rows), cursor = large.call(node, "FT.AGGREGATE books * LOAD 1 @__key WITHCURSOR")
    while cursor:
        batch, cursor = large.call(node, f"FT.CURSOR READ books {cursor}")
        rows += batch[1:]
    assert total == len(rows) == len({key for _, key in rows}) == COUNT + len(YEARS)
