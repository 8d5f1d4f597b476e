"""Channels, patterns, shard channels, keyspace events, and gaps."""

import asyncio
import sys
from functools import partial

import anyio
import anyio.lowlevel
import pytest

from tests.support.client_checks import PATIENCE_S, eventually, first_message, kill_clients_beyond_backlog
from tests.support.moving_slot import MovingSlot
from tests.support.scripted_server import UNKNOWN, scripted
from trivet_client import AuthenticationError, ClusterUnavailable, Gap, Message, sync
from trivet_client.core import subscriber
from trivet_client.core.feeds import Topic


@pytest.mark.parametrize("protocol", [2, 3])
async def test_topics_come_and_go(shell, cluster, protocol):
    async with shell.ClusterClient(cluster.startup_nodes, decode_responses=True, protocol=protocol) as client:
        async with client.subscribe(shard_channels=["a", "b", "c"]) as messages:
            for name in "abc":
                await client.spublish(name, "grün")
                assert await messages.get_message(PATIENCE_S) == Message(name, "grün")
            await messages.subscribe(patterns="n*")
            await messages.unsubscribe(shard_channels=["a", "b"])
            await client.spublish("a", "unwanted")
            await client.publish("news", 1)
            assert await messages.get_message(PATIENCE_S) == Message("news", "1", "n*")
            assert (await messages.get_message(0), messages.gaps) == (None, 0)
        await eventually(client.pubsub_shardchannels, [])


async def test_keyspace_events_of_all_shards(client):
    await client.execute_on_primaries("CONFIG", "SET", "notify-keyspace-events", "K$")
    try:
        async with client.keyspace_events("*:x") as changes, client.subscribe(patterns="__keyspace*:x") as by_pattern:
            await client.set("other", 1)
            for key in (b"{a}:x", b"{b}:x", b"{c}:x"):
                await client.set(key, 1)
                message = await changes.get_message(PATIENCE_S)
                assert (message.key, message.event, message.after_gap) == (key, b"set", False)
                assert (await by_pattern.get_message(PATIENCE_S)).key == key
    finally:
        await client.execute_on_primaries("CONFIG", "SET", "notify-keyspace-events", "")


async def test_a_shard_channel_follows_its_slot(client, cluster):
    async with client.subscribe(shard_channels=["a"]) as messages:
        with MovingSlot(cluster, b"a") as moving:
            moving.move()
            assert (await first_message(messages, lambda: client.spublish("a", 1))).after_gap


async def test_a_gap_is_reported_in_its_place(shell, server):
    gaps, events = [], []
    async with (
        shell.Client(*server.address, on_event=events.append) as client,
        client.subscribe("a", on_gap=gaps.append) as messages,
    ):
        await client.publish("a", "before")
        await messages.subscribe("after its message")
        kill_clients_beyond_backlog(server.port, "TYPE", "pubsub")
        await eventually(lambda: client.publish("a", "after"), 1)
        before = await anext(messages)
        assert (before.data, before.after_gap, gaps) == (b"before", False, [])
        after = await anext(messages)
        assert (after.data, after.after_gap, messages.gaps) == (b"after", True, 1)
        assert gaps == [event for event in events if isinstance(event, Gap)] != []


class Reload:
    has_run = False

    async def __call__(self, gap):
        await anyio.lowlevel.checkpoint()
        self.has_run = True


async def pass_a_gap(shell, server, on_gap):
    async with shell.Client(*server.address) as client, client.subscribe("a", on_gap=on_gap) as messages:
        kill_clients_beyond_backlog(server.port, "TYPE", "pubsub")
        assert (await first_message(messages, lambda: client.publish("a", 1))).after_gap


@pytest.mark.shells("asyncio", "trio")
async def test_an_async_on_gap_ends_before_the_next_message(shell, server):
    await pass_a_gap(shell, server, reload := Reload())
    assert reload.has_run


@pytest.mark.shells("asyncio")
async def test_the_reader_does_not_wait_for_a_task_that_on_gap_has_started(shell, server):
    with anyio.fail_after(PATIENCE_S):
        await pass_a_gap(shell, server, lambda _: asyncio.get_running_loop().create_future())


@pytest.mark.shells("sync")
async def test_the_blocking_client_refuses_an_async_on_gap(shell, server):
    for on_gap in (Reload(), Reload().__call__, partial(Reload.__call__, Reload())):
        with pytest.raises(TypeError, match="cannot await on_gap"):
            sync.Client(*server.address).subscribe("a", on_gap=on_gap)
    with pytest.raises(TypeError, match="cannot await on_gap"):
        await pass_a_gap(shell, server, lambda _: Reload()(None))


async def test_a_gap_comes_before_the_next_message_while_another_topic_is_still_missing(shell):
    async def node(request):
        if request[0] == b"PING":
            return None
        if request[0] != b"SUBSCRIBE":
            return UNKNOWN
        confirmation = b">3\r\n+subscribe\r\n+%b\r\n:1\r\n" % request[1]
        if server.requests.count(request) == 1:
            return confirmation
        return confirmation + b">3\r\n+message\r\n+a\r\n+m\r\n" if request[1] == b"a" else b"-TRYAGAIN later\r\n"

    async with (
        scripted(node) as server,
        shell.Client(*server.address) as client,
        client.subscribe("a", "b") as messages,
    ):
        assert (await anext(messages)).after_gap


