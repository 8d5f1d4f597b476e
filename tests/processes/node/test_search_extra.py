"""A node loads the extra "search" at its first index, in every form of server."""

import sys

import pytest
import redis

from tests.support.processes import start_server
from trivet_deploy import LocalServer

HEAVY = ("numpy", "pyroaring", "Stemmer", "trivet_node.search.", "trivet_node.server.search.live")
CREATE = "FT.CREATE docs SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
NEAREST = ["FT.SEARCH", "docs", "*=>[KNN 1 @v $v]", "NOCONTENT", "PARAMS", 2, "v", "abcd", "DIALECT", 2]


def imported(node):
    names = [line.rpartition("|")[2].strip() for line in node.log().splitlines() if line.startswith("import time:")]
    return {name for name in names if name.startswith(HEAVY)}


@pytest.mark.interpreted
def test_a_node_without_indexes_imports_none_of_their_code(tmp_path):
    with start_server([sys.executable, "-X", "importtime", "-m", "trivet_node"], tmp_path) as node:
        for line in ("HSET a v abcd", "FT._LIST", "MODULE LIST", "INFO everything", "SAVE", "FLUSHDB", "HSET a v abcd"):
            node.call(*line.split())
        assert imported(node) == {"trivet_node.search.catalog"}
        node.call(*CREATE.split())
        assert node.call(*NEAREST) == [1, b"a"]
        assert "pyroaring" in imported(node)


@pytest.mark.long
@pytest.mark.parametrize("form", ["embedded", "simulated"])
def test_servers_that_share_a_process_search(form):
    with LocalServer(server=form) as server, redis.Redis.from_url(server.url, protocol=2) as client:
        client.hset("a", "v", "abcd")
        client.execute_command(*CREATE.split())
        assert client.execute_command(*NEAREST) == [1, b"a"]
