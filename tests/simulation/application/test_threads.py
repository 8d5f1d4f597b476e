"""Threads of the application, and what is outside the simulation."""

import asyncio
import http.server
import queue
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
import trio

from trivet_deploy import LocalServer
from trivet_deploy.testing.in_process.simulated import real
from trivet_deploy.testing.in_process.simulated.runner import SimulatedRunner

pytestmark = pytest.mark.long

MODULE_LOCK = threading.Lock()


def order_of_threads(seed):
    def work(name):
        for _ in range(4):
            counts.append((name, client.incr("n")))
            with MODULE_LOCK:
                client.get("n")

    counts = []
    with LocalServer(server="simulated", seed=seed) as server, ThreadPoolExecutor(3) as pool:
        client = redis.Redis.from_url(server.url)
        list(pool.map(work, "abc"))
        assert SimulatedRunner.current.unrepeatable == []
    return counts


def test_the_seed_gives_the_order_of_threads():
    orders = [order_of_threads(seed) for seed in (1, 1, 2)]
    assert orders[0] == orders[1] != orders[2]
    assert sorted(count for _, count in orders[0]) == list(range(1, 13))


def test_a_thread_causes_a_fault(cluster):
    async def main():
        return await asyncio.to_thread(cluster.failover, "key")

    old = cluster.primary_of("key")
    assert asyncio.run(main()).port != old.port
    assert trio.run(trio.to_thread.run_sync, cluster.failover, "key").port == old.port
    assert SimulatedRunner.current.unrepeatable == []


def test_a_thread_that_waits_for_the_event_loop_of_trio_takes_turns(server, unrepeatable):
    def wait():
        trio.from_thread.run(trio.sleep, 1)
        return trio.from_thread.run_sync(time.monotonic)

    started_at = time.monotonic()
    assert trio.run(trio.to_thread.run_sync, wait) - started_at == pytest.approx(1, abs=0.0001)
    assert unrepeatable == []


@pytest.mark.release
def test_the_test_client_of_fastapi(server, unrepeatable):
    from fastapi import FastAPI  # noqa: PLC0415
    from fastapi.testclient import TestClient  # noqa: PLC0415

    app, client = FastAPI(), redis.Redis.from_url(server.url)

    @app.get("/")
    def visit():
        return client.set("visit", 1, nx=True, ex=600)

    with TestClient(app) as browser:
        assert [browser.get("/").json(), browser.get("/").json()] == [True, None]
        time.sleep(601)
        assert browser.get("/").json() is True
    assert unrepeatable == []


def test_an_older_pool_takes_turns():
    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()
        with LocalServer(server="simulated"):
            began = time.monotonic()
            pool.submit(lambda: time.sleep(3600)).result()
            assert time.monotonic() - began == pytest.approx(3600, abs=0.01)
        assert pool.submit(int, "7").result(10) == 7


def test_a_thread_goes_on_after_the_simulation():
    with LocalServer(server="simulated"):
        jobs, results = queue.Queue(), []
        thread = threading.Thread(target=lambda: results.append(jobs.get()))
        thread.start()
        time.sleep(1)
    jobs.put("late")
    thread.join(30)
    assert results == ["late"]


def test_an_older_thread_uses_the_servers():
    def work():
        server = servers.get()
        server.restart()
        results.put(redis.Redis.from_url(server.url).incr("n"))

    servers, results = queue.Queue(), queue.Queue()
    threading.Thread(target=work, name="older").start()
    with LocalServer(server="simulated") as server:
        servers.put(server)
        assert results.get(timeout=60) == 1
        assert any("The thread older" in each and __file__ in each for each in SimulatedRunner.current.unrepeatable)


def test_time_passes_for_an_older_thread_that_uses_a_connection_of_the_test():
    def work():
        gate.acquire()
        client.set("key", 1, px=1500)
        real.sleep(3)
        results.append(client.get("key"))
        done.set()

    gate, results = real.closed_lock(), []
    threading.Thread(target=work, name="older", daemon=True).start()
    with LocalServer(server="simulated") as server, redis.Redis.from_url(server.url) as client:
        client.ping()
        time.sleep(10)
        done = threading.Event()
        gate.release()
        assert done.wait(600) and results == [None]
        assert any("The thread older" in each and __file__ in each for each in SimulatedRunner.current.unrepeatable)


