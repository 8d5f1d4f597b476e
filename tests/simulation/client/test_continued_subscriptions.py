"""Outside a cluster, each message arrives once and in order through breaks and failovers, or there is a gap."""

import random
from functools import partial

import anyio
import pytest

from tests.simulation.client.applications import (
    break_links,
    connect,
    during_a_break,
    fail_over,
    kill_primary,
    machine_of,
    together,
)
from tests.support.amount import scaled
from trivet_client import ClusterUnavailable
from trivet_client.core.link import Link

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


async def read_all(messages):
    """Return the messages that arrive until the subscription has been silent for a while."""
    found = []
    while (message := await messages.get_message(5)) is not None:
        found.append(message)
    return found


@pytest.mark.parametrize("protocol", [2, 3])
async def test_all_kinds_of_topics_get_what_they_have_missed(shell, trivet_server, protocol):
    async with (
        connect(shell, trivet_server, protocol=protocol, decode_responses=True) as client,
        client.subscribe("a", patterns=["a*"], shard_channels=["s"]) as messages,
    ):
        await client.spublish("s", 0)
        await during_a_break(client, "PUBLISH a 1", "PUBLISH other 2", "SPUBLISH s 3")
        found = [(each.pattern, each.channel, each.data) for each in await read_all(messages)]
        assert found == [(None, "s", "0"), (None, "a", "1"), ("a*", "a", "1"), (None, "s", "3")]
        assert messages.gaps == 0


async def test_topics_that_change_during_a_break_get_no_missed_messages(shell, trivet_server):
    async with connect(shell, trivet_server) as client, client.subscribe("kept", "removed") as messages:
        await during_a_break(client, "PUBLISH kept 1", "PUBLISH removed 2", "PUBLISH added 3")
        await messages.unsubscribe("removed")
        await messages.subscribe("added")
        await client.publish("added", 4)
        assert ([each.data for each in await read_all(messages)], messages.gaps) == ([b"1", b"4"], 0)


@pytest.mark.trivet_server(settings={"repl-backlog-size": 16384})
async def test_there_is_a_gap_beyond_the_backlog(shell, trivet_server):
    gaps = []
    async with connect(shell, trivet_server) as client, client.subscribe("a", on_gap=gaps.append) as messages:
        await during_a_break(client, "PUBLISH a lost", "SET k " + "x" * 100_000)
        assert await read_all(messages) == []
        await during_a_break(client, "PUBLISH a later")
        assert [(each.data, each.after_gap) for each in await read_all(messages)] == [(b"later", True)]
        assert ["repl-backlog-size" in gap.cause for gap in gaps] == [True]


@pytest.mark.trivet_server(settings={"repl-backlog-size": 16384})
async def test_a_message_that_the_new_link_gets_before_the_refusal_follows_the_gap(shell, trivet_server):
    async def publish():
        async with connect(shell, trivet_server) as other:
            await during_a_break(other, "SET k " + "x" * 100_000)
            while not await other.publish("a", "received"):
                pass

    async with connect(shell, trivet_server) as client, client.subscribe("a") as messages:
        async with trivet_server.clients_slow(20):
            found, _ = await together(partial(read_all, messages), publish)
        assert [(each.data, each.after_gap) for each in found] == [(b"received", True)]
        assert messages.gaps == 1


async def test_there_is_a_gap_beyond_the_output_limit(shell, trivet_server):
    async with connect(shell, trivet_server) as client, client.subscribe("a") as messages:
        await client.config_set("client-output-buffer-limit", "pubsub 20000 0 0")
        await during_a_break(client, *["PUBLISH a " + "x" * 10_000] * 20)
        assert (await read_all(messages), messages.gaps) == ([], 1)


@pytest.mark.trivet_server(settings={"notify-keyspace-events": "KA"})
async def test_keyspace_events_have_a_gap_only_if_a_key_has_changed(shell, trivet_server):
    async with connect(shell, trivet_server) as client, client.keyspace_events() as changes:
        await during_a_break(client)
        assert (await read_all(changes), changes.gaps) == ([], 0)
        await during_a_break(client, "SET a 1")
        assert (await read_all(changes), changes.gaps) == ([], 1)


