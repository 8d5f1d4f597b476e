"""A replica has not noticed that its link leads to an earlier process of its primary."""

import pytest

from tests.simulation.operating import KEY, demand
from trivet_deploy.internal.selftest.rules import served
from trivet_deploy.internal.selftest.system import Deployment
from trivet_deploy.servers.simulated_host.servers import NODE_PORT

pytestmark = pytest.mark.long


def test_a_handover_keeps_the_writes_of_a_primary_that_has_restarted_with_older_data(simulate):
    system = simulate(Deployment(shards=3, sentinels=0, mode="async", appendfsync=""))
    primary, replica = system.shards[0]
    demand(system, primary, "SET", KEY, "unsaved" * 100)
    system.world.run(50)
    routes = [(primary.address, replica.address), (replica.address, primary.address)]
    unblock = system.world.network.block(routes, NODE_PORT)
    end_cut = system.world.cut([replica], system.nodes)
    demand(system, replica, "CLUSTER", "FAILOVER")
    primary.kill()
    primary.start()
    system.expect(lambda: primary.is_ready and served(primary), "the restart")
    demand(system, primary, "SET", KEY, "kept")
    end_cut()
    system.world.run(2000)
    unblock()
    system.wait_until_whole()
    (owner,) = [node for node in system.shards[0] if node.is_primary]
    assert system.call(owner, "GET", KEY) == b"kept"
