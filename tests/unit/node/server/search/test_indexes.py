"""The memory of indexes."""

import pytest

from tests.support.indexed_node import COUNT, CREATE, fill, settle
from tests.support.node import TestNode


def memory(node, field):
    return int(node.first.info("memory")[field])


def write(node, number):
    """The index needs more memory for this document than the keyspace."""
    return node.call("HSET", f"doc:{number}", "tag", ",".join(["red", *[f"{number:x}x{each}" for each in range(10)]]))


@pytest.mark.long
def test_an_index_counts_until_it_is_freed_in_steps():
    node = TestNode()
    for number in range(1500):
        write(node, number)
    before = memory(node, "used_memory")
    node.run(CREATE)
    settle(node)
    size = memory(node, "mem_search_indexes")
    assert size > 1500 * 10 * 30
    assert abs(memory(node, "used_memory") - before - size) < 5000
    node.run("FT.DROPINDEX docs")
    assert (memory(node, "mem_search_indexes"), memory(node, "mem_lazyfree_pending") > 0.9 * size) == (0, True)
    assert settle(node) > 1
    assert (memory(node, "mem_lazyfree_pending"), node.database.changed_keys) == (0, None)


@pytest.mark.long
def test_eviction_makes_room_for_the_index_and_no_more():
    node = TestNode()
    node.first.run_all(f"{CREATE}\r\nCONFIG SET maxmemory 1000000 maxmemory-policy allkeys-random")
    sizes = []
    for number in range(1500):
        assert write(node, number) == 1
        if number % 20 == 0:
            node.tick()
        sizes.append(node.keyspace.size())
    assert int(node.first.info("stats")["evicted_keys"]) > 500
    assert min(sizes[1000:]) > 0.85 * max(sizes)
    node.run("PING")
    settle(node)
    assert 900_000 < memory(node, "used_memory") <= 1_001_000
    assert node.run(COUNT) == [node.run("DBSIZE")]


def test_without_eviction_a_full_node_still_searches_and_drops():
    node = TestNode()
    fill(node, 300)
    node.run(f"CONFIG SET maxmemory {memory(node, 'used_memory') + 5000}")
    node.run(CREATE)
    settle(node)
    assert node.run("HSET doc:new tag red").startswith("OOM")
    assert node.run("FT.CREATE new SCHEMA tag TAG").startswith("OOM")
    assert node.first.run_all(f"{COUNT}\r\nFT.DROPINDEX docs\r\nHSET doc:new tag red") == [[300], b"OK", 1]
