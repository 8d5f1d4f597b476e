"""The extra "search" is loaded at first use, and a node without it loses nothing."""

import sys

import pytest

from tests.support.indexed_node import COUNT, CREATE, index_info, settle
from tests.support.node import TestNode
from tests.support.receipts import loaded
from tests.support.replication import ReplicationNode, synchronized
from trivet_node.system.imports import report_imports
from trivet_node.values.progress import PROGRESS


@pytest.mark.interpreted
def test_a_node_without_the_extra_keeps_the_definitions_for_others(monkeypatch):
    first, second, third = ReplicationNode("a"), ReplicationNode("b"), ReplicationNode("c")
    first.first.run_all(f"{CREATE}\r\nHSET doc:1 tag red")
    first.record_stream()
    first.run("FT.CREATE later SCHEMA a TAG")
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "pyroaring", None)
        for name in ("trivet_node.search.index", "trivet_node.server.search.live"):
            patch.delitem(sys.modules, name)
        synchronized(second, first).cut()
        settle(second)
        assert sum("pip install 'trivet[search]'" in str(line) for line in second.host.log_lines) == 2
        second.run("REPLICAOF NO ONE")
        for line in (COUNT, "FT.INFO docs", "FT.CREATE new SCHEMA a TAG", "FT.DROPINDEX docs DD"):
            assert "pip install 'trivet[search]'" in second.run(line)
        assert second.first.run_all("HSET doc:2 tag red\r\nFT.DROPINDEX later\r\nFT._LIST") == [1, b"OK", [b"docs"]]
        assert loaded(first.take_stream_bytes()).run("FT._LIST") == [b"later"]
        synchronized(third, second)
    assert third.run(COUNT) == [2]


def test_each_imported_module_counts_as_progress(tmp_path, monkeypatch):
    for name, text in {"slow_a": "import slow_b", "slow_b": "", "slow_c": ""}.items():
        (tmp_path / f"{name}.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    reports = []
    PROGRESS.attach(lambda: reports.append(1))
    try:
        report_imports(True)
        __import__("slow_a")
        report_imports(False)
        __import__("slow_c")
    finally:
        PROGRESS.attach(None)
    assert len(reports) == 2


@pytest.mark.parametrize("pieces", range(5))
def test_a_value_that_is_written_during_the_build_is_indexed_once(pieces):
    node = TestNode()
    node.run("FT.CREATE i SCHEMA n NUMERIC")
    node.run("HSET k n text")
    for _ in range(pieces):
        node.server.search.indexes.advance_any()
    info = node.run("FT.INFO i")
    assert info[info.index(b"hash_indexing_failures") + 1] == 1


@pytest.mark.parametrize("is_taken_at_once", [False, True])
def test_writes_before_behind_and_at_the_build_are_indexed_once(is_taken_at_once):
    node = TestNode()
    node.call("MSET", *(word for number in range(1000) for word in (f"doc:{number}", 1)))
    node.run("FT.CREATE docs SCHEMA n NUMERIC")
    indexes = node.server.search.indexes
    for number in range(400):
        node.first.run_all(f"DEL doc:{number}\r\nHSET doc:{number} n text")
        if is_taken_at_once:
            indexes.take_changes()
        indexes.advance_any()
        indexes.advance_any()
    settle(node)
    assert index_info(node)["hash_indexing_failures"] == 400
    assert not indexes.live[b"docs"]._ahead


@pytest.mark.long
def test_info_counts_all_documents_that_are_written_during_the_build():
    node = TestNode()
    node.call("MSET", *(word for number in range(5000) for word in (f"doc:string:{number}", 1)))
    node.run("FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC")
    for number in range(600):
        node.call("HSET", f"doc:{number}", "n", number)
    node.run("DEL doc:0")
    info = node.run("FT.INFO i")
    assert [info[info.index(name) + 1] for name in (b"indexing", b"num_docs")] == [1, 599]
    node.run("DEL doc:1")
    settle(node)
    assert node.run("FT.SEARCH i * LIMIT 0 0") == [598]
