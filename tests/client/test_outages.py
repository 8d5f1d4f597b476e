"""A real Redis that is slow, frozen, or closes a connection because of one reply."""

import time

import anyio
import pytest

from tests.support.client_checks import eventually
from tests.support.processes import require_redis_server
from tests.support.scripted_server import UNKNOWN, scripted
from tests.support.servers import running_servers
from trivet_client import ClusterUnavailable, ConnectionLost, Retry

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync")]


@pytest.fixture
def redis(tmp_path):
    require_redis_server()
    with running_servers(tmp_path, "redis") as (running,):
        yield running


def runs(server, name):
    return int(server.call("INFO", "commandstats").partition(b"cmdstat_%b:calls=" % name)[2].partition(b",")[0])


@pytest.mark.parametrize(("name", "attempts"), [(b"KEYS", 1), (b"SMEMBERS", 2)])
async def test_a_slow_read_does_not_run_again_and_again(shell, steady_clock, name, attempts):
    async def node(request):
        if request[0] != name:
            return UNKNOWN
        end = steady_clock() + 0.4
        await eventually(lambda: steady_clock() >= end)
        return b"*0\r\n"

    async with (
        scripted(node) as server,
        shell.Client.from_url(f"redis://{server.address}?socket_timeout=0.2&retry_timeout_s=3") as client,
    ):
        if name == b"KEYS":
            with pytest.raises(ClusterUnavailable, match=r"KEYS is not repeated.*response_timeout_s"):
                await client.keys("*")
        else:
            assert not await client.smembers("k")
        assert server.names().count(name) == attempts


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
            await client.with_options(retry_timeout_s=0.7).incr("n")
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
