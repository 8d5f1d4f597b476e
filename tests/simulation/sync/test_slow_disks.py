"""A shard keeps both copies while its disks are slow."""

import pytest

from tests.simulation.operating import send
from tests.simulation.sync.stage import Stage, leads
from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long


def test_a_replica_stores_the_writes_of_many_clients_with_few_fsyncs(simulate):
    stage = Stage(simulate(Deployment(settings={"appendfsync": "always"})))
    system, world = stage.system, stage.system.world
    for node in system.nodes:
        node.storage.sync_ms = 20
    # An fsync for each 16 KB would take the replica almost two seconds.
    pipelines = [[("SET", f"{client}:{number}", "x" * 1000) for number in range(15)] for client in range(100)]
    replies = [send(system, stage.primary, *each) for each in pipelines]
    started_ms = world.now_ms
    stage.expect(lambda: sum(map(len, replies)) == 1500, "all replies")
    assert {reply for each in replies for reply, _ in each} == {b"OK"}
    assert world.now_ms - started_ms < 500
    assert stage.info(stage.primary)["sync_members"] == "2"
    stage.primary.kill()
    stage.expect(lambda: leads(stage.replica), "a failover")
    assert stage.call(stage.replica, "DBSIZE") == 1 + 1500
