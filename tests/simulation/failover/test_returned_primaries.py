"""A primary that returns after its replica took over must acknowledge no write: the write would be lost."""

import pytest

from tests.simulation.operating import KEY, Counter, between, demand, pipeline, promoted_at
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

CLUSTER = Deployment(shards=3, sentinels=0, mode="async", appendfsync="", settings={"save": "3600 1"})
WRITERS = 5


def pause(system, node):
    node.pause()
    return node.resume


def kill(system, node):
    """Messages of the other nodes will wait while the node loads its keys."""
    demand(system, node, "DEBUG", "POPULATE", 500, f"{{{KEY}}}")
    demand(system, node, "SAVE")
    node.settings["key-load-delay"] = 1000
    node.kill()
    return node.start


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("stop", [pause, kill])
def test_it_runs_no_write_that_is_lost(simulate, stop, seed):
    system = simulate(CLUSTER, seed)
    for old, new in (system.shards[0], system.shards[0][::-1]):
        go_on = stop(system, old)
        writers = [Counter(system, old) for _ in range(WRITERS)]
        system.expect(lambda new=new: new.is_primary, "a failover")
        go_on()
        system.expect(lambda writers=writers: all(writer.has_ended for writer in writers), "redirections")
        assert [writer.acknowledged for writer in writers] == [[]] * WRITERS
        system.wait_until_whole()
        # A primary votes for the replicas of one shard only once in two node timeouts.
        system.world.run(1000)


def test_a_write_after_a_long_command_waits_until_the_node_knows_who_owns_the_slot(simulate):
    system = simulate(CLUSTER)
    old, new = system.shards[0]
    assert pipeline(system, old, ("DEBUG", "SLEEP", 0.6), ("INCR", KEY)) == [b"OK", 1]
    slept, written = pipeline(system, old, ("DEBUG", "SLEEP", 4), ("INCR", KEY))
    assert (slept, str(written)) == (b"OK", f"MOVED 3300 {new.address}:{new.port}")
    system.wait_until_whole()


def test_a_long_command_is_answered_while_a_cluster_is_formed(simulate):
    system = simulate(CLUSTER, is_formed=False)
    node = system.nodes[0]
    node.start()
    demand(system, node, "CLUSTER", "ADDSLOTS", 1)
    # No write can run yet, so none can be lost.
    demand(system, node, "DEBUG", "SLEEP", 0.6)


@pytest.mark.release
@pytest.mark.parametrize("seed", range(4))
def test_a_replica_takes_over_from_a_primary_that_returns_without_its_data(simulate, seed):
    """The replica may have had no message of the cluster bus since its first synchronization."""
    system = simulate(CLUSTER, seed)
    old, new = system.shards[0]
    assert pipeline(system, old, ("SET", KEY, "value"), ("WAIT", 1, 0)) == [b"OK", 1]
    old.kill()
    old.start()
    returned_ms = system.world.now_ms
    system.expect(lambda: new.is_primary, "a failover")
    assert promoted_at(new) == [between(returned_ms, returned_ms + 100)]
    system.wait_until_whole()
    assert system.call(new, "GET", KEY) == b"value"
