"""redis-py behind the proxy, when a replica hangs, its timeout is short, or the proxy has restarted."""

import asyncio
import socket
import threading
import time
from urllib.parse import urlsplit

import pytest
import redis
import redis.asyncio

from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long


def proxied(**options):
    return LocalSentinels(proxy=True, sync=True, server="simulated", **options)


def address(servers):
    """Unlike from_url(), the constructors of redis-py retry by default."""
    return {"host": "127.0.0.1", "port": urlsplit(servers.proxy_url).port}


def replica_of(servers):
    return next(node for node in servers.nodes if node.role == "replica")


@pytest.mark.parametrize(("hangs_at_s", "job_at_s"), [(3.5, 4.98), (4.7, 4.7)])
def test_a_worker_gets_the_job_that_it_has_popped_while_a_replica_hangs(hangs_at_s, job_at_s):
    with (
        proxied(down_after_ms=3000) as servers,
        redis.Redis(**address(servers)) as worker,
        socket.create_connection(("127.0.0.1", servers.primary.port)) as producer,
    ):
        worker.ping()
        timers = [
            threading.Timer(hangs_at_s, servers.pause, [replica_of(servers)]),
            threading.Timer(job_at_s + 0.001, producer.sendall, [b"RPUSH jobs first second\r\n"]),
        ]
        for timer in timers:
            timer.start()
        assert worker.blpop("jobs", 5) == (b"jobs", b"first")
        for timer in timers:
            timer.join()


@pytest.mark.release
def test_a_client_with_a_short_timeout_counts_once():
    with proxied() as servers, redis.Redis(**address(servers), socket_timeout=0.2) as client:
        assert client.incr("n") == 1
        with servers.paused(replica_of(servers)):
            assert client.incr("n") == 2
        servers.wait_healthy()
        servers.kill(servers.primary)
        with redis.Redis.from_url(servers.proxy_url, socket_timeout=0.2) as newcomer:
            assert newcomer.incr("n") == 3


def test_an_async_client_with_a_short_timeout_counts_once():
    async def count(servers):
        async with redis.asyncio.Redis(**address(servers), socket_timeout=0.2) as client:
            first = await client.incr("n")
            servers.pause(replica_of(servers))
            return first, await client.incr("n")

    with proxied() as servers:
        assert asyncio.run(count(servers)) == (1, 2)


@pytest.mark.release
@pytest.mark.parametrize("source", ["stream", "append-only file", "snapshot"])
def test_keyspace_events_outlast_the_proxy_and_the_primary(source):
    with proxied() as servers:
        with redis.Redis(**address(servers)) as client:
            client.config_set("notify-keyspace-events", "E$")
        time.sleep(0.2)
        servers.restart_proxy()
        replica = replica_of(servers)
        if source == "snapshot":
            with redis.Redis(port=replica.port) as direct:
                direct.bgrewriteaof()
                time.sleep(1)
                assert direct.info("persistence")["aof_rewrite_in_progress"] == 0
        if source != "stream":
            servers.kill(replica)
            servers.restart(replica)
            servers.wait_healthy()
        with redis.Redis(**address(servers)) as client, client.pubsub() as events:
            events.subscribe("__keyevent@0__:set")
            assert events.get_message(timeout=5)["type"] == "subscribe"
            servers.failover()
            client.set("key", 1)
            assert events.get_message(timeout=5)["data"] == b"key"


def test_a_short_lived_reader_reaches_no_file_and_its_later_write_runs_once():
    with proxied() as servers, redis.Redis(port=servers.primary.port) as direct:
        time.sleep(1)
        size = direct.info("persistence")["aof_current_size"]
        with redis.Redis.from_url(servers.proxy_url) as reader:
            assert reader.get("n") is None
        with redis.Redis.from_url(servers.proxy_url) as client:
            assert client.get("n") is None
            assert direct.info("persistence")["aof_current_size"] == size
            with servers.primary_paused():
                assert (client.get("n"), client.incr("n")) == (None, 1)
