"""Sentinels replace a stalled primary. Its successor loses its disk, and returns as an empty replica."""

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", range(3))
def test_the_empty_node_is_not_promoted_between_the_first_pong_and_the_first_info_of_the_other(simulate, seed):
    system = simulate(Deployment(mode="async", appendfsync="always"), seed)
    former, successor = system.nodes
    demand(system, former, "SET", KEY, "kept")
    former.storage.sync_ms = 20_000
    system.ask(former, "SET", "other", "stalls")
    system.expect(lambda: successor.is_primary, "the failover")
    system.world.run(1500)
    successor.kill()
    successor.storage.wipe()
    successor.start()
    former.storage.sync_ms = 0
    system.world.network.latency_us = 10_000
    system.world.run(20_000)
    system.wait_until_whole()
    assert [system.call(node, "GET", KEY) for node in system.nodes] == [b"kept", b"kept"]