async def test_a_message_of_an_earlier_subscription_is_dropped(shell):
    async def node(request):
        if request[0] != b"SUBSCRIBE":
            return UNKNOWN
        message = b">3\r\n+message\r\n+a\r\n+%b\r\n"
        return message % b"old" + b">3\r\n+subscribe\r\n+a\r\n:1\r\n" + message % b"new"

    async with scripted(node) as server, shell.Client(*server.address) as client, client.subscribe("a") as messages:
        assert (await anext(messages)).data == b"new"


async def test_a_slot_that_moves_during_sunsubscribe_does_not_break_the_link(shell):
    async def node(request):
        if request[0] == b"SUNSUBSCRIBE":
            return b">3\r\n+sunsubscribe\r\n+a\r\n:1\r\n-MOVED 15495 :1\r\n>3\r\n+smessage\r\n+b\r\n+m\r\n"
        return b">3\r\n+ssubscribe\r\n+%b\r\n:1\r\n" % request[1] if request[0] == b"SSUBSCRIBE" else UNKNOWN

    async with (
        scripted(node) as server,
        shell.Client(*server.address) as client,
        client.subscribe(shard_channels=["a", "b"]) as messages,
    ):
        await messages.unsubscribe(shard_channels="a")
        assert await messages.get_message(PATIENCE_S) == Message(b"b", b"m")


async def test_a_slow_reader_loses_the_oldest_messages(shell, server, monkeypatch):
    monkeypatch.setattr(subscriber, "INBOX_BYTES", 2000)
    async with shell.Client(*server.address) as client, client.subscribe("a") as messages:
        for number in range(30):
            await client.publish("a", number)
        # Its confirmation comes after all messages.
        await messages.subscribe("b")
        messages.close()
        received = [message async for message in messages]
    assert received[0].after_gap
    assert [int(message.data) for message in received] == list(range(30 - len(received), 30))


async def test_iteration_ends_when_the_client_closes(shell, server):
    async with shell.Client(*server.address) as client, client.subscribe("a") as messages:
        with anyio.fail_after(PATIENCE_S):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(client.aclose)
                assert [message async for message in messages] == []


async def test_a_reader_can_go_on_after_an_outage(shell, steady_clock, own_redis_server):
    async with (
        shell.Client(*own_redis_server.address) as client,
        client.with_options(retry_timeout_s=0.4).subscribe("a") as messages,
    ):
        own_redis_server.kill()
        with pytest.raises(ClusterUnavailable, match="no node accepts"):
            await anext(messages)
        own_redis_server.start()
        await eventually(lambda: client.publish("a", 1), 1)
        await client.ping()
        assert (await anext(messages)).after_gap


@pytest.mark.shells("asyncio")
async def test_one_more_channel_takes_the_same_steps_at_any_size(shell, server):
    def steps_for_one_more():
        steps = []
        sys.setprofile(lambda *_: steps.append(1))
        try:
            job.add([Topic(b"subscribe", b"one more")])
            job.remove([Topic(b"subscribe", b"one more")])
        finally:
            sys.setprofile(None)
        return len(steps)

    async with shell.Client(*server.address) as client, client.subscribe("first") as messages:
        _, job = messages._running()
        few = steps_for_one_more()
        await messages.subscribe(*(f"channel:{number}" for number in range(2000)))
        assert steps_for_one_more() < 2 * few


async def test_a_refusal_goes_to_the_caller_of_subscribe_and_not_to_the_reader(shell, server):
    assert server.call("ACL", "SETUSER", "reader", "on", "nopass", "+@all", "resetchannels", "&open*") == b"OK"
    received = []

    async def read(messages):
        received.extend([(await anext(messages)).data for _ in range(2)])

    async def subscribe_in_vain(messages):
        with pytest.raises(AuthenticationError, match="NOPERM"):
            await messages.subscribe("closed", "secret")

    client = shell.Client(*server.address, username="reader", password="any")
    async with client, client.subscribe("open") as messages:
        with anyio.fail_after(PATIENCE_S):
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(read, messages)
                await client.publish("open", 1)
                async with anyio.create_task_group() as callers:
                    callers.start_soon(messages.subscribe, "open too")
                    callers.start_soon(subscribe_in_vain, messages)
                await client.publish("open too", 2)
    assert received == [b"1", b"2"]


async def test_the_reader_learns_that_a_permission_was_withdrawn(shell, server):
    assert server.call("ACL", "SETUSER", "former", "on", "nopass", "+@all", "&open") == b"OK"
    client = shell.Client(*server.address, username="former", password="any")
    async with client, client.subscribe("open") as messages:
        assert server.call("ACL", "SETUSER", "former", "resetchannels") == b"OK"
        with pytest.raises(AuthenticationError, match="NOPERM"):
            await messages.get_message(PATIENCE_S)
