"""A push or a message does not overtake the earlier writes of its pipeline, and that costs few round trips."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, refusing_only, together
from trivet_client import CallEnded, ClusterUnavailable, ConnectionLost, Retry, ServerError
from trivet_deploy.faults.rules import Rule

# The keys `a` and `b` belong to different shards.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
DELAY_MS = 100


def ask(cluster, command, key):
    """Ask the key's primary, past the faults that clients have."""
    port = cluster.primary_of(key).port
    return next(server for server in cluster.servers if server.address.port == port).call(command, key)


async def run(client, *lines):
    pipeline = client.pipeline()
    for line in lines:
        pipeline.command(*line.split())
    return await pipeline.execute(raise_on_error=False)


async def round_trips(client, servers, *lines):
    """Return the replies, and their time as a multiple of that of one command."""
    async with servers.clients_slow(DELAY_MS):
        await run(client, "DEL a", "DEL b", "DEL c")
        started_at = monotonic()
        await client.get("a")
        one_s = monotonic() - started_at
        replies = await run(client, *lines)
        return replies, round((monotonic() - started_at) / one_s) - 1


@pytest.mark.parametrize(
    ("write", "announcement"),
    [
        ("SET a 1", "LPUSH b a"),
        ("HSET a f 1", "XADD b * id a"),
        ("RPUSH a 1", "ZADD b 1 a"),
        ("ZADD a 1 x", "RPUSH b a"),
        ("SET a 1", "SADD b a"),
    ],
)
async def test_an_id_appears_after_its_data(shell, trivet_cluster, write, announcement):
    async def worker():
        while not ask(trivet_cluster, "EXISTS", "b"):  # noqa: ASYNC110
            await anyio.sleep(0.01)
        return ask(trivet_cluster, "EXISTS", "a")

    async with (
        connect(shell, trivet_cluster) as client,
        trivet_cluster.clients_slow(200, [trivet_cluster.primary_of("a")]),
    ):
        _, has_data = await together(partial(run, client, write, announcement), worker)
    assert has_data


@pytest.mark.parametrize("command", ["PUBLISH", "SPUBLISH"])
async def test_a_message_comes_after_a_push(shell, trivet_cluster, command):
    async def listen():
        await messages.get_message(timeout_s=5)
        return ask(trivet_cluster, "LLEN", "a")

    async with (
        connect(shell, trivet_cluster) as client,
        client.subscribe("b", shard_channels=["b"]) as messages,
        trivet_cluster.clients_slow(200, [trivet_cluster.primary_of("a")]),
    ):
        assert (await together(partial(run, client, "LPUSH a 1", f"{command} b x"), listen))[1] == 1


async def test_no_push_follows_a_lost_write(shell, trivet_cluster):
    async with connect(shell, trivet_cluster) as client:
        with trivet_cluster.reply_lost("SET"):
            outcomes = await run(client, "SET a 1", "LPUSH b a", "EXPIRE b 9")
        assert list(map(type, outcomes)) == [ConnectionLost, ClusterUnavailable, ClusterUnavailable]
        assert "an earlier SET" in str(outcomes[1])
        assert not await client.exists("b")


async def test_no_push_follows_a_refused_write(shell, trivet_cluster):
    async with connect(shell, trivet_cluster, retry_timeout_s=1) as client:
        async with refusing_only(trivet_cluster, "set"):
            assert list(map(type, await run(client, "SET a 1", "LPUSH b a"))) == [ClusterUnavailable] * 2
        with trivet_cluster._ruled(
            Rule("refuse", [trivet_cluster.primary_of("a").port], commands=["set"], error="OOM x")
        ):
            stored, pushed = await run(client, "SET a 1", "LPUSH b a")
        assert (stored.code, type(pushed)) == ("OOM", ClusterUnavailable)
        assert not await client.exists("b")


async def test_a_push_follows_a_wrong_command_as_on_one_server(shell, trivet_cluster):
    async with connect(shell, trivet_cluster) as client:
        _, error, length = await run(client, "SET a x", "INCR a", "LPUSH b a")
    assert isinstance(error, ServerError) and length == 1


@pytest.mark.parametrize("queues", [1, 1000])
async def test_a_thousand_jobs_take_one_more_round_trip_and_no_retry(shell, trivet_cluster, queues):
    lines = [line for n in range(1000) for line in (f"SET j{n} x", f"RPUSH q{n % queues} {n}", f"LLEN q{n % queues}")]
    events = []
    async with connect(shell, trivet_cluster, on_event=events.append) as client:
        replies, count = await round_trips(client, trivet_cluster, *lines)
    assert count == 2
    assert replies[1::3] == replies[2::3] == [n // queues + 1 for n in range(1000)]
    assert not any(isinstance(each, Retry) or (isinstance(each, CallEnded) and each.retries) for each in events)


@pytest.mark.parametrize(
    "lines",
    [
        ["SET {a}1 x", "LPUSH {a}2 x"],
        ["GET a", "LPUSH b x", "SET c x"],
        [line for n in range(100) for line in (f"ZADD z{n} 1 x", f"EXPIRE z{n} 99")],
    ],
    ids=["one slot", "no earlier write", "bulk load"],
)
async def test_other_pipelines_take_one_round_trip(shell, trivet_cluster, lines):
    async with connect(shell, trivet_cluster) as client:
        assert (await round_trips(client, trivet_cluster, *lines))[1] == 1


async def test_one_server_takes_one_round_trip(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        assert await round_trips(client, trivet_server, "SET a x", "LPUSH b a") == ([b"OK", 1], 1)


async def test_a_pipeline_can_wait_for_the_answer_to_its_push(shell, trivet_cluster):
    async def worker():
        await client.blpop("b", 5)
        await client.lpush("c", await client.get("a"))

    async with connect(shell, trivet_cluster) as client:
        replies, _ = await together(
            partial(run, client, "SET a x", "LPUSH b a", "BLPOP c 3"), partial(after, 0, worker)
        )
    assert replies == [b"OK", 1, [b"c", b"x"]]
