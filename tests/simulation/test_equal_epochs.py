"""Two replicas of one primary take over in the same epoch, because the other nodes do not hear one of them."""

import pytest

from tests.simulation.failover_rules import NODE_TIMEOUT_MS, Witness, voting_cluster
from trivet_deploy.internal.selftest.rules import served

pytestmark = pytest.mark.long


@pytest.mark.parametrize("isolated_has_smaller_id", [True, False])
def test_the_elected_replica_keeps_slots_and_writes(simulate, isolated_has_smaller_id):
    system = simulate(voting_cluster(3, 2))
    witness = Witness(system, allows_ties=True)
    replicas = sorted(system.shards[0][1:], key=lambda node: node.state.myself.id)
    isolated, elected = replicas if isolated_has_smaller_id else reversed(replicas)
    system.world.cut([isolated], system.others(isolated), both_ways=False)
    assert system.call(isolated, "CLUSTER", "FAILOVER", "TAKEOVER") == b"OK"
    system.world.run(NODE_TIMEOUT_MS)
    assert system.call(elected, "CLUSTER", "FAILOVER") == b"OK"
    system.expect(lambda: served(elected), "the manual failover", NODE_TIMEOUT_MS)
    assert elected.state.myself.config_epoch == isolated.state.myself.config_epoch
    system.world.run(2 * NODE_TIMEOUT_MS)
    assert any(write.node is elected for write in witness.acknowledged)
    system.heal()
    witness.settle(may_lose=lambda write: write.node is isolated)
    assert elected.is_primary
