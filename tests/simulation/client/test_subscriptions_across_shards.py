"""Patterns that need all shards, and topics that need only one."""

import pytest

from tests.simulation.client.applications import connect, kill_primary
from trivet_client import ClusterUnavailable

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


async def channels(messages):
    found = []
    while (message := await messages.get_message(1)) is not None:
        found.append(message.channel)
    return sorted(found)


@pytest.mark.parametrize("pattern", ["*", "__*", "*:?", "_[_]key*", "__key*"])
async def test_a_pattern_gets_all_events_and_each_message_once(shell, trivet_cluster, pattern):
    async with connect(shell, trivet_cluster) as client, client.subscribe(patterns=pattern) as messages:
        await client.execute_on_nodes("CONFIG", "SET", "notify-keyspace-events", "K$")
        for key in "abc":
            await client.set(key, 1)
            await client.publish(f"__keys:{key}", 1)
        expected = [start + key for start in (b"__keys:", b"__keyspace@0__:") for key in (b"a", b"b", b"c")]
        assert (await channels(messages), messages.gaps) == (expected, 0)


@pytest.mark.release
@pytest.mark.trivet_cluster(down_after_ms=600_000)
@pytest.mark.parametrize("dead", "abc")
async def test_such_a_pattern_gets_messages_while_a_shard_is_dead(shell, trivet_cluster, dead):
    alive = "b" if dead == "a" else "a"
    async with connect(shell, trivet_cluster) as client, client.subscribe(patterns="*") as messages:
        trivet_cluster.kill(trivet_cluster.primary_of(dead))
        assert await channels(messages) == []
        await client.publish(alive, 1)
        assert await channels(messages) == [alive.encode()]


@pytest.mark.release
@pytest.mark.trivet_cluster(down_after_ms=600_000)
async def test_a_dead_shard_fails_only_the_subscriptions_to_it(shell, trivet_cluster):
    async with (
        connect(shell, trivet_cluster, retry_timeout_s=2) as client,
        client.subscribe(shard_channels="a") as rooms,
    ):
        await kill_primary(trivet_cluster)
        with pytest.raises(ClusterUnavailable):
            await rooms.subscribe(shard_channels="{a}2")
        await rooms.subscribe("news", shard_channels="b")
        await client.spublish("b", 1)
        assert (await rooms.get_message(1)).channel == b"b"
        with pytest.raises(ClusterUnavailable):
            await rooms.get_message(10)
