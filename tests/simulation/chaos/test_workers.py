"""worker(): a function as a process of the application, and the faults of workers and of data under chaos()."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis.asyncio
import trio
from redis import Redis

from trivet_client import Client
from trivet_client.sync import Client as BlockingClient
from trivet_deploy import LocalServer, LocalServerError

pytestmark = pytest.mark.long


@pytest.fixture
def client(server):
    with Redis.from_url(server.url) as connected:
        yield connected


def others(client):
    time.sleep(0.01)
    return len(client.client_list()) - 1


def on_a_thread(url, ends):
    own = Redis.from_url(url)
    try:
        own.incr("starts")
        own.blpop("never", 4)
    finally:
        ends.append(1)
        with contextlib.suppress(BaseException):
            own.incr("cleanups")
        Redis.from_url(url).incr("cleanups")


def on_a_thread_of_its_own(url, ends):
    thread = threading.Thread(target=on_a_thread, args=(url, ends))
    thread.start()
    thread.join()


def in_a_pool(url, ends):
    with ThreadPoolExecutor() as pool:
        pool.submit(on_a_thread, url, ends).result()


async def on_asyncio(url, ends):
    async def wait():
        own = redis.asyncio.Redis.from_url(url)
        try:
            await own.incr("starts")
            await own.blpop("never", 4)
        finally:
            ends.append(1)
            await asyncio.shield(own.incr("cleanups"))

    await asyncio.to_thread(int)
    await asyncio.gather(wait(), asyncio.sleep(60))


async def with_trivets_client(url, ends):
    async with Client.from_url(url) as own:
        try:
            await own.incr("starts")
            await own.blpop(["never"], 4)
        finally:
            ends.append(1)
            await own.incr("cleanups")


def on_trio(url, ends):
    trio.run(with_trivets_client, url, ends)


def with_trivets_blocking_client(url, ends):
    with BlockingClient.from_url(url) as own:
        try:
            own.incr("starts")
            own.blpop(["never"], 4)
        finally:
            ends.append(1)
            own.incr("cleanups")


@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.filterwarnings("error::pytest.PytestUnhandledThreadExceptionWarning")
@pytest.mark.parametrize(
    "function",
    [
        on_a_thread,
        on_a_thread_of_its_own,
        in_a_pool,
        on_asyncio,
        with_trivets_client,
        on_trio,
        with_trivets_blocking_client,
    ],
)
def test_a_crash_closes_the_connections_and_no_finally_reaches_the_server(server, client, function, caplog):
    ends, threads = [], threading.active_count()
    with server.worker(function, server.url, ends) as worker:
        time.sleep(1)
        assert others(client) > 0
        worker.kill()
        assert (others(client), worker.state, ends) == (0, "dead", [1])
        worker.restart()
        time.sleep(1)
    assert client.mget("starts", "cleanups") == [b"2", None]
    assert (others(client), worker.state, worker.starts, ends) == (0, "ended", 2, [1, 1])
    assert threading.active_count() <= threads
    assert "Killed" not in caplog.text


def test_a_crash_leaves_a_shared_client_usable(server, client):
    with server.worker(client.blpop, "never", 4):
        time.sleep(1)
    assert client.rpush("never", 1) == 1
    assert client.llen("never") == 1


def test_a_worker_that_catches_everything_still_ends_its_work(server, client):
    def stubborn():
        while True:
            with contextlib.suppress(BaseException):
                client.incr("turns")
                time.sleep(1)

    with server.worker(stubborn):
        time.sleep(2.5)
    time.sleep(5)
    assert client.get("turns") == b"3"


def test_a_pause_stops_all_threads_and_no_socket_times_out(server, client):
    def tick():
        with Redis.from_url(server.url, socket_timeout=1, retry=None) as own:
            for _ in range(3):
                own.incr("ticks")
                time.sleep(1)

    def main():
        thread = threading.Thread(target=tick)
        thread.start()
        thread.join()
        return "done"

    worker = server.worker(main)
    time.sleep(0.5)
    worker.pause()
    with pytest.raises(TimeoutError, match="main has not ended within 60 s; it is paused"):
        worker.join(60)
    assert (client.get("ticks"), others(client)) == (b"1", 1)
    worker.resume()
    assert (worker.join(), client.get("ticks")) == ("done", b"3")


def test_only_the_workers_time_of_day_is_shifted_also_after_a_restart(server):
    worker = server.worker(lambda: (time.time(), time.monotonic()))
    worker.set_clock(-90)
    for _ in range(2):
        assert worker.join() == pytest.approx((time.time() - 90, time.monotonic()), abs=0.01, rel=0)
        worker.restart()


def test_a_coroutine_runs_in_the_library_of_its_caller(server):
    async def is_in_trio():
        return trio.lowlevel.in_trio_run()

    async def main():
        return server.worker(is_in_trio).join()

    assert (trio.run(main), asyncio.run(main())) == (True, False)


def fail():
    raise KeyError("gone")


def test_the_exception_of_a_worker_is_never_lost(server):
    with pytest.raises(KeyError, match="gone"):
        server.worker(fail).join()
    with pytest.raises(KeyError, match="gone"), server.worker(fail):
        time.sleep(1)
    with pytest.raises(KeyError) as raised, server.chaos():
        server.worker(fail)
        time.sleep(1)
    assert "fail ended with KeyError: 'gone'" in raised.value.__notes__[-1]
    server.worker(fail)
    time.sleep(1)
    with pytest.raises(KeyError, match="gone"):
        server.close()
    assert server.servers == []


def test_workers_end_with_the_servers():
    threads = threading.active_count()
    with LocalServer(server="simulated") as server:
        worker = server.worker(time.sleep, 3600)
        server.worker(time.sleep, 3600)
        time.sleep(1)
        worker.pause()
        unstarted = server.worker(fail)
    assert (worker.state, unstarted.state, threading.active_count() <= threads) == ("ended", "ended", True)


def test_a_crash_while_threads_start_leaves_none():
    def spawn():
        for _ in range(20):
            threading.Thread(target=time.sleep, args=(60,)).start()
        time.sleep(60)

    threads = threading.active_count()
    for seed in range(4):
        with LocalServer(server="simulated", seed=seed) as server:
            worker = server.worker(spawn)
            server.worker(worker.kill).join()
    assert threading.active_count() <= threads


def test_wrong_uses_are_refused(server):
    with pytest.raises(LocalServerError, match="a function that it can call again"):
        server.worker(asyncio.sleep(1))
    with pytest.raises(LocalServerError, match="the name of a worker is a text"):
        server.worker(print, name=5)
    worker = server.worker(int)
    with pytest.raises(LocalServerError, match="number of seconds"):
        worker.set_clock(float("nan"))
    with pytest.raises(LocalServerError, match="number of seconds"):
        worker.join(-1)
    with pytest.raises(LocalServerError, match="no worker has sent a command"), server.chaos(kinds=["worker_crash"]):
        pass


def test_other_servers_say_that_workers_need_the_simulation():
    with LocalServer(server="embedded") as server:
        with pytest.raises(LocalServerError, match="needs simulated servers"):
            server.worker(print)
        with pytest.raises(LocalServerError, match="worker_pause needs workers, which need server='simulated'"):
            server.chaos(kinds=["worker_pause"]).__enter__()


def test_a_worker_can_ask_for_the_url_while_chaos_has_the_server_down(server):
    url = server.url
    with server.chaos(rate=0), server.killed():
        assert server.worker(lambda: server.url).join() == url


def count_to_ten(url):
    with Redis.from_url(url) as own:
        for number in range(10):
            own.set("number", number, ex=30)
            time.sleep(0.1)


@pytest.mark.parametrize(
    ("kind", "signs"),
    [
        ("worker_crash", ["count_to_ten crashed", "count_to_ten started again"]),
        ("worker_pause", ["count_to_ten was paused", "count_to_ten continued after"]),
        ("worker_clock", ["the clock of count_to_ten jumped"]),
    ],
)
def test_a_worker_gets_to_its_end_at_any_rate_and_the_run_repeats(kind, signs):
    def story():
        with LocalServer(server="simulated", seed=1) as server:
            with server.chaos(kinds=[kind], rate=1) as chaos:
                worker = server.worker(count_to_ten, server.url)
                worker.join()
            assert worker.clock_s == 0
            return chaos.story

    first = story()
    assert all(sign in first for sign in signs), first
    assert story() == first


@pytest.mark.parametrize("kind", ["worker_crash", "worker_pause"])
def test_the_end_of_the_block_heals_the_workers(server, kind):
    with server.chaos(kinds=[kind], rate=1):
        worker = server.worker(count_to_ten, server.url)
        while worker.state == "running":
            time.sleep(0.01)
    assert worker.state == "running"
    worker.join()


def test_by_default_only_workers_get_the_new_kinds():
    def stories(run):
        for seed in range(4):
            with LocalServer(server="simulated", seed=seed) as server, server.chaos(rate=0.5) as chaos:
                run(server)
            yield chaos.story

    def patiently(url):
        with contextlib.suppress(redis.RedisError):
            count_to_ten(url)

    of_test = "".join(stories(lambda server: patiently(server.url)))
    of_worker = "".join(stories(lambda server: server.worker(patiently, server.url).join()))
    assert "crashed" in of_worker
    assert not any(sign in of_test for sign in ("crashed", "clock"))
    assert not any(sign in of_test + of_worker for sign in ("evicted", "past the expiry"))


@pytest.mark.parametrize(
    ("settings", "left"),
    [
        ({}, []),
        ({"maxmemory-policy": "allkeys-lru"}, []),
        ({"maxmemory-policy": "volatile-lru"}, [b"plain"]),
        ({"maxmemory-policy": "noeviction"}, [b"plain", b"volatile"]),
        ({"maxmemory": "1gb"}, [b"plain", b"volatile"]),
        ({"maxmemory": 0, "maxmemory-policy": "allkeys-lru"}, [b"plain", b"volatile"]),
    ],
)
def test_eviction_follows_the_chosen_settings(settings, left):
    with LocalServer(server="simulated", settings=settings) as server:
        client = Redis.from_url(server.url)
        client.set("plain", 1)
        client.set("volatile", 1, ex=60)
        with server.chaos(kinds=["eviction"], rate=1) as chaos:
            for key in ("plain", "volatile") * 2:
                client.get(key)
                time.sleep(1)
        assert sorted(client.keys()) == left
    assert ("evicted the key volatile" in chaos.story) == (b"volatile" not in left)


def test_expiry_lets_the_time_of_day_pass_for_servers_and_application(server, client):
    client.set("short", 1, ex=60)
    client.set("session", 1, ex=3600)
    client.set("long", 1, ex=7200)
    began_s = time.monotonic()
    with server.chaos(kinds=["expiry"], rate=1) as chaos:
        client.get("session")
        time.sleep(1)
    assert client.keys() == [b"long"]
    assert time.time() == pytest.approx(client.time()[0], abs=1.1, rel=0)
    assert time.monotonic() - began_s < 2
    assert "s ahead, past the expiry of session" in chaos.story


@pytest.mark.parametrize("kind", ["eviction", "expiry"])
@pytest.mark.parametrize("seed", range(3))
def test_a_fault_of_data_hits_the_database_of_the_command_before_the_next_one(kind, seed):
    with LocalServer(server="simulated", seed=seed) as server:
        first, second = Redis.from_url(server.url), Redis.from_url(f"{server.url}/1")
        first.set("lock", 1)
        second.set("lock", 1, ex=30)
        with server.chaos(kinds=[kind], rate=1, only=[1]) as chaos:
            second.get("lock")
            assert (second.get("lock"), first.get("lock")) == (None, b"1")
    assert chaos.story.count("lock in database 1") == 3


def test_no_finally_reaches_the_server_through_a_client_or_a_pool_of_the_test(server, client):
    def work():
        try:
            shared.set("began", 1)
            time.sleep(100)
        finally:
            with contextlib.suppress(BaseException):
                pool.submit(client.set, "through the pool", 1)
            shared.set("through the client", 1)

    with BlockingClient.from_url(server.url) as shared, ThreadPoolExecutor() as pool:
        shared.ping()
        pool.submit(int).result()
        with server.worker(work):
            time.sleep(1)
        time.sleep(1)
        shared.ping()
    assert client.keys() == [b"began"]
