"""`max_connections_per_node` holds for all links, and waiters of recipes need few of them."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, lasting, together
from trivet_client import ClientError, ClusterUnavailable, Retry
from trivet_client.core.link import Link
from trivet_client.recipes import LockTimeout, NotReplicated

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


@pytest.fixture
def most_links(monkeypatch):
    """A function that returns the most links that were open at once to one server."""

    def opened(link, real=Link.open):
        links[:] = [link, *(each for each in links if not each.is_closed)]
        counts.append(sum(each.address == link.address for each in links))
        real(link)

    links, counts = [], []
    monkeypatch.setattr(Link, "open", opened)
    return lambda: max(counts)


def crowd(shell):
    """The simulation's time grows with the square of its threads."""
    return 40 if shell.name == "sync" else 200


@pytest.mark.parametrize("limit", [2, 4])
async def test_confirmed_writes_pass_when_blocked_calls_have_come_first(shell, trivet_sentinels, most_links, limit):
    async def write():
        await anyio.sleep(1)
        started_at = monotonic()
        receipts = await together(*[partial(shell.WorkQueue(client, "a", replicas=1).enqueue, "job")] * 5)
        assert {each.replicas for each in receipts} == {1} and monotonic() - started_at < 0.1
        with pytest.raises(NotReplicated):
            await shell.WorkQueue(client.with_options(retry_timeout_s=1), "a", replicas=2).enqueue("job")
        await client.rpush("list", *range(5))

    async with connect(shell, trivet_sentinels, max_connections_per_node=limit) as client:
        await together(write, *[partial(client.blpop, "list")] * 5)
    assert most_links() == limit


async def test_borrowers_make_room_for_subscriptions_and_confirmed_writes(shell, trivet_sentinels, most_links):
    async with connect(shell, trivet_sentinels, max_connections_per_node=5) as client:
        await together(*[partial(client.blpop, "list", 0.1)] * 8)
        async with client.subscribe("news"), shell.Lock(client, "a", replicas=1):
            await together(*[partial(client.blpop, "list", 0.1)] * 8)
    assert most_links() == 5


async def test_a_subscription_exceeds_the_limit_only_until_a_blocked_call_ends(shell, trivet_server):
    async def subscribe():
        await anyio.sleep(1)
        async with client.subscribe("news"):
            await client.rpush("list", 1)
            await anyio.sleep(1)
            assert (await client.info("clients"))["connected_clients"] == "4"
        await client.rpush("list", *range(7))

    async with connect(shell, trivet_server, max_connections_per_node=4) as client:
        await together(subscribe, *[partial(client.blpop, "list")] * 8)


@pytest.mark.release
@pytest.mark.parametrize("limit", [4, 1024])
async def test_the_waiters_for_a_lock_share_one_wait(shell, trivet_server, most_links, limit):
    async def work():
        async with shell.Lock(client, "a"):
            await anyio.sleep(0.01)

    async def hold():
        async with shell.Lock(client, "a", ttl_s=600):
            await anyio.sleep(5)
            await client.config_resetstat()
            await anyio.sleep(10)
            # One waiter tries again every two seconds.
            assert int((await client.info("stats"))["total_commands_processed"]) < 80

    async with connect(shell, trivet_server, max_connections_per_node=limit, retry_timeout_s=1) as client:
        started_at = monotonic()
        assert set(await together(hold, *[partial(after, 0.1, work)] * crowd(shell))) == {None}
    assert most_links() <= 3 and monotonic() - started_at < 15.5 + crowd(shell) * 0.02


async def test_each_waiter_keeps_its_own_timeout(shell, trivet_server):
    async def timed(timeout_s):
        started_at = monotonic()
        assert isinstance(await after(0, shell.Lock(client, "a").acquire, timeout_s), LockTimeout)
        return round(monotonic() - started_at)

    async with connect(shell, trivet_server) as client, shell.Lock(client, "a"):
        assert await together(*(partial(after, n / 100, timed, s) for n, s in enumerate([5, 1, 9, 3]))) == [5, 1, 9, 3]


