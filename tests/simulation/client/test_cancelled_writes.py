"""A write that its caller has given up is not overtaken by a later call on another connection."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import after, connect, together
from trivet_client import ClientError

# Each seed runs another form of the client. A thread cannot be cancelled, but its call can time out.
pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(3)]
# Requests behind these take a while to reach the server, and those on other connections do not.
BALLAST = [b"x" * 900_000] * 3


@pytest.mark.shells("asyncio", "trio")
@pytest.mark.trivet_seeds(2)
async def test_a_cancelled_acquisition_leaves_no_lock(shell, trivet_sentinels):
    async def acquire(number):
        await anyio.sleep(0.002)
        with anyio.move_on_after(number * 0.004):
            async with shell.Lock(client, str(number), ttl_s=600, replicas=1):
                await anyio.sleep_forever()

    async with connect(shell, trivet_sentinels) as client:
        queue = shell.WorkQueue(client, "jobs", replicas=1)
        async with shell.Lock(client, "first", replicas=1):
            await queue.enqueue("first")
        async with trivet_sentinels.clients_slow(10):
            jobs = (partial(after, 0.001, queue.enqueue, job) for job in BALLAST)
            await together(partial(queue.enqueue, "second"), *jobs, *(partial(acquire, each) for each in range(10)))
            await anyio.sleep(2)
        assert not await client.keys("lock:{?}")


async def in_a_pipeline(client, waits):
    pipeline = client.pipeline()
    for number, data in enumerate(BALLAST):
        pipeline.set(f"ballast{number}", data)
    pipeline.set("a", "first")
    if waits:
        pipeline.wait(2, 0)
    await pipeline.execute()


async def on_the_shared_link(shell, client):
    await in_a_pipeline(client, waits=False)


async def before_an_endless_wait(shell, client):
    await in_a_pipeline(client, waits=True)


async def set_plainly(shell, client):
    await client.set("a", "second")


async def set_with_confirmation(shell, client):
    await shell.Fence(client, "a", replicas=1).execute(1, "SET", "a", "second")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (on_the_shared_link, set_with_confirmation),
        pytest.param(before_an_endless_wait, set_plainly, marks=pytest.mark.shells("asyncio", "trio")),
    ],
)
async def test_the_later_write_wins(shell, trivet_sentinels, first, second):
    async with connect(shell, trivet_sentinels) as client:
        await second(shell, client)
        await client.blpop("opens a link", 0.01)
        async with trivet_sentinels.clients_slow(100):
            if shell.name == "sync":
                outcome = await after(0, first, shell, client.with_options(retry_timeout_s=0.05))
                assert isinstance(outcome, ClientError)
            else:
                with anyio.move_on_after(0.05):
                    await first(shell, client)
            await second(shell, client)
            await anyio.sleep(2)
        assert await client.mget("a", "ballast2") == [b"second", BALLAST[2]]
        assert (await client.info("clients"))["blocked_clients"] == "0"


async def test_calls_on_other_keys_do_not_wait_and_those_on_its_key_keep_their_deadline(shell, trivet_sentinels):
    async def timed(key):
        started_at = monotonic()
        outcome = await after(0, shell.Fence(hasty, key, replicas=1).execute, 1, "INCR", key)
        return round(monotonic() - started_at, 1), outcome

    async with connect(shell, trivet_sentinels) as client:
        hasty = client.with_options(retry_timeout_s=0.1)
        await timed("b")
        await client.set("a", 0)
        async with trivet_sentinels.clients_slow(100):
            await after(0, on_the_shared_link, shell, client.with_options(retry_timeout_s=0.01))
            (other_s, count), (own_s, error) = await together(partial(timed, "b"), partial(timed, "a"))
    assert (other_s, count, own_s) == (0.2, 2, 0.1) and "an earlier write" in str(error)


@pytest.mark.shells("asyncio", "trio")
async def test_calls_behind_a_cancelled_write_do_not_count_as_waiting_for_their_shard(shell, trivet_server):
    async with connect(shell, trivet_server, max_waiting_calls=1) as client:
        pipeline = client.pipeline()
        pipeline.rpush("a", "first")
        pipeline.wait(0, 100)
        # This leaves an open connection for the next pipeline with WAIT.
        await pipeline.execute()
        async with trivet_server.clients_slow(100):
            pipeline.rpush("a", "cancelled")
            pipeline.wait(0, 100)
            with anyio.move_on_after(0.01):
                await pipeline.execute()
            assert await together(*[partial(client.llen, "a")] * 3) == [2, 2, 2]
