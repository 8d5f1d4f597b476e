"""The recipes keep their guarantees under chaos(). `--trivet-seeds 500` runs more seeds."""

import time
from contextlib import AsyncExitStack
from functools import partial

import pytest
import trio

from tests.simulation.client.applications import together
from tests.simulation.client.guarantees import ALL, CONFIRMED, UNCONFIRMED, take_turns, under_chaos
from tests.support.amount import scaled
from tests.support.processes import wait_until
from trivet_client import Client, sync
from trivet_client.recipes import Leaderboard
from trivet_client.recipes.shared.failures import CALLERS
from trivet_client.sync.recipes import Fence
from trivet_deploy import LocalCluster, LocalServer

pytestmark = pytest.mark.long


@pytest.mark.release
@pytest.mark.trivet_seeds(1)
@pytest.mark.trivet_sentinels(sync=True)
async def test_all_with_sync_behind_sentinels(shell, trivet_sentinels):
    await under_chaos(shell, trivet_sentinels, ALL, is_exact=True)


@pytest.mark.trivet_seeds(scaled(1))
@pytest.mark.trivet_cluster(sync=True)
async def test_all_with_sync_in_a_cluster(shell, trivet_cluster):
    await under_chaos(shell, trivet_cluster, ALL, is_exact=True)


@pytest.mark.release
@pytest.mark.trivet_seeds(1)
async def test_all_without_sync_and_without_failovers(shell, trivet_cluster):
    kinds = ["lost_reply", "lost_request", "delay", "slot_move"]
    await under_chaos(shell, trivet_cluster, ALL, is_exact=True, kinds=kinds)


@pytest.mark.release
@pytest.mark.trivet_seeds(1)
@pytest.mark.parametrize("replicas", [None, 1, 0])
async def test_without_sync_in_a_cluster(shell, trivet_cluster, replicas):
    guarantees = UNCONFIRMED if replicas == 0 else CONFIRMED
    await under_chaos(shell, trivet_cluster, guarantees, replicas=replicas, is_exact=False)


@pytest.mark.release
@pytest.mark.trivet_seeds(1)
@pytest.mark.parametrize("replicas", [None, 0])
async def test_without_sync_behind_sentinels(shell, trivet_sentinels, replicas):
    guarantees = UNCONFIRMED if replicas == 0 else CONFIRMED
    await under_chaos(shell, trivet_sentinels, guarantees, replicas=replicas, is_exact=False)


@pytest.fixture
def three_servers(trivet_seed):
    make = partial(LocalServer, server="simulated", seed=trivet_seed)
    with make() as one, make() as two, make() as three:
        yield one, two, three


@pytest.mark.release
@pytest.mark.trivet_seeds(scaled(1))
async def test_redlock_has_one_valid_lease(shell, three_servers):
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(shell.Client.from_url(each.url)) for each in three_servers]
        for each in three_servers:
            await stack.enter_async_context(each.chaos(rate=0.02))
        await take_turns(
            partial(shell.Redlock, [getattr(each, "blocking", each) for each in clients], "report"), times=3
        )


def test_the_first_step_in_a_new_cluster_outlasts_a_failover():
    with LocalCluster(server="simulated", seed=0) as cluster:
        # The simulated clock starts at a whole minute, and a node's next heartbeat is due half a second later.
        assert time.time() % 60 < 0.2, "the replicas have not announced their data at once"
        primary = cluster.primary_of("orders")
        with (
            sync.ClusterClient.from_url(f"redis://{primary.host}:{primary.port}", retry_timeout_s=30) as client,
            cluster.partitioned(primary),
        ):
            fence = Fence(client, "orders")
            assert fence.execute(1, "INCR", "orders") == 1
            wait_until(lambda: cluster.primary_of("orders") != primary, 30, "the replica takes over")
            assert fence.execute(1, "INCR", "orders") == 2


def test_a_repeated_seed_gives_no_two_steps_one_receipt():
    """The second run draws the caller IDs of the first again. Steps that shared one could skip each other."""

    async def receipts(url, tasks):
        async with Client.from_url(url) as client:
            await together(*[partial(Leaderboard(client, "season").incr, "ann", 1)] * tasks)
            return sorted(await client.keys("*:receipt:*"))

    runs = []
    for tasks in (100, 300, 100):
        with LocalServer(server="simulated", seed=0) as server:
            runs.append(trio.run(receipts, server.url, tasks))
    assert list(map(len, runs)) == [100, 300, 100]
    assert runs[0] == runs[2]


def test_a_step_that_outlives_its_run_leaves_no_id_to_the_next():
    """The garbage collector ends an abandoned coroutine at any later time."""
    with LocalServer(server="simulated", seed=0):
        abandoned = CALLERS.borrow()
    with LocalServer(server="simulated", seed=0):
        running = CALLERS.borrow()
        CALLERS.give_back(*abandoned)
        assert CALLERS.borrow()[0] != running[0]
        CALLERS.give_back(*running)
        assert CALLERS.borrow()[0] == running[0]
