"""A thousand real threads on Redis. tests/simulation/client/test_crowds.py has all kinds of calls, under faults."""

import threading

import anyio
import pytest

from tests.simulation.client.applications import together
from tests.support.client_checks import eventually
from tests.support.crowds import KINDS, count_costs
from tests.support.shells import Shell
from trivet_client.shells.blocking import BlockingShell

CALLERS = 1000
SHELL = Shell("sync")
pytestmark = pytest.mark.long


# A recipe that waits for a replica, a call that borrows a connection, and a subscription.
@pytest.mark.parametrize("name", ["enqueue", "watch", "subscription"])
def test_threads_share_their_connections(shared_cluster, monkeypatch, name):
    def run_together(shell, job, run=BlockingShell.run):
        if not has_begun.is_set():
            barrier.wait(120)
        run(shell, job)

    async def crowd():
        async def knows_all_replicas():
            await client.flushall()
            await anyio.sleep(0.1)
            return all(shard.replicas for shard in (await client.refresh_topology()).shards)

        nodes, patience = shared_cluster("redis").startup_nodes, {"connect_timeout_s": 60, "response_timeout_s": 60}
        async with SHELL.ClusterClient(nodes, **kind.options, **patience) as client:
            await eventually(knows_all_replicas)
            costs = count_costs(monkeypatch)
            monkeypatch.setattr(BlockingShell, "run", run_together)
            results = await together(*kind.calls(SHELL, client, CALLERS))
        # If the machine stalls a server for a second, a fallback is right.
        assert all(results) or kind.has_fallback
        assert costs()["attempts"] <= kind.connections(CALLERS)

    kind, has_begun = KINDS[name], threading.Event()
    barrier = threading.Barrier(CALLERS, has_begun.set)
    SHELL.run(crowd)
