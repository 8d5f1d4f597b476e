"""The check of the seeds that no healthy primary is replaced, and no healthy member removed."""

import contextlib

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.seeds.healthy_roles import HealthyRoles
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.machine import BrokenRule

pytestmark = pytest.mark.long

SYNC = Deployment(appendfsync="always")
DERIVED = Deployment(appendfsync="always", shipped="trivet up --no-cluster")
VOTING = Deployment(shards=3, sentinels=0, mode="async")


def watched(simulate, shape):
    system = simulate(shape)
    # The sentinels find each other.
    system.world.run(3000)
    HealthyRoles(system)
    return system


def hang(system, node):
    """The process stops answering for five seconds without a fault of its machine, as a bug would let it."""

    async def block():
        node.host.block(5)

    node.host.start_task(block())
    system.world.run(8000)


@pytest.mark.parametrize(
    "shape", [SYNC, DERIVED, Deployment(mode="async"), VOTING], ids=["sync", "derived", "async", "voting"]
)
def test_the_replacement_of_a_healthy_primary_is_noticed(simulate, shape):
    system = watched(simulate, shape)
    with pytest.raises(BrokenRule, match="needless failover: a2 has replaced a1"):
        hang(system, system.nodes[0])


@pytest.mark.parametrize(("fsync_ms", "is_needless"), [(0, True), (1000, True), (1001, False)])
def test_the_removal_of_a_member_is_needless_unless_its_fsyncs_take_over_a_second(simulate, fsync_ms, is_needless):
    system = watched(simulate, SYNC)
    primary, replica = system.nodes
    replica.storage.sync_ms = fsync_ms
    with (
        pytest.raises(BrokenRule, match="needless removal: a1 has removed a2")
        if is_needless
        else contextlib.nullcontext()
    ):
        system.ask(primary, "SET", KEY, "x")
        hang(system, replica)
    assert any("members 127.1.0.1:6379" in line and "127.1.0.2" not in line for line in primary.log()[-12:])


def test_a_fault_of_another_shard_excuses_nothing(simulate):
    system = watched(simulate, Deployment(shards=3))
    system.shards[1][0].kill()
    with pytest.raises(BrokenRule, match="needless failover: a2"):
        hang(system, system.nodes[0])


def test_a_fault_and_an_order_excuse_a_change_only_until_the_system_is_calm(simulate):
    system = watched(simulate, SYNC)
    primary, replica = system.nodes
    primary.kill()
    system.expect(lambda: replica.is_primary, "the failover")
    primary.start()
    system.wait_until_whole()
    system.world.run(4000)
    demand(system, replica, "FAILOVER")
    system.expect(lambda: primary.is_primary, "the handover")
    system.wait_until_whole()
    system.world.run(4000)
    with pytest.raises(BrokenRule, match="needless failover: a2"):
        hang(system, primary)


def test_an_fsync_that_outlasts_its_fault_excuses_a_failover(simulate):
    system = watched(simulate, SYNC)
    primary, replica = system.nodes
    primary.storage.sync_ms = 20_000
    system.ask(primary, "SET", KEY, "x")
    system.world.run(100)
    primary.storage.sync_ms = 0
    system.expect(lambda: replica.is_primary, "the failover")
