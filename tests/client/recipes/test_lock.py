"""Locks and fences on healthy servers."""

import asyncio
import math
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from tests.support.client_checks import blocked_clients, eventually
from trivet_client import CallEnded, Client, WrongTypeError, sync
from trivet_client.recipes import Lock, LockLost, LockTimeout, NotReplicated, StaleToken
from trivet_client.sync import recipes

NAMES = ["a", "{a}", "}", "{", "{}x", "a}:token", b"\xff\x00 "]


async def test_holders_take_turns_with_growing_tokens(shell, store):
    lock, tokens = shell.Lock(store, "a"), []

    async def count():
        for _ in range(3):
            async with lock as lease:
                tokens.append(lease.token)
                await store.set("n", int(await store.get("n") or 0) + 1)

    async with anyio.create_task_group() as group:
        for _ in range(5):
            group.start_soon(count)
    assert await store.get("n") == b"15"
    assert tokens == sorted(set(tokens))
    assert not await lock.locked()


async def test_tokens_grow_after_lost_data_and_with_a_late_clock(shell, store):
    lock = shell.Lock(store, "a")
    async with lock as first:
        pass
    await store.flushall()
    async with lock as second:
        assert second.token > first.token
    ahead = await store.incrby("lock:{a}:token", 10**10)
    async with lock as third:
        assert third.token == ahead + 1


async def test_any_name_has_its_own_lock_and_fence(shell, store):
    leases = {name: await shell.Lock(store, name).acquire(0) for name in NAMES}
    for name, lease in reversed(leases.items()):
        assert await shell.Fence(store, name).execute(lease.token, "INCR", name) == 1
        await lease.release()


async def test_an_expired_holder_is_told_and_cannot_harm_the_next(shell, store):
    old = await shell.Lock(store, "a", ttl_s=0.3, watchdog=False).acquire()
    lock, fence = shell.Lock(store, "a"), shell.Fence(store, "data")
    async with lock as new:
        assert old.is_lost
        assert await fence.execute(new.token, "GET", "data") is None
        with pytest.raises(StaleToken):
            await fence.execute(old.token, "SET", "data", "old")
        for step in (old.renew, old.release):
            with pytest.raises(LockLost):
                await step()
        with pytest.raises(LockTimeout):
            await lock.acquire(0.01)
        assert await fence.execute(new.token, "SET", "data", "new", "NX") == b"OK"
        with pytest.raises(WrongTypeError):
            await fence.execute(new.token, "LPUSH", "data", 1)
        with pytest.raises(ValueError, match="must name the key"):
            await fence.execute(new.token, "SET", "other", 1)
    assert not await new.wait_lost()
    await fence.forget()
    assert await fence.execute(old.token, "GET", "data") == b"new"


async def test_the_end_of_a_block_reports_a_loss_unless_the_block_failed(shell, store):
    with pytest.raises(LockLost):
        async with shell.Lock(store, "a"):
            await store.flushall()
    with pytest.raises(KeyError):
        async with shell.Lock(store, "a").hold():
            await store.flushall()
            raise KeyError


async def test_a_release_wakes_a_blocked_waiter(shell, server):
    events = []
    async with shell.Client(*server.address, on_event=events.append) as client, anyio.create_task_group() as group:
        lock = shell.Lock(client, "a", watchdog=False)
        async with lock:
            group.start_soon(lock.acquire)
            await eventually(lambda: blocked_clients(server.port), 1)
        assert blocked_clients(server.port) == 0
    assert [event.command for event in events if isinstance(event, CallEnded)].count("BLPOP") == 1


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_a_cancellation_at_any_step_frees_the_lock(shell, server):
    async def hold():
        while True:
            async with lock:
                await anyio.lowlevel.checkpoint()

    async with shell.Client(*server.address) as client:
        lock = shell.Lock(client, "a", ttl_s=600)
        for steps in range(40):
            async with anyio.create_task_group() as group:
                group.start_soon(hold)
                for _ in range(steps):
                    await anyio.lowlevel.checkpoint()
                group.cancel_scope.cancel()
            await eventually(lock.locked, False)


@pytest.mark.one_form
def test_a_task_that_is_cancelled_again_and_again_frees_the_lock(server):
    client = Client(*server.address)
    lock = Lock(client, "a", ttl_s=600)

    async def main():
        async with client:
            task = asyncio.create_task(lock.hold()(asyncio.sleep)(600))
            await eventually(lock.locked)
            while task.cancel():
                await asyncio.wait([task], timeout=0)
            assert task.cancelled()
            assert not await lock.locked()

    asyncio.run(main())


def test_a_lock_without_enough_replicas_is_given_back(server):
    with sync.Client(*server.address) as client:
        lock = recipes.Lock(client.with_options(retry_timeout_s=0.5), "a", replicas=1)
        with pytest.raises(NotReplicated, match="0 of 1 replicas"):
            lock.acquire()
        assert not recipes.Lock(client, "a").locked()


@pytest.mark.parametrize(
    "bad",
    [{"name": ""}, {"ttl_s": 0}, {"ttl_s": math.nan}, {"timeout_s": -1}, {"replicas": 1.5}, {"client": sync.Client()}],
)
@pytest.mark.one_form
def test_bad_arguments(bad):
    with pytest.raises((TypeError, ValueError), match=next(iter(bad))):
        Lock(**{"client": Client(), "name": "a", **bad})


@pytest.mark.one_form
def test_blocks_that_end_in_other_threads_release_their_own_leases(server):
    def begin_and_end_another_block(event):
        if isinstance(event, CallEnded) and is_releasing:
            is_releasing.clear()
            in_a_thread(lock.__enter__)
            in_a_thread(lock.__exit__, None, None, None)

    def in_a_thread(*call):
        with ThreadPoolExecutor(1) as thread:
            thread.submit(*call).result()

    is_releasing = []
    with sync.Client(*server.address, on_event=begin_and_end_another_block) as client:
        lock = recipes.Lock(client, "a", timeout_s=0)
        in_a_thread(lock.__enter__)
        is_releasing.append(True)
        lock.__exit__(None, None, None)
        assert not is_releasing and not lock.locked()


async def test_a_lock_has_the_options_of_its_own_view_of_a_client(shell, store):
    """A client keeps what its recipes share, and a view begins as a copy of that client."""
    shell.Lock(store, "a")
    lock = shell.Lock(store.with_options(retry_timeout_s=7), "a")
    assert lock._client.options.retry_timeout_s == lock._release_once._dispatcher.options.retry_timeout_s == 7
