"""A watch continues after a break or a failover, if the primary can tell that nobody has touched its keys."""

import random
from contextlib import suppress
from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import (
    break_links,
    connect,
    fail_over,
    kill_primary,
    machine_of,
    pause,
    repeatedly,
    together,
)
from tests.support.amount import scaled
from trivet_client import ClusterUnavailable, WatchError
from trivet_client.core.link import Link

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


async def increase_across(client, *events):
    """Return whether an increment of the key `a` has run, with these events between its read and its EXEC."""
    await client.set("a", 1)
    try:
        async with client.watch("a", "{a}missing") as transaction:
            value = int(await transaction.get("a"))
            for event in events:
                await event()
            transaction.multi().set("a", value + 1)
    except WatchError:
        assert await client.get("a") != b"2"
        return False
    assert await client.get("a") == b"2"
    return True


async def check_that_only_a_change_aborts(shell, servers, fault, **options):
    async with connect(shell, servers, retry_timeout_s=60, **options) as client:
        changes = {
            partial(client.set, "{a}other", 1): True,
            partial(client.set, "a", 1): False,
            partial(client.eval, "redis.call('SET', KEYS[1], 1) redis.call('DEL', KEYS[1])", 1, "{a}missing"): False,
        }
        for change, runs in changes.items():
            events = random.sample([partial(fault, servers), change], 2)
            assert await increase_across(client, *events) == runs
            servers.restore()
        assert not machine_of(client).jobs


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize(("fault", "protocol"), [(break_links, 2), (kill_primary, 3), (fail_over, 3)])
async def test_behind_sentinels(shell, trivet_sentinels, fault, protocol):
    await check_that_only_a_change_aborts(shell, trivet_sentinels, fault, protocol=protocol)


@pytest.mark.release
@pytest.mark.trivet_cluster(sync=True)
@pytest.mark.parametrize("fault", [break_links, kill_primary, fail_over])
async def test_in_a_cluster(shell, trivet_cluster, fault):
    await check_that_only_a_change_aborts(shell, trivet_cluster, fault)


async def test_on_the_same_process_without_synchronous_replication(shell, trivet_server):
    await check_that_only_a_change_aborts(shell, trivet_server, break_links)


async def check_that_a_lost_write_ends_the_watch(client, servers):
    await client.set("a", 1)
    await anyio.sleep(1)
    primary = servers.primary
    async with client.watch("a") as transaction:
        servers.partition([primary])
        await client.set("a", 100)
        assert await transaction.get("a") == b"100"
        servers.kill(primary)
        await anyio.sleep(0.1)
        with pytest.raises(WatchError, match="without synchronous replication"):
            await transaction.get("a")


async def test_a_write_that_a_failover_has_lost_is_not_the_base_of_a_transaction(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels, retry_timeout_s=60) as client:
        await check_that_a_lost_write_ends_the_watch(client, trivet_sentinels)


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
async def test_a_pooled_link_notices_that_its_primary_has_left_synchronous_replication(shell, trivet_sentinels):
    """The replica keeps its setting, so it reports `sync` after its promotion."""
    async with connect(shell, trivet_sentinels, retry_timeout_s=60) as client:
        assert await increase_across(client)
        await client.config_set("replication-mode", "async")
        await anyio.sleep(10)
        await check_that_a_lost_write_ends_the_watch(client, trivet_sentinels)


async def test_an_exec_that_a_former_primary_refuses_has_certainly_not_run(shell, trivet_server):
    async with connect(shell, trivet_server, retry_timeout_s=1) as client, client.watch("a") as transaction:
        await client.execute("CLIENT", "PAUSE", 200, "WRITE")
        transaction.multi().incr("a")

        async def step_down():
            await anyio.sleep(0.1)
            await client.execute("REPLICAOF", "127.0.0.1", 1)

        async def execute():
            with pytest.raises(WatchError, match="READONLY"):
                await transaction.execute()

        await together(execute, step_down)


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize("has_link", [False, True])
async def test_a_watch_does_not_begin_on_a_former_primary(shell, trivet_sentinels, has_link):
    async with connect(shell, trivet_sentinels) as client:
        await client.get("a")
        if has_link:
            async with client.watch("a"):
                pass
        trivet_sentinels.failover()
        async with client.watch("a") as transaction:
            transaction.multi().incr("a")
        assert await client.get("a") == b"1"


@pytest.mark.trivet_server(settings={"repl-backlog-size": 16384})
async def test_a_watch_ends_beyond_the_backlog(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        flood = partial(client.set, "other", "x" * 100_000)
        assert not await increase_across(client, partial(break_links, trivet_server), flood)
        # No link that still watches the key is used again.
        await client.set("a", 5)
        async with client.watch("b") as transaction:
            transaction.multi().set("b", 1)


@pytest.mark.release
@pytest.mark.trivet_cluster(sync=True)
async def test_a_watch_ends_when_its_slot_moves(shell, trivet_cluster):
    async def move():
        trivet_cluster.move_slot("a")

    async with connect(shell, trivet_cluster) as client:
        assert not await increase_across(client, move)


async def test_an_outage_ends_the_transaction_at_the_deadline(shell, trivet_server):
    async with connect(shell, trivet_server, retry_timeout_s=2) as client:
        async with client.watch("a") as transaction:
            trivet_server.kill()
            started_at = monotonic()
            with pytest.raises(WatchError) as raised:
                await transaction.get("a")
        assert isinstance(raised.value, ClusterUnavailable)
        assert monotonic() - started_at == pytest.approx(2, abs=0.1)
        await anyio.sleep(0.01)
        assert not machine_of(client).jobs


async def test_watches_in_quick_succession_ask_for_bookmarks_once_and_without_a_round_trip(
    shell, trivet_server, monkeypatch
):
    writes = []

    def take_output(link, take=Link.take_output):
        writes.append(take(link))
        return writes[-1]

    monkeypatch.setattr(Link, "take_output", take_output)
    async with connect(shell, trivet_server) as client:
        for _ in range(3):
            assert await increase_across(client)
    (asking,) = [data for data in writes if b"BOOKMARKS" in data]
    assert b"WATCH" in asking


async def under_chaos(shell, servers):
    """Each task has a key of its own, which no fault may seem to change. All compete for a further one."""
    successes = []

    async def increase(key):
        async with client.watch(key) as transaction:
            await pause()
            value = int(await transaction.get(key) or 0)
            await pause()
            transaction.multi().set(key, value + 1)
        return value

    async def step():
        assert await increase(f"{{a}}{random.random()}") == 0
        with suppress(WatchError):
            successes.append(await increase("a"))

    async with connect(shell, servers, retry_timeout_s=120, protocol=random.choice((2, 3))) as client:
        async with servers.chaos(kinds=["lost_reply", "lost_request", "failover"], rate=0.15):
            await repeatedly(step, 5, 4)
        assert sorted(successes) == list(range(int(await client.get("a"))))
        assert not machine_of(client).jobs


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(sync=True)
async def test_no_fault_aborts_a_transaction_or_hides_a_change(shell, trivet_sentinels):
    await under_chaos(shell, trivet_sentinels)


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(sync=True)
async def test_no_fault_of_a_cluster_aborts_a_transaction_or_hides_a_change(shell, trivet_cluster):
    await under_chaos(shell, trivet_cluster)
