"""Snapshots get their share of the time beside many clients, and cost these nothing while the disk is slow."""

import pytest

from tests.simulation.operating import logged_at, send
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

WRITERS = 20
WRITES = 50
WRITE_MS = 3
REQUESTS = {
    "a snapshot": [("BGSAVE",)],
    "a rewrite": [("BGREWRITEAOF",)],
    "a first copy": [("REPLCONF", "capa", "eof"), ("PSYNC", "?", -1)],
}


def busy_node(simulate, piece_ms):
    system = simulate(Deployment(replicas=0, sentinels=0, mode="async", settings={"repl-diskless-sync-delay": 0}))
    [node] = system.nodes
    for key in range(40):
        system.call(node, "SETRANGE", key, 40_000, "x")
    node.job_piece_ms = piece_ms
    node.slow_down(WRITE_MS)
    return system, node


def start_writers(system, node):
    return [send(system, node, *[("INCR", "counter")] * WRITES) for _ in range(WRITERS)]


def reading_ms(system, node, requests):
    """Return for how long the node keeps the keys of one moment for these requests."""
    send(system, node, *requests)
    system.expect(lambda: node.server.keyspace.snapshots, "the start of the snapshot")
    began_ms = system.world.now_ms
    system.expect(lambda: not node.server.keyspace.snapshots, "the end of the snapshot")
    return system.world.now_ms - began_ms


@pytest.mark.parametrize("work", REQUESTS)
def test_many_writers_slow_a_snapshot_at_most_three_times(simulate, work):
    system, node = busy_node(simulate, 5)
    alone_ms = reading_ms(system, node, [("BGSAVE",)])
    system.expect(lambda: logged_at(node, "saving terminated with success"), "the end of the job")
    writers = start_writers(system, node)
    assert alone_ms < reading_ms(system, node, REQUESTS[work]) <= 3 * alone_ms
    assert all(0 < len(replies) < WRITES for replies in writers)


def test_writers_do_not_wait_for_a_slow_disk(simulate):
    system, node = busy_node(simulate, 500)
    system.call(node, "BGSAVE")
    began_ms = system.world.now_ms
    writers = start_writers(system, node)
    system.expect(lambda: all(len(replies) == WRITES for replies in writers), "all replies")
    assert node.server.keyspace.snapshots
    assert system.world.now_ms - began_ms < 1.1 * WRITERS * WRITES * WRITE_MS


def test_a_node_answers_while_it_loads_slow_commands(simulate):
    system, node = busy_node(simulate, 0)
    node.kill()
    node.slow_down(100)
    node.start()
    system.world.run(1000)
    asked_ms = system.world.now_ms
    assert str(system.call(node, "PING", limit_ms=10_000)).startswith("LOADING")
    assert system.world.now_ms - asked_ms < 1000
