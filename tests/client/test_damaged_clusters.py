"""The client when nodes of real Redis and Valkey lose their files, their shard or their cluster."""

import pytest

from tests.support.client_checks import PATIENCE_S, around_one_fault
from tests.support.damage import KEY, damageable
from tests.support.processes import HOST, wait_until
from tests.support.tools import conda_program
from trivet_client import ClusterUnavailable

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("server", "reset"), [("redis", "SOFT"), pytest.param("valkey", "HARD", marks=pytest.mark.release)]
)
def test_the_node_of_the_url_joins_another_cluster(server, reset, tmp_path):
    async def keep_writing(shell, change):
        async with shell.ClusterClient.from_url(f"redis://{HOST}:{leaver}") as client:
            await change()
            for number in range(1, 16):
                await client.refresh_topology()
                assert await client.incr(shell.name) == number

    def change_sides():
        for port in set(cluster.ports) - {leaver}:
            cluster.call(port, "CLUSTER", "FORGET", damage.ids[leaver])
        assert cluster.call(leaver, "CLUSTER", "RESET", reset) == b"OK"
        assert other.call("CLUSTER", "MEET", HOST, leaver) == b"OK"
        wait_until(lambda: cluster.call(leaver, "CLUSTER", "SLOTS"), PATIENCE_S, "the node has joined")
        wait_until(lambda: other.call("GET", "k") is None, PATIENCE_S, "the other cluster serves")

    with damageable(server, tmp_path) as damage:
        cluster, leaver, other = damage.cluster, damage.replica, damage.start_node()
        assert other.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == b"OK"
        around_one_fault(change_sides, keep_writing)
        assert other.call("DBSIZE") == 0


@pytest.mark.release
@pytest.mark.parametrize(
    ("server", "state"), [("redis", "kill_primary"), ("redis", "empty_primary"), ("valkey", "pause_primary")]
)
def test_a_lost_shard_causes_errors_and_the_others_serve(server, state, tmp_path):
    async def check(client):
        assert await client.set("a", 1)
        hasty = client.with_options(retry_timeout_s=0.5)
        for command in (lambda: hasty.get(KEY), hasty.dbsize, lambda: hasty.keys("*"), lambda: scan(hasty)):
            with pytest.raises(ClusterUnavailable):
                await command()

    async def scan(client):
        return [key async for key in client.scan_iter()]

    async def use_old_and_new_client(shell, lose_shard):
        async with shell.ClusterClient(addresses) as old:
            await lose_shard()
            await check(old)
        async with shell.ClusterClient(addresses) as new:
            await check(new)

    with damageable(server, tmp_path, **{"cluster-require-full-coverage": "no"}) as damage:
        addresses = damage.cluster.startup_nodes
        around_one_fault(getattr(damage, state), use_old_and_new_client)


@pytest.mark.release
def test_a_failover_of_a_redis_that_then_lists_the_shard_without_slots(tmp_path):
    async def write(shell, failover):
        async with shell.ClusterClient(damage.cluster.startup_nodes) as client:
            await failover()
            assert await client.set(KEY, 1)

    with damageable(str(conda_program("redis-server", "7.2.4")), tmp_path) as damage:
        around_one_fault(damage.replace_primary, write)
