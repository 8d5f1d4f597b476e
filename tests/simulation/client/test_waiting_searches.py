"""A search that waits for the build of its index gets the server's reply, and other commands run meanwhile."""

from functools import partial
from time import monotonic

import anyio
import pytest

from tests.simulation.client.applications import connect, machine_of, together
from trivet_client import ClientError, ServerError
from trivet_client.events import ConnectionFailed, Retry
from trivet_client.search import NumericField, SortBy, TagField
from trivet_node.server.search import upkeep

pytestmark = [
    pytest.mark.long,
    pytest.mark.interpreted,
    pytest.mark.trivet_seeds(1),
    pytest.mark.shells("asyncio", "trio"),
]


async def during_build(shell, servers, build_s, command):
    """Return the result of `command(client)`, or its error as text, with an index that is incomplete for `build_s`."""
    events = []
    async with connect(shell, servers, on_event=events.append) as client:
        await client.ft_create("docs", TagField("tag"), prefix="doc:")
        await client.hset("doc:1", "tag", "red")

        async def run():
            await anyio.sleep(0.1)
            try:
                return await command(client)
            except ServerError as error:
                return str(error)

        async def write_until_built():
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(upkeep, "catch_up", lambda *_: False)
                patch.setattr(upkeep, "is_complete", lambda *_: False)
                began_at = monotonic()
                for count in range(1, build_s + 1):
                    await anyio.sleep(1)
                    assert await client.incr("count") == count
                assert monotonic() - began_at < build_s + 1

        _, result = await together(write_until_built, run)
    assert [event for event in events if isinstance(event, ConnectionFailed | Retry)] == []
    return result


def search(client, **options):
    return client.ft_search("docs", "@tag:{red}", **options)


def drop(client):
    return client.ft_dropindex("docs", delete_documents=True)


async def test_a_search_gets_its_result(shell, trivet_server):
    assert (await during_build(shell, trivet_server, 8, search)).total == 1


async def test_a_search_gets_the_timeout_error_of_the_server(shell, trivet_server):
    assert (await during_build(shell, trivet_server, 12, search)).startswith("Timeout limit was reached")


@pytest.mark.release
@pytest.mark.parametrize("timeout_ms", [40_000, 0])
async def test_a_search_waits_for_its_own_timeout(shell, trivet_server, timeout_ms):
    assert (await during_build(shell, trivet_server, 32, partial(search, timeout=timeout_ms))).total == 1


async def test_a_read_of_a_cursor_gets_its_rows(shell, trivet_server):
    async with connect(shell, trivet_server) as client:
        await client.ft_create("docs", TagField("tag"))
        for key in "ab":
            await client.hset(key, "tag", "red")
        rows = client.ft_aggregate_iter("docs", "*", count=1)
        await anext(rows)

        async def build_slowly():
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(upkeep, "catch_up", lambda *_: False)
                patch.setattr(upkeep, "is_complete", lambda *_: False)
                await anyio.sleep(8)

        async def read():
            await anyio.sleep(0.1)
            return await anext(rows)

        assert (await together(build_slowly, read))[1] == {}


async def begun_cursor(client, cluster, maxmemory):
    """Return a cursor whose numbers 1 to 29 are unread, and a key of another shard than the cursor's."""
    await client.ft_create("numbers", NumericField("n", sortable=True))
    for number in range(30):
        await client.hset(str(number), "n", number)
    for node in cluster.nodes:
        await client.execute_on((node.host, node.port), "CONFIG", "SET", "maxmemory", maxmemory)
    rows = client.ft_aggregate_iter("numbers", "*", SortBy("@n", 99), count=4)
    await anext(rows)
    return rows, next(key for key in "abc" if cluster.primary_of(key).port != rows._node.port)


@pytest.mark.release
@pytest.mark.trivet_cluster(down_after_ms=4000)
@pytest.mark.parametrize("maxmemory", [0, 8000], ids=["rows", "keys"])
async def test_a_cursor_gives_all_rows_while_another_shard_fails_over(shell, trivet_cluster, maxmemory):
    async with connect(shell, trivet_cluster) as client:
        rows, key = await begun_cursor(client, trivet_cluster, maxmemory)
        trivet_cluster.kill(trivet_cluster.primary_of(key))
        assert [int(row["n"]) async for row in rows] == list(range(1, 30))


@pytest.mark.release
async def test_a_cursor_without_its_rows_gives_up_on_a_shard_that_stays_down(shell, trivet_cluster):
    async with connect(shell, trivet_cluster, retry_timeout_s=1) as client:
        rows, key = await begun_cursor(client, trivet_cluster, 8000)
        for node in [*trivet_cluster.replicas_of(key), trivet_cluster.primary_of(key)]:
            trivet_cluster.kill(node)
        with pytest.raises(ClientError, match="Search needs all shards"):
            _ = [row async for row in rows]


@pytest.mark.release
async def test_deleting_the_documents_waits_without_a_limit(shell, trivet_server):
    assert await during_build(shell, trivet_server, 32, drop) is True


@pytest.mark.trivet_sentinels(sync=False)
async def test_searches_still_go_to_replicas_and_reuse_their_connection(shell, trivet_sentinels):
    async with connect(shell, trivet_sentinels, read_from_replicas=True) as client:
        await client.ft_create("docs", TagField("tag"), prefix="doc:")
        await anyio.sleep(1)
        for _ in range(20):
            await search(client)
        assert "cmdstat_ft.search" not in str(await client.execute_command("INFO", "commandstats"))
        assert all(len(node.lent) <= 1 for node in machine_of(client).nodes._nodes.values())
