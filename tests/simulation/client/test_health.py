"""What the application sees of a failed shard, and how calls with a choice avoid that shard."""

import logging
from functools import partial
from time import monotonic

import anyio
import pytest

import trivet_client
from tests.simulation.client.applications import after, connect, lasting, together
from tests.support.crowds import count_costs

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
WITHOUT_FAILOVER = pytest.mark.trivet_cluster(down_after_ms=60_000)


def shard_events(events):
    return [each for each in events if isinstance(each, trivet_client.ShardFailed | trivet_client.ShardRecovered)]


@WITHOUT_FAILOVER
async def test_health_names_the_failed_shard_and_its_waiting_calls(shell, trivet_cluster):
    primary = trivet_cluster.primary_of("a")
    faults = [
        (partial(trivet_cluster.clients_cut, [primary]), "down"),
        (partial(trivet_cluster.clients_silenced, [primary]), "suspect"),
        (partial(trivet_cluster.refusing, "CLUSTERDOWN", primary), "down"),
    ]
    async with connect(shell, trivet_cluster) as client:
        for fault, state in faults:
            assert await client.health()
            reads = [partial(after, 0.8, client.get, "a")] * 10
            _, health, *_ = await together(partial(lasting, fault(), 1.5), partial(after, 0.1, client.health), *reads)
            assert not health and not health.is_ready
            assert [(each.state, each.waiting_calls) for each in health.shards] == [*[("well", 0)] * 2, (state, 10)]
            assert health.shards[2].primary.port == primary.port and str(primary.port) in health.shards[2].cause
        assert (await client.health()).is_ready


@pytest.mark.trivet_cluster(replicas=0)
async def test_a_user_without_keys_sees_that_the_cluster_is_down(shell, trivet_cluster):
    async with connect(shell, trivet_cluster) as client:
        await client.execute_on_nodes("ACL", "SETUSER", "app", "on", ">secret", "+@all")
        await client.execute_on_nodes("CONFIG", "SET", "cluster-require-full-coverage", "yes")
    async with connect(shell, trivet_cluster, username="app", password="secret") as client:
        assert await client.health()
        trivet_cluster.partition([trivet_cluster.primary_of("a")])
        await anyio.sleep(5)
        assert await client.ping()
        assert {each.state for each in (await client.health()).shards} == {"down"}


@pytest.mark.shells("asyncio", "sync")
@pytest.mark.trivet_seeds(2)
async def test_health_raises_nothing_without_a_connection(shell, trivet_server):
    for client, cause in (
        (connect(shell, trivet_server, username="nobody", password="wrong"), "WRONGPASS"),
        (shell.ClusterClient.from_url(trivet_server.url), "use Client in place of ClusterClient"),
    ):
        (shard,) = (health := await client.health()).shards
        assert not health and cause in shard.cause
        await client.aclose()


async def test_a_server_that_refuses_writes_is_unready_only_while_writes_wait(shell, trivet_server, monkeypatch):
    async with connect(shell, trivet_server, retry_timeout_s=1) as client, trivet_server.refusing("READONLY"):
        health, *_ = await together(partial(after, 0.5, client.health), *[partial(after, 0, client.set, "a", 1)] * 10)
        assert not health
        costs = count_costs(monkeypatch)
        for _ in range(10):
            assert await after(1, client.health)
        assert costs()["attempts"] <= 1


@pytest.mark.release
@pytest.mark.trivet_sentinels(down_after_ms=3000)
@pytest.mark.parametrize("fault", ["kill", "pause"])
async def test_a_failover_causes_two_events_and_no_warning_with_a_key(shell, trivet_sentinels, caplog, fault):
    events, former = [], trivet_sentinels.primary
    async with connect(shell, trivet_sentinels, on_event=events.append) as client:
        cache = shell.Cache(client, "prices", ttl_s=60)
        caplog.clear()
        getattr(trivet_sentinels, fault)(former)
        await together(*(partial(after, number / 4, cache.get_or_load, f"secret{number}", int) for number in range(32)))
    assert "secret" not in caplog.text
    assert len([each for each in caplog.records if each.levelno >= logging.WARNING]) == 3
    failed, recovered = shard_events(events)
    assert failed.primary.port == recovered.failed_primary.port == former.port
    assert recovered.primary.port == trivet_sentinels.primary.port and 2 < recovered.duration_s < 6


