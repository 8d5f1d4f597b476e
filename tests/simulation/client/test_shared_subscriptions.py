"""The subscriptions of a client share one link to each node, and the faults of one do not harm the others."""

import random
import sys
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import (
    break_links,
    connect,
    during_a_break,
    fail_over,
    kill_primary,
    machine_of,
    pause,
    refusing_only,
    together,
)
from trivet_client import AuthenticationError, ClusterUnavailable
from trivet_client.core import subscriber
from trivet_client.core.link import Link

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


@asynccontextmanager
async def subscribed(subscriptions):
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(each) for each in subscriptions]


async def read(messages, silence_s=1):
    """Return the data that arrives until the subscription is silent, and the number of its gaps."""
    found = []
    while (message := await messages.get_message(silence_s)) is not None:
        found.append(int(message.data))
    return found, messages.gaps


@pytest.fixture
def counts(monkeypatch):
    """How often links were opened, and how many requests they got."""
    counts = Counter()

    def count(method):
        monkeypatch.setattr(Link, method.__name__, lambda *each: counts.update([method.__name__]) or method(*each))

    count(Link.open)
    count(Link.submit)
    return counts


@pytest.mark.trivet_cluster(down_after_ms=3000)
async def test_subscriptions_wait_behind_the_probe_of_a_dead_shard(shell, trivet_cluster, counts, caplog):
    names = [f"{{{tag}}}{number}" for tag in "ab" for number in range(50)]
    async with (
        connect(shell, trivet_cluster, retry_timeout_s=30) as client,
        subscribed(client.subscribe(shard_channels=name) for name in names) as rooms,
        client.with_options(retry_timeout_s=2).subscribe(shard_channels=names[0]) as impatient,
        client.subscribe("a") as movable,
    ):
        assert counts["open"] <= 6 + 2
        counts.clear()
        await kill_primary(trivet_cluster)
        killed_at = monotonic()
        with pytest.raises(ClusterUnavailable, match="no node accepts"):
            await anext(impatient)
        assert monotonic() - killed_at == pytest.approx(2, abs=0.1)
        assert counts["open"] < 50
        assert await read(movable, 0) == ([], 1)
        await client.set("a", 1)
        assert await read(rooms[0]) == ([], 1)
        for name in names:
            assert await client.spublish(name, 1) == 1
        assert [await read(each, 0.001) for each in rooms] == [([1], 1)] * 50 + [([1], 0)] * 50
        assert caplog.text.count("may have missed") == 2


async def test_one_subscription_asks_a_refusing_node_for_all(shell, trivet_server, counts):
    async with (
        connect(shell, trivet_server) as client,
        subscribed(client.subscribe(f"room:{number}") for number in range(100)) as rooms,
    ):
        async with refusing_only(trivet_server, "subscribe"):
            counts.clear()
            await during_a_break(client, "PUBLISH room:99 1")
            await read(rooms[0], 2)
            assert counts["submit"] < 60
        assert await read(rooms[99], 0.3) == ([1], 0)


@pytest.mark.shells("asyncio")
async def test_idle_readers_add_no_steps_to_ticks_messages_and_further_subscriptions(shell, trivet_server):
    async def steps():
        files = []
        await anyio.sleep(1)
        sys.setprofile(lambda frame, *_: files.append(frame.f_code.co_filename))
        try:
            async with client.subscribe("all", "own") as messages:
                await client.publish("own", 1)
                assert await read(messages) == ([1], 0)
        finally:
            sys.setprofile(None)
        return sum("trivet_client/core" in name for name in files)

    async def listen(number):
        async with client.subscribe("all", f"room:{number}") as messages:
            await messages.get_message(60 if number % 2 else None)

    async with connect(shell, trivet_server) as client, anyio.create_task_group() as tasks:
        tasks.start_soon(listen, 0)
        few = await steps()
        for number in range(1, 500):
            tasks.start_soon(listen, number)
        assert await steps() < 1.5 * few
        assert await client.publish("all", 1) == 1


async def test_a_slow_reader_and_a_refused_topic_harm_no_other_subscription(shell, trivet_server, monkeypatch):
    monkeypatch.setattr(subscriber, "INBOX_BYTES", 2000)
    trivet_server.servers[0].call("ACL", "SETUSER", "app", "on", "nopass", "+@all", "&a")
    async with (
        connect(shell, trivet_server, username="app", password="any") as client,
        client.subscribe("a") as slow,
        client.subscribe("a") as quick,
    ):
        with pytest.raises(AuthenticationError, match="NOPERM"):
            await client.subscribe("a", "secret").__aenter__()
        for number in range(30):
            await client.publish("a", number)
            assert await read(quick, 0.01) == ([number], 0)
        found, gaps = await read(slow)
        assert (found, gaps) == (list(range(30))[-len(found) :], 1)


async def test_a_newcomer_gets_no_message_that_was_on_its_way(shell, trivet_server):
    async with connect(shell, trivet_server) as client, client.subscribe("a") as first, trivet_server.clients_slow(50):
        trivet_server.servers[0].call("PUBLISH", "a", 1)
        async with client.subscribe("a") as second:
            await client.publish("a", 2)
            assert (await read(first), await read(second)) == (([1, 2], 0), ([2], 0))


@pytest.mark.trivet_server(settings={"notify-keyspace-events": "KA"})
async def test_missed_keyspace_events_are_no_gap_for_others(shell, trivet_server):
    async with (
        connect(shell, trivet_server) as client,
        subscribed(client.subscribe(patterns=each) for each in ("a*", "__keyspace@0__:*", "*k")) as subscriptions,
    ):
        await during_a_break(client, "SET k 1", "PUBLISH a 1")
        assert [await read(each) for each in subscriptions] == [([1], 0), ([], 1), ([], 1)]


