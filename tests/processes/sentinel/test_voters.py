"""A sentinel of Redis beside the voters of a shard. It cannot vote."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.processes import require_redis_server, start_redis_sentinel, wait_until
from tests.support.servers import info
from tests.support.voters import TIMEOUT_S, VotedShard, wait_for_count

pytestmark = pytest.mark.long


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[VotedShard]:
    with VotedShard(tmp_path) as started:
        yield started


def test_a_sentinel_of_redis_follows_and_leads(shard: VotedShard) -> None:
    require_redis_server()
    wait_until(lambda: info(shard.replica)["master_link_status"] == "up", TIMEOUT_S, "the replica is connected")
    # It pings once a second, and gives up a failover if the replica seems down at that moment.
    redis = shard.add_sentinel(start_redis_sentinel, "sentinel down-after-milliseconds m 10000")
    shard.begin()
    assert shard.primary.call("SET", "key", "last") == b"OK"
    assert shard.replica.call("REPLICAOF", "NO", "ONE") == b"OK"
    shard.wait_for_failover(*shard.sentinels)
    shard.primary, shard.replica = shard.replica, shard.primary
    wait_for_count(shard.sentinels[1], "members", 2)
    wait_until(lambda: redis.call("SENTINEL", "FAILOVER", "m") == b"OK", TIMEOUT_S, "a failover begins")
    shard.wait_for_failover(*shard.sentinels)
