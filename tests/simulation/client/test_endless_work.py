"""The client does not send a command that has kept a primary busy to its successor (rule B8)."""

import pytest

from tests.simulation.client.applications import connect
from trivet_client import ClientError
from trivet_deploy.servers.simulated_host.servers import SimulatedNode
from trivet_deploy.testing.in_process.simulated.runner import SimulatedRunner

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(1)]

ENDLESS = "while true do end"
# The failover comes before the old primary would answer a repeated read with BUSY.
IMPATIENT = {"busy-failover-timeout": 3000, "busy-reply-threshold": 60_000}
MODES = [
    pytest.param(sync, marks=pytest.mark.trivet_sentinels(sync=sync, settings=IMPATIENT)) for sync in (False, True)
]


def all_nodes():
    return [each for each in SimulatedRunner.current.world.machines if isinstance(each, SimulatedNode)]


def slow_nodes():
    nodes = all_nodes()
    for node in nodes:
        node.script_ms = 100
    return nodes


async def script(client):
    await client.execute("EVAL", ENDLESS, 1, "a")


async def reading_script(client):
    await client.execute("EVAL_RO", ENDLESS, 1, "a")


async def watched_transaction(client):
    async with client.watch("a") as transaction:
        transaction.multi().command("EVAL_RO", ENDLESS, 1, "a")


async def check_one_victim(shell, servers, work, **options):
    nodes = slow_nodes()
    async with connect(shell, servers, **options) as client:
        await client.set("a", 1)
        with pytest.raises(ClientError) as caught:
            await work(client)
        assert sum(node.server.scripts.is_running() for node in nodes) == 1
        assert "is not repeated" in str(caught.value)
        assert await client.incr("a") == 2


@pytest.mark.release
@pytest.mark.trivet_sentinels(sync=True)
@pytest.mark.parametrize("decode_responses", [False, True])
async def test_an_endless_script_stops_only_one_node(shell, trivet_sentinels, decode_responses):
    await check_one_victim(shell, trivet_sentinels, script, decode_responses=decode_responses)


@pytest.mark.release
@pytest.mark.parametrize("sync", MODES)
@pytest.mark.parametrize("work", [reading_script, watched_transaction])
async def test_an_endless_read_stops_only_one_node(shell, trivet_sentinels, sync, work):
    await check_one_victim(shell, trivet_sentinels, work)


@pytest.mark.release
@pytest.mark.trivet_cluster(sync=True)
async def test_it_stops_only_one_node_of_a_cluster(shell, trivet_cluster):
    await check_one_victim(shell, trivet_cluster, script)


@pytest.mark.trivet_sentinels(sync=True)
async def test_a_script_is_repeated_if_the_primary_hangs_after_earlier_long_work(shell, trivet_sentinels):
    (primary,) = [node for node in all_nodes() if node.is_primary]
    async with connect(shell, trivet_sentinels) as client:
        primary.slow_down(10)
        await client.execute("EVAL", "for _ = 1, 400 do redis.call('incr', KEYS[1]) end", 1, "a")
        trivet_sentinels.pause(trivet_sentinels.primary)
        assert await client.execute("EVAL", "return redis.call('incr', KEYS[1])", 1, "a") == 401
