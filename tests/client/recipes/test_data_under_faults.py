"""Caches with several processes, and while nodes and callers fail."""

import signal
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.support.processes import wait_until
from trivet_client import ClientError
from trivet_client.sync import Client, ClusterClient
from trivet_client.sync.recipes import Cache

pytestmark = pytest.mark.long

KEY = "cache:{c:key}"
# Each load appends the process ID to the file `loads`, and returns it as soon as the file `go` exists.
CALLERS = """
import asyncio, os, sys, anyio, trio
from trivet_client import ClusterClient
from trivet_client.recipes import Cache

url, backend, count, lease_s = sys.argv[1:]

async def load():
    with open("loads", "a") as loads:
        print(os.getpid(), file=loads)
    while not os.path.exists("go"):
        await anyio.sleep(0.01)
    return os.getpid()

async def call(cache):
    print(await cache.get_or_load("key", load))

async def main():
    async with ClusterClient.from_url(url) as client, anyio.create_task_group() as tasks:
        cache = Cache(client, "c", ttl_s=3600, lease_s=float(lease_s), server_timeout_s=30)
        for _ in range(int(count)):
            tasks.start_soon(call, cache)
        await anyio.wait_all_tasks_blocked()
        await cache.get("key")
        print("called", flush=True)

trio.run(main) if backend == "trio" else asyncio.run(main())
"""


@pytest.fixture
def blocking(trivet_cluster):
    with ClusterClient.from_url(trivet_cluster.url, retry_timeout_s=30) as client:
        wait_until(lambda: all(shard.replicas for shard in client.refresh_topology().shards), 20, "replicas are known")
        yield client


@pytest.fixture
def start_callers(trivet_cluster, tmp_path):
    def start(processes, callers, lease_s):
        started = []
        for backend in ["asyncio", "trio", "asyncio", "trio"][:processes]:
            command = [sys.executable, "-c", CALLERS, trivet_cluster.url, backend, str(callers), str(lease_s)]
            started.append(stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE)))
            stack.callback(started[-1].kill)
        assert all(process.stdout.readline() == b"called\n" for process in started)
        wait_until((tmp_path / "loads").exists, 20, "a load runs")
        return started

    with ExitStack() as stack:
        yield start


def results(processes):
    return [line for process in processes for line in process.communicate(timeout=40)[0].split()]


def replicate(client, key):
    pipeline = client.pipeline()
    pipeline.incr(f"{key}:marker")
    pipeline.wait(1, 20_000)
    assert pipeline.execute()[-1] == 1


@pytest.mark.release
@pytest.mark.one_form
def test_200_callers_cause_one_load_while_the_primary_dies(trivet_cluster, blocking, start_callers, tmp_path):
    Cache(blocking, "c", ttl_s=0.001).set("key", "expired")
    processes = start_callers(4, 50, lease_s=30)
    replicate(blocking, KEY)
    with trivet_cluster.primary_killed(KEY):
        (tmp_path / "go").touch()
        values = results(processes)
    (load,) = (tmp_path / "loads").read_bytes().split()
    assert values == [load] * 200


@pytest.mark.release
@pytest.mark.one_form
@pytest.mark.unix("signals")
@pytest.mark.parametrize("stop", ["SIGKILL", "SIGSTOP"])
def test_another_caller_replaces_a_stopped_loader(blocking, start_callers, tmp_path, stop):
    (process,) = start_callers(1, 1, lease_s=0.5)
    process.send_signal(signal.Signals[stop])
    cache = Cache(blocking, "c", ttl_s=600, server_timeout_s=30)
    assert cache.get_or_load("key", lambda: "new") == "new"
    (tmp_path / "go").touch()
    process.send_signal(signal.SIGCONT)
    assert len(results([process])) == (stop == "SIGSTOP")
    assert cache.get("key") == "new"


@pytest.mark.parametrize("fault", ["killed", "paused"])
def test_the_loader_answers_while_the_server_is_down(trivet_server, fault):
    with Client.from_url(trivet_server.url) as client:
        Cache(client, "c", ttl_s=600).set("key", "cached")
        cache = Cache(client.with_options(retry_timeout_s=0.1), "c", ttl_s=600, server_timeout_s=0.1)
        with getattr(trivet_server, fault)(trivet_server.port):
            assert cache.get_or_load("key", lambda: "loaded") == "loaded"
            with pytest.raises(ClientError):
                cache.invalidate("key")
