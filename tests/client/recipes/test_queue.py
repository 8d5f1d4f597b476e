"""The work queue on healthy servers."""

import time
from datetime import datetime, timedelta

import anyio
import anyio.lowlevel
import pytest

from tests.support.client_checks import PATIENCE_S, blocked_clients, eventually
from trivet_client import CallEnded, ServerError, sync
from trivet_client.recipes.shared import queue as scripts
from trivet_client.sync.recipes import QueueCounts, WorkQueue


async def test_only_finished_jobs_leave_the_stream(shell, store):
    queue = shell.WorkQueue(store, "a")
    assert await queue.take(0.01) is None
    assert await queue.counts() == QueueCounts(0, 0, 0)
    payloads = [b"\xff", b"", b"c"]
    ids = [(await queue.enqueue(data)).id for data in payloads]
    jobs = [await queue.take(), await queue.take()]
    await queue.ack(jobs[1])
    assert await queue.counts() == QueueCounts(waiting=1, taken=1, dead=0)
    jobs.append(await queue.take())
    assert ([job.id for job in jobs], [job.data for job in jobs]) == (ids, payloads)
    for job in jobs:
        await queue.ack(job)
    assert await queue.take(0) is None
    assert await store.xlen("queue:{a}") == 0
    assert await store.xinfo_consumers("queue:{a}", "workers") == []


async def test_takeover_and_dead_letters(shell, store):
    queue = shell.WorkQueue(store, b"}\xff{", visibility_s=0.02, max_attempts=2)
    await queue.enqueue("x")
    first, second = await queue.take(), await queue.take()
    assert (second.id, second.attempt) == (first.id, 2)
    await queue.fail(first, retry=False)
    assert (await queue.extend(first), await queue.extend(second)) == (False, True)
    await anyio.sleep(0.03)
    assert await queue.take(0.02) is None
    (letter,) = await queue.dead_letters()
    assert (letter.job_id, letter.data, letter.attempts) == (first.id, b"x", 2)
    assert await queue.dead_letters(after=letter) == []
    await queue.requeue(letter)
    await queue.requeue(letter)
    assert await queue.counts() == QueueCounts(1, 0, 0)
    await queue.fail(await queue.take(), "bad \udcff", retry=False)
    await queue.discard(*await queue.dead_letters())
    assert await queue.counts() == QueueCounts(0, 0, 0)


async def test_a_worker_retries_up_to_the_limit(shell, store):
    queue, seen = shell.WorkQueue(store, "a", max_attempts=3, retry_delay_s=0), []

    async def handle(job):
        seen.append((job.data, job.attempt))
        if job.data == b"bad":
            raise ValueError("no")
        queue.stop()

    async with anyio.create_task_group() as group:
        group.start_soon(queue.work, handle)
        await queue.enqueue("bad")
        await queue.enqueue("good")
    assert seen == [(b"bad", 1), (b"bad", 2), (b"bad", 3), (b"good", 1)]
    assert [letter.reason for letter in await queue.dead_letters()] == ["ValueError: no"]


async def test_a_slow_job_is_extended_and_a_failed_one_waits(shell, store):
    queue, idle_times = shell.WorkQueue(store, "a", visibility_s=0.3), [0]

    async def was_extended():
        idle_times.append((await store.execute("XPENDING", "queue:{a}", "workers", "-", "+", 1))[0][2])
        return idle_times[-1] < idle_times[-2]

    async def handle(job):
        queue.stop()
        for _ in range(3):
            await eventually(was_extended)

    await queue.enqueue("slow")
    await queue.work(handle)
    assert await queue.counts() == QueueCounts(0, 0, 0)

    patient = shell.WorkQueue(store, "b", visibility_s=600, retry_delay_s=100)
    await patient.enqueue("x")
    await patient.fail(await patient.take())
    assert await patient.take(0) is None


def test_workers_drain_a_full_server(server):
    with sync.Client(*server.address) as client:
        queue = WorkQueue(client, "a", max_attempts=1)
        queue.enqueue("good")
        queue.enqueue("bad")
        client.config_set("maxmemory", 1)
        try:
            with pytest.raises(ServerError, match="OOM"):
                queue.enqueue("more")
            queue.ack(queue.take())
            queue.fail(queue.take())
        finally:
            client.config_set("maxmemory", 0)
        assert queue.counts() == QueueCounts(0, 0, 1)


@pytest.mark.one_form
def test_a_blocking_worker_refuses_an_async_handler(server):
    with sync.Client(*server.address) as client:
        queue = WorkQueue(client, "a")
        queue.enqueue("x")
        with pytest.raises(TypeError, match="not async"):
            queue.work(anyio.sleep)
        assert queue.counts().taken == 0
        with pytest.raises(TypeError, match="coroutine"):
            queue.work(lambda _: anyio.lowlevel.checkpoint())
        assert queue.counts().taken == 1


