"""Callers share a WAIT, and each still learns the truth about its own write."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, stall, together
from tests.simulation.client.guarantees import a_crowds_confirmed_jobs_last
from tests.support.amount import scaled
from trivet_client import CallEnded, ClientError, ClusterUnavailable, ServerError
from trivet_client.recipes import LockTimeout, NotReplicated

# Each seed runs another form of the client.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


@pytest.mark.trivet_seeds(scaled(1))
async def test_confirmed_jobs_outlast_a_crash(shell, trivet_sentinels):
    await a_crowds_confirmed_jobs_last(shell, trivet_sentinels)


async def test_a_wait_for_too_many_replicas_delays_no_other_call(shell, trivet_sentinels):
    async def others():
        started_at = monotonic()
        receipt = await shell.WorkQueue(client, "a", replicas=1).enqueue("job")
        return receipt.replicas, await client.incr("n"), monotonic() - started_at < 0.1

    async with connect(shell, trivet_sentinels, retry_timeout_s=3) as client:
        greedy = partial(after, 0, shell.WorkQueue(client, "b", replicas=2).enqueue, "job")
        outcome, *errors = await together(partial(after, 2, others), *[greedy] * 20)
        assert await client.xlen("queue:{b}") == 20
    assert (outcome, set(map(type, errors))) == ((1, 1, True), {NotReplicated})


@pytest.mark.parametrize("timeout_s", [0, 0.5])
async def test_the_timeout_of_a_held_lock_holds_while_others_wait_for_a_replica(shell, trivet_sentinels, timeout_s):
    async def try_lock():
        started_at = monotonic()
        with pytest.raises(LockTimeout):
            await lock.acquire(timeout_s)
        return monotonic() - started_at

    async with connect(shell, trivet_sentinels, retry_timeout_s=4) as client:
        lock, queue = shell.Lock(client, "a", replicas=1), shell.WorkQueue(client, "a", replicas=1)
        await lock.acquire()
        with trivet_sentinels.replicas_lagging():
            _, waited_s = await together(partial(after, 0, queue.enqueue, "job"), partial(after, 2, try_lock))
    assert waited_s < timeout_s + 0.2


@pytest.mark.parametrize(
    ("recipe", "step", "argument"),
    [("Leaderboard", "incr", "ada"), ("ShardedCounter", "incr", 1), ("CopiedValue", "set", 1)],
)
async def test_scores_and_hot_keys_wait_for_replicas_by_default(shell, trivet_sentinels, recipe, step, argument):
    async with connect(shell, trivet_sentinels, retry_timeout_s=1) as client:
        write = getattr(getattr(shell, recipe)(client, "a"), step)
        await write(argument)
        with trivet_sentinels.replicas_lagging(), pytest.raises(NotReplicated):
            await write(argument)


async def test_a_step_that_gives_up_behind_a_wait_never_runs(shell, trivet_server):
    async with connect(shell, trivet_server, retry_timeout_s=3) as client:
        first = shell.WorkQueue(client, "a", replicas=1)
        second = shell.WorkQueue(client.with_options(retry_timeout_s=0.1), "b", replicas=1)
        errors = await together(partial(after, 0, first.enqueue, "job"), partial(after, 2, second.enqueue, "job"))
        assert list(map(type, errors)) == [NotReplicated, ClusterUnavailable]
        assert not await client.exists("queue:{b}")


async def test_waiters_at_the_limit_of_connections_delay_no_renewal(shell, trivet_sentinels):
    async with (
        connect(shell, trivet_sentinels, max_connections_per_node=3) as client,
        shell.Lock(client, "a", ttl_s=1, replicas=1) as lease,
    ):
        await together(*[partial(client.blpop, "list", 3)] * 5)
        lease.check()


@pytest.mark.release
@pytest.mark.parametrize("place", [0, 10, 20])
async def test_a_group_takes_megabytes_and_an_oversized_job_harms_no_other(shell, trivet_sentinels, place):
    async def timed(index):
        # Only the delays give tasks of trio and threads a fixed order.
        outcome = await after(index / 10_000, queue.enqueue, b"x" * (1_100_000 if index == place else 500_000))
        return outcome, monotonic() - started_at

    async with connect(shell, trivet_sentinels) as client:
        await client.config_set("proto-max-bulk-len", "1mb")
        queue = shell.WorkQueue(client, "a", replicas=1)
        await queue.enqueue("first")
        async with trivet_sentinels.clients_slow(200):
            started_at = monotonic()
            results = await together(*(partial(timed, index) for index in range(21)))
    # The oversized job has up to five attempts, because the reset of a real socket can discard the server's reason.
    assert isinstance(results.pop(place)[0], ClientError)
    assert {receipt.replicas for receipt, _ in results} == {1}
    # The first job leaves alone, and all others follow in one group. So they need two round trips, and not a third.
    assert max(duration_s for _, duration_s in results) < 3 * 0.4


@pytest.mark.parametrize("sizes", [(2_200_000, 1_100_000), (1_100_000, 2_200_000)], ids=["first", "last"])
async def test_a_large_job_is_sent_once_beside_an_oversized_one(shell, trivet_sentinels, sizes):
    events = []
    async with connect(shell, trivet_sentinels, on_event=events.append) as client:
        await client.config_set("proto-max-bulk-len", "2mb")
        queue = shell.WorkQueue(client, "a", replicas=1)
        await queue.enqueue("first")
        async with trivet_sentinels.clients_slow(200):
            events.clear()
            await together(*(partial(after, n / 1000, queue.enqueue, b"x" * size) for n, size in enumerate(sizes)))
    assert [each.retries for each in events if isinstance(each, CallEnded) and each.error is None] == [0]


@pytest.mark.parametrize("stall_at_s", [0.25, 0.35, 0.5, 0.9])
async def test_no_unconfirmed_step_runs_again_when_its_receipt_has_expired(shell, trivet_server, stall_at_s):
    async def pause():
        await anyio.sleep(stall_at_s)
        stall(client, 20)

    async with connect(shell, trivet_server, retry_timeout_s=2) as client:
        counter = shell.ShardedCounter(client, "a", parts=1, replicas=1)
        await after(0, counter.incr)
        await together(pause, partial(after, 0, counter.incr), partial(after, 0.1, counter.incr))
        assert await counter.get() == 3


async def test_a_refused_wait_is_explained(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels) as client:
        await client.execute("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "-wait")
    async with connect(shell, trivet_sentinels, username="app", password="secret") as client:
        with anyio.fail_after(1), pytest.raises(ServerError, match=r"^NOPERM .* has stored the write.*replicas=0"):
            await shell.WorkQueue(client, "a", replicas=1).enqueue("job")
        await shell.WorkQueue(client, "a", replicas=0).enqueue("job")
        assert await client.xlen("queue:{a}") == 2


@pytest.mark.parametrize("is_step", [False, True])
async def test_an_oversized_request_without_a_wait_harms_no_other(shell, trivet_server, is_step):
    async with connect(shell, trivet_server) as client:
        await client.config_set("proto-max-bulk-len", "1mb")
        write = shell.WorkQueue(client, "a").enqueue if is_step else partial(client.set, "a")
        await write("first")
        async with trivet_server.clients_slow(20):
            counts = (partial(after, number / 100, client.incr, "n") for number in range(10))
            error, *counts = await together(partial(after, 0, write, bytes(1_100_000)), *counts)
    assert isinstance(error, ClientError) and counts == list(range(1, 11))
