"""After one call has waited in vain, the next ones do not. A probe in the background finds the recovery."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, lasting, machine_of, together
from tests.support.client_checks import eventually
from trivet_client import ClientError, ClusterUnavailable, ConnectionLost

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]
NOT_SENT = "was not sent"
FAULTS = {
    "killed": lambda servers: servers.killed(servers.port),
    "paused": lambda servers: servers.paused(servers.port),
    "READONLY": lambda servers: servers.refusing("READONLY"),
}


@pytest.mark.parametrize("fault", FAULTS)
async def test_recipes_use_their_fallback_at_once(shell, trivet_server, fault, caplog):
    async def load():
        return "loaded"

    async with shell.Client.from_url(trivet_server.url) as client:
        limit = shell.FixedWindow(client, "a", limit=100, period_s=600, on_failure="allow", timeout_s=0.2)
        # If this cache waited for the server, the test would time out.
        cache = shell.Cache(client, "c", ttl_s=600, server_timeout_s=3600)
        async with FAULTS[fault](trivet_server):
            assert NOT_SENT not in str((await limit.hit()).error)
            assert [await cache.get_or_load(key, load) for key in range(10)] == ["loaded"] * 10
            assert NOT_SENT in str((await limit.hit()).error)
        # Nothing but the probe uses the client meanwhile.
        machine = machine_of(client)
        await eventually(lambda: not machine.shards.troubled)
        await cache.get_or_load("key", load)
        assert await client.exists("cache:{c:key}")


async def timed_writes(client, fault, outage_s, every_s):
    """Return the duration and the outcome of each of 30 writes."""

    async def write():
        started_at = monotonic()
        outcome = await after(0, client.incr, "a")
        return monotonic() - started_at, outcome

    await client.set("a", 0)
    calls = (partial(after, every_s * (1 + number), write) for number in range(30))
    return (await together(partial(lasting, fault, outage_s), *calls))[1:]


@pytest.mark.release
@pytest.mark.parametrize("fault", FAULTS)
async def test_one_call_waits_and_the_others_fail_soon(shell, trivet_server, fault):
    async with connect(shell, trivet_server, fail_fast=True) as client, client.subscribe("news"):
        calls = await timed_writes(client, FAULTS[fault](trivet_server), 8, 0.2)
    # The writes of the first half second are sent to a frozen node.
    unsent = [(duration_s, outcome) for duration_s, outcome in calls if not isinstance(outcome, ConnectionLost)]
    assert len(unsent) >= 27
    assert isinstance(unsent[0][1], int)
    assert all(duration_s < 1.2 and isinstance(outcome, ClusterUnavailable) for duration_s, outcome in unsent[1:])


@pytest.mark.parametrize(("outage_s", "options"), [(0.7, {}), (3, {"fail_fast_after_s": 4})])
async def test_a_shorter_outage_fails_no_call(shell, trivet_server, outage_s, options):
    async with connect(shell, trivet_server, fail_fast=True, **options) as client:
        calls = await timed_writes(client, trivet_server.clients_cut(), outage_s, 0.02)
    assert [outcome for _, outcome in calls] == list(range(1, 31))


async def test_each_hit_of_a_limit_has_its_whole_timeout(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        limit = shell.FixedWindow(client, "a", limit=1, period_s=600, on_failure="allow", timeout_s=4)
        _, *hits = await together(
            partial(lasting, trivet_server.clients_cut(), 3), *[partial(after, 0.1, limit.hit)] * 5
        )
    assert sum(hit.allowed for hit in hits) == 1


async def test_only_the_failed_shard_is_skipped_until_its_failover(shell, trivet_cluster):
    async def works():
        try:
            return await hasty.set("a", 1)
        except (ClusterUnavailable, ConnectionLost):
            # The deadline can also come when the successor has just been sent the command.
            return False

    async with shell.ClusterClient.from_url(trivet_cluster.url, fail_fast=True) as client:
        hasty, patient = client.with_options(retry_timeout_s=0.2), client.with_options(fail_fast=False)
        async with trivet_cluster.clients_silenced([trivet_cluster.primary_of("a")]):
            with pytest.raises(ClientError):
                await hasty.get("a")
            pipeline = client.pipeline()
            pipeline.incr("a")
            pipeline.incr("b")
            refused, count = await pipeline.execute(raise_on_error=False)
            assert (type(refused), NOT_SENT in str(refused), count) == (ClusterUnavailable, True, 1)
            with pytest.raises(ClusterUnavailable, match="within"):
                await patient.with_options(retry_timeout_s=0.05).get("a")
        async with trivet_cluster.primary_killed("a"):
            await eventually(works)


async def test_releases_renewals_and_acknowledgements_outlast_a_stall(shell, trivet_server):
    async def hold(name):
        async with shell.Lock(client, name, ttl_s=600) as lease:
            await anyio.sleep(1)
            if name < "5":
                await lease.renew()

    async def finish(job):
        await anyio.sleep(1)
        if job.data < b"3":
            assert await queue.extend(job)
        await (queue.ack(job) if job.data < b"7" else queue.fail(job, retry=False))

    async def load():
        await anyio.sleep(2.5)
        return "loaded"

    async def stall():
        await anyio.sleep(0.2)
        async with trivet_server.paused(trivet_server.port):
            # The first of these calls finds the stall, and the others make the client fail fast.
            await together(partial(anyio.sleep, 3.5), *(partial(after, each, hasty.get, "a") for each in (0, 0.6, 0.7)))

    async with connect(shell, trivet_server, fail_fast=True) as client:
        hasty, queue = client.with_options(retry_timeout_s=1), shell.WorkQueue(client, "a")
        cache = shell.Cache(client, "c", ttl_s=600, lease_s=600, server_timeout_s=2)
        for number in range(10):
            await queue.enqueue(str(number))
        jobs = [partial(after, 0, finish, await queue.take()) for _ in range(10)]
        holders = (partial(after, 0, hold, str(number)) for number in range(10))
        outcomes = await together(stall, *holders, *jobs, partial(cache.get_or_load, "key", load))
        await eventually(lambda: not machine_of(client).shards.troubled)
        assert (await client.keys("lock:{?}"), outcomes) == ([], [*[None] * 21, "loaded"])
        assert (await client.xlen("queue:{a}"), (await queue.counts()).dead, await cache.get("key")) == (0, 3, "loaded")


async def test_new_work_of_recipes_still_fails_at_once(shell, trivet_server):
    def load():
        raise KeyError

    async with connect(shell, trivet_server, fail_fast=True, retry_timeout_s=2) as client, trivet_server.clients_cut():
        await after(0, client.get, "a")
        started_at = monotonic()
        for step in (shell.Lock(client, "a").acquire, shell.WorkQueue(client, "a").take):
            with pytest.raises(ClusterUnavailable, match=NOT_SENT):
                await step()
        with pytest.raises(KeyError):
            await shell.Cache(client, "c", ttl_s=600).get_or_load("key", load)
        assert monotonic() - started_at < 0.1


async def test_a_call_that_finds_no_free_connection_does_not_fail_its_shard(shell, trivet_server):
    async def starve():
        await anyio.sleep(0.1)
        with pytest.raises(ClusterUnavailable, match="no connection became free"):
            async with client.watch("a"):
                pass
        with pytest.raises(ClusterUnavailable, match="no connection became free"):
            await client.blpop("other", 0.1)
        await client.rpush("list", 1)

    async with connect(shell, trivet_server, fail_fast=True, max_connections_per_node=2, retry_timeout_s=1) as client:
        await together(partial(client.blpop, "list", 60), starve)


async def test_a_full_queue_refuses_new_work_but_no_release(shell, trivet_server):
    async with connect(shell, trivet_server, max_waiting_calls=2) as client:
        leases = [await shell.Lock(client, str(number), ttl_s=600).acquire() for number in range(5)]
        releases = (partial(after, 0.1, lease.release) for lease in leases)
        outage = partial(lasting, trivet_server.clients_cut(), 2)
        *_, error = await together(outage, *releases, partial(after, 1, shell.Lock(client, "new").acquire))
        assert "max_waiting_calls" in str(error) and not await client.keys("lock:{?}")
