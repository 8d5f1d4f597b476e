"""The application's own delay does not count against a healthy server, and does not hide a failed one."""

from contextlib import asynccontextmanager
from functools import partial
from time import monotonic

import anyio
import pytest

import trivet_client
from tests.simulation.client.applications import after, connect, lasting, machine_of, stall, together
from trivet_client import ClusterUnavailable, ConnectionLost, NearCache

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(3)]


@asynccontextmanager
async def busy(client, step_s):
    async def work():
        while True:
            stall(client, step_s)
            await anyio.sleep(0.001 if hasattr(client, "blocking") else 0)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(work)
        yield
        tasks.cancel_scope.cancel()


async def stall_later(client, delay_s, stall_s):
    await anyio.sleep(delay_s)
    stall(client, stall_s)


@pytest.mark.release
@pytest.mark.shells("asyncio")
@pytest.mark.trivet_seeds(1)
async def test_a_long_queue_drains_beside_a_busy_task(shell, trivet_server):
    async with connect(shell, trivet_server) as client, busy(client, 0.1):
        started_at = monotonic()
        calls = [partial(after, 0.1, client.incr, "a"), *[partial(after, 1.2, client.incr, "a")] * 15_000]
        _, *counts = await together(partial(lasting, trivet_server.paused(), 1.5), *calls)
        assert set(counts) == set(range(1, 15_002))
        assert monotonic() - started_at < 7


async def test_a_queue_that_long_stalls_keep_from_draining_fails_no_call(shell, trivet_server, monkeypatch):
    async def stall_in_the_backlog():
        await lasting(trivet_server.clients_cut(), 0.3)
        with anyio.fail_after(1):
            while not machine_of(client).shards._backlog:  # noqa: ASYNC110 (nothing signals it)
                await anyio.sleep(0.001)
        stall(client, 11)

    monkeypatch.setattr("trivet_client.core.shards._SMALLEST_PORTION", 2)
    async with connect(shell, trivet_server) as client:
        _, *counts = await together(stall_in_the_backlog, *[partial(after, 0.1, client.incr, "a")] * 20)
    assert set(counts) == set(range(1, 21))


@pytest.mark.parametrize("delay_s", [0, 0.005, 0.03])
async def test_a_limit_holds_beside_a_handler_that_blocks(shell, trivet_server, delay_s):
    async with connect(shell, trivet_server) as client, trivet_server.clients_slow(10):
        limit = shell.FixedWindow(client, "a", limit=3, period_s=600, on_failure="allow")
        *hits, _ = await together(*[limit.hit] * 20, partial(stall_later, client, delay_s, 1.2))
    assert (sum(hit.allowed for hit in hits), {hit.error for hit in hits}) == (3, {None})


async def test_new_connections_and_subscriptions_outlast_a_stall(shell, trivet_server):
    async def subscribe():
        async with client.subscribe("news"):
            return await client.publish("news", 1)

    async with connect(shell, trivet_server, retry_timeout_s=1) as client, trivet_server.clients_slow(10):
        pop = partial(client.blpop, "list", 0.1)
        assert await together(subscribe, pop, partial(stall_later, client, 0.001, 3)) == [1, None, None]


@pytest.mark.parametrize("fault", ["clients_cut", "paused"])
async def test_a_busy_loop_does_not_hide_a_failed_server(shell, trivet_server, fault):
    async with (
        connect(shell, trivet_server, retry_timeout_s=3) as client,
        getattr(trivet_server, fault)(),
        busy(client, 0.1),
    ):
        started_at = monotonic()
        assert isinstance(await after(0, client.get, "a"), ClusterUnavailable)
        assert monotonic() - started_at < 4.5


async def test_a_busy_loop_does_not_hide_the_event_of_an_outage(shell, trivet_server):
    events = []
    async with (
        connect(shell, trivet_server, retry_timeout_s=3, on_event=events.append) as client,
        trivet_server.clients_cut(),
        busy(client, 0.3),
    ):
        await after(0, client.get, "a")
    assert trivet_client.ShardFailed in map(type, events)


@pytest.mark.parametrize(("delay_ms", "is_overloaded"), [(50, False), (200, True)])
async def test_a_burst_opens_no_limit_unless_it_lasts(shell, trivet_server, monkeypatch, delay_ms, is_overloaded):
    monkeypatch.setattr("trivet_client.core.link.WINDOW", 1)
    async with connect(shell, trivet_server) as client, trivet_server.clients_slow(delay_ms):
        limit = shell.FixedWindow(client, "a", limit=1, period_s=600, on_failure="allow", timeout_s=2)
        await limit.hit()
        assert any(hit.allowed for hit in await together(*[limit.hit] * 30)) == is_overloaded


async def test_a_lost_step_is_not_repeated_when_its_receipt_may_have_expired(shell, trivet_server):
    async with connect(shell, trivet_server, retry_timeout_s=1) as client:
        counter = shell.ShardedCounter(client, "a", parts=1)
        await counter.incr()
        async with trivet_server.reply_lost("EVALSHA"), trivet_server.clients_slow(10):
            error, _ = await together(partial(after, 0, counter.incr), partial(stall_later, client, 0.005, 13))
        assert (type(error), await counter.get()) == (ConnectionLost, 2)


async def test_a_cached_read_outlasts_the_replacement_of_its_idle_link(shell, trivet_server):
    async with connect(
        shell, trivet_server, near_cache=trivet_client.NearCache(), health_check_interval_s=0.3
    ) as client:
        await client.set("a", 1)
        for _ in range(5):
            assert await client.get("a") == b"1"
            await anyio.sleep(0.35)


async def test_the_pauses_of_an_application_do_not_count_as_round_trips(shell, trivet_server):
    """The blocking client reads the reply to the near cache's heartbeat only at its next call."""
    async with connect(shell, trivet_server, near_cache=NearCache()) as client:
        for _ in range(12):
            await client.get("a")
            await anyio.sleep(0.9)
        assert machine_of(client).nodes.at(client.topology.shards[0].primary).round_trip.usual_s < 0.01
