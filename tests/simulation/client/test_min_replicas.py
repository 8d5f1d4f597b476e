"""With `min-replicas-to-write 1`, the client's writes wait for the first replica of a new primary."""

import anyio
import pytest

from tests.simulation.client.applications import connect, together
from tests.support.amount import scaled


@pytest.mark.trivet_seeds(scaled(2))
@pytest.mark.trivet_sentinels(replicas=2, sync=True, settings={"min-replicas-to-write": 1})
async def test_no_write_is_refused_in_a_failover(shell, trivet_sentinels):
    replies = []

    async def count():
        for _ in range(300):
            replies.append(await client.incr("n"))
            await anyio.sleep(0.02)

    async def kill():
        await anyio.sleep(0.1)
        trivet_sentinels.kill(trivet_sentinels.primary)

    async with connect(shell, trivet_sentinels) as client:
        await together(count, kill)
    assert replies == list(range(1, 301))
