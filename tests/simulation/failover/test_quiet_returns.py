"""A replaced primary sets nothing aside if it is ahead of its successor only by messages and expired keys."""

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def file_count(system, node):
    system.heal()
    system.wait_until_whole()
    return len(system.info(node).get("replaced_files", "").split())


@pytest.mark.parametrize("way", ["terminate", "kill"])
@pytest.mark.parametrize("meanwhile", ["nothing", "expiry", "write"])
def test_a_primary_that_restarts_after_a_failover(simulate, way, meanwhile):
    system = simulate(Deployment(mode="async"))
    primary, _ = system.nodes
    demand(system, primary, "SET", KEY, 1)
    demand(system, primary, "SET", "brief", 1, "PX", 1000 if meanwhile == "expiry" else 100_000)
    system.world.run(100)
    getattr(primary, way)()
    system.wait_until_whole(without=frozenset([primary]))
    if meanwhile != "nothing":
        system.world.cut([primary], system.others(primary))
    primary.start()
    system.world.run(2500)
    if meanwhile == "write":
        demand(system, primary, "SET", KEY, 2)
    assert file_count(system, primary) == (meanwhile == "write")


@pytest.mark.parametrize("writes", [False, True])
def test_a_primary_that_is_cut_off_with_one_sentinel(simulate, writes):
    system = simulate(Deployment(mode="async"))
    primary, replica = system.nodes
    demand(system, primary, "SET", KEY, 1)
    system.world.run(100)
    system.world.cut([primary, system.sentinels[0]], [replica, *system.sentinels[1:]])
    if writes:
        demand(system, primary, "SET", KEY, 2)
    assert system.call(primary, "PUBLISH", "news", "text") == 0
    system.expect(lambda: replica.is_primary, "the failover")
    system.world.run(2500)
    assert file_count(system, primary) == writes
