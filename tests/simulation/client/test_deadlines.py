"""Deadlines hold, and time in which a server rightly blocks a command is no failure. Times are exact here.

`--trivet-seeds 3` runs each test in all forms of the client.
"""

import asyncio
import itertools
import sys
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import machine_of, refusing_only, together
from trivet_client import ClusterUnavailable, ConnectionLost, NearCache

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1), pytest.mark.trivet_cluster(down_after_ms=60_000)]
REPLY = "a reply"


@pytest.fixture
def cluster(trivet_cluster):
    return trivet_cluster


@pytest.fixture
def connected(shell, cluster):
    """A function that opens a client, with connections to the shards of {a} and {b}."""

    @asynccontextmanager
    async def connect(**options):
        async with shell.ClusterClient.from_url(cluster.url, **{"retry_timeout_s": 1, **options}) as client:
            await client.with_options(retry_timeout_s=1).mset_nonatomic({"{a}1": 0, "{b}1": 0})
            yield client

    return connect


async def execute(client, *lines, wait_ms=None):
    """WAIT asks for more replicas than there are, so it blocks."""
    pipeline = client.pipeline()
    for line in lines:
        pipeline.command(*line.split())
    if wait_ms is not None:
        pipeline.wait(2, wait_ms)
    return await pipeline.execute(raise_on_error=False)


async def run(client, *lines, wait_ms=None, at=(0, lambda: None)):
    """Return the duration, and the type of each error. `at` is a time and a function that is called then."""

    async def call():
        started_at = monotonic()
        outcomes = await execute(client, *lines, wait_ms=wait_ms)
        duration_s = pytest.approx(monotonic() - started_at, rel=0.1, abs=0.001)
        return duration_s, [type(each) if isinstance(each, Exception) else REPLY for each in outcomes]

    async def interfere():
        await anyio.sleep(at[0])
        at[1]()

    return (await together(call, interfere))[0]


@pytest.mark.parametrize("timeout_s", [0.03, 1])
async def test_a_hung_node_costs_the_timeout_and_no_reply_of_another_shard(connected, cluster, timeout_s):
    async with connected(retry_timeout_s=timeout_s) as client:
        cluster.pause(cluster.primary_of("b"))
        assert await run(client, "INCR {b}1", "INCR {a}1") == (timeout_s, [ConnectionLost, REPLY])


async def test_reads_that_are_repeated_after_a_refused_write_do_not_extend_the_deadline(connected, cluster):
    async with connected() as client, refusing_only(cluster, "set"):
        assert await run(client, "SET {a}1 1", "GET {a}1", "SET {b}1 2", "GET {b}1") == (1, [ClusterUnavailable] * 4)


async def test_a_refused_write_is_not_repeated_after_a_later_one(connected, cluster):
    async with connected() as client:
        async with refusing_only(cluster, "set"):
            assert (await run(client, "SET {a}1 5", "INCR {a}1"))[0].expected < 0.1
        assert await client.get("{a}1") == b"1"


async def test_a_long_pipeline_lasts_as_long_as_it_makes_progress(connected, cluster):
    async with connected(retry_timeout_s=0.3) as client, cluster.clients_slow(100):
        duration, outcomes = await run(client, *["GET {b}1"] * 5000)
    assert duration.expected > 0.3
    assert set(outcomes) == {REPLY}


async def test_a_reset_in_a_long_pipeline_loses_only_what_was_sent(connected, cluster):
    async with connected() as client:
        async with cluster.reply_lost("LPUSH"):
            _, outcomes = await run(client, "LPUSH {b}2 0", *[f"RPUSH {{b}}2 {tag}" for tag in range(1, 3000)])
        tags = list(map(int, await client.lrange("{b}2", 0, -1)))
    assert outcomes[0] == ConnectionLost
    assert set(outcomes[2000:]) == {REPLY}
    assert tags == sorted(set(tags))
    assert {tag for tag, outcome in enumerate(outcomes) if outcome != ConnectionLost} <= set(tags)


@pytest.mark.release
@pytest.mark.parametrize("wait_ms", [0, 500, 5000])
async def test_wait_does_not_block_for_refused_writes(connected, cluster, wait_ms):
    async with connected() as client, cluster.refusing("CLUSTERDOWN"):
        assert await run(client, "SET {b}1 2", wait_ms=wait_ms) == (1, [ClusterUnavailable] * 2)


async def test_a_lost_wait_is_not_repeated_without_its_writes(connected, cluster):
    kill = partial(cluster.kill, cluster.primary_of("b"))
    async with connected() as client:
        assert await run(client, "SET {b}1 2", wait_ms=5000, at=(3, kill)) == (3, [REPLY, ConnectionLost])


async def test_a_block_on_one_shard_leaves_time_for_a_retry_on_another(connected, cluster):
    async def refuse():
        async with cluster.refusing("LOADING", cluster.primary_of("a")):
            await anyio.sleep(0.2)

    async def call():
        await anyio.sleep(0.1)
        return await run(client, "BLPOP {b}2 8", "SET {a}1 2")

    async with connected() as client:
        assert (await together(call, refuse))[0] == (8, [REPLY, REPLY])


async def test_a_blocked_command_follows_a_failover_and_ends_on_time(connected, cluster):
    (replica,) = (each for each in cluster.servers if each.address.port == cluster.replicas_of("b")[0].port)
    async with connected() as client:
        assert await run(client, "BLPOP {b}2 8", at=(6, partial(replica.call, "CLUSTER", "FAILOVER"))) == (8, [REPLY])
    assert cluster.primary_of("b").port == replica.address.port


