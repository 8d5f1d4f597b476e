"""A correct application never gets an error from the simulation, and one that goes on for ever always does."""

import asyncio
import contextlib
import errno
import os
import queue
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
import redis
import redis.asyncio
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry

from trivet_deploy import LocalServer
from trivet_deploy.testing.in_process.simulated import real
from trivet_deploy.testing.in_process.simulated.endless import EndlessWait

pytestmark = pytest.mark.long


def patient(server, **options):
    return redis.Redis.from_url(server.url, **{"socket_timeout": None, "retry": Retry(NoBackoff(), 9), **options})


def test_a_client_without_a_timeout_gets_through_delays():
    for seed in range(12):
        with LocalServer(server="simulated", seed=seed) as server, server.chaos(kinds=["delay"], rate=1):
            client = patient(server)
            assert [client.get("key") for _ in range(5)] == [None] * 5


def test_a_very_slow_link_is_no_endless_wait(server):
    client = patient(server)
    client.ping()
    with server.clients_slow(40_000):
        assert client.ping()


@pytest.mark.release
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_other_tasks_run_while_one_reconnects_without_sleeping(server, backend, host):
    async def reconnect():
        for _ in range(5000):
            with contextlib.suppress(OSError):
                await (await anyio.connect_tcp(host, port)).aclose()
                return
        pytest.fail("the server has not come back")

    async def main():
        async with anyio.create_task_group() as tasks, server.killed():
            tasks.start_soon(reconnect)
            await anyio.sleep(0.2)

    port = server.port
    anyio.run(main, backend=backend)


def test_redis_py_on_asyncio_reconnects_without_sleeping(server):
    async def count(client):
        for _ in range(5000):
            with contextlib.suppress(redis.ConnectionError):
                return await client.incr("n")
        return None

    async def main():
        async with redis.asyncio.Redis.from_url(server.url, retry=None) as client:
            async with server.killed():
                counting = asyncio.create_task(count(client))
                await asyncio.sleep(2)
            return await counting

    assert asyncio.run(main()) == 1


def test_a_socket_that_does_not_block_learns_of_a_refusal_later(server):
    port = server.port
    with server.killed(), socket.socket() as sock:
        sock.setblocking(False)
        assert sock.connect_ex(("127.0.0.1", port)) == errno.EINPROGRESS
        assert [sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) for _ in range(2)] == [errno.ECONNREFUSED, 0]


def test_time_passes_for_threads_that_only_wake_each_other(server):
    is_over = threading.Event()
    threading.Timer(0.005, is_over.set).start()
    with ThreadPoolExecutor(1) as pool:
        assert any(pool.submit(is_over.is_set).result() for _ in range(5000))


def lock_for_ever(server):
    client = redis.Redis.from_url(server.url, retry=Retry(ConstantBackoff(0.1), 5))
    with server.reply_lost("SET"):
        client.lock("seat").acquire()


def spin_for_ever(server):
    client = redis.Redis.from_url(server.url)
    while client.get("ready") is None:
        pass


def poll_in_a_task_for_ever(server):
    async def poll_in_a_task_for_ever():
        while True:  # noqa: ASYNC110
            await anyio.sleep(30)

    anyio.run(poll_in_a_task_for_ever, backend="trio")


@pytest.mark.timeout(60)
@pytest.mark.parametrize("poll", [lock_for_ever, spin_for_ever, poll_in_a_task_for_ever])
def test_polling_ends_at_the_limit_with_its_stack(server, poll):
    server.time_limit_s = 3
    with pytest.raises(EndlessWait, match=f"(?s)still at work after the limit of .*time_limit_s.* in {poll.__name__}"):
        poll(server)
    assert redis.Redis.from_url(server.url).ping()


def test_the_limit_says_how_far_the_clock_has_advanced(server):
    server.time_limit_s, client, began = 3, redis.Redis.from_url(server.url), time.monotonic()
    with pytest.raises(EndlessWait, match=r"The clock has advanced by \d+ s") as caught:
        while not client.get("ready"):
            time.sleep(100)
    told_s = int(str(caught.value).partition("advanced by ")[2].split()[0])
    assert told_s == pytest.approx(time.monotonic() - began, abs=1)


def test_skipped_time_does_not_count_for_the_limit(server):
    server.time_limit_s = 3
    began = time.monotonic()
    time.sleep(86400)
    assert time.monotonic() - began == pytest.approx(86400, abs=0.01)


def wait_really(event):
    """The simulation does not wait for a thread that it has cut off."""
    deadline_s = real.monotonic() + 60
    while not event.is_set():
        assert real.monotonic() < deadline_s
        real.sleep(0.005)
        time.sleep(0.001)


def test_a_thread_of_an_earlier_simulation_does_not_reach_the_next():
    def work():
        while not goes_on.wait(10):
            pass
        try:
            stolen.append(client.lpop("jobs"))
        finally:
            has_tried.set()

    goes_on, has_tried, stolen = threading.Event(), threading.Event(), []
    with LocalServer(server="simulated") as server:
        client, url = redis.Redis.from_url(server.url), server.url
        threading.Thread(target=work, daemon=True).start()
    with LocalServer(server="simulated", seed=1) as server:
        assert server.url == url
        # The thread finds an open connection in the pool.
        client.rpush("jobs", "mail")
        goes_on.set()
        wait_really(has_tried)
        assert (stolen, client.llen("jobs")) == ([], 1)


@pytest.mark.parametrize("has_ticked", [True, False])
def test_a_scheduler_of_an_earlier_simulation_does_not_reach_the_next_through_its_worker(has_ticked):
    def schedule():
        if has_ticked:
            ticks.put(None)
        while not goes_on.wait(10):
            pass
        ticks.put(lambda: stolen.append(client.lpop("jobs")))

    def work():
        try:
            next(filter(None, iter(ticks.get, "end")))()
        finally:
            has_tried.set()

    goes_on, has_tried, stolen, ticks = threading.Event(), threading.Event(), [], queue.Queue()
    with LocalServer(server="simulated") as server:
        client = redis.Redis.from_url(server.url)
        for function in (work, schedule):
            threading.Thread(target=function, daemon=True).start()
            time.sleep(1)
    with LocalServer(server="simulated", seed=1):
        client.rpush("jobs", "mail")
        goes_on.set()
        wait_really(has_tried)
        assert (stolen, client.llen("jobs")) == ([], 1)


def test_a_thread_that_has_blocked_unseen_does_not_reach_the_next_simulation():
    def work():
        client.ping()
        os.read(reader, 1)
        try:
            stolen.append(client.lpop("jobs"))
        finally:
            has_tried.set()

    (reader, writer), has_tried, stolen = os.pipe(), threading.Event(), []
    with LocalServer(server="simulated") as server:
        client = redis.Redis.from_url(server.url)
        threading.Thread(target=work, daemon=True).start()
        time.sleep(0.1)
    with LocalServer(server="simulated", seed=1):
        client.rpush("jobs", "mail")
        os.write(writer, b"x")
        wait_really(has_tried)
        assert (stolen, client.llen("jobs")) == ([], 1)
    os.close(reader)
    os.close(writer)


def test_an_endless_wait_names_a_paused_worker(server):
    def nap():
        time.sleep(5)

    with server.worker(nap) as worker:
        time.sleep(1)
        worker.pause()
        with pytest.raises(EndlessWait, match=r"(?s)The worker nap is paused\..* in nap"):
            worker.join()
