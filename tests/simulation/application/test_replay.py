"""Equal seeds give equal runs, and a simulation leaves no trace."""

import datetime
import gc
import os
import random
import secrets
import select
import selectors
import socket
import subprocess
import sys
import threading
import time
import uuid

import pytest
import redis
import trio

from tests.support.pytest_project import PytestProject
from trivet_client import clock
from trivet_deploy import LocalCluster, LocalServer, LocalServerError
from trivet_node.shell.cron import Cron

pytestmark = pytest.mark.long

# For each seed and client, it prints a digest of the replies and their times.
PROGRAM = """
import asyncio, hashlib, sys, time
import redis, redis.asyncio, trio, trivet_client, trivet_client.sync, valkey
from trivet_deploy import LocalCluster

def count(cluster, client, errors):
    for number in range(30):
        if number == 10:
            cluster.kill(cluster.primary_of("n10"))
        try:
            note(client.incr(f"n{number}"))
        except errors as error:
            note(type(error).__name__)

async def count_async(cluster, client, errors):
    async with client:
        for number in range(30):
            if number == 10:
                cluster.kill(cluster.primary_of("n10"))
            try:
                note(await client.incr(f"n{number}"))
            except errors as error:
                note(type(error).__name__)

def note(reply):
    notes.append((reply, time.time()))

REDIS, OURS = (redis.RedisError, redis.exceptions.RedisClusterException), trivet_client.ClientError
APPLICATIONS = {
    "redis": lambda c: count(c, redis.RedisCluster.from_url(c.url), REDIS),
    "redis.asyncio": lambda c: asyncio.run(count_async(c, redis.asyncio.RedisCluster.from_url(c.url), REDIS)),
    "valkey": lambda c: count(c, valkey.ValkeyCluster.from_url(c.url), Exception),
    "blocking": lambda c: count(c, trivet_client.sync.ClusterClient.from_url(c.url), OURS),
    "asyncio": lambda c: asyncio.run(count_async(c, trivet_client.ClusterClient.from_url(c.url), OURS)),
    "trio": lambda c: trio.run(count_async, c, trivet_client.ClusterClient.from_url(c.url), OURS),
}
for seed in sys.argv[1:]:
    for name, application in APPLICATIONS.items():
        notes = []
        with LocalCluster(server="simulated", seed=int(seed)) as cluster:
            application(cluster)
        print(name, seed, len(notes), hashlib.sha1(repr(notes).encode()).hexdigest())
"""


@pytest.mark.release
def test_runs_repeat_in_a_process_with_other_hashes_and_another_past():
    def run(hash_seed, *seeds):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        return subprocess.check_output([sys.executable, "-c", PROGRAM, *seeds], env=environment, text=True).splitlines()

    first, second = run("1", "1", "2"), run("2", "2", "1")
    assert sorted(first) == sorted(second)
    # Each client has made all its calls, and its two seeds give different runs.
    assert len({(name, digest) for name, _, count, digest in map(str.split, first) if count == "30"}) == 12


def draws(seed):
    async def note(number):
        await trio.lowlevel.checkpoint()
        order.append(number)

    async def main():
        with LocalServer(server="simulated", seed=seed):
            async with trio.open_nursery() as nursery:
                for number in range(20):
                    nursery.start_soon(note, number)
            return [random.random(), random.Random().random(), uuid.uuid4(), secrets.token_hex(), os.urandom(8), order]

    order = []
    return trio.run(main)


def test_the_seed_gives_random_numbers_and_the_order_of_tasks():
    first = draws(1)
    assert first == draws(1)
    assert all(one != other for one, other in zip(first, draws(2), strict=True))


def times_of_a_thread():
    def work():
        with redis.RedisCluster.from_url(cluster.url) as client:
            for _ in range(3):
                # Unless this time is skipped, the nodes exchange heartbeats, which change all later latencies.
                time.sleep(0.4)
                client.incr("n")
                times.append(time.time())
        done.set()

    with LocalCluster(server="simulated", seed=1) as cluster:
        times, done = [], threading.Event()
        time.sleep(10)
        threading.Thread(target=work).start()
        done.wait()
    return times


