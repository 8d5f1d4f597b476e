"""Clocks, skipped time, and waits that can never end."""

import asyncio
import datetime
import queue
import select
import socket
import threading
import time
from time import monotonic, sleep

import anyio
import pytest
import redis
import redis.asyncio
import trio

import trivet_client
import trivet_client.sync
from trivet_deploy import LocalServer
from trivet_deploy.testing.in_process.simulated.endless import EndlessWait
from trivet_deploy.testing.in_process.simulated.runner import SimulatedRunner


class Stopwatch:
    clock = time.perf_counter

    def read(self, clock=time.monotonic):
        return clock()


def simulated_s():
    """Return for how long the servers have run, without the skipped time."""
    scheduler = SimulatedRunner.current.world.scheduler
    return (scheduler.now_us - scheduler.skipped_us) / 1e6


@pytest.mark.parametrize(
    "read",
    [
        lambda: monotonic(),  # noqa: PLW0108
        time.time,
        lambda: time.time_ns() / 1e9,
        lambda: time.monotonic_ns() / 1e9,
        lambda: time.perf_counter_ns() / 1e9,
        lambda: datetime.datetime.now(datetime.UTC).timestamp(),
        lambda: Stopwatch().clock(),
        Stopwatch().read,
    ],
)
def test_clocks_follow_a_sleep(server, read):
    began = read()
    sleep(100)
    assert read() - began == pytest.approx(100, abs=0.001)


def test_an_hour_is_skipped(cluster):
    client = redis.RedisCluster.from_url(cluster.url)
    client.set("short", 1, ex=3599)
    client.set("long", 1, exat=int(time.time()) + 3700)
    roles = cluster.nodes
    time.sleep(3600)
    assert client.get("short") is None
    assert client.ttl("long") in (99, 100)
    assert simulated_s() < 3
    assert cluster.nodes == roles


def test_skipped_time_counts_for_pauses_idle_clients_and_save_points(server):
    client = redis.Redis.from_url(server.url, socket_timeout=None)
    client.config_set("save", "600 1")
    client.client_pause(300_000, all=False)
    began_s, saved_at = monotonic(), client.lastsave()
    client.set("k", "v")
    assert monotonic() - began_s == pytest.approx(300, abs=0.5)
    assert client.lastsave() == saved_at
    client.config_set("timeout", 400)
    # The server would close this connection at about the same time as the idle one.
    client.close()
    with socket.create_connection(("127.0.0.1", server.port)) as idle:
        assert idle.recv(1) == b""
    assert monotonic() - began_s == pytest.approx(701, abs=1.5)
    assert client.lastsave() > saved_at
    assert simulated_s() < 60


def test_skipped_time_is_the_lag_only_of_a_silent_replica(cluster):
    client = redis.Redis(port=cluster.primary_of("k").port)
    client.config_set("min-replicas-to-write", 1, "min-replicas-max-lag", 40)
    sleep(50)
    client.set("k", 1)
    with cluster.paused(cluster.replicas_of("k")[0]):
        sleep(50)
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            client.set("k", 2)


def test_notifications_come_at_their_moments(server):
    client = redis.Redis.from_url(server.url, socket_timeout=None)
    client.config_set("notify-keyspace-events", "Exh")
    events = client.pubsub()
    events.subscribe("__keyevent@0__:expired", "__keyevent@0__:hexpired")
    client.set("key", 1, ex=1000)
    client.hset("hash", "field", 1)
    client.hexpire("hash", 2000, "field")
    began = time.monotonic()
    messages = (message for message in events.listen() if message["type"] == "message")
    for key, moment in ((b"key", 1000), (b"hash", 2000)):
        assert next(messages)["data"] == key
        assert time.monotonic() - began == pytest.approx(moment, abs=0.15)
    assert client.blpop("nothing", 500) is None
    assert time.monotonic() - began == pytest.approx(2500, abs=0.3)
    assert simulated_s() < 5


