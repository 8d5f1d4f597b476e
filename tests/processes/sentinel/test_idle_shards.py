"""An idle shard heals with real processes. tests/simulation/failover/test_idle_shards.py has the variants."""

import pytest
import redis

from tests.support.processes import wait_until
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long

PATIENCE_S = 40
FILES = {"appendonly": "yes"}


def check_failover(servers, primary, replica, away_s):
    with redis.Redis(port=primary.port) as old, redis.Redis(port=replica.port) as new:
        old.set("key", "value")
        assert old.wait(1, PATIENCE_S * 1000) == 1
        servers.partition(replica)
        # Otherwise the stream would still arrive when the partition ends.
        new.client_kill_filter(_type="master")
        wait_until(
            lambda: new.info().get("master_link_down_since_seconds", 0) >= away_s, PATIENCE_S, "the link stays down"
        )
        servers.kill(primary)
        servers.heal()
        wait_until(lambda: new.info()["role"] == "master", PATIENCE_S, "the replica takes over")
        assert new.dbsize() == 1


def test_sentinels_promote_a_replica_that_has_missed_only_hellos():
    with LocalSentinels(settings=FILES) as group:
        primary = group.primary
        (replica,) = [node for node in group.nodes if node.port != primary.port]
        check_failover(group, primary, replica, 4)
