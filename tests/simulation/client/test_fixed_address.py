"""At a fixed address, recipes keep requiring the replicas that have confirmed before."""

import anyio
import pytest

from trivet_client.recipes import NotReplicated

pytestmark = [pytest.mark.long, pytest.mark.trivet_seeds(3)]


async def confirmed_queue(shell, client):
    await client.set("key", "moves the offset")
    await anyio.sleep(5)
    queue = shell.WorkQueue(client, "a")
    assert (await queue.enqueue("first")).replicas == 1
    return queue


async def test_a_replaced_primary_accepts_no_job_and_no_lock(shell, trivet_sentinels):
    servers, old = trivet_sentinels, trivet_sentinels.primary
    async with shell.Client(old.host, old.port, retry_timeout_s=5) as client:
        await confirmed_queue(shell, client)
        with servers.partitioned([old]):
            await anyio.sleep(30)
            with pytest.raises(NotReplicated, match="may have been replaced"):
                await shell.WorkQueue(client, "a").enqueue("job")
            with pytest.raises(NotReplicated):
                await shell.Lock(client, "a").acquire()
            assert (await shell.WorkQueue(client, "b", replicas=0).enqueue("job")).replicas == 0


@pytest.mark.release
async def test_a_restart_does_not_end_the_requirement(shell, trivet_sentinels):
    servers, old = trivet_sentinels, trivet_sentinels.primary
    async with shell.Client(old.host, old.port, retry_timeout_s=5) as client:
        queue = await confirmed_queue(shell, client)
        servers.kill(next(node for node in servers.nodes if node != old))
        await client.execute("SAVE")
        servers.kill(old)
        servers.restart(old)
        with pytest.raises(NotReplicated):
            await queue.enqueue("job")


async def test_a_promoted_replica_at_the_address_needs_no_replica(shell, trivet_sentinels):
    """A proxy's address leads to the new primary. Here the roles change twice instead."""
    servers, first = trivet_sentinels, trivet_sentinels.primary
    async with shell.Client(first.host, first.port, retry_timeout_s=5) as client:
        queue = await confirmed_queue(shell, client)
        servers.failover()
        await anyio.sleep(30)
        servers.kill(servers.primary)
        await anyio.sleep(60)
        assert servers.primary == first
        assert (await queue.enqueue("job")).replicas == 0
