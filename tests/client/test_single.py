"""The client with one server that is no cluster."""

import math

import anyio
import pytest

from tests.simulation.client.applications import together
from tests.support.client_checks import blocked_clients, eventually, kill_clients
from tests.support.processes import require_redis_server, start_redis_server
from trivet_client import AuthenticationError, NoScriptError, ServerError, WrongTypeError


async def test_commands_of_any_keys(shell, server):
    async with shell.Client(*server.address, client_name="me") as client:
        assert await client.mset({"a": 1, "b": 2, "c": 3}) is True
        assert await client.mget("a", "b", "c") == [b"1", b"2", b"3"]
        assert sorted([key async for key in client.scan_iter()]) == [b"a", b"b", b"c"]
        assert b"name=me" in await client.execute("CLIENT", "LIST")
        assert await client.execute("HSET", "h", "f", "v") == 1
        assert await client.execute("HGETALL", "h") == {b"f": b"v"}
        assert await client.delete_nonatomic("a", "b", "c", "h") == 4
        assert await client.execute("RPUSH", "l", "x", "y") == 2
        with pytest.raises(WrongTypeError):
            await client.get("l")
        with pytest.raises(NoScriptError):
            await client.execute("EVALSHA", "0" * 40, 0)
        with pytest.raises(ServerError, match="unknown command"):
            await client.execute("NOSUCH")


async def test_a_restart_is_waited_out(shell, server):
    async with shell.Client(*server.address, retry_timeout_s=20) as client:
        await client.set("k", "v")
        server.kill()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(anyio.to_thread.run_sync, server.start)
            assert await client.set("k", "w") is True
        assert await client.get("k") == b"w"


async def add_during_a_break(client, server):
    """One transaction ends the link of the blocked reader and adds an entry, so the reader cannot be back before."""
    await eventually(lambda: blocked_clients(server.port), 1)
    pipeline = client.pipeline(transaction=True)
    pipeline.command("CLIENT", "KILL", "TYPE", "normal")
    pipeline.command("XADD", "a", "7-1", "f", "new")
    await pipeline.execute()


@pytest.mark.parametrize(("protocol", "has_entry"), [(2, True), (3, True), (3, False)])
async def test_xread_from_the_end_misses_no_entry_in_a_break(shell, server, protocol, has_entry):
    server.call("XADD", "other", "9-1", "f", "old")
    server.call("XADD", "known", "3-1", "f", "old")
    if has_entry:
        server.call("XADD", "a", "5-1", "f", "old")
    async with shell.Client(*server.address, protocol=protocol) as client:
        found, _ = await together(
            lambda: client.xread({"other": "$", "known": "3-1", "a": "$"}, block=5000),
            lambda: add_during_a_break(client, server),
        )
        assert found == {b"a": [(b"7-1", {b"f": b"new"})]}


async def test_xread_from_the_end_returns_no_earlier_entry_of_its_pipeline_after_a_break(shell, server):
    async with shell.Client(*server.address) as client:
        pipeline = client.pipeline()
        pipeline.xadd("own", {"f": "v"}, id="1-1")
        pipeline.xread({"own": "$"}, block=2000)
        found, _ = await together(pipeline.execute, lambda: add_during_a_break(client, server))
        assert found == [b"1-1", {}]


@pytest.mark.xfail(
    strict=True, reason="the client cannot learn the last ID behind a write without a further round trip"
)
async def test_xread_from_the_end_behind_a_write_misses_no_entry_in_a_break(shell, tmp_path):
    with start_redis_server(tmp_path) as server:
        async with shell.Client(*server.address) as client:
            pipeline = client.pipeline()
            pipeline.xadd("a", {"f": "own"}, id="1-1")
            pipeline.xread({"a": "$"}, block=2000)
            found, _ = await together(pipeline.execute, lambda: add_during_a_break(client, server))
    assert found == [b"1-1", {b"a": [(b"7-1", {b"f": b"new"})]}]


async def test_an_idle_connection_that_the_server_closed_is_not_used(shell, server):
    """The client never repeats INCR after a lost reply, so INCR would fail on a dead connection."""
    async with shell.Client(*server.address, retry_timeout_s=20) as client:
        assert await client.incr("n") == 1
        kill_clients(server.port, "TYPE", "normal")
        assert await client.incr("n") == 2


async def test_passwords(shell, tmp_path):
    require_redis_server()
    with start_redis_server(tmp_path, "--requirepass", "secret") as server:
        async with shell.Client(*server.address, password="secret") as client:
            assert await client.ping() == b"PONG"
        async with shell.Client(*server.address, username="default", password="secret") as client:
            assert await client.ping() == b"PONG"
        for password in ("wrong", None):
            with pytest.raises(AuthenticationError):
                async with shell.Client(*server.address, password=password):
                    pass


def test_options_are_checked(shell):
    with pytest.raises(ValueError, match="retry_lost"):
        shell.Client("h", 1, retry_lost="sometimes")
    with pytest.raises(TypeError):
        shell.Client("h", 1, no_such_option=1)
    for options, message in [
        ({"db": 1}, "unknown option db: use database"),
        ({"database": "1"}, "database must be a number, not str"),
        ({"response_timeout_s": None}, "response_timeout_s must be a number .math.inf for no limit., not NoneType"),
        ({"tls": True}, "tls must be SSLContext or None, not bool"),
    ]:
        with pytest.raises(TypeError, match=f"^{message}$"):
            shell.Client(**options)


async def test_timeouts_can_be_infinite(shell, server):
    async with shell.Client(*server.address, connect_timeout_s=math.inf, response_timeout_s=math.inf) as client:
        assert await client.incr("n") == 1
