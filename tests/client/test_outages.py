"""A real Redis that is slow, frozen, or closes a connection because of one reply."""

import socket
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from tests.support.processes import require_redis_server
from tests.support.scripted_server import UNKNOWN, scripted
from tests.support.servers import running_servers
from trivet_client import ClusterUnavailable, ConnectionLost, Retry, sync
from trivet_client.core.batch import Batch
from trivet_client.shells.blocking import BlockingShell

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync", "uvloop")]
SLOW_SCRIPT = """
local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
local start = now()
while now() < start + 0.3 do end
return 1
"""


@pytest.fixture
def redis(tmp_path):
    require_redis_server()
    with running_servers(tmp_path, "redis") as (running,):
        yield running


def wait_until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.001)


def runs(server, name):
    return int(server.call("INFO", "commandstats").partition(b"cmdstat_%b:calls=" % name)[2].partition(b",")[0])


@pytest.mark.parametrize("protocol", [2, 3])
async def test_a_slow_read_runs_once(shell, redis, protocol):
    host, port = redis.address
    async with shell.Client.from_url(f"redis://{host}:{port}?socket_timeout=0.1&protocol={protocol}") as client:
        assert await client.execute("EVAL_RO", SLOW_SCRIPT, 0) == 1
    assert runs(redis, b"eval_ro") == 1


async def test_a_read_is_repeated_if_only_its_connection_is_silent(shell):
    async def node(request):
        if request[0] != b"KEYS":
            return UNKNOWN
        return b"*0\r\n" if server.names().count(b"KEYS") > 1 else b""

    async with scripted(node) as server, shell.Client(*server.address, response_timeout_s=0.1) as client:
        assert await client.keys("*") == []


def test_waiting_threads_neither_retry_nor_wake_up_and_keep_their_order(redis, monkeypatch):
    # After a stall of Redis, the client would no longer know the refusal, and rightly send the calls again.
    monkeypatch.setattr("trivet_client.core.link._SILENT_AFTER_S", 60)
    woken, unpark = [], BlockingShell._unpark
    monkeypatch.setattr(BlockingShell, "_unpark", lambda shell, job: woken.append(job) or unpark(shell, job))
    started, start = [], Batch.start
    monkeypatch.setattr(Batch, "start", lambda batch, machine: start(batch, machine) or started.append(batch))
    with (
        socket.socket() as nobody,
        ThreadPoolExecutor(40) as pool,
        sync.Client(*redis.address, retry_timeout_s=60, connect_timeout_s=60) as client,
    ):
        client.set("n", 0)
        nobody.bind((redis.address[0], 0))
        redis.call("REPLICAOF", *nobody.getsockname())
        counts = []
        started.clear()
        for _ in range(40):
            counts.append(pool.submit(client.incr, "n"))
            wait_until(lambda: len(started) == len(counts) == len(started[0].machine.parked))
        rounds = [batch.rounds for batch in started]
        woken.clear()
        wait_until(lambda: max(Counter(woken[:]).values(), default=0) >= 6)
        assert len(woken) < 3 * len(counts)
        assert [batch.rounds for batch in started] == rounds
        redis.call("REPLICAOF", "NO", "ONE")
        assert [count.result() for count in counts] == list(range(1, 41))


def test_a_sleeping_thread_replaces_a_stuck_poller_after_the_watchdogs_have_left(redis, monkeypatch):
    def apply(shell, *arguments):
        shells.add(shell)
        if threading.get_ident() in stuck:
            wait_until(last.done)
        return real_apply(shell, *arguments)

    def pop(key, count):
        future = pool.submit(client.blpop, key, 0)
        wait_until(lambda: b"blocked_clients:%d" % count in redis.call("INFO", "clients"))
        return future

    shells, stuck, real_apply = set(), [], BlockingShell.apply
    monkeypatch.setattr(BlockingShell, "apply", apply)
    with ThreadPoolExecutor(4) as pool, sync.Client(*redis.address) as client:
        with monkeypatch.context() as setup:
            # The first thread must stay the poller, even if the machine stalls it.
            setup.setattr(BlockingShell, "_replace_poller", lambda _: None)
            _, *watchdogs = pop("never", 1), pop("early", 2), pop("early", 3)
            wait_until(lambda: any(len(shell._watchdogs) == 2 for shell in shells))
            last = pop("late", 4)
            redis.call("RPUSH", "early", 1, 2)
            assert all(each.result(20) for each in watchdogs)
        stuck += [shell._polling_thread for shell in shells]
        redis.call("RPUSH", "late", 3)
        assert last.result(20)


async def test_a_reply_beyond_the_output_limit_breaks_the_shared_connection_once(shell, redis):
    async def write():
        while not has_ended:
            try:
                await client.incr("n")
            except ConnectionLost as error:
                lost.append(error)
            assert await client.strlen("big") == 2_000_001

    lost, has_ended = [], False
    redis.call("SETRANGE", "big", 2_000_000, "x")
    redis.call("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    async with shell.Client(*redis.address) as client, anyio.create_task_group() as tasks:
        for _ in range(3):
            tasks.start_soon(write)
        with pytest.raises(ClusterUnavailable) as caught:
            await client.get("big")
        has_ended = True
    assert runs(redis, b"get") == 5
    assert len(lost) <= 3
    assert "client-output-buffer-limit" in str(caught.value)


async def test_a_pipeline_that_advances_outlasts_many_breaks(shell):
    async def node(request):
        if request[0] != b"STRLEN":
            return UNKNOWN
        return b":1\r\n" if len(server.names()) % 2 else None

    async with scripted(node) as server, shell.Client(*server.address) as client:
        pipeline = client.pipeline()
        for number in range(8):
            pipeline.strlen(f"k{number}")
        assert await pipeline.execute() == [1] * 8


async def test_a_write_is_not_sent_to_a_silent_node(shell, redis):
    async with shell.Client(*redis.address, response_timeout_s=60) as client:
        await client.set("n", 0)
        redis.call("CLIENT", "PAUSE", 60_000, "WRITE")
        with pytest.raises(ConnectionLost):
            await client.with_options(retry_timeout_s=2).incr("n")
        with pytest.raises(ClusterUnavailable, match="no reply in time"):
            await client.with_options(retry_timeout_s=0.1).incr("n")
        redis.call("CLIENT", "UNPAUSE")
        assert await client.incr("n") == 2


@pytest.mark.shells("asyncio")
async def test_a_stall_of_the_client_is_no_silence_of_the_node(shell, redis):
    events = []
    async with shell.Client(*redis.address, on_event=events.append) as client, anyio.create_task_group() as tasks:
        await client.set("n", 0)
        tasks.start_soon(client.incr, "n")
        await anyio.lowlevel.checkpoint()
        time.sleep(0.6)  # noqa: ASYNC251 (the stall)
        assert await client.incr("n") == 2
    assert Retry not in map(type, events)