@pytest.mark.parametrize(
    "bad", [{"visibility_s": 0}, {"max_attempts": 0}, {"retry_delay_s": -1}, {"retry_backoff": 0.5}, {"replicas": -1}]
)
@pytest.mark.one_form
def test_bad_arguments(bad):
    with pytest.raises(ValueError, match=next(iter(bad))):
        WorkQueue(sync.Client(), "a", **bad)


async def test_a_reason_must_be_text(shell, store):
    queue = shell.WorkQueue(store, "a")
    await queue.enqueue("job")
    job = await queue.take(0)
    with pytest.raises(TypeError, match="reason must be str"):
        await queue.fail(job, ValueError())
    assert await queue.extend(job)


async def test_jobs_wait_for_their_time(shell, store):
    queue = shell.WorkQueue(store, "a")
    await queue.enqueue("next year", at=datetime.now() + timedelta(days=365))
    await queue.enqueue("in an hour", delay_s=3600)
    started_at = time.monotonic()
    soon = await queue.enqueue(b"soon \xff 1\n", delay_s=0.2)
    job = await queue.take(PATIENCE_S)
    assert time.monotonic() - started_at >= 0.19
    assert (job.id, job.data, job.attempt) == (soon.id, b"soon \xff 1\n", 1)
    await queue.fail(job, retry=False)
    assert [letter.job_id for letter in await queue.dead_letters()] == [soon.id]
    await queue.enqueue("overdue", at=time.time() - 60)
    await queue.enqueue("due while no worker looks", delay_s=0.001)
    await eventually(queue.counts, QueueCounts(waiting=2, taken=0, dead=1, delayed=2))
    for bad in ({"delay_s": -1}, {"at": time.time() * 1000}, {"at": "now"}, {"at": 1, "delay_s": 1}):
        with pytest.raises((TypeError, ValueError), match=next(iter(bad))):
            await queue.enqueue("x", **bad)


async def test_the_delay_between_attempts_grows(shell, store):
    queue = shell.WorkQueue(store, "a", retry_delay_s=100, retry_backoff=3, max_retry_delay_s=1000)
    receipt, delays_s = await queue.enqueue("x"), []
    for attempt in range(1, 5):
        job = await queue.take(0)
        assert (job.id, job.attempt) == (receipt.id, attempt)
        await queue.fail(job)
        assert (await queue.take(0), await queue.counts()) == (None, QueueCounts(0, 1, 0))
        ((member, due_ms),) = await store.zrange("queue:{a}:retries", 0, -1, withscores=True)
        delays_s.append(round(due_ms / 1000 - time.time(), -2))
        await store.zadd("queue:{a}:retries", {member: 0})
    await queue.fail(await queue.take(0))
    assert delays_s == [100, 300, 900, 1000]
    assert [(letter.job_id, letter.attempts) for letter in await queue.dead_letters()] == [(receipt.id, 5)]


@pytest.mark.parametrize("delay_s", [0, 0.05])
async def test_a_job_wakes_one_idle_worker(shell, server, delay_s, monkeypatch):
    """The workers' regular look is so rare here that only a wake-up can deliver a job."""

    async def take():
        taken.append((await queue.take()).data)

    monkeypatch.setattr(scripts, "TAKE", scripts.TAKE.replace(f"return {{{scripts.LOOK_EVERY_MS}}}", "return {600000}"))
    taken, events = [], []
    async with shell.Client(*server.address, on_event=events.append) as client, anyio.create_task_group() as workers:
        queue = shell.WorkQueue(client, "a", visibility_s=3600)
        for _ in range(10):
            workers.start_soon(take)
        for count in range(10, 0, -1):
            await eventually(lambda: blocked_clients(server.port), count)
            await queue.enqueue(str(count), delay_s=delay_s)
            await eventually(lambda: len(taken), 11 - count)
    # Each worker looks once at its start. A job costs its own script and a look, and a delay up to two more looks.
    runs = [event for event in events if isinstance(event, CallEnded) and event.command.startswith("EVAL")]
    assert len(runs) <= 10 + 10 * (4 if delay_s else 2)


@pytest.mark.parametrize("delay_s", [None, 0.01])
async def test_an_idempotency_key_adds_one_job(shell, store, delay_s):
    queue = shell.WorkQueue(store, "once")
    for key in ("dead", "with a space"):
        first = await queue.enqueue(key, delay_s=delay_s, idempotency_key=key)
        job = await queue.take(20)
        assert (job.id, job.data) == (first.id, key.encode())
        await queue.ack(job)
        assert (await queue.enqueue(key, idempotency_key=key)).id == first.id
    assert await queue.take(0) is None
    assert await queue.dead_letters() == []
