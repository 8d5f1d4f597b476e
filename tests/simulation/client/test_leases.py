"""When leases are renewed, and when they end. In virtual time, a busy machine cannot make a renewal late."""

import threading
import time
from contextlib import AsyncExitStack
from functools import partial

import anyio
import pytest

from tests.simulation.client.applications import after, connect, lasting, together
from tests.support.amount import scaled
from tests.support.client_checks import eventually
from trivet_client.recipes import LockLost, LockTimeout, NotReplicated
from trivet_deploy import LocalServer

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


async def test_a_lease_is_renewed_beyond_its_ttl(shell, trivet_server):
    async with connect(shell, trivet_server) as client, shell.Lock(client, "a", ttl_s=3) as lease:
        with pytest.raises(LockTimeout):
            await shell.Lock(client, "a").acquire(4.5)
        lease.check()


async def test_the_watchdog_outlives_errors_and_reports_a_loss(shell, trivet_server, caplog):
    caplog.clear()
    async with connect(shell, trivet_server) as client:
        lease = await shell.Lock(client, "watched", ttl_s=3).acquire()
        await client.config_set("min-replicas-to-write", 1)
        await eventually(lambda: "NOREPLICAS" in caplog.text)
        ends_at = time.monotonic() + lease.valid_for_s
        await client.config_set("min-replicas-to-write", 0)
        await eventually(lambda: time.monotonic() + lease.valid_for_s > ends_at + 0.5)
        lease.check()
        await client.delete("lock:{watched}")
        assert await lease.wait_lost()
        with pytest.raises(LockLost):
            lease.check()


async def test_only_an_abandoned_lease_ends(shell, trivet_server):
    """Its holder has ended, and nothing refers to it. Either alone is not enough."""
    blocks = shell.name == "sync"

    async def in_a_caller_that_ends(function):
        if blocks:
            thread = threading.Thread(target=function)
            thread.start()
            await anyio.to_thread.run_sync(thread.join)
        else:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(function)

    async def hand_over():
        leases.append(await locks["handed over"].acquire())

    async def drop():
        await locks["abandoned"].acquire()

    async with connect(shell, trivet_server) as client:
        leases, names = [], ("kept by nobody", "handed over", "abandoned")
        locks = {name: shell.Lock(client, name, ttl_s=3) for name in names}
        if blocks:
            locks["kept by nobody"].blocking.acquire()
            await in_a_caller_that_ends(lambda: leases.append(locks["handed over"].blocking.acquire()))
            await in_a_caller_that_ends(locks["abandoned"].blocking.acquire)
        else:
            await locks["kept by nobody"].acquire()
            await in_a_caller_that_ends(hand_over)
            await in_a_caller_that_ends(drop)
        await anyio.sleep(7)
        assert [await locks[name].locked() for name in names] == [True, True, False]


async def test_a_redlock_outlives_a_minority_and_ends_without_a_majority(shell, trivet_seed):
    async with AsyncExitStack() as stack:
        servers = [stack.enter_context(LocalServer(server="simulated", seed=trivet_seed)) for _ in range(3)]
        clients = [await stack.enter_async_context(connect(shell, server)) for server in servers]
        lock = shell.Redlock([getattr(client, "blocking", client) for client in clients], "a", ttl_s=6)
        async with servers[0].paused(servers[0].port):
            lease = await lock.acquire(10)
            await anyio.sleep(13)
            assert await clients[1].exists("redlock:{a}")
            lease.check()
            async with servers[1].paused(servers[1].port):
                assert await lease.wait_lost()
        async with lock.hold(20) as lease:
            lease.check()


