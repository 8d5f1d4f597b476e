"""Lost replies and silent nodes: what is repeated, what the error says, and when the call ends."""

from contextlib import AsyncExitStack

import anyio
import pytest

from tests.support.client_checks import PATIENCE_S, blocked_clients, eventually
from tests.support.scripted_server import UNKNOWN, scripted, shards
from trivet_client import ClusterUnavailable, ConnectionLost


@pytest.mark.parametrize("retry_lost", ["safe", "always", "never"])
async def test_commands_on_a_key_are_repeated_together_or_not_at_all(shell, retry_lost):
    replies = [b"", None, b"+OK\r\n", b":1\r\n"]

    async def node(request):
        return replies.pop(0) if request[0] in (b"SET", b"INCR") else UNKNOWN

    async with scripted(node) as server, shell.ClusterClient([server.address], retry_lost=retry_lost) as client:
        pipeline = client.pipeline()
        pipeline.set("n", 0)
        pipeline.incr("n")
        results = await pipeline.execute(raise_on_error=False)
    if retry_lost == "always":
        assert (results, server.names()) == ([True, 1], [b"SET", b"INCR"] * 2)
    else:
        assert (list(map(type, results)), server.names()) == ([ConnectionLost] * 2, [b"SET", b"INCR"])


@pytest.mark.parametrize("later", [None, b"-CLUSTERDOWN x\r\n", b"-OOM x\r\n"])
async def test_a_write_that_may_have_run_is_never_said_not_to_have_run(shell, steady_clock, later):
    async def node(request):
        return UNKNOWN if request[0] != b"SET" else later if len(server.names()) > 1 else None

    async with scripted(node) as server, shell.ClusterClient([server.address]) as client:
        with pytest.raises(ConnectionLost, match="outcome is unknown"):
            await client.with_options(retry_timeout_s=0.1, retry_lost="safe").set("k", "v")


async def test_deadlines_hold_on_a_silent_node(shell, steady_clock):
    async def node(request):
        return b"" if request[0] in (b"GET", b"BLPOP") else UNKNOWN

    async with scripted(node) as server, shell.Client(*server.address, response_timeout_s=60) as patient:
        client = patient.with_options(retry_timeout_s=0.1)
        with (
            anyio.fail_after(PATIENCE_S),
            pytest.raises((ConnectionLost, ClusterUnavailable), match="no reply in time"),
        ):
            await client.blpop("k", 0.1)
        with anyio.fail_after(PATIENCE_S), pytest.raises(ClusterUnavailable, match="no reply in time"):
            await client.get("k")


async def test_an_idle_blocked_call_needs_one_connection_and_has_no_deadline(shell, steady_clock):
    async def node(request):
        if request[0] != b"BLPOP":
            return UNKNOWN
        await anyio.sleep(0.7)
        return b"_\r\n"

    async with scripted(node) as server, shell.ClusterClient([server.address]) as client:
        before = server.connections
        assert await client.with_options(retry_timeout_s=0.3).blpop("k") is None
        assert server.connections == before + 1


async def test_a_hung_node_does_not_stall_other_shards(client, cluster):
    hung = cluster.primary_port(b"a")
    cluster.call(hung, "CLIENT", "PAUSE", 20_000, "WRITE")
    async with anyio.create_task_group() as tasks:
        try:
            for _ in range(20):
                tasks.start_soon(client.incr, "a")
            await eventually(lambda: blocked_clients(hung) > 0)
            assert [await client.incr(key) for key in "bcbc"] == [1, 1, 2, 2]
        finally:
            cluster.call(hung, "CLIENT", "UNPAUSE")
    assert await client.get("a") == b"20"


async def test_all_addresses_may_change_behind_a_startup_address(shell):
    async def entrance(request):
        return shards(present.address) if request[0] == b"CLUSTER" else UNKNOWN

    async def node(request):
        return b":1\r\n" if request[0] == b"INCR" else UNKNOWN

    async with scripted(entrance) as startup, scripted(node) as new, AsyncExitStack() as stack:
        async with scripted(node) as present:
            client = await stack.enter_async_context(shell.ClusterClient([startup.address]))
            assert await client.incr("n") == 1
        present = new
        assert await client.incr("n") == 1
        assert new.names() == [b"INCR"]
