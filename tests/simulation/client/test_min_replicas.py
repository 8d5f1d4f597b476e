"""With `min-replicas-to-write 1`, the client's writes wait for the first replica of a new primary."""

import anyio
import pytest

from tests.simulation.client.applications import connect, together
from tests.support.amount import scaled

pytestmark = pytest.mark.long

SETTINGS = {"min-replicas-to-write": 1}


async def count_through_a_kill(shell, servers, primary):
    replies = []

    async def count():
        for _ in range(300):
            replies.append(await client.incr("n"))
            await anyio.sleep(0.02)

    async def kill():
        await anyio.sleep(0.1)
        servers.kill(primary)

    async with connect(shell, servers) as client:
        await together(count, kill)
    assert replies == list(range(1, 301))


@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_sentinels(replicas=2, sync=True, settings=SETTINGS)
async def test_no_write_is_refused_behind_sentinels(shell, trivet_sentinels):
    await count_through_a_kill(shell, trivet_sentinels, trivet_sentinels.primary)


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(replicas=2, sync=True, settings=SETTINGS)
async def test_no_write_is_refused_in_a_cluster(shell, trivet_cluster):
    await count_through_a_kill(shell, trivet_cluster, trivet_cluster.primary_of("n"))
