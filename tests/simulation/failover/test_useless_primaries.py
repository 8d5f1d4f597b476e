"""A primary that runs but serves no writes is replaced: its disk is full, or its bus port is blocked."""

import errno

import pytest

from tests.simulation.operating import KEY, configure, demand
from trivet_deploy.simulation.system import Shape

VOTING = Shape(shards=3, sentinels=0, mode="async")


def fill_disk(system, node):
    node.storage.write_error = errno.ENOSPC
    if not system.shape.appendfsync:
        system.call(node, "BGSAVE")
    system.expect(lambda: node.server.role.is_replica or "MISCONF" in str(system.call(node, "INCR", KEY)), "MISCONF")


@pytest.mark.parametrize("appendfsync", ["everysec", ""])
def test_a_primary_with_a_full_disk_hands_over_without_sentinels(simulate, appendfsync):
    system = simulate(Shape(shards=3, sentinels=0, mode="async", appendfsync=appendfsync))
    primary, replica = system.shards[0]
    demand(system, primary, "SET", KEY, 10)
    fill_disk(system, primary)
    last = system.call(primary, "GET", KEY)
    system.expect(lambda: replica.is_primary, "the handover", 2000)
    assert system.call(replica, "INCR", KEY) == int(last) + 1
    system.heal()
    system.wait_until_whole()


@pytest.mark.parametrize("reason", ["it may not", "its disk is full too"])
def test_a_replica_does_not_take_over_from_a_full_disk(simulate, reason):
    system = simulate(VOTING)
    primary, replica = system.shards[0]
    if reason == "it may not":
        configure(system, [replica], "cluster-replica-no-failover", "yes")
    else:
        replica.storage.write_error = errno.ENOSPC
    fill_disk(system, primary)
    assert not system.world.run_until(lambda: replica.is_primary, 4000)
    system.heal()
    system.expect(lambda: isinstance(system.call(primary, "INCR", KEY), int), "a write")
