"""Search in a cluster that is upgraded node by node."""

import pytest

from tests.releases.servers import TIMEOUT_S, cluster_of, upgrade
from tests.releases.versions import RELEASES, install
from tests.support.cluster_processes import is_ok
from tests.support.processes import HOST, wait_until

pytestmark = pytest.mark.long

CREATE = ("FT.CREATE", "books", "SCHEMA", "year", "NUMERIC")
CURSOR = "FT.AGGREGATE books * SORTBY 1 @year APPLY @year*2 AS n WITHCURSOR COUNT 2"


@pytest.mark.nightly(but_every=4)
@pytest.mark.release
@pytest.mark.parametrize("name", RELEASES[: RELEASES.index("0.6")])
def test_search_needs_all_primaries_to_be_upgraded(name, tmp_path):
    with cluster_of(install(name), tmp_path, 2, 0) as (first, second):
        upgrade(first)
        wait_until(lambda: is_ok(first), TIMEOUT_S, "the upgraded node to serve")
        error = f"ERR Search needs all primaries, but the node at {HOST}:{second.port} runs an older release"
        assert str(first.call(*CREATE)) == error
        assert first.call("FT._LIST") == []
        assert "'search'" not in second.log()
        upgrade(second)
        wait_until(lambda: is_ok(first) and is_ok(second), TIMEOUT_S, "both nodes to serve")
        assert first.call(*CREATE) == b"OK"
        assert second.call("FT._LIST") == [b"books"]


@pytest.mark.release
@pytest.mark.parametrize("name", RELEASES[RELEASES.index("0.6") :])
def test_cursors_work_on_each_node_while_one_has_an_earlier_release(name, tmp_path):
    with cluster_of(install(name), tmp_path, 2, 0) as (first, second):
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
