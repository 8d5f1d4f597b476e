"""The near cache saves requests, stays within its limits, and keeps nothing that the server cannot invalidate."""

import anyio
import pytest

from tests.support.client_checks import around_one_fault, calls_of, eventually, kill_clients
from tests.support.moving_slot import MovingSlot
from tests.support.processes import call, wait_until
from tests.support.shells import Entered
from trivet_client import NearCache
from trivet_client.core.sources import ClusterSource
from trivet_deploy import LocalCluster


@pytest.fixture
def client(shell, cluster):
    return Entered(lambda: shell.ClusterClient(cluster.startup_nodes, near_cache=NearCache()))


async def test_a_reply_is_used_until_the_key_changes(client, cluster):
    port = cluster.primary_port(b"a")
    await client.rpush("a", 1)
    before = calls_of(port, "lrange")
    for _ in range(5):
        assert (await client.lrange("a", 0, -1)).pop() == b"1"
    assert (calls_of(port, "lrange") - before, client.cache_statistics.hits) == (1, 4)
    await client.with_options(use_near_cache=False).lrange("a", 0, -1)
    assert calls_of(port, "lrange") - before == 2
    cluster.call(port, "RPUSH", "a", 2)
    await eventually(lambda: client.lrange("a", 0, -1), [b"1", b"2"])
    cluster.call(port, "FLUSHALL")
    await eventually(lambda: client.lrange("a", 0, -1), [])


async def test_the_client_reads_its_own_writes(client):
    for number in range(0, 10, 2):
        await client.set("a", number)
        assert int(await client.get("a")) == number
        async with client.watch("a") as transaction:
            transaction.multi().incr("a")
        assert int(await client.get("a")) == number + 1


async def test_a_reply_expires_with_its_key(client):
    await client.set("a", 1, px=30)
    await client.get("a")
    await anyio.sleep(0.035)
    assert await client.get("a") is None


async def test_a_lost_connection_empties_the_cache(shell, server):
    async with shell.Client(*server.address, near_cache=NearCache()) as client:
        assert await client.get("a") is None
        assert client.cache_statistics.entries == 1
        kill_clients(server.port, "TYPE", "normal")
        server.call("SET", "a", "new")
        assert await client.get("a") == b"new"


@pytest.mark.parametrize(
    ("cluster", "how"),
    [pytest.param("redis", "move", marks=pytest.mark.release), ("trivet", "move"), ("trivet", "move_atomically")],
    indirect=["cluster"],
)
@pytest.mark.long
async def test_replies_leave_with_their_slot(client, cluster, how):
    await client.set("a", "old")
    assert (await client.get("a"), await client.get("{a}absent")) == (b"old", None)
    with MovingSlot(cluster, b"a") as moving:
        getattr(moving, how)()
        assert cluster.call(moving.target, "MSET", "a", "new", "{a}absent", "new") == b"OK"
        # The regular search for the topology would come later.
        with anyio.fail_after(5):
            await eventually(lambda: client.get("a"), b"new")
        assert await client.get("{a}absent") == b"new"


async def test_limits(shell, server):
    limits = NearCache(max_entries=3, max_bytes=10_000, prefixes=["hot:"])
    async with shell.Client(*server.address, near_cache=limits) as client:
        await client.set("hot:large", bytes(20_000))
        assert (await client.get("hot:large"), await client.get("cold")) == (bytes(20_000), None)
        assert client.cache_statistics.entries == 0
        for number in range(10):
            await client.get(f"hot:{number}")
        assert client.cache_statistics.entries == 3


@pytest.mark.long
@pytest.mark.parametrize(
    "program", ["trivet", pytest.param("redis-server", marks=[pytest.mark.release, pytest.mark.needs("redis-server")])]
)
def test_a_primary_that_is_cut_off_is_not_trusted(program, monkeypatch):
    """It still answers PING. The regular search for the topology must not be what ends the old value."""
    monkeypatch.setattr(ClusterSource, "refresh_every_s", 3600)

    async def check(shell, partition):
        async with shell.ClusterClient.from_url(servers.url, near_cache=NearCache(max_age_s=3600)) as client:
            await eventually(lambda: client.get("a"), b"old")
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(eventually, lambda: client.get("a"), b"new")
                await partition()

    def fail_over():
        (heir,) = servers.replicas_of("a")
        servers.partition([servers.primary_of("a")])
        wait_until(lambda: call(heir.port, "SET", "a", "new") == b"OK", 30, "the replica takes writes")

    with LocalCluster(server=program) as servers:
        call(servers.primary_of("a").port, "SET", "a", "old")
        around_one_fault(fail_over, check)
