"""A blocked command continues where it was: with the rest of its timeout, and with the IDs that `$` has meant."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import break_links, connect, kill_primary, together

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize("line", ["BRPOP a 8", "BLMPOP 8 1 a LEFT", "XREAD COUNT 1 BLOCK 8000 STREAMS a $"])
async def test_the_timeout_runs_on_during_a_failover(shell, trivet_sentinels, line):
    async def wait():
        started_at = monotonic()
        assert await client.execute(*line.split()) is None
        assert monotonic() - started_at == pytest.approx(8, abs=0.1)

    async def interfere():
        await anyio.sleep(2)
        await kill_primary(trivet_sentinels)

    async with connect(shell, trivet_sentinels) as client:
        await together(wait, interfere)


@pytest.mark.parametrize("break_at_s", [2, 6])
async def test_the_wait_of_one_command_does_not_count_for_the_next_of_its_pipeline(shell, trivet_server, break_at_s):
    async def wait():
        pipeline = client.pipeline()
        pipeline.xread({"a": "0"}, block=5000)
        pipeline.xread({"b": "0"}, block=5000)
        started_at = monotonic()
        assert await pipeline.execute() == [{}, {}]
        assert monotonic() - started_at == pytest.approx(10, abs=0.3)

    async def interfere():
        await anyio.sleep(break_at_s)
        await break_links(trivet_server)

    async with connect(shell, trivet_server) as client:
        await together(wait, interfere)


async def add_during_a_break(client, key):
    """One pipeline ends the link of the reader and adds the entry, so the reader cannot be back in between."""
    await anyio.sleep(1)
    pipeline = client.pipeline()
    pipeline.command("CLIENT", "KILL", "TYPE", "normal")
    pipeline.command("XADD", key, "7-1", "f", "new")
    await pipeline.execute()


@pytest.mark.parametrize(("protocol", "block_ms"), [(2, 0), (3, 5000)])
async def test_xread_gets_the_entry_that_was_added_during_the_break(shell, trivet_server, protocol, block_ms):
    async with connect(shell, trivet_server, protocol=protocol) as client:
        await client.xadd("a", {"f": "old"}, id="5-1")
        read = partial(client.xread, {"missing": "$", "a": "$"}, block=block_ms)
        with anyio.fail_after(10):
            found, _ = await together(read, partial(add_during_a_break, client, "a"))
        assert found == {b"a": [(b"7-1", {b"f": b"new"})]}


async def test_each_xread_of_a_pipeline_keeps_its_own_ids(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        await client.xadd("a", {"f": "old"}, id="9-1")
        await client.xadd("b", {"f": "old"}, id="5-1")
        pipeline = client.pipeline()
        pipeline.xread({"a": "$"}, block=500)
        pipeline.xread({"b": "$"}, block=5000)
        found, _ = await together(pipeline.execute, partial(add_during_a_break, client, "b"))
        assert found == [{}, {b"b": [(b"7-1", {b"f": b"new"})]}]


@pytest.mark.release
async def test_xread_keeps_its_ids_in_the_shard_that_gets_its_slot(shell, trivet_cluster):
    async def move_and_add():
        await anyio.sleep(1)
        source = trivet_cluster.primary_of("a")
        async with trivet_cluster.clients_silenced([source]), connect(shell, trivet_cluster) as other:
            trivet_cluster.move_slot("a")
            await other.xadd("a", {"f": "new"}, id="7-1")

    async with connect(shell, trivet_cluster) as client:
        await client.xadd("a", {"f": "old"}, id="5-1")
        found, _ = await together(partial(client.xread, {"a": "$"}, block=30_000), move_and_add)
        assert found == {b"a": [(b"7-1", {b"f": b"new"})]}
