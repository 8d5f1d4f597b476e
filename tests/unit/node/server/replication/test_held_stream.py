"""The memory of the writes that a primary holds during a full synchronization."""

import tracemalloc

import pytest

from tests.support.replication import ReplicationLink, ReplicationNode


def test_the_write_that_exceeds_the_limit_closes_the_replica():
    primary = ReplicationNode("a")
    primary.run("CONFIG SET client-output-buffer-limit 'replica 1mb 0 0'")
    link = ReplicationLink(ReplicationNode("b"), primary)
    for is_closed in (False, True, True):
        primary.call("SET", "k", bytes(600_000))
        assert link.on_primary.is_closing() == is_closed
    assert primary.server.stats.output_buffer_limit_disconnections == 1


@pytest.mark.parametrize("sizes", [[5000] * 600, [10, 70_000, 3000, 300_000, 1, 1] * 8], ids=["short", "mixed"])
def test_held_writes_are_sent_in_order_and_without_a_copy(sizes):
    primary, replica = ReplicationNode("a"), ReplicationNode("b")
    link = ReplicationLink(replica, primary)
    for number, size in enumerate(sizes):
        primary.call("APPEND", "k", bytes([number % 251]) * size)
    tracemalloc.start()
    try:
        primary.finish_snapshot()
        assert tracemalloc.get_traced_memory()[1] < sum(sizes) / 4
    finally:
        tracemalloc.stop()
    link.receive_snapshot()
    assert replica.call("GET", "k") == primary.call("GET", "k")