async def test_a_refused_unsubscribe_is_repeated_at_the_next_message(shell, trivet_server):
    async with connect(shell, trivet_server) as client, client.subscribe("a", "b") as messages:
        async with refusing_only(trivet_server, "unsubscribe"):
            await messages.unsubscribe("b")
            await read(messages)
        for receivers in (1, 0):
            assert await client.publish("b", 1) == receivers
            assert await read(messages) == ([], 0)


@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_newcomer_has_the_permissions_of_the_latest_credentials(shell, trivet_server, protocol):
    for user, channels in (("old", "&a"), ("new", "&*")):
        trivet_server.servers[0].call("ACL", "SETUSER", user, "on", "nopass", "+@all", channels)
    user = "old"
    options = {"credentials": lambda: (user, "any"), "credentials_refresh_s": 1, "protocol": protocol}
    async with connect(shell, trivet_server, **options) as client, client.subscribe("a") as first:
        user = "new"
        await read(first, 3)
        async with client.subscribe("a", "b") as second:
            await client.publish("a", 1)
            assert await read(first) == await read(second) == ([1], 0)


async def test_a_subscription_begins_although_the_queue_of_its_shard_was_full(shell, trivet_server):
    async def cut():
        async with trivet_server.clients_cut():
            await anyio.sleep(1)

    async def call():
        await anyio.sleep(0.1)
        await client.get("a")

    async def subscribe():
        await anyio.sleep(0.5)
        async with client.subscribe("a"):
            assert await client.publish("a", 1) == 1

    async with connect(shell, trivet_server, max_waiting_calls=1) as client:
        await together(cut, call, subscribe)


async def test_a_channel_moves_to_the_first_node_that_returns(shell, trivet_cluster):
    async with (
        connect(shell, trivet_cluster) as client,
        client.subscribe("a") as messages,
        trivet_cluster.clients_cut([trivet_cluster.primary_of(key) for key in "ac"]),
    ):
        async with trivet_cluster.clients_cut([trivet_cluster.primary_of("b")]):
            _, gaps = await read(messages, 2)
        assert await read(messages, 2) == ([], gaps + 1)


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True, proxy=True)
async def test_subscriptions_share_a_link_to_the_proxy(shell, trivet_sentinels):
    async with shell.Client.from_url(trivet_sentinels.proxy_url) as client, client.subscribe("a") as first:
        async with client.subscribe("a", "b") as second:
            await fail_over(trivet_sentinels)
            await client.publish("a", 1)
            assert await read(second) == ([1], 0)
        assert await client.publish("a", 2) == 1
        assert await read(first) == ([1, 2], 0)


async def come_and_go(shell, servers, monkeypatch, faults):
    """Subscriptions with common topics join and leave during faults. Return the number of their gaps.

    Each gets consecutive numbers from its start on, except after a gap.
    """
    begun, ended, gaps, is_over = Counter(), Counter(), [], False

    def received(link, data, receive=Link.received):
        if link.intercept is None or random.random() > 0.03:
            receive(link, data)
        else:
            receive(link, data[: random.randrange(len(data) + 1)])
            link.close(ConnectionResetError())

    async def publish(name):
        while listeners:
            begun[name] += 1
            await client.spublish(name, begun[name])
            ended[name] += 1
            await anyio.sleep(random.choice((0, 0.01, 0.3)))

    async def listen():
        while not is_over:
            before, names = ended.copy(), random.sample("abc", random.randint(1, 2))
            async with client.subscribe(shard_channels=names, on_gap=gaps.append) as messages:
                allowed = {name: range(before[name] + 1, begun[name] + 2) for name in names}
                for _ in range(random.choice((0, 2, 30))):
                    message = await anext(messages)
                    if message.after_gap:
                        # In a cluster, a message can precede the failure of its SPUBLISH, which then runs again.
                        allowed = {name: range(each.start - 1, sys.maxsize) for name, each in allowed.items()}
                    number = int(message.data)
                    assert number in allowed[message.channel]
                    allowed[message.channel] = range(number + 1, number + 2)
            await pause()
        listeners.pop()

    async def interfere():
        nonlocal is_over
        for fault in random.sample(faults, len(faults)):
            await pause()
            await fault(servers)
            await client.set("a", 1)
            await anyio.sleep(2)
            servers.restore()
        is_over = True

    options = {"retry_timeout_s": 120, "protocol": random.choice((2, 3)), "decode_responses": True}
    async with connect(shell, servers, **options) as client:
        monkeypatch.setattr(Link, "received", received)
        listeners = [listen] * random.choice((2, 8))
        with anyio.fail_after(300):
            await together(interfere, *listeners, *(partial(publish, name) for name in "abc"))
        machine = machine_of(client)
        assert not machine.jobs and not machine.parked and not machine.shards.awaited
    return len(gaps)


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
async def test_subscriptions_that_come_and_go_get_each_message_once(shell, trivet_sentinels, monkeypatch):
    assert await come_and_go(shell, trivet_sentinels, monkeypatch, [break_links, kill_primary, fail_over]) == 0


@pytest.mark.release
@pytest.mark.trivet_cluster(sync=True)
async def test_subscriptions_that_come_and_go_in_a_cluster_learn_of_each_loss(shell, trivet_cluster, monkeypatch):
    async def move(cluster):
        cluster.move_slot("a")

    await come_and_go(shell, trivet_cluster, monkeypatch, [break_links, kill_primary, fail_over, move])