def test_the_report_names_a_wait_that_an_older_thread_has_ended():
    def work():
        gate.acquire()
        real.sleep(0.05)
        done.set()

    gate = real.closed_lock()
    threading.Thread(target=work, daemon=True).start()
    with LocalServer(server="simulated"):
        time.sleep(10)
        done = threading.Event()
        gate.release()
        assert done.wait(600)
        assert any(f"ended the wait at {__file__}" in each for each in SimulatedRunner.current.unrepeatable)


def test_the_others_go_on_while_the_first_thread_blocks_unseen():
    def work():
        with lock:
            entered.set()
            time.sleep(0.1)
            server.restart()

    def beside():
        server.environment.sleep(0.05)

    with LocalServer(server="simulated") as server:
        # The start of a simulation can find an older lock in a closure, and give it a stand-in.
        lock, entered = real.new_lock(), threading.Event()
        wait_for_beside = server.environment.run_beside(beside)
        threading.Thread(target=work).start()
        entered.wait()
        with lock:
            assert redis.Redis.from_url(server.url).ping()
        wait_for_beside()
        assert any(f"blocked at {__file__}" in each for each in SimulatedRunner.current.unrepeatable)


def test_a_group_outlives_the_thread_that_has_started_it():
    async def main():
        server = await asyncio.to_thread(LocalServer(server="simulated").start)
        try:
            return redis.Redis.from_url(server.url, socket_timeout=60).ping()
        finally:
            server.close()

    assert asyncio.run(main())


class SlowPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.1)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"page")

    def log_message(self, *_):
        pass


def fetch_blocking(address):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
        f"http://127.0.0.1:{address[1]}", None, 60
    ) as page:
        return page.read()


def fetch_on_asyncio(address):
    async def main():
        async with asyncio.timeout(60):
            reader, writer = await asyncio.open_connection(*address)
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            page = await reader.read()
        writer.close()
        return page[-4:]

    return asyncio.run(main())


def fetch_on_trio(address):
    async def main():
        with trio.fail_after(60):
            async with await trio.open_tcp_stream(*address) as stream:
                await stream.send_all(b"GET / HTTP/1.0\r\n\r\n")
                return b"".join([piece async for piece in stream])[-4:]

    return trio.run(main)


@pytest.mark.parametrize("fetch", [fetch_blocking, fetch_on_asyncio, fetch_on_trio])
@pytest.mark.parametrize("is_older", [True, False])
def test_a_real_server_has_time_to_answer(fetch, is_older):
    with http.server.HTTPServer(("127.0.0.1", 0), SlowPage) as web:
        thread = threading.Thread(target=web.handle_request)
        if is_older:
            thread.start()
        with LocalServer(server="simulated"):
            if not is_older:
                thread.start()
            assert fetch(web.server_address) == b"page"
            assert any("real socket" in each and __file__ in each for each in SimulatedRunner.current.unrepeatable)
            thread.join()


def test_a_real_socket_times_out_in_real_time(server):
    with socket.create_server(("127.0.0.1", 0)) as silent, socket.create_connection(silent.getsockname(), 0.2) as sock:
        began = time.clock_gettime(time.CLOCK_MONOTONIC)
        with pytest.raises(TimeoutError):
            sock.recv(1)
        assert time.clock_gettime(time.CLOCK_MONOTONIC) - began >= 0.19


def test_a_subprocess_has_time_to_end(unrepeatable):
    async def main():
        process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
        return (await asyncio.wait_for(process.communicate(), 60))[0]

    command = [sys.executable, "-S", "-c", "import time; time.sleep(0.1); print('done')"]
    assert subprocess.run(command, capture_output=True, timeout=60, check=True).stdout == b"done\n"
    assert asyncio.run(main()) == b"done\n"
    assert f"A subprocess was started at {__file__}" in unrepeatable[0]


def test_an_embedded_server_runs_beside(server):
    with LocalServer(server="embedded") as embedded:
        client = redis.Redis.from_url(embedded.url)
        client.set("key", 1, ex=600)
        time.sleep(3600)
        assert client.get("key") == b"1"


@pytest.mark.parametrize("timeout_s", [None, 600])
@pytest.mark.parametrize("idle_s", [0, 10])
def test_a_wait_for_an_older_event_loop_is_neither_endless_nor_skipped(idle_s, timeout_s):
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        with LocalServer(server="simulated"):
            time.sleep(idle_s)
            for delay_s in (0.2, *[0] * 20):
                assert asyncio.run_coroutine_threadsafe(asyncio.sleep(delay_s, 1), loop).result(timeout_s) == 1
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
