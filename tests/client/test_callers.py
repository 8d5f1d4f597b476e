"""Many callers of one client: tasks, threads, event loops and processes, also blocked and interrupted ones."""

import asyncio
import gc
import random
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from tests.support.client_checks import blocked_clients, eventually
from tests.support.processes import run_program
from trivet_client import ClusterClient, ConnectionLost, sync

pytestmark = [pytest.mark.long, pytest.mark.shells("asyncio", "sync", "trio", "uvloop")]


async def test_each_of_many_callers_gets_its_own_reply(shell, client):
    count = 100 if shell.name == "sync" else 2000

    async def increase(number):
        assert await client.incrby(f"key:{number}", number) == number

    async with anyio.create_task_group() as tasks:
        for number in range(count):
            tasks.start_soon(increase, number)
    assert await client.dbsize() == count


@pytest.mark.parametrize(("count", "limit"), [(100, 1024), (6, 3)])
async def test_blocked_callers_do_not_keep_out_the_one_who_serves_them(shell, server, count, limit):
    popped = []

    async def pop():
        popped.append(int((await client.blpop("jobs"))[1]))

    async with (
        shell.Client(*server.address, max_connections_per_node=limit) as client,
        anyio.create_task_group() as tasks,
    ):
        for _ in range(count):
            tasks.start_soon(pop)
        await eventually(lambda: blocked_clients(server.port), min(count, limit - 1))
        await client.rpush("jobs", *range(count))
    assert sorted(popped) == list(range(count))


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_a_cancelled_pop_takes_nothing(shell, server):
    async with shell.Client(*server.address) as client:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(client.blpop, "jobs")
            await eventually(lambda: blocked_clients(server.port), 1)
            tasks.cancel_scope.cancel()
        await eventually(lambda: blocked_clients(server.port), 0)
        await client.rpush("jobs", 1)
        assert await client.llen("jobs") == 1


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_cancellations_never_mix_replies(client):
    rng = random.Random(1)

    async def echo(name):
        for number in range(20):
            with anyio.move_on_after(rng.uniform(0, 0.002)):
                assert await client.echo(f"{name}:{number}") == b"%d:%d" % (name, number)
        assert await client.echo(name) == b"%d" % name

    async with anyio.create_task_group() as tasks:
        for name in range(20):
            tasks.start_soon(echo, name)


@pytest.mark.shells("trio", "asyncio", "uvloop")
async def test_a_connection_drops_the_reply_of_a_cancelled_call(client):
    async with client.connection("jobs") as connection:
        with anyio.move_on_after(0.01):
            await connection.call("BLPOP", "jobs", 0)
        await client.rpush("jobs", 1)
        assert await connection.call("ECHO", "mine") == b"mine"


async def test_closing_ends_a_blocked_call(shell, server):
    async def close():
        await eventually(lambda: blocked_clients(server.port), 1)
        await client.aclose()

    async with shell.Client(*server.address) as client, anyio.create_task_group() as tasks:
        tasks.start_soon(close)
        with pytest.raises(ConnectionLost, match="closed"):
            await client.blpop("jobs")


@pytest.mark.shells("asyncio", "sync", "uvloop")
async def test_a_client_connects_when_needed_and_closes_when_forgotten(shell, server):
    def is_connected():
        return b"name=lazy" in server.call("CLIENT", "LIST")

    client = shell.Client(*server.address, client_name="lazy")
    assert not is_connected()
    assert await client.incr("n") == 1
    await client.aclose()
    await eventually(is_connected, False)
    assert await client.incr("n") == 2
    del client
    await anyio.sleep(0.01)
    gc.collect()
    await eventually(is_connected, False)


def test_one_client_in_several_event_loops(cluster):
    client = ClusterClient(cluster.startup_nodes)
    with ThreadPoolExecutor(6) as pool:
        assert sorted(pool.map(lambda _: asyncio.run(client.incr("n")), range(24))) == list(range(1, 25))


def test_threads_share_one_connection(server):
    client = sync.Client(*server.address, client_name="shared")
    with ThreadPoolExecutor(16) as pool:
        assert list(pool.map(lambda number: client.incrby(f"n{number}", number), range(1000))) == list(range(1000))
    assert server.call("CLIENT", "LIST").count(b"name=shared") == 1
    client.close()


@pytest.mark.unix("fork()")
def test_a_forked_child_connects_anew(redis_server):
    program = """
        import asyncio, os, sys
        from trivet_client import Client, sync

        blocking, awaited = (kind(sys.argv[1], int(sys.argv[2])) for kind in (sync.Client, Client))

        def ids(run):
            return {blocking.execute("CLIENT", "ID"), run(awaited.execute("CLIENT", "ID"))}

        run = asyncio.new_event_loop().run_until_complete
        of_parent = ids(run)
        if os.fork() == 0:
            print("child", ids(asyncio.run).isdisjoint(of_parent))
            blocking.close()
            sys.exit()
        os.wait()
        print("parent", ids(run) == of_parent)
    """
    assert run_program(program, *redis_server.address) == "child True\nparent True"


def test_a_forked_child_does_not_unsubscribe_its_parent(redis_server):
    program = """
        import os, sys
        from trivet_client import sync

        client = sync.Client(sys.argv[1], int(sys.argv[2]))
        with client.subscribe("other"), client.subscribe("a") as messages:
            if os.fork() == 0:
                with client.subscribe("a"):
                    print(client.publish("a", 1))
                sys.exit()
            os.wait()
            client.publish("a", 2)
            print(messages.get_message(30).data, messages.get_message(30).data, messages.gaps)
    """
    assert run_program(program, *redis_server.address) == "2\nb'1' b'2' 0"


@pytest.mark.release
@pytest.mark.parametrize("receiver", ["caller", "another thread"])
@pytest.mark.unix("signals")
def test_the_blocking_client_works_after_ctrl_c_at_any_moment(own_redis_server, receiver):
    program = """
        import faulthandler, random, signal, sys, threading
        from trivet_client import sync

        def interrupt(*_):
            global handled
            handled = turn
            raise KeyboardInterrupt

        faulthandler.dump_traceback_later(40, exit=True)
        signal.signal(signal.SIGALRM, interrupt)
        if sys.argv[3] == "another thread":
            threading.Thread(target=threading.Event().wait, daemon=True).start()
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGALRM})
        client, rng, handled = sync.Client(sys.argv[1], int(sys.argv[2])), random.Random(1), 0
        for turn in range(1, 401):
            assert client.incr("turns") == turn
            try:
                signal.setitimer(signal.ITIMER_REAL, rng.uniform(0.00001, 0.001))
                # A signal ends only the wait of the thread that receives it.
                if turn % 4 == 0 and sys.argv[3] == "caller":
                    client.blpop("jobs", 0.5)
                # Python ignores an exception in a finalizer, and can run a handler some time after the timer's end.
                while handled < turn:
                    word = rng.randbytes(8)
                    assert client.echo(word) == word
            except KeyboardInterrupt:
                pass
        print(turn)
    """
    assert run_program(program, *own_redis_server.address, receiver) == "400"


def test_the_import_loads_no_server_and_no_optional_library():
    modules = run_program("import sys, trivet_client, trivet_client.sync; print(*sys.modules)").split()
    unwanted = ("trivet_node", "trivet_sentinel", "trivet_deploy", "trio", "opentelemetry", "lupa", "msgspec")
    assert "trivet_client.sync" in modules
    assert [name for name in modules if name.startswith(unwanted)] == []
