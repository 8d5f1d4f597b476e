"""A node loads the extra "search" at its first index, in every form of server."""

import os
import socket
import sys

import pytest
import redis

from tests.support.processes import HOST, read_reply, start_server, wait_until
from trivet_deploy import LocalCluster, LocalServer
from trivet_deploy.testing.contents import contents_of, empty, fill

pytestmark = pytest.mark.long

HEAVY = ("numpy", "pyroaring", "Stemmer", "trivet_node.search.", "trivet_node.server.search.live")
CREATE = "FT.CREATE docs SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
NEAREST = ["FT.SEARCH", "docs", "*=>[KNN 1 @v $v]", "NOCONTENT", "PARAMS", 2, "v", "abcd", "DIALECT", 2]
# It stands for a package that imports modules until the test has had its answer, and then fails.
SLOW_PACKAGE = """
import importlib.util, pathlib, time
here = pathlib.Path(__file__).parent
(here / "begun").touch()
while not (here / "answered").exists():
    importlib.util.find_spec("a_further_module")
    time.sleep(0.01)
raise ImportError("no such package")
"""


def imported(node):
    names = [line.rpartition("|")[2].strip() for line in node.log().splitlines() if line.startswith("import time:")]
    return {name for name in names if name.startswith(HEAVY)}


@pytest.mark.interpreted
def test_a_node_without_indexes_imports_none_of_their_code(tmp_path):
    with start_server([sys.executable, "-X", "importtime", "-m", "trivet_node"], tmp_path) as node:
        for line in ("HSET a v abcd", "FT._LIST", "MODULE LIST", "INFO everything", "SAVE", "FLUSHDB", "HSET a v abcd"):
            node.call(*line.split())
        assert imported(node) == {"trivet_node.search.catalog", "trivet_node.search.arguments"}
        node.call(*CREATE.split())
        assert node.call(*NEAREST) == [1, b"a"]
        assert "pyroaring" in imported(node)


def test_a_node_answers_sentinels_while_it_imports_and_names_a_missing_extra(tmp_path, monkeypatch):
    (tmp_path / "Stemmer.py").write_text(SLOW_PACKAGE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    with (
        start_server([sys.executable, "-m", "trivet_node"], tmp_path / "node") as node,
        socket.create_connection(node.address, 30) as sentinel,
        socket.create_connection(node.address, 30) as client,
    ):
        sentinel.sendall(b"CLIENT SETNAME sentinel-1-cmd\r\n")
        assert read_reply(sentinel) == b"OK"
        client.sendall(f"{CREATE}\r\n".encode())
        wait_until((tmp_path / "begun").exists, 30, "the import begins")
        sentinel.sendall(b"PING\r\n")
        assert read_reply(sentinel) == b"PONG"
        (tmp_path / "answered").touch()
        assert "pip install 'trivet[search]'" in str(read_reply(client))
        assert node.call("FT._LIST") == []


@pytest.mark.parametrize("kind", [LocalServer, LocalCluster])
def test_the_test_kit_carries_indexes_past_a_test(kind):
    with kind(server="embedded") as group, connect(group) as client:
        client.hset("a", "v", "abcd")
        client.execute_command(*CREATE.split())
        client.execute_command("FT.ALIASADD", "other", "docs")
        contents = contents_of(group)
        empty(group)
        assert client.execute_command("FT._DUMP") == []
        fill(group, contents)
        assert client.execute_command(NEAREST[0], "other", *NEAREST[2:]) == [1, b"a"]


def connect(group):
    """Return a connection to the primary that has the key `a`."""
    port = group.primary_of("a").port if isinstance(group, LocalCluster) else group.nodes[0].port
    return redis.Redis(HOST, port, protocol=2)


@pytest.mark.parametrize("form", ["embedded", "simulated"])
def test_servers_that_share_a_process_search(form):
    with LocalServer(server=form) as server, redis.Redis.from_url(server.url, protocol=2) as client:
        client.hset("a", "v", "abcd")
        client.execute_command(*CREATE.split())
        assert client.execute_command(*NEAREST) == [1, b"a"]
