"""redis-py with its defaults behind `trivet proxy`: messages, long outages, and restarts of the proxy."""

import asyncio
import contextlib
import itertools
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import redis.asyncio

from tests.support.processes import HOST, free_port, wait_until
from tests.support.proxies import start_proxy
from trivet_deploy import LocalSentinels

pytestmark = pytest.mark.long

# redis-py waits five seconds for a reply.
OUTAGE_S = 7


@pytest.fixture
def proxied(tmp_path):
    with (
        LocalSentinels(sync=True) as servers,
        start_proxy(tmp_path, [port for _, port in servers.sentinels]) as proxy,
    ):
        yield servers, proxy


@contextlib.contextmanager
def repeating(*steps):
    """Call each function again and again in a thread of its own."""
    is_over = threading.Event()

    def repeat(step):
        while not is_over.wait(0.002):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            is_over.set()
        for each in running:
            each.result()


def wait_for_more(items):
    before = len(items)
    wait_until(lambda: len(items) > before + 10, 60, "the work continues")


def test_each_message_arrives_once_and_in_order(proxied, tmp_path):
    servers, proxy = proxied
    # The publisher's proxy knows nothing of the subscribers.
    with (
        start_proxy(tmp_path, [port for _, port in servers.sentinels]) as other,
        other.client() as publisher,
        proxy.connect() as old,
        proxy.connect() as new,
    ):
        old.send("SUBSCRIBE news")
        new.send("HELLO 3;PSUBSCRIBE n*")
        published = []
        with repeating(lambda: published.append(publisher.publish("news", len(published)))):
            for fault in (servers.primary_killed, servers.primary_paused):
                wait_for_more(published)
                with fault():
                    wait_for_more(published)
            servers.failover()
            wait_for_more(published)
        publisher.publish("news", len(published))
        for line in (old, new):
            received = [int(message[-1]) for message in itertools.islice(line.replies, len(published) + 1)]
            assert received == list(range(len(published) + 1))


@pytest.mark.release
def test_redis_py_waits_through_an_outage_that_is_longer_than_its_timeout(proxied):
    servers, proxy = proxied
    url = f"redis://{HOST}:{proxy.port}"
    are_connected = threading.Barrier(5, timeout=60)

    def blocking(is_new, call):
        with redis.Redis.from_url(url) as client:
            is_new or client.ping()
            are_connected.wait()
            are_connected.wait()
            return call(client)

    async def on_asyncio(is_new):
        async with redis.asyncio.Redis.from_url(url) as client:
            is_new or await client.ping()
            are_connected.wait()
            are_connected.wait()
            return await client.incr("n")

    with ThreadPoolExecutor(5) as pool, redis.Redis.from_url(url) as worker:
        counts = [pool.submit(blocking, is_new, lambda client: client.incr("n")) for is_new in (False, True)]
        counts += [pool.submit(asyncio.run, on_asyncio(is_new)) for is_new in (False, True)]
        are_connected.wait()
        worker.ping()
        with contextlib.ExitStack() as stack:
            for node in servers.nodes:
                servers.pause(node)
                stack.callback(servers.resume, node)
            are_connected.wait()
            popped = pool.submit(worker.brpop, "empty", 1)
            time.sleep(OUTAGE_S)
        assert (sorted(count.result() for count in counts), popped.result()) == ([1, 2, 3, 4], None)
        assert worker.get("n") == b"4"


@pytest.mark.release
def test_restarts_of_the_proxy_lose_no_job_and_repeat_no_request(proxied):
    _, proxy = proxied
    pushed, popped = [], []

    def patiently(call):
        for _ in range(1500):
            with contextlib.suppress(redis.ConnectionError):
                return call()
            time.sleep(0.02)
        return call()

    def push():
        job = len(pushed)
        pushed.append(patiently(lambda: client.pipeline(transaction=False).lpush("jobs", job).incr("n").execute()[1]))

    def pop():
        if job := patiently(lambda: client.brpop("jobs", 1)):
            popped.append(int(job[1]))

    with proxy.client() as client, repeating(*[pop] * 8):
        with repeating(push):
            for _ in range(3):
                wait_for_more(popped)
                assert proxy.stop() == 0
                proxy.start()
        wait_until(lambda: len(popped) >= len(pushed), 30, "all jobs are taken")
    assert (sorted(popped), pushed) == (list(range(len(pushed))), list(range(1, len(pushed) + 1)))
    assert "have not finished" not in proxy.log()


def test_a_second_signal_ends_the_proxy_at_once(tmp_path):
    with start_proxy(tmp_path, [free_port()], "--shutdown-timeout", "1000") as proxy, proxy.connect() as line:
        line.write("INCR n")
        wait_until(lambda: proxy.info()["held_clients"] == "1", 30, "the proxy holds the request")
        proxy.send_signal(signal.SIGTERM)
        wait_until(lambda: "Received SIGTERM" in proxy.log(), 30, "the proxy has got the signal")
        proxy.send_signal(signal.SIGINT)
        assert proxy.process.wait(30) == 0
        assert "Closing 1 connections that have not finished" in proxy.log()
