"""Unchanged clients in a simulation."""

import asyncio
import socket
import threading
import time

import anyio
import pytest
import redis
import redis.asyncio
import redis.asyncio.retry
import redis.retry
import trio
import valkey
import valkey.asyncio
from redis._parsers import _HiredisParser, _RESP2Parser
from redis.backoff import ConstantBackoff

import trivet_client
import trivet_client.recipes
import trivet_client.sync
import trivet_client.sync.recipes
from trivet_deploy import LocalSentinels, LocalServer, LocalServerError
from trivet_deploy.calls import call_all
from trivet_wire.addresses import Address

pytestmark = pytest.mark.long

RETRY = redis.retry.Retry(ConstantBackoff(0.1), 200)
ASYNC_RETRY = redis.asyncio.retry.Retry(ConstantBackoff(0.1), 200)


def test_redis_py_follows_a_failover(cluster):
    with redis.RedisCluster.from_url(cluster.url, retry=RETRY) as client:
        client.set("n", 1)
        time.sleep(0.01)
        old = cluster.primary_of("n")
        cluster.kill(old)
        began = time.monotonic()
        assert client.incr("n") == 2
        assert 1 < time.monotonic() - began < 5
        assert client.get_node_from_key("n").port == cluster.primary_of("n").port != old.port


def test_redis_py_on_asyncio_follows_a_failover(cluster):
    async def main():
        async with redis.asyncio.RedisCluster.from_url(cluster.url, retry=ASYNC_RETRY) as client:
            assert await client.incr("n") == 1
            await asyncio.sleep(0.01)
            async with cluster.primary_killed("n"):
                return await client.incr("n")

    assert asyncio.run(main()) == 2


def test_redis_py_asks_sentinels():
    with LocalSentinels(server="simulated") as group:
        sentinels = redis.Sentinel(group.sentinels, socket_timeout=0.5)
        client = sentinels.master_for(group.service_name, retry=RETRY)
        assert client.incr("n") == 1
        time.sleep(0.01)
        with group.primary_killed() as old:
            assert client.incr("n") == 2
            assert sentinels.discover_master(group.service_name)[1] != old.port


@pytest.mark.parametrize("parser", [_HiredisParser, _RESP2Parser])
def test_subscriptions_and_timeouts(server, parser):
    client = redis.Redis.from_url(server.url, parser_class=parser, protocol=2, socket_timeout=7, retry=None)
    with client.pubsub(ignore_subscribe_messages=True) as news:
        news.subscribe("news")
        news.get_message(timeout=1)
        began = time.monotonic()
        assert news.get_message(timeout=20) is None
        assert time.monotonic() - began == pytest.approx(20, abs=0.01)
        client.publish("news", "hello")
        assert news.get_message(timeout=1)["data"] == b"hello"
    connection = client.connection_pool.get_connection()
    with server.paused(), pytest.raises(redis.TimeoutError):
        connection.send_command("PING")
        connection.read_response()
    assert time.monotonic() - began == pytest.approx(27, abs=0.1)


def test_a_lock_of_redis_py_expires(server):
    client = redis.Redis.from_url(server.url)
    assert client.lock("lock", timeout=3).acquire()
    began = time.monotonic()
    assert not client.lock("lock").acquire(blocking_timeout=1)
    assert client.lock("lock").acquire()
    assert time.monotonic() - began == pytest.approx(3, abs=0.15)


def test_valkey_py(cluster):
    async def main():
        async with valkey.asyncio.ValkeyCluster.from_url(cluster.url) as client:
            return await client.incr("n")

    with valkey.ValkeyCluster.from_url(cluster.url) as client:
        assert client.incr("n") == 1
        cluster.failover("n")
        assert client.incr("n") == 2
    assert asyncio.run(main()) == 3


def test_large_values_pass_in_little_time(server):
    async def main():
        async with redis.asyncio.Redis.from_url(server.url) as client:
            await client.set("other", value)
            return await client.get("other")

    value = bytes(range(256)) * 20_000
    began = time.monotonic()
    for timeout_s in (None, 5):
        client = redis.Redis.from_url(server.url, socket_timeout=timeout_s)
        client.set("large", value)
        assert client.get("large") == value
    assert asyncio.run(main()) == value
    assert time.monotonic() - began < 1


def test_a_plain_socket(server):
    port = server.nodes[0].port
    with socket.create_connection(("localhost", port)) as sock, sock.makefile("rwb") as file:
        assert sock.getpeername() == ("127.0.0.1", port)
        file.write(b"PING\r\n")
        file.flush()
        assert file.readline() == b"+PONG\r\n"
        server.kill()
        assert file.readline() == b""
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


def test_the_tools_reach_a_simulated_server(server):
    assert call_all(Address("127.0.0.1", server.port), [("INCR", "n")], 5) == [1]


def test_our_blocking_client_renews_a_lock_without_threads(server, unrepeatable):
    with trivet_client.sync.Client.from_url(server.url) as client:
        lease = trivet_client.sync.recipes.Lock(client, "lock", ttl_s=3).acquire()
        time.sleep(10)
        lease.check()
        assert None in {each.native_id for each in threading.enumerate() if each.name == "trivet-timers"}
        with server.paused():
            began = time.monotonic()
            assert lease.wait_lost()
            assert 1 < time.monotonic() - began <= 3
    assert unrepeatable == []


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_our_async_client_keeps_its_deadline(backend):
    async def main():
        async with (
            LocalServer(server="simulated") as server,
            trivet_client.Client.from_url(server.url, retry_timeout_s=8) as client,
        ):
            async with trivet_client.recipes.Lock(client, "lock", ttl_s=3) as lease:
                await anyio.sleep(10)
                lease.check()
            async with server.paused():
                began = time.monotonic()
                with pytest.raises(trivet_client.ClientError):
                    await client.get("key")
                return time.monotonic() - began

    assert anyio.run(main, backend=backend) == pytest.approx(8, abs=0.1)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_other_tasks_go_on_while_a_fault_ends(server, backend):
    async def count():
        while True:
            await anyio.sleep(0.0001)
            threads.append(threading.active_count())

    async def main():
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(count)
            async with server.killed():
                threads.clear()
            tasks.cancel_scope.cancel()

    threads = []
    before = threading.active_count()
    anyio.run(main, backend=backend)
    assert len(threads) > 3 and max(threads) <= before


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_cancelled_block_ends_its_fault(server, backend):
    async def main():
        # The first time is over before the block has been entered.
        for timeout_s in (0.0001, 1):
            with anyio.move_on_after(timeout_s) as scope:
                async with server.killed():
                    await anyio.sleep(60)
            assert scope.cancelled_caught
            assert server.nodes[0].state == "running"

    anyio.run(main, backend=backend)


async def test_a_group_starts_inside_a_trio_test():
    with trio.fail_after(7200):
        async with (
            LocalServer(server="simulated") as server,
            await trio.open_tcp_stream("localhost", server.port) as stream,
        ):
            await stream.send_all(b"BLPOP nothing 3600\r\n")
            began = trio.current_time()
            assert await stream.receive_some() == b"*-1\r\n"
            assert trio.current_time() - began == pytest.approx(3600, abs=0.15)


def test_uvloop_is_refused(server):
    import uvloop  # noqa: PLC0415

    loop = uvloop.new_event_loop()
    with pytest.raises(LocalServerError, match="uvloop cannot run in a simulation"):
        loop.run_until_complete(loop.create_future())
    loop.close()
