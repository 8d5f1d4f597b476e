"""A primary that runs but serves no writes is replaced: its disk is full, or its bus port is blocked."""

import errno

import pytest

from tests.simulation.operating import KEY, Counter, configure, demand
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long

VOTING = Deployment(shards=3, sentinels=0, mode="async")


def fill_disk(system, node):
    node.storage.write_error = errno.ENOSPC
    if not system.shape.appendfsync:
        system.call(node, "BGSAVE")
    system.expect(lambda: node.server.role.is_replica or "MISCONF" in str(system.call(node, "INCR", KEY)), "MISCONF")


@pytest.mark.parametrize("appendfsync", ["everysec", ""])
def test_a_primary_with_a_full_disk_hands_over_without_sentinels(simulate, appendfsync):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync=appendfsync))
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
        # The primary saves this news in nodes.conf. With a full disk, that would end its process.
        system.world.run(2000)
    else:
        replica.storage.write_error = errno.ENOSPC
    fill_disk(system, primary)
    assert not system.world.run_until(lambda: replica.is_primary, 4000)
    system.heal()
    system.expect(lambda: isinstance(system.call(primary, "INCR", KEY), int), "a write")


def block_bus(system, node):
    others = [each.address for each in system.nodes if each is not node]
    pairs = [pair for other in others for pair in ((other, node.address), (node.address, other))]
    return system.world.network.block(pairs, node.state.myself.bus_port)


@pytest.mark.release
@pytest.mark.parametrize("coverage", ["yes", "no"])
@pytest.mark.parametrize("mode", ["async", "sync"])
def test_sentinels_replace_a_primary_whose_bus_port_is_blocked(simulate, mode, coverage):
    system = simulate(Deployment(shards=3, mode=mode, settings={"cluster-require-full-coverage": coverage}))
    # The sentinels ask this primary for the shards.
    primary, replica = system.shards[0]
    counter = Counter(system, primary)
    unblock = block_bus(system, primary)
    system.expect(lambda: replica.is_primary and replica.state.healthy, "the failover", 9000)
    assert system.call(replica, "INCR", KEY) == counter.acknowledged[-1] + 1
    system.world.run(6000)
    assert [shard[0].is_primary for shard in system.shards[1:]] == [True, True]
    assert replica.is_primary
    unblock()
    system.wait_until_whole()
    assert int(system.call(replica, "GET", KEY)) == counter.acknowledged[-1] + 1


@pytest.mark.release
@pytest.mark.parametrize("trouble", ["most shards are down", "the whole shard is blocked"])
def test_sentinels_keep_a_primary_whose_replica_could_not_serve_either(simulate, trouble):
    system = simulate(Deployment(shards=3, mode="async"))
    primary, replica = system.shards[0]
    if trouble == "most shards are down":
        for node in system.nodes[2:]:
            node.kill()
    else:
        block_bus(system, primary)
        block_bus(system, replica)
    assert not system.world.run_until(lambda: replica.is_primary, 12_000)


def test_a_restarted_primary_serves_although_it_cannot_open_bus_connections(simulate):
    system = simulate(Deployment(shards=3, mode="async"))
    primary = system.nodes[0]
    system.world.network.block(
        [(primary.address, each.address) for each in system.nodes], primary.state.myself.bus_port
    )
    primary.kill()
    primary.start()
    system.expect(lambda: system.call(primary, "SET", KEY, 1) == b"OK", "a write", 5000)