@pytest.mark.parametrize("fault", ["clients_cut", "paused"])
@pytest.mark.parametrize("is_held", [False, True])
async def test_an_outage_does_not_use_up_the_time_of_waiters(shell, trivet_server, fault, is_held):
    async def work():
        async with shell.Lock(client, "a", timeout_s=0.5):
            await anyio.sleep(0.01)

    async with connect(shell, trivet_server) as client:
        if is_held:
            await shell.Lock(client, "a", watchdog=False).acquire()
        started_at, outage = time.monotonic(), partial(lasting, getattr(trivet_server, fault)(), 4)
        _, *outcomes = await together(outage, *[partial(after, 0.1, work)] * 5)
    assert all(isinstance(each, LockTimeout) if is_held else each is None for each in outcomes)
    assert time.monotonic() - started_at < 5


async def test_a_lock_on_a_very_distant_server_still_times_out(shell, trivet_server):
    async with (
        connect(shell, trivet_server, connect_timeout_s=9) as client,
        shell.Lock(client, "a"),
        trivet_server.clients_slow(350),
    ):
        started_at = time.monotonic()
        with pytest.raises(LockTimeout):
            await shell.Lock(client, "a").acquire(3)
        assert time.monotonic() - started_at < 6


async def test_a_released_lock_keeps_its_token_for_the_chosen_time(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        async with shell.Lock(client, "short", remember_s=5) as first, shell.Lock(client, "usual"):
            pass
        await anyio.sleep(4.5)
        assert await client.dbsize() == 2
        await anyio.sleep(1)
        assert await client.keys("*") == [b"lock:{usual}:token"]
        assert await client.ttl("lock:{usual}:token") > 86_000
        async with shell.Lock(client, "short", remember_s=5) as second:
            assert second.token > first.token
        with pytest.raises(ValueError, match="remember_s"):
            shell.Lock(client, "short", remember_s=0)


def group_url(servers, sentinels):
    return f"redis+sentinel://{','.join(f'{host}:{port}' for host, port in sentinels)}/{servers.service_name}"


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.parametrize("has_sentinel", [True, False], ids=["one sentinel", "fixed address"])
async def test_a_holder_on_the_small_side_of_a_partition_loses_its_lease(shell, trivet_sentinels, has_sentinel):
    async def has_failed_over():
        return (await other.refresh_topology()).primaries[0].port != primary.port

    servers = trivet_sentinels
    primary, (near, *far) = servers.primary, servers.sentinels
    url = group_url(servers, [near]) if has_sentinel else f"redis://{primary.host}:{primary.port}"
    async with (
        shell.Client.from_url(url, retry_timeout_s=2) as holder,
        shell.Client.from_url(group_url(servers, far)) as other,
    ):
        await holder.set("key", "moves the offset")
        # The replica reports its offset once a second.
        await anyio.sleep(1.1)
        lease = await shell.Lock(holder, "a", ttl_s=8).acquire()
        assert lease.replicas == 1
        servers.partition([primary.port, near[1]])
        await eventually(has_failed_over)
        async with shell.Lock(other, "a", timeout_s=30):
            assert lease.is_lost
        if has_sentinel:
            with pytest.raises(NotReplicated):
                await shell.WorkQueue(holder, "a").enqueue("job")


async def test_a_lease_outlives_a_replica_that_all_sentinels_miss(shell, trivet_sentinels):
    async def knows_the_replica():
        return bool((await client.refresh_topology()).shards[0].replicas)

    async with connect(shell, trivet_sentinels) as client:
        await eventually(knows_the_replica)
        async with shell.Lock(client, "a", ttl_s=60) as lease:
            assert lease.replicas == 1
            trivet_sentinels.kill(next(node for node in trivet_sentinels.nodes if node != trivet_sentinels.primary))
            await lease.renew()


@pytest.mark.trivet_sentinels(down_after_ms=60_000)
async def test_a_lost_lease_stops_extending_its_key(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels, retry_timeout_s=600) as client:
        lease = await shell.Lock(client, "a", ttl_s=3, replicas=1).acquire()
        async with trivet_sentinels.replicas_lagging():
            assert await lease.wait_lost()
            await anyio.sleep(3.1)
            assert not await client.exists("lock:{a}")