async def test_waiters_do_not_take_turns_to_find_an_outage(shell, trivet_server):
    async with connect(shell, trivet_server, retry_timeout_s=5) as client:
        await shell.Lock(client, "a", ttl_s=600, watchdog=False).acquire()
        outage = partial(after, 1, lasting, trivet_server.clients_cut(), 12)
        _, *errors = await together(outage, *[partial(after, 0, shell.Lock(client, "a").acquire, 60)] * 10)
    assert ClusterUnavailable in map(type, errors) and LockTimeout not in map(type, errors)


async def test_waiters_for_many_locks_get_no_error_at_the_limit(shell, trivet_server):
    async def work(name):
        async with shell.Lock(client, name):
            pass

    async with connect(shell, trivet_server, max_connections_per_node=2, retry_timeout_s=1) as client:
        names = list(map(str, range(20)))
        for name in names:
            await shell.Lock(client, name, ttl_s=8, watchdog=False).acquire()
        outcomes = await together(partial(client.blpop, "list", 9), *(partial(after, 0.1, work, n) for n in names))
    assert set(outcomes) == {None}


async def test_idle_workers_share_a_few_waits_and_a_job_wakes_one(shell, trivet_server, most_links):
    async def feed():
        await anyio.sleep(2.5)
        started_at = monotonic()
        await together(*[partial(queue.enqueue, "job")] * crowd(shell))
        while (await queue.counts()).waiting:  # noqa: ASYNC110 (nothing signals it)
            await anyio.sleep(0.01)
        assert monotonic() - started_at < 0.3

    async with connect(shell, trivet_server) as client:
        queue = shell.WorkQueue(client, "a")
        _, *jobs = await together(feed, *[queue.take] * crowd(shell))
    assert len({job.id for job in jobs}) == crowd(shell) and most_links() < 20


async def test_large_requests_pass_at_the_limit_and_break_at_most_one_shared_link(shell, trivet_server, most_links):
    async def write():
        await anyio.sleep(0.1)
        assert await client.set("a", bytes(1_100_000))
        async with trivet_server.reply_lost("SET", times=5):
            assert isinstance(
                await after(0, client.with_options(retry_lost="safe").set, "a", bytes(1_100_000)), ClientError
            )
        assert sum(isinstance(each, Retry) for each in events) == 1
        await client.rpush("list", 1)

    events = []
    async with connect(shell, trivet_server, max_connections_per_node=2, on_event=events.append) as client:
        await together(write, partial(client.blpop, "list", 60))
    assert most_links() == 2


@pytest.mark.parametrize("is_step", [False, True])
async def test_a_crowd_of_large_requests_shares_one_link(shell, trivet_sentinels, most_links, is_step):
    """The server keeps a buffer for each connection, which counts towards `maxmemory`."""
    async with connect(shell, trivet_sentinels) as client:
        write = shell.WorkQueue(client, "a", replicas=1).enqueue if is_step else partial(client.set, "a")
        async with trivet_sentinels.clients_slow(5):
            assert all(await together(*(partial(write, bytes(1_100_000 + number)) for number in range(6))))
    assert most_links() == 2


async def test_at_a_limit_of_two_no_plain_call_waits_for_the_wait_of_another(shell, trivet_sentinels, most_links):
    async def read():
        for _ in range(10):
            assert await after(0.2, client.with_options(retry_timeout_s=0.1).get, "x") is None

    async with connect(shell, trivet_sentinels, max_connections_per_node=2) as client:
        unconfirmed = shell.WorkQueue(client.with_options(retry_timeout_s=2), "a", replicas=2)
        assert isinstance((await together(read, partial(after, 0, unconfirmed.enqueue, "job")))[1], NotReplicated)
    assert most_links() == 2


