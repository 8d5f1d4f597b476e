"""Rare orders of events after which a shard must become whole again."""

import pytest

from tests.simulation.sync.stage import REPLY_MS, Stage, leads
from trivet_deploy.internal.selftest.operator import Operator
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def test_a_primary_knows_the_node_that_has_just_replaced_its_replica(simulate) -> None:
    stage = Stage(simulate(Deployment(shards=1)))
    system, primary, replica = stage.system, stage.primary, stage.replica
    replica.storage.wipe()
    stage.restart(replica)
    system.operator.complete(Operator(system).form())
    system.wait_until_whole()
    primary.lose_power(loses_all_unsynced=True)
    stage.write(replica)
    stage.check()
    assert set(primary.state.nodes) == {node.state.myself.id for node in system.nodes}


@pytest.mark.release
def test_a_replica_joins_if_a_later_record_overtakes_the_handshake(simulate) -> None:
    stage = Stage(simulate(Deployment(replicas=2)))
    primary, replica, other = stage.system.nodes
    replica.kill()
    stage.write(primary)
    replica.start()
    replicas = primary.server.replication.replicas

    def has_answered() -> bool:
        found = map(replicas.find, primary.server.clients.values())
        return any(each and each.knows_who_leads and each not in replicas.connected for each in found)

    assert stage.system.world.run_until(has_answered, REPLY_MS, every_ms=0.05)
    stage.cut([primary], [replica], both_ways=False)
    other.kill()
    stage.expect(lambda: stage.info(replica)["sync_members"] == "1", "the later record")
    stage.check()


@pytest.mark.release
def test_a_replica_joins_if_its_primary_stops_loading_during_the_handshake(simulate) -> None:
    """With a password, a loading primary answers the first PING with NOAUTH, so the handshake goes on."""
    stage = Stage(simulate(Deployment(shipped="trivet configure --proxy")))
    primary, replica = stage.primary, stage.replica
    replica.kill()
    stage.write(primary)
    for number in range(100):
        assert stage.call(primary, "SET", number, "x" * 1024) == b"OK"
    primary.settings |= {"key-load-delay": 20_000, "loading-process-events-interval-bytes": 1024}
    repair = stage.cut([primary], stage.sentinels)
    stage.restart(primary)
    replica.start()
    assert stage.system.world.run_until(lambda: b"LOADING" in primary.server.stats.errors, 2000, every_ms=0.05)
    stage.cut([primary], [replica], both_ways=False)
    repair()
    stage.expect(lambda: leads(primary), "the end of loading")
    stage.check()
