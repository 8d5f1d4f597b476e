"""A node answers its peers while it runs a long script."""

import pytest

from tests.simulation.operating import KEY, logged_at, promoted_at, send
from trivet_deploy.selftest.system import DOWN_AFTER_MS, Deployment

# Shorter than `busy-reply-threshold`, after which sentinels kill a script.
FOUR_SECONDS = """
local start = redis.call('TIME')[1]
while redis.call('TIME')[1] - start < 5 do end
return redis.call('SET', KEYS[1], 'done')
"""
UNTIL_DOWN = """
redis.call('INCR', KEYS[1])
repeat until redis.call('CLUSTER', 'INFO'):find('cluster_state:fail')
return redis.call('INCR', KEYS[1])
"""


@pytest.mark.parametrize("shape", [Deployment(mode="async"), Deployment(shards=3, sentinels=0, mode="async")], ids=str)
def test_a_busy_primary_is_not_suspected(simulate, shape):
    system = simulate(shape)
    primary, replica, *_ = system.nodes
    primary.script_ms = 0.5
    began_ms = system.world.now_ms
    assert system.call(primary, "EVAL", FOUR_SECONDS, 1, KEY, limit_ms=10_000) == b"OK"
    assert system.world.now_ms - began_ms > 4 * DOWN_AFTER_MS
    system.world.run(DOWN_AFTER_MS)
    assert not any(logged_at(server, text) for server in system.servers for text in ("+sdown", "as failing"))
    assert promoted_at(replica) == []
    assert system.call(replica, "DBSIZE") == 1


def test_a_script_ends_whole_if_another_shard_fails(simulate):
    settings = {"busy-reply-threshold": 10, "cluster-require-full-coverage": "yes"}
    system = simulate(Deployment(shards=3, replicas=0, sentinels=0, mode="async", settings=settings))
    owner, other, _ = system.nodes
    owner.script_ms = 0.5
    replies = send(system, owner, ("EVAL", UNTIL_DOWN, 1, KEY))
    system.world.run(100)
    assert str(system.call(owner, "PING")).startswith("BUSY")
    other.kill()
    system.expect(lambda: replies, "the end of the script")
    assert replies[0][0] == 2
    assert str(system.call(owner, "GET", KEY)).startswith("CLUSTERDOWN")