async def test_a_large_request_takes_the_shared_link_of_a_server_that_accepts_no_other(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        await client.config_set("maxclients", (await client.info("clients"))["connected_clients"])
        started_at = monotonic()
        assert await client.set("a", bytes(1_100_000))
        assert monotonic() - started_at < 0.5


@pytest.mark.parametrize("fault", ["paused", "clients_cut"])
async def test_an_outage_does_not_send_an_oversized_request_to_the_shared_link(shell, trivet_server, fault):
    """Its own link fails to open, as at `maxclients`. But this server accepts links again afterwards."""
    async with connect(shell, trivet_server, connect_timeout_s=1) as client:
        await client.config_set("proto-max-bulk-len", 1_100_000)
        outage = partial(lasting, getattr(trivet_server, fault)(), 1.5)
        oversized = partial(after, 0.1, client.set, "a", bytes(1_200_000))
        _, error, shared_id = await together(outage, oversized, partial(after, 0.05, client.execute, "CLIENT", "ID"))
        assert isinstance(error, ClientError) and await client.execute("CLIENT", "ID") == shared_id


@pytest.mark.trivet_sentinels(sync=True)
async def test_the_limit_holds_while_the_client_asks_for_receipts(shell, trivet_sentinels, most_links):
    async def write():
        await anyio.sleep(1)
        trivet_sentinels.kill(trivet_sentinels.primary)
        assert await client.incr("a") == 1
        await client.rpush("list", *range(5))

    async with connect(shell, trivet_sentinels, max_connections_per_node=4) as client:
        await together(write, *[partial(client.blpop, "list")] * 5)
    assert most_links() == 4


@pytest.mark.trivet_sentinels(sync=True)
async def test_receipts_do_not_wait_for_calls_that_block_for_ever(shell, trivet_sentinels, most_links):
    """A waiting call takes the place of the broken link. The shared link has unanswered writes all the time."""

    async def count(key):
        return [await client.incr(key) for _ in range(20)]

    async def break_a_blocked_link():
        await anyio.sleep(0.2)
        lines = (await observer.execute("CLIENT", "LIST")).splitlines()
        blocked = next(line for line in lines if b"cmd=blpop" in line)
        await observer.execute("CLIENT", "KILL", "ID", blocked.split()[0].removeprefix(b"id="))
        # This is longer than the call's time for its receipts.
        await anyio.sleep(3)
        await observer.rpush("list", *range(5))

    async with (
        connect(shell, trivet_sentinels, max_connections_per_node=4, retry_timeout_s=2) as client,
        connect(shell, trivet_sentinels) as observer,
        trivet_sentinels.clients_slow(10),
    ):
        writers = [partial(after, number * 0.007, count, f"count-{number}") for number in range(3)]
        results = await together(break_a_blocked_link, *writers, *[partial(client.blpop, "list")] * 5)
    assert results[1:4] == [list(range(1, 21))] * 3
    assert sorted(int(element) for _, element in results[4:]) == list(range(5))
    # One of these is the observer's.
    assert most_links() == 5


async def kill_blocked_links(observer, most=None):
    lines = (await observer.execute("CLIENT", "LIST")).splitlines()
    pipeline = observer.pipeline()
    for line in [line for line in lines if b"cmd=blpop" in line][:most]:
        pipeline.command("CLIENT", "KILL", "ID", line.split()[0].removeprefix(b"id="))
    assert await pipeline.execute()


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize(("limit", "killed"), [(4, 1), (40, None)])
async def test_broken_blocking_calls_do_not_cost_other_callers_their_link(shell, trivet_sentinels, limit, killed):
    """Calls wait for a place, but the questions for receipts get those of the broken links."""
    has_ended, times_s = [], []

    async def kill():
        await anyio.sleep(2)
        await kill_blocked_links(observer, killed)
        await anyio.sleep(3)
        has_ended.append(True)
        await observer.rpush("list", *range(2 * limit))

    async def increment_without_retries():
        await anyio.sleep(1.5)
        while not has_ended:
            began = monotonic()
            await client.with_options(retry_timeout_s=0).incr("count")
            times_s.append(monotonic() - began)

    async with (
        connect(shell, trivet_sentinels, max_connections_per_node=limit) as client,
        connect(shell, trivet_sentinels) as observer,
        trivet_sentinels.clients_slow(15),
    ):
        pops = [partial(after, 0, client.blpop, "list")] * (2 * limit)
        results = await together(kill, increment_without_retries, *pops)
    assert [each for each in results if isinstance(each, Exception)] == []
    assert max(times_s) < 0.5
