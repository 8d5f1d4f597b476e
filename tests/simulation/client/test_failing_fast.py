"""After one call has waited in vain, the next ones do not. A probe in the background finds the recovery."""

from functools import partial
from time import monotonic

import pytest

from tests.simulation.client.applications import after, connect, lasting, machine_of, together
from tests.support.client_checks import eventually
from trivet_client import ClientError, ClusterUnavailable, ConnectionLost

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(3)]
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
