"""Search in a cluster that is upgraded node by node."""

import pytest

from tests.releases.servers import TIMEOUT_S, cluster_of, upgrade
from tests.support.cluster_processes import is_ok
from tests.support.processes import wait_until

pytestmark = pytest.mark.release

CREATE = ("FT.CREATE", "books", "SCHEMA", "year", "NUMERIC")
CURSOR = "FT.AGGREGATE books * SORTBY 1 @year APPLY @year*2 AS n WITHCURSOR COUNT 2"


def test_cursors_work_on_each_node_while_one_has_the_last_release(release, tmp_path):
    with cluster_of(release, tmp_path, 2, 0) as (first, second):
        upgrade(first)
        wait_until(lambda: is_ok(first) and is_ok(second), TIMEOUT_S, "both nodes to serve")
        wait_until(lambda: first.call(*CREATE) == b"OK", TIMEOUT_S, "the index")
        for year in range(9):
            assert 1 in [node.call("HSET", year, "year", year) for node in (first, second)]
        for node in (first, second):
            batch, cursor = node.call(*CURSOR.split())
            rows = batch[1:]
            while cursor:
                batch, cursor = node.call("FT.CURSOR", "READ", "books", cursor)
                rows += batch[1:]
            assert rows == [[b"year", b"%d" % year, b"n", b"%d" % (2 * year)] for year in range(9)]
        _, cursor = first.call(*CURSOR.split())
        batch, _ = first.call("EVAL", "return redis.call('FT.CURSOR', 'READ', 'books', ARGV[1])", 0, cursor)
        assert batch[1:] == rows[2:4]