async def test_the_wait_for_a_connection_is_part_of_the_block(connected):
    async def second():
        await anyio.sleep(0.1)
        return await run(client, "BLPOP {b}2 8")

    async with connected(max_connections_per_node=2) as client:
        assert await together(partial(run, client, "BLPOP {b}2 5"), second) == [(5, [REPLY]), (8, [REPLY])]


@pytest.mark.release
async def test_a_block_without_a_timeout_ends_if_the_node_hangs(connected, cluster):
    pause = partial(cluster.pause, cluster.primary_of("b"))
    async with connected() as client:
        assert await run(client, "BLPOP {b}2 0", at=(10, pause)) == (15, [ConnectionLost])


async def test_a_block_that_has_ended_does_not_extend_the_deadline_on_another_shard(connected, cluster):
    async with connected() as client:
        cluster.pause(cluster.primary_of("a"))
        # The key is no list.
        assert (await run(client, "BLPOP {b}1 0", "GET {a}1"))[0] == 1


@pytest.mark.shells("asyncio", "trio")
async def test_the_near_cache_trusts_a_silent_node_for_two_seconds(connected, cluster):
    async with connected(near_cache=NearCache()) as client:
        await client.get("{b}1")
        await anyio.sleep(5)
        cluster.pause(cluster.primary_of("b"))
        assert await client.get("{b}1") == b"0"
        await anyio.sleep(2.01)
        with pytest.raises(ClusterUnavailable):
            await client.get("{b}1")


@pytest.mark.shells("sync")
async def test_a_heartbeat_that_is_read_late_does_not_prove_that_the_node_lives(connected, cluster):
    async with connected(near_cache=NearCache()) as client:
        await client.get("{b}1")
        await anyio.sleep(0.2)
        # This sends a heartbeat. Its reply arrives while the blocking client has no caller.
        await client.get("{b}1")
        assert client.cache_statistics.hits == 1
        await anyio.sleep(0.1)
        cluster.pause(cluster.primary_of("b"))
        await anyio.sleep(3)
        with pytest.raises(ClusterUnavailable):
            await client.get("{b}1")


async def test_unused_connections_close(connected, cluster):
    (primary,) = (each for each in cluster.servers if each.address.port == cluster.primary_of("b").port)
    async with connected(client_name="app") as client:
        await together(*[partial(client.blpop, "{b}2", 0.1)] * 3)
        assert primary.call("CLIENT", "LIST").count(b"name=app") == 4
        await anyio.sleep(60)
        await client.blpop("{a}2", 0.5)
        assert primary.call("CLIENT", "LIST").count(b"name=app") == 1


MODULES_OF_A_BATCH = {f"trivet_client.core.{name}" for name in ("batch", "deadline", "flight", "placement")}


class Interruption(Exception):
    pass


@contextmanager
def interrupted_after(lines):
    """Do what a signal handler does after so many lines of a batch. Give a list that is empty if it has not."""
    count, raised = itertools.count(), []

    def trace(frame, event, argument):
        if frame.f_globals.get("__name__") not in MODULES_OF_A_BATCH:
            return None
        if event == "line" and next(count) == lines:
            raised.append(lines)
            raise Interruption
        return trace

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        yield raised
    finally:
        sys.settrace(earlier)


def forget_interruptions(errors):
    errors[:] = [text for text in errors if not text.endswith("Interruption")]


@pytest.mark.release
@pytest.mark.shells("asyncio")
async def test_a_batch_that_is_interrupted_at_any_line_ends_and_runs_nothing_twice(
    connected, cluster, background_errors
):
    # {b}2 is asked for at the target of the move.
    keys = "{b}1", "{b}2", "{b}2", "{a}1"
    async with connected() as client, cluster.slot_half_moved("{b}2"):
        for lines in itertools.count():
            await client.mset_nonatomic({"{a}1": "", "{b}1": ""})
            await client.set("{b}2", "")
            task = asyncio.create_task(execute(client, *(f"APPEND {key} {tag}" for tag, key in enumerate(keys))))
            await asyncio.sleep(0)
            with interrupted_after(lines) as raised:
                outcomes = await asyncio.wait_for(task, 1.1)
            for tag, (key, outcome) in enumerate(zip(keys, outcomes, strict=True)):
                place = (value := await client.get(key)).find(b"%d" % tag) + 1
                assert value.count(b"%d" % tag) <= (not isinstance(outcome, ClusterUnavailable)), lines
                assert isinstance(outcome, Exception) or outcome == place, lines
            if not raised:
                break
    assert lines > 50
    forget_interruptions(background_errors)


@pytest.mark.release
@pytest.mark.shells("asyncio")
async def test_a_batch_that_is_interrupted_while_it_gives_up_sends_nothing_again(connected, background_errors):
    async with connected() as client:
        for lines in itertools.count():
            await client.mset_nonatomic({"{a}1": 0, "{b}1": 0})
            task = asyncio.create_task(execute(client, "INCR {b}1", "INCR {a}1"))
            await asyncio.sleep(0)
            task.cancel()
            with interrupted_after(lines) as raised, suppress(asyncio.CancelledError, Interruption):
                await task
            await asyncio.sleep(0.1)
            assert set(await client.mget("{a}1", "{b}1")) <= {b"0", b"1"}, lines
            assert not machine_of(client).jobs, lines
            if not raised:
                break
    assert lines > 20
    forget_interruptions(background_errors)
