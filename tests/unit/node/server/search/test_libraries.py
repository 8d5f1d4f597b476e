"""Whatever a library raises, the node goes on, and the client gets a plain error."""

import pytest

from tests.support.indexed_node import index_info, settle
from tests.support.node import TestNode
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.search import index
from trivet_node.search.indexes import vectors

pytestmark = pytest.mark.interpreted

CREATE = "FT.CREATE docs SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
NEAREST = "FT.SEARCH docs '*=>[KNN 5 @v $v]' NOCONTENT PARAMS 2 v abcd DIALECT 2"


def failing(kind):
    def fail(*_, **__):
        raise kind("two\nlines")

    return fail


@pytest.mark.parametrize("kind", [RuntimeError, OSError])
def test_a_replica_whose_numpy_fails_to_load_keeps_the_definition(monkeypatch, kind):
    link = synchronized(ReplicationNode("b"), ReplicationNode("a"))
    link.primary.first.run_all(f"{CREATE}\r\nHSET a v abcd")
    monkeypatch.setattr(index, "load_numpy", failing(kind))
    link.pump()
    settle(link.replica)
    assert link.replica.run(NEAREST).endswith(f"'trivet[search]', and restart it ({kind.__name__}: two lines)")
    assert link.replica.first.run_all("FT._LIST\r\nHGET a v") == [[b"docs"], b"abcd"]
    assert link.primary.run("FT.CREATE tags SCHEMA tag TAG") == b"OK"


def test_a_query_that_a_library_refuses_keeps_its_connection(monkeypatch):
    node = TestNode()
    node.first.run_all(f"{CREATE}\r\nHSET a v abcd\r\nFT.INFO docs")
    monkeypatch.setattr(node.server.log, "exception", lambda _: None)
    monkeypatch.setattr(vectors.np, "frombuffer", failing(TypeError))
    assert node.first.run_all(f"{NEAREST}\r\nPING") == ["ERR The search has failed with TypeError: two lines", b"PONG"]


def test_a_value_that_a_library_refuses_fails_only_its_document(monkeypatch):
    node = TestNode()
    node.first.run_all(f"{CREATE}\r\nHSET a v abcd\r\nFT.INFO docs")
    with monkeypatch.context() as patch:
        patch.setattr(vectors.np, "frombuffer", failing(OverflowError))
        node.run("HSET b v abcd")
        assert index_info(node)["hash_indexing_failures"] == 1
    assert node.run(NEAREST) == [1, b"a"]
