"""Calls wait in one queue while their shard is suspect or down: unsent, in order, and until their own deadlines."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, lasting, machine_of, together
from trivet_client import ClientError, ClusterUnavailable, ConnectionLost, Retry
from trivet_client.core.batch import Batch
from trivet_client.slots import key_slot

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
FAULTS = {
    "cut": lambda server: server.clients_cut(),
    "LOADING": lambda server: server.refusing("LOADING"),
    "READONLY": lambda server: server.refusing("READONLY"),
}


def increments(client, count, every_s):
    return [partial(after, every_s * (1 + number), client.incr, "a") for number in range(count)]


@pytest.mark.parametrize("fault", FAULTS)
async def test_waiting_calls_do_not_retry_and_keep_their_order(shell, trivet_server, fault):
    events = []
    async with connect(shell, trivet_server, on_event=events.append) as client:
        outage = partial(lasting, FAULTS[fault](trivet_server), 1)
        _, *counts = await together(outage, *increments(client, 30, 0.002))
    assert sum(isinstance(event, Retry) for event in events) < 30
    assert counts == list(range(1, 31))


@pytest.mark.release
@pytest.mark.shells("asyncio")
async def test_a_long_queue_leaves_in_portions_that_no_new_call_overtakes(shell, trivet_server):
    async def restart():
        async with trivet_server.refusing("LOADING"):
            await lasting(trivet_server.clients_cut(), 0.3)
            await anyio.sleep(0.2)

    events = []
    async with connect(shell, trivet_server, on_event=events.append) as client:
        _, *counts = await together(restart, *increments(client, 700, 0.001))
        assert not machine_of(client).shards.troubled
    assert counts == list(range(1, 701))
    assert sum(isinstance(event, Retry) for event in events) < 250


async def test_no_other_write_overtakes_a_refused_one(shell, trivet_server):
    async def delete():
        await lasting(trivet_server.refusing("LOADING"), 0.4)
        return await client.delete("a")

    async with connect(shell, trivet_server) as client:
        assert await together(delete, *increments(client, 10, 0.01)) == [1, *range(1, 11)]


async def check_freeze(shell, servers, primary):
    async with connect(shell, servers, retry_timeout_s=30) as client:
        await client.set("a", 0)
        await anyio.sleep(0.1)
        servers.pause(primary)
        first, *later = await together(*increments(client, 8, 0.6))
    assert (type(first), later) == (ConnectionLost, list(range(1, 8)))


@pytest.mark.trivet_sentinels(down_after_ms=2000)
async def test_writes_to_a_frozen_primary_run_on_its_successor(shell, trivet_sentinels):
    await check_freeze(shell, trivet_sentinels, trivet_sentinels.primary)


@pytest.mark.release
@pytest.mark.trivet_cluster(down_after_ms=6000)
async def test_writes_stay_unsent_if_the_failover_outlasts_the_response_timeout(shell, trivet_cluster):
    await check_freeze(shell, trivet_cluster, trivet_cluster.primary_of("a"))


@pytest.mark.release
@pytest.mark.trivet_cluster(down_after_ms=2000)
async def test_a_pipeline_runs_on_the_healthy_shard_while_it_waits_for_another(shell, trivet_cluster):
    async with connect(shell, trivet_cluster) as client:
        trivet_cluster.kill(trivet_cluster.primary_of("a"))
        pipeline = client.pipeline()
        for key in "aba":
            pipeline.incr(key)
        calls = partial(after, 0.2, pipeline.execute), partial(after, 0.3, client.get, "b")
        assert await together(*increments(client, 1, 0.1), *calls) == [1, [2, 1, 3], b"1"]


async def test_a_busy_node_causes_no_errors(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        await client.set("a", 0)
        pop = partial(after, 1, client.with_options(retry_timeout_s=0.3).blpop, "list", 4)
        started_at = monotonic()
        outcomes = await together(partial(lasting, trivet_server.paused(), 3), pop, *increments(client, 8, 0.3))
        assert outcomes == [None, None, *range(1, 9)]
        assert monotonic() - started_at == pytest.approx(5, abs=0.15)


@pytest.mark.parametrize("commands", [["KEYS *"], ["SMEMBERS s"], ["INCR a", "SUNION s t"]], ids=str)
async def test_a_read_behind_a_stall_neither_fails_nor_runs_twice(shell, trivet_server, commands):
    events = []
    async with connect(shell, trivet_server, response_timeout_s=0.2, on_event=events.append) as client:
        await client.set("a", 0)
        calls = [partial(after, 0.1, client.execute, *command.split()) for command in commands]
        outcomes = await together(partial(lasting, trivet_server.paused(), 7), *calls)
    assert not any(isinstance(each, (ClientError, Retry)) for each in outcomes + events)


async def test_a_write_behind_a_short_read_keeps_its_response_timeout(shell, trivet_server):
    async with connect(shell, trivet_server, response_timeout_s=0.2) as client:
        await client.set("a", 0)
        calls = partial(after, 0.1, client.exists, "a"), partial(after, 0.15, client.incr, "a")
        _, count, error = await together(partial(lasting, trivet_server.paused(), 1), *calls)
    assert (count, type(error)) == (1, ConnectionLost)


@pytest.mark.trivet_sentinels(sync=True, down_after_ms=1000)
async def test_calls_that_are_sent_again_after_receipts_go_first(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels, retry_timeout_s=30) as client:
        await client.set("a", 0)
        trivet_sentinels.pause(trivet_sentinels.primary)
        assert await together(*increments(client, 8, 0.2)) == list(range(1, 9))


@pytest.mark.release
@pytest.mark.trivet_cluster(sync=True, down_after_ms=1000)
async def test_the_order_holds_on_a_successor_that_was_down_when_the_session_began(shell, trivet_cluster):
    async with connect(shell, trivet_cluster, retry_timeout_s=30) as client:
        trivet_cluster.kill(trivet_cluster.primary_of("a"))
        await client.set("a", 0)
        trivet_cluster.restore()
        trivet_cluster.pause(trivet_cluster.primary_of("a"))
        assert await together(*increments(client, 8, 0.2)) == list(range(1, 9))


@pytest.mark.release
@pytest.mark.parametrize("delay_ms", [100, 900])
@pytest.mark.trivet_cluster(sync=True)
async def test_new_calls_wait_a_moment_for_the_redirections_of_a_replaced_primary(shell, trivet_cluster, delay_ms):
    async def later():
        while former in client.topology.primaries:
            await client.refresh_topology()
        return await client.incr("a")

    async with connect(shell, trivet_cluster, connect_timeout_s=9) as client:
        await client.set("a", 0)
        primary, former = trivet_cluster.primary_of("a"), client.topology.owners[key_slot("a")].primary
        trivet_cluster.failover("a")
        # The failover has closed the link. A call that waits for a new one would go straight to the successor.
        await anyio.sleep(0.01)
        await client.execute_on(former, "PING")
        async with trivet_cluster.clients_slow(delay_ms, [primary]):
            # After 100 ms the redirection comes. After 900 the client has left the silent node, and asked for receipts.
            assert await together(partial(client.incr, "a"), later) == [1, 2]


@pytest.mark.trivet_cluster(sync=False)
async def test_without_receipts_a_write_waits_for_the_redirection_of_a_slow_former_primary(shell, trivet_cluster):
    async with connect(shell, trivet_cluster, connect_timeout_s=9) as client:
        await client.set("a", 0)
        primary, former = trivet_cluster.primary_of("a"), client.topology.owners[key_slot("a")].primary
        trivet_cluster.failover("a")
        await anyio.sleep(0.01)
        await client.execute_on(former, "PING")
        async with trivet_cluster.clients_slow(400, [primary]):
            assert await client.incr("a") == 1


async def test_reads_pass_the_writes_that_a_node_refuses(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        read = partial(after, 0.2, client.with_options(retry_timeout_s=0.05).exists, "a")
        outage = partial(lasting, trivet_server.refusing("READONLY"), 0.4)
        assert await together(outage, read, *increments(client, 10, 0.01)) == [None, 0, *range(1, 11)]


async def test_the_queue_is_bounded_and_each_call_has_its_own_deadline(shell, trivet_server, monkeypatch):
    async def fail(timeout_s):
        started_at = monotonic()
        with pytest.raises(ClusterUnavailable) as caught:
            await client.with_options(retry_timeout_s=timeout_s).incr("a")
        return round(monotonic() - started_at, 1), "max_waiting_calls (2)" in str(caught.value)

    ticks, tick = [], Batch.tick
    monkeypatch.setattr(Batch, "tick", lambda batch, now: ticks.append(now) or tick(batch, now))
    async with connect(shell, trivet_server, max_waiting_calls=2) as client, trivet_server.killed():
        plan = (0.1, 2), (0.2, 0.5), (0.3, 1), (1, 0.3)
        outcomes = await together(*(partial(after, at_s, fail, timeout_s) for at_s, timeout_s in plan))
    assert outcomes == [(2, False), (0.5, False), (0, True), (0.3, False)]
    assert len(ticks) < 10


@pytest.mark.shells("asyncio", "trio")
async def test_a_cancelled_call_leaves_the_queue_and_never_runs(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        async with trivet_server.killed():
            await anyio.sleep(0.1)
            with anyio.move_on_after(0.3):
                await client.incr("a")
            assert not machine_of(client).parked
        assert await client.incr("a") == 1


async def test_closing_ends_the_waiting_calls(shell, trivet_server):
    async with connect(shell, trivet_server) as client, trivet_server.killed():
        _, *errors = await together(partial(after, 0.5, client.aclose), *increments(client, 2, 0.1))
    assert all("before the client was closed" in str(error) for error in errors)