@pytest.mark.long
def test_a_failover_happens_before_a_skip(cluster):
    old = cluster.primary_of("key")
    cluster.kill(old)
    time.sleep(3600)
    assert cluster.primary_of("key").port != old.port
    assert simulated_s() < 10


def test_a_slow_reply_is_not_skipped(server):
    client = redis.Redis.from_url(server.url, socket_timeout=60)
    client.ping()
    with server.clients_slow(10_000):
        began = time.monotonic()
        client.ping()
        assert time.monotonic() - began == pytest.approx(20, abs=0.01)


@pytest.mark.parametrize("seed", range(3))
def test_a_slow_link_delays_megabytes_only_once(seed):
    value = bytes(8_000_000)
    with LocalServer(server="simulated", seed=seed) as server, redis.Redis.from_url(server.url) as client:
        client.ping()
        with server.clients_slow(1000):
            began = time.monotonic()
            assert client.echo(value) == value
            assert 2 < time.monotonic() - began < 2.5


def test_a_function_beside_is_on_time(server):
    def later():
        server.environment.sleep(1000)
        server.kill()

    server.environment.run_beside(later)
    began = time.monotonic()
    with socket.create_connection(("127.0.0.1", server.nodes[0].port)) as sock:
        assert sock.recv(1) == b""
    assert time.monotonic() - began == pytest.approx(1000, abs=0.01)


def poll_for(seconds):
    select.poll().poll(seconds * 1000)


@pytest.mark.parametrize(
    "wait",
    [
        threading.Event().wait,
        lambda seconds: pytest.raises(queue.Empty, queue.Queue().get, timeout=seconds),  # noqa: RUF061
        lambda seconds: select.select([], [], [], seconds),
        poll_for,
        lambda seconds: asyncio.run(asyncio.sleep(seconds)),
        lambda seconds: trio.run(trio.sleep, seconds),
    ],
)
def test_timeouts_are_virtual(server, wait):
    began = time.monotonic()
    wait(100_000)
    assert time.monotonic() - began == pytest.approx(100_000, abs=0.01)


def test_an_older_loop_keeps_its_timers():
    loop = asyncio.new_event_loop()
    done = loop.create_future()
    loop.call_later(3000, done.set_result, None)
    with LocalServer(server="simulated"):
        began = time.monotonic()
        loop.run_until_complete(done)
        assert 2900 < time.monotonic() - began < 3000
    loop.close()


def test_loops_that_never_sleep_see_time_pass(server):
    client = redis.Redis.from_url(server.url)
    deadline = time.monotonic() + 0.05
    while time.monotonic() < deadline:
        pass
    news = client.pubsub()
    news.subscribe("news")
    while (message := news.get_message()) is None:
        pass
    assert message["type"] == "subscribe"


def pop_for_ever(server):
    redis.Redis.from_url(server.url, socket_timeout=None).blpop("nothing", 0)


def read_from_paused(server):
    client = redis.Redis.from_url(server.url, socket_timeout=None)
    with server.paused():
        client.get("key")


def wait_for_event(_server):
    threading.Event().wait()


def pop_with_our_client(server):
    with trivet_client.sync.Client.from_url(server.url) as client:
        client.blpop("nothing", timeout=0)


@pytest.mark.parametrize("wait", [pop_for_ever, read_from_paused, wait_for_event, pop_with_our_client])
def test_an_endless_wait_fails_with_its_stack(server, wait):
    with pytest.raises(EndlessWait, match=f"(?s)can never end.* in {wait.__name__}"):
        wait(server)
    assert simulated_s() < 15
    assert redis.Redis.from_url(server.url).ping()


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("uses_client", [False, True])
def test_an_endless_wait_shows_the_tasks(server, backend, uses_client):
    async def forgotten():
        try:
            async with trivet_client.Client.from_url(server.url) as client:
                await (client.blpop("nothing", timeout=0) if uses_client else anyio.Event().wait())
        finally:
            ended.append(True)

    ended = []
    with pytest.raises(EndlessWait, match=r"(?s)The task .* in forgotten"):
        anyio.run(forgotten, backend=backend)
    assert ended
