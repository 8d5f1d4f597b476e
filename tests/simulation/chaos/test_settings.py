"""chaos() expects no failover that the settings of the servers rule out."""

import time

import pytest
from redis import Redis, RedisCluster
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from trivet_deploy import LocalCluster, LocalSentinels, LocalServerError

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("group_class", "client_class", "settings"),
    [
        (LocalSentinels, Redis, {"replica-priority": 0}),
        (LocalCluster, RedisCluster, {"cluster-replica-no-failover": "yes"}),
    ],
)
def test_a_killed_primary_returns_if_no_replica_may_take_over(group_class, client_class, settings):
    with group_class(server="simulated", settings=settings) as group:
        client = client_class.from_url(group.url, retry=Retry(ConstantBackoff(0.1), 300))
        with group.chaos(kinds=["kill"], rate=1) as chaos:
            for number in range(3):
                client.set("key", number)
                time.sleep(5)
        assert client.get("key") == b"2"
    assert "was killed" in chaos.story
    assert "had become a primary" not in chaos.story


def test_a_failover_is_refused_if_no_replica_may_take_over():
    with (
        LocalSentinels(server="simulated", settings={"replica-priority": 0}) as group,
        pytest.raises(LocalServerError, match="failover needs replicas that may be promoted"),
        group.chaos(kinds=["failover"]),
    ):
        pass