async def test_a_short_break_or_a_distant_server_is_no_outage(shell, trivet_server):
    events = []
    async with connect(shell, trivet_server, on_event=events.append) as client:
        await together(partial(lasting, trivet_server.clients_cut(), 0.5), partial(after, 0.1, client.get, "a"))
        await after(2, client.ping)
        async with trivet_server.clients_cut():
            await after(0.1, client.with_options(retry_timeout_s=0.1).get, "a")
        await after(30, client.ping)
        await after(2, client.ping)
        async with trivet_server.clients_slow(350):
            for _ in range(8):
                await client.get("a")
    assert not shard_events(events)


async def test_the_probe_slows_down_until_somebody_wants_the_shard(shell, trivet_server, monkeypatch):
    async with connect(shell, trivet_server, retry_timeout_s=0.2) as client:
        async with trivet_server.clients_cut():
            await after(0.1, client.get, "a")
            costs = count_costs(monkeypatch)
            await anyio.sleep(120)
            assert costs()["attempts"] <= 62
        assert await client.incr("a") == 1


@WITHOUT_FAILOVER
async def test_calls_with_a_choice_avoid_a_failed_shard_until_it_returns(shell, trivet_cluster):
    async def use_all():
        assert await banner.get() == "sale"
        await views.incr()
        assert await client.ping()

    events, primary = [], trivet_cluster.primary_of("a")
    async with connect(shell, trivet_cluster, on_event=events.append) as client:
        banner, views = shell.CopiedValue(client, "banner", copy_ttl_s=60), shell.ShardedCounter(client, "views")
        await banner.set("sale")
        async with trivet_cluster.clients_cut([primary]):
            await anyio.sleep(0.1)
            started_at = monotonic()
            await together(*[use_all] * 15)
            events.clear()
            await together(*[use_all] * 15)
            assert monotonic() - started_at < 0.2
            assert {each.cause for each in events if isinstance(each, trivet_client.Retry)} <= {"NOSCRIPT"}
        await together(*(partial(after, number / 10, use_all) for number in range(30)))
        assert primary.port in {each.address.port for each in events if isinstance(each, trivet_client.CallEnded)}
        assert await views.get() == 60


async def test_without_a_working_shard_a_call_with_a_choice_waits(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        views = shell.ShardedCounter(client, "views")
        assert (
            await together(partial(lasting, trivet_server.clients_cut(), 2), partial(after, 0.1, views.incr))
            == [None] * 2
        )
        assert await views.get() == 1


@pytest.mark.trivet_sentinels(down_after_ms=60_000)
@pytest.mark.parametrize("is_loading", [False, True])
async def test_a_read_returns_to_its_replica_while_the_primary_is_dead(shell, trivet_sentinels, is_loading):
    (replica,) = (node for node in trivet_sentinels.nodes if node != trivet_sentinels.primary)
    async with connect(shell, trivet_sentinels, read_from_replicas=True) as client:
        await client.set("a", 1)
        await anyio.sleep(0.1)
        trivet_sentinels.kill(trivet_sentinels.primary)
        fault = partial(trivet_sentinels.refusing, "LOADING") if is_loading else trivet_sentinels.clients_cut
        started_at, cut = monotonic(), partial(lasting, fault([replica]), 0.2)
        assert await together(cut, *(partial(after, at_s, client.get, "a") for at_s in (0.1, 0.3))) == [
            None,
            b"1",
            b"1",
        ]
        assert monotonic() - started_at < 0.8 + is_loading
        pipeline = client.with_options(retry_timeout_s=1).pipeline()
        pipeline.set("a", 2)
        pipeline.get("a")
        assert set(map(type, await pipeline.execute(raise_on_error=False))) == {trivet_client.ClusterUnavailable}
