"""Transactions, WAIT, scripts, functions, and commands across slots."""

import anyio
import pytest

from tests.support.client_checks import calls_of, kill_clients_beyond_backlog
from tests.support.moving_slot import MovingSlot
from trivet_client import CrossSlotError, NoScriptError, Retry, TransactionAborted, WatchError, WrongTypeError


async def test_errors_in_a_transaction(client):
    pipeline = client.pipeline(transaction=True)
    pipeline.set("a", 1)
    pipeline.lpush("a", "x")
    pipeline.incr("a")
    first, second, third = await pipeline.execute(raise_on_error=False)
    assert (first, type(second), third) == (True, WrongTypeError, 2)
    pipeline.incr("a")
    pipeline.command("SET", "a")
    with pytest.raises(TransactionAborted, match="wrong number of arguments"):
        await pipeline.execute()
    pipeline.incr("a")
    pipeline.incr("b")
    with pytest.raises(CrossSlotError):
        await pipeline.execute()
    assert await client.mget("a", "b") == [b"2", None]


async def test_a_changed_key_stops_the_transaction(client):
    async with client.watch("a") as transaction:
        assert await transaction.get("a") is None
        with pytest.raises(CrossSlotError):
            await transaction.get("b")
        await client.set("a", "theirs")
        transaction.multi().set("a", "mine")
        with pytest.raises(WatchError):
            await transaction.multi().execute()
    assert await client.get("a") == b"theirs"


async def test_an_abandoned_transaction_leaves_nothing_behind(client):
    async def fail(transaction):
        transaction.multi().set("a", 10)
        raise LookupError

    with pytest.raises(LookupError):
        await client.transaction(fail, "a")
    assert await client.incr("a") == 1
    async with client.watch("{a}other") as transaction:
        promise = transaction.multi().incr("a")
    assert promise.result() == 2


async def test_competing_transactions_are_repeated(client):
    async def increase(transaction):
        value = int(await transaction.get("a") or 0) + 1
        transaction.multi().set("a", value)
        return value

    async with anyio.create_task_group() as tasks:
        for _ in range(8):
            tasks.start_soon(client.transaction, increase, "a")
    assert await client.transaction(increase, "a") == 9


async def test_a_watch_ends_with_its_connection_if_the_server_cannot_tell_what_has_happened(shell, server):
    async with shell.Client(*server.address) as client, client.watch("a") as transaction:
        kill_clients_beyond_backlog(server.port, "TYPE", "normal")
        transaction.multi().incr("a")
        with pytest.raises(WatchError):
            await transaction.multi().execute()
    assert server.call("GET", "a") is None


async def test_transactions_follow_their_slot(client, cluster):
    async def increase(transaction):
        transaction.multi().set("a", int(await transaction.get("a")) + 1)

    await client.set("a", 0)
    with MovingSlot(cluster, b"a") as moving:
        for number, step in enumerate([moving.begin, lambda: moving.move_keys(b"a"), moving.finish]):
            step()
            pipeline = client.pipeline(transaction=True)
            pipeline.incr("a")
            pipeline.wait(1, 10_000)
            assert await pipeline.execute() == [2 * number + 1, 1]
            await client.transaction(increase, "a")
        assert await client.get("a") == b"6"


async def test_a_redirected_pipeline_is_repeated_in_one_round(shell, cluster):
    events = []
    async with shell.ClusterClient(cluster.startup_nodes, on_event=events.append) as client:
        with MovingSlot(cluster, b"a") as moving:
            moving.move()
            pipeline = client.pipeline()
            for _ in range(3000):
                pipeline.incr("a")
            assert await pipeline.execute() == list(range(1, 3001))
    # A client that finds a node slow fetches the topology by itself.
    assert [event.size for event in events if isinstance(event, Retry)] in ([3000], [])


async def test_after_wait_one_call_can_read_from_the_replica(client, cluster):
    pipeline = client.pipeline()
    pipeline.set("a", "v")
    pipeline.wait(1, 10_000)
    assert await pipeline.execute() == [True, 1]
    replica = cluster.replica_port(b"a")
    before = calls_of(replica, "get")
    assert await client.with_options(read_from_replicas=True).get("a") == await client.get("a") == b"v"
    assert calls_of(replica, "get") == before + 1
    pipeline.set("a", "w")
    pipeline.wait(2, 10)
    assert (await pipeline.execute())[1] < 2


async def test_scripts_run_on_nodes_that_lack_them(client, cluster):
    sha = await client.script_load("return KEYS[1]")
    script = client.register_script("return redis.call('INCRBY', KEYS[1], ARGV[1])")
    for port in cluster.ports:
        cluster.call(port, "SCRIPT", "FLUSH")
    assert [await client.evalsha(sha, 1, key) for key in "abc"] == [b"a", b"b", b"c"]
    assert await script(["a"], [2]) == 2
    for key, is_transaction in (("b", False), ("c", True)):
        pipeline = client.pipeline(is_transaction)
        pipeline.run_script(script, [key], [5])
        pipeline.incr(key)
        assert await pipeline.execute() == [5, 6]
    await client.script_flush()
    with pytest.raises(NoScriptError):
        await client.evalsha(sha, 1, "a")


async def test_functions_run_on_all_shards(client):
    await client.function_load("#!lua name=mine\nredis.register_function('key', function(keys) return keys[1] end)")
    assert [await client.fcall("key", 1, key) for key in "abc"] == [b"a", b"b", b"c"]
    await client.function_delete("mine")


async def test_commands_split_themselves_by_slot(shell, cluster):
    async with shell.ClusterClient(cluster.startup_nodes, decode_responses=True) as client:
        await client.mset_nonatomic({"a": 1, "b": 2, "c": 3})
        assert await client.mget("c", "a", "none", "b", "a") == ["3", "1", None, "2", "1"]
        assert await client.as_bytes().mget("a", "b") == [b"1", b"2"]
        assert await client.mget_nonatomic([]) == []
        assert await client.exists("a", "b", "a") == await client.touch("a", "b", "c") == 3
        with pytest.raises(CrossSlotError):
            await client.rename("a", "b")
        assert (await client.delete("a", "b"), await client.unlink("b", "c")) == (2, 1)


async def test_a_function_for_redis_py_loses_no_update(shell, client):
    async def increase(pipe):
        value = await pipe.get("n")
        pipe.multi()
        await pipe.set("n", int(value) + 1)
        await pipe.get("n")

    async def repeat():
        for _ in range(10):
            replies.append(await client.with_options(retry_timeout_s=60).transaction(increase, "n"))

    replies = []
    await client.set("n", 0)
    async with anyio.create_task_group() as tasks:
        for _ in range(4):
            tasks.start_soon(repeat)
    assert sorted(int(value) for _, value in replies) == list(range(1, 41))


@pytest.mark.shells("trio", "asyncio")
async def test_commands_after_multi_are_queued_without_await(client):
    async with client.watch("n") as pipe:
        pipe.multi()
        pipe.set("n", 1).incr("n")
        pipe.execute_command("SET", "n", 5)
        assert await client.get("n") is None
        assert await pipe.execute() == [True, 2, True]


@pytest.mark.shells("trio", "asyncio")
async def test_a_caller_who_uses_the_queue_can_still_read(client):
    await client.set("n", 1)
    async with client.watch("n") as transaction:
        queue = transaction.multi()
        queue.set("n", int(await transaction.get("n")) + 1)
    async with client.watch("n") as transaction:
        transaction.multi().incr("n")
        assert await transaction.get("n") == b"2"
    assert await client.get("n") == b"3"
