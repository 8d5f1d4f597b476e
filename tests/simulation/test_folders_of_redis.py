"""A cluster that starts with the `nodes.conf` of Redis 7.0, which has no shard IDs."""

import re

import pytest

from trivet_deploy.internal.selftest.system import Deployment

pytestmark = pytest.mark.long
SHARD_ID = re.compile(rb",shard-id=[0-9a-f]{40}")


def stopped_cluster(simulate):
    """Return a stopped cluster whose sentinels have never seen it."""
    system = simulate(Deployment(shards=2, mode="async"))
    assert system.call(system.nodes[0], "SET", "b", "1") == b"OK"
    system.world.run(1500)
    for server in system.servers:
        server.kill()
    for sentinel in system.sentinels:
        sentinel.storage.wipe()
    return system


def replace_shard_ids(node, field):
    ((path, data),) = [each for each in node.storage.files().items() if each[0].endswith("nodes.conf")]
    node.storage.put(path, re.sub(rb"checksum \w+ ", b"", SHARD_ID.sub(field, data)))


def survives_a_kill(system):
    primary, replica = system.shards[0]
    primary.kill()
    system.wait_until_whole(without=frozenset([primary]))
    return system.call(replica, "GET", "b") == b"1"


def test_a_replica_has_its_primarys_shard_id_from_its_start(simulate):
    system = stopped_cluster(simulate)
    for node in system.nodes:
        replace_shard_ids(node, b"")
    ids = []
    for node in system.nodes:
        node.start()
        system.expect(lambda node=node: node.is_ready, "the start")
        ids.append(system.call(node, "CLUSTER", "MYSHARDID"))
        node.kill()
    assert ids[0] == ids[1] != ids[2] == ids[3]
    system.heal()
    system.wait_until_whole()
    assert survives_a_kill(system)


def test_a_replica_that_has_saved_another_shard_id_takes_its_primarys(simulate):
    """Release 0.10 gave each node a random ID when it opened a folder of Redis 7.0."""
    system = stopped_cluster(simulate)
    primary, replica = system.shards[0]
    replace_shard_ids(replica, b",shard-id=" + b"7" * 40)
    system.heal()
    system.wait_until_whole()
    assert replica.state.myself.shard_id == primary.state.myself.shard_id
    assert not [path for path in replica.storage.files() if "replaced-" in path]
    assert survives_a_kill(system)