async def test_a_failover_without_synchronous_replication_is_a_gap(shell, trivet_sentinels):
    """The new primary has the subscriber's bookmark, and cannot know that a later message is lost."""
    async with connect(shell, trivet_sentinels, retry_timeout_s=60) as client, client.subscribe("a") as messages:
        await anyio.sleep(1)
        primary = trivet_sentinels.primary
        trivet_sentinels.partition([primary])
        await during_a_break(client, "PUBLISH a lost")
        trivet_sentinels.kill(primary)
        await client.set("k", 1)
        assert (await read_all(messages), messages.gaps) == ([], 1)


async def test_a_client_of_one_node_of_a_cluster_does_not_wait_for_bookmarks(shell, trivet_cluster):
    async with shell.Client.from_url(trivet_cluster.url) as client, client.subscribe("a") as messages:
        await client.publish("a", 1)
        assert [each.data for each in await read_all(messages)] == [b"1"]


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
async def test_each_message_arrives_once_and_in_order(shell, trivet_sentinels, monkeypatch):
    """Besides the faults of the servers, the subscriber's link breaks at random bytes, also while it catches up."""
    servers, published = trivet_sentinels, []

    def received(link, data, receive=Link.received):
        if link.intercept is None or random.random() > 0.15:
            receive(link, data)
        else:
            receive(link, data[: random.randrange(len(data) + 1)])
            link.close(ConnectionResetError())

    async def publish():
        while len(published) < 300:
            pipeline = client.pipeline()
            for _ in range(random.randint(1, 5)):
                channel = random.choice(("a", "b1", "b2"))
                pipeline.publish(channel, len(published))
                published.append((channel.encode(), b"%d" % len(published)))
            await pipeline.execute()
            await anyio.sleep(random.choice((0, 0.001, 0.05, 0.5)))

    async def interfere():
        for fault in random.sample([break_links, kill_primary, fail_over], 3):
            await anyio.sleep(random.uniform(0, 3))
            await fault(servers)
            await client.set("k", 1)
            await anyio.sleep(3)
            servers.restore()

    async def read():
        return [await anext(messages) for _ in range(300)]

    async with (
        connect(shell, servers, retry_timeout_s=120, protocol=random.choice((2, 3))) as client,
        client.subscribe("a", patterns=["b*"]) as messages,
    ):
        monkeypatch.setattr(Link, "received", received)
        with anyio.fail_after(300):
            found, *_ = await together(read, publish, interfere)
        found += await read_all(messages)
        assert ([(each.channel, each.data) for each in found], messages.gaps) == (published, 0)
        assert len(machine_of(client).jobs) == 1


@pytest.mark.trivet_sentinels(sync=True)
async def test_a_former_primary_refuses_a_message_that_the_new_primary_would_lack(shell, trivet_sentinels):
    former = trivet_sentinels.primary
    trivet_sentinels.failover()
    # The sentinels close the connections of its clients.
    await anyio.sleep(5)
    async with shell.Client(former.host, former.port, retry_timeout_s=0) as client:
        for publish in (client.publish, client.spublish):
            with pytest.raises(ClusterUnavailable, match="READONLY"):
                await publish("a", 1)
        await anyio.sleep(30)
        assert await client.publish("a", 1) == 0


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
async def test_a_subscription_notices_that_its_primary_has_left_the_synchronous_mode(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels, retry_timeout_s=60) as client, client.subscribe("a") as messages:
        primary = trivet_sentinels.primary
        await client.config_set("replication-mode", "async")
        assert (await read_all(messages), await read_all(messages), messages.gaps) == ([], [], 0)
        trivet_sentinels.partition([primary])
        await during_a_break(client, "PUBLISH a lost")
        trivet_sentinels.kill(primary)
        await client.set("k", 1)
        assert (await read_all(messages), messages.gaps) == ([], 1)
