"""The client's cost grows with the shards, not with the callers, also in an outage or a stall."""

import logging
import time
from contextlib import asynccontextmanager
from functools import partial

import anyio
import pytest

from tests.simulation.client.applications import after, connect, stall, together
from tests.support.client_checks import eventually
from tests.support.crowds import KINDS, count_costs
from tests.support.shells import Shell

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1), pytest.mark.trivet_cluster(down_after_ms=60_000)]

OUTAGE_S = 15
# The probe, and the searches for a new primary, cost this much in each second of an outage.
ATTEMPTS_PER_S = 20
UPKEEP_REQUESTS_PER_S = 40
# The simulation's time grows with the square of its threads. tests/client/test_crowds.py has a thousand real ones.
THREADS = 100


# The situations. Each is a block in which the callers run, and gives a function that runs beside them.


@asynccontextmanager
async def healthy(cluster, client):
    yield anyio.lowlevel.checkpoint


@asynccontextmanager
async def outage(cluster, client):
    async def cut():
        async with cluster.clients_cut([cluster.primary_of("a")]):
            await anyio.sleep(OUTAGE_S)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(cut)
        await anyio.sleep(0.1)
        yield anyio.lowlevel.checkpoint


@asynccontextmanager
async def blocked_loop(cluster, client):
    async def block():
        for _ in range(3):
            stall(client, 1.2)
            await anyio.lowlevel.checkpoint()

    yield block


@asynccontextmanager
async def distant(cluster, client):
    async with cluster.clients_slow(200):
        yield anyio.lowlevel.checkpoint


FORMS = "asyncio", "sync", "trio"
# The other kinds use asyncio.
FORM_IN_OUTAGE = {
    "enqueue": "sync",
    "take_and_ack": "trio",
    "fence": "sync",
    "redlock": "trio",
    "FixedWindow": "sync",
    "SlidingWindow": "trio",
    "cache": "sync",
    "invalidation": "trio",
    "counter": "sync",
    "leaderboard": "trio",
    "replica_read": "sync",
    "ping": "trio",
    "scan": "sync",
    "script": "trio",
    "transaction": "sync",
    "wait": "trio",
    "blocking_pop": "sync",
    "subscription": "trio",
}


@pytest.fixture
def shell(request):
    return Shell(request.param)


async def check_cost(shell, cluster, monkeypatch, caplog, *, name, situation, callers):
    async def knows_all_replicas():
        await anyio.sleep(0.1)
        return all(shard.replicas for shard in (await client.refresh_topology()).shards)

    kind, costs = KINDS[name], count_costs(monkeypatch)
    callers = min(callers, THREADS) if shell.name == "sync" else callers
    async with connect(shell, cluster, **kind.options) as client:
        # A replica counts only after it has reported a write.
        await client.flushall()
        await anyio.sleep(1.1)
        await eventually(knows_all_replicas)
        caplog.clear()
        before, started_at = costs(), time.monotonic()
        async with situation(cluster, client) as disturb:
            *results, _ = await together(*kind.calls(shell, client, callers), disturb)
        duration_s = time.monotonic() - started_at
        await anyio.sleep(1.5)
        await client.mget("a", "b", "c")
        spent = costs() - before
    lines = [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]

    assert all(results) or (kind.has_fallback and situation is outage)
    connections = kind.connections(callers)
    assert spent["connections"] <= connections
    assert spent["attempts"] <= connections + (situation is outage) * OUTAGE_S * ATTEMPTS_PER_S
    assert spent["requests"] <= callers * kind.requests + 3 * connections + (1 + duration_s) * UPKEEP_REQUESTS_PER_S
    # The broken connection, the shard's failure, its return, and a limit's fallback.
    assert len(lines) <= (3 + kind.has_fallback if situation is outage else 0), lines
    assert not any("{a}" in line for line in lines)


@pytest.mark.parametrize(
    ("name", "situation", "shell", "callers"),
    [
        ("command", healthy, "asyncio", 1),
        ("command", outage, "asyncio", 1000),
        ("enqueue", blocked_loop, "trio", 1000),
        ("lock", distant, "sync", 1000),
        ("scan", outage, "trio", 1),
        ("script", distant, "asyncio", 1000),
        ("TokenBucket", outage, "sync", 1000),
        ("watch", blocked_loop, "sync", 1),
        ("blocking_pop", healthy, "trio", 1000),
    ],
    indirect=["shell"],
)
async def test_the_cost_is_bounded(shell, trivet_cluster, monkeypatch, caplog, *, name, situation, callers):
    await check_cost(shell, trivet_cluster, monkeypatch, caplog, name=name, situation=situation, callers=callers)


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "shell"), [(name, FORM_IN_OUTAGE.get(name, "asyncio")) for name in KINDS], indirect=["shell"]
)
async def test_each_kind_of_call_is_cheap_in_an_outage(shell, trivet_cluster, monkeypatch, caplog, name):
    await check_cost(shell, trivet_cluster, monkeypatch, caplog, name=name, situation=outage, callers=1000)


@pytest.mark.parametrize("shell", FORMS, indirect=True)
async def test_one_caller_sends_the_source_of_a_missing_script(shell, trivet_server):
    async with connect(shell, trivet_server) as client, trivet_server.clients_slow(10):
        assert await together(*[client.register_script("return 7")] * 20) == [7] * 20
        assert "calls=1," in str((await client.info("commandstats"))["cmdstat_eval"])
        errors = await together(*[partial(after, 0, client.register_script("no Lua"))] * 20)
        assert all("compiling" in str(error) for error in errors)
