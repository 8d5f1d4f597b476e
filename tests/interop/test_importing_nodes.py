"""A node that imports a slot learns of a failover of its source, so that the move can continue."""

import pytest

from tests.support.clusters import KINDS, kit_cluster
from tests.support.processes import HOST
from trivet_client.options import Options
from trivet_deploy.admin.cluster.rebalancing import unfinished_moves
from trivet_deploy.admin.cluster.view import ClusterConnections
from trivet_wire.addresses import Address
from trivet_wire.slots import key_slot

pytestmark = pytest.mark.release

FAILOVER_TIMEOUT_S = 20.0


@pytest.mark.parametrize("kind", KINDS)
async def test_an_importing_node_learns_the_new_owner(kind: str) -> None:
    with kit_cluster(kind) as running:
        source, target, _ = running.primary_ports()
        key = running.key_of(source)
        slot, successor = int(key_slot(key)), running.replica_port(key)
        importing = ("CLUSTER", "SETSLOT", slot, "IMPORTING", running.node_id(source))
        assert running.call(target, *importing) == b"OK"
        running.kill(source)
        cluster = ClusterConnections(Address(HOST, target), Options())
        try:
            view = await cluster.settled_view(FAILOVER_TIMEOUT_S)
            assert view.owners[slot] == running.node_id(successor).decode()
            [move] = await unfinished_moves(cluster, view)
            assert (move.source, move.slots) == (view.owners[slot], (slot,))
        finally:
            await cluster.close()