@pytest.mark.release
@pytest.mark.parametrize("kind", ["idle", "working"])
def test_an_older_thread_that_takes_no_part_does_not_change_the_run(kind):
    def sleep():
        while not has_ended.is_set():
            time.sleep(0.01)

    alone, has_ended = times_of_a_thread(), threading.Event()
    older = threading.Thread(target=has_ended.wait if kind == "idle" else sleep)
    older.start()
    try:
        assert times_of_a_thread() == alone
    finally:
        has_ended.set()
        older.join()


def state():
    owners = (time, os, select, threading, socket.socket, selectors.DefaultSelector, threading.Thread, random.Random)
    return [dict(vars(owner)) for owner in owners], random.getstate(), gc.isenabled(), repr(clock.monotonic)


def test_all_is_as_before_after_an_exception(tmp_path, monkeypatch):
    (tmp_path / "imported_inside.py").write_text("from time import sleep\nfrom threading import Lock\n")
    monkeypatch.syspath_prepend(tmp_path)
    before, today = state(), datetime.datetime.now()
    with pytest.raises(ZeroDivisionError), LocalServer(server="simulated"):
        import imported_inside  # noqa: PLC0415

        imported_inside.sleep(3600)
        raise ZeroDivisionError(random.random())
    del sys.modules["imported_inside"]
    assert state() == before
    assert (imported_inside.sleep, imported_inside.Lock) == (time.sleep, threading.Lock)
    assert datetime.timedelta(0) <= datetime.datetime.now() - today < datetime.timedelta(minutes=30)


@pytest.mark.release
def test_frozen_time_is_refused():
    import freezegun  # noqa: PLC0415

    with freezegun.freeze_time("2001-01-01"):
        before = state()
        with pytest.raises(LocalServerError, match="cannot start in frozen time"):
            LocalServer(server="simulated").start()
        assert state() == before


PLUGIN_TESTS = """
import asyncio, time
import anyio, pytest, pytest_asyncio, redis.asyncio
from trivet_deploy import LocalServer

@pytest_asyncio.fixture
async def server():
    async with LocalServer(server="simulated") as started:
        yield started

@pytest.mark.asyncio
async def test_on_asyncio(server):
    async with redis.asyncio.Redis.from_url(server.url) as client:
        await client.set("key", 1, ex=3000)
        await asyncio.sleep(3600)
        assert await client.get("key") is None

@pytest.mark.anyio
async def test_on_anyio():
    async with LocalServer(server="simulated"):
        await anyio.sleep(3600)

@pytest.fixture(scope="module")
def lasting():
    with LocalServer(server="simulated") as started:
        yield started

@pytest.mark.timeout(600, method="thread")
def test_with_a_timer_thread(lasting):
    time.sleep(3600)

@pytest.mark.timeout(600, method="thread")
def test_with_a_timer_thread_that_starts_inside(lasting):
    time.sleep(3600)

@pytest.mark.timeout(0.5)
def test_that_times_out(lasting):
    # The exception of a signal could leave the lock of a pool taken.
    connection = redis.Connection("127.0.0.1", lasting.port)
    while True:
        connection.send_command("INCR", "n")
        connection.read_response()
"""


@pytest.mark.release
def test_pytest_keeps_the_real_time(tmp_path):
    plugins = ("-p", "pytest_asyncio.plugin", "-p", "anyio.pytest_plugin", "-p", "pytest_timeout")
    output = PytestProject(tmp_path).run(PLUGIN_TESTS, *plugins, "-n1", "--durations=0", "--durations-min=1000")
    assert "1 failed, 5 passed" in output, output
    assert "test_that_times_out - Failed: Timeout" in output
    assert "s call " not in output


@pytest.mark.interpreted
def test_an_interruption_inside_a_node_reaches_the_application_as_it_is(monkeypatch):
    class Interruption(BaseException):
        pass

    def interrupt(*_):
        monkeypatch.undo()
        raise Interruption

    with LocalServer(server="simulated") as server, redis.Redis.from_url(server.url) as client:
        assert client.ping()
        monkeypatch.setattr(Cron, "wake_if_due", interrupt)
        with pytest.raises(Interruption):
            client.ping() and client.ping()
