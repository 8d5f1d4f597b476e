"""Whether a node needs this package. It imports the other modules only then."""

from trivet_node.clients.client import CLUSTER_READONLY, PRIMARY, Client
from trivet_node.cluster.effects import ResetTimer
from trivet_node.cluster.slots import ALL_SLOTS
from trivet_node.cluster.state import ClusterState
from trivet_node.server.state import CHECK_LOADING, Server


def needs_shards(server: Server, client: Client, is_change: bool) -> bool:
    """Return False outside a cluster, and if this node would run the client's commands on all slots now."""
    if server.cluster is None or client.flags & PRIMARY != 0 or server.checks & CHECK_LOADING != 0:
        return False
    state = server.cluster.state
    may_serve = server.role.is_primary or (client.flags & CLUSTER_READONLY != 0 and not is_change)
    has_all = state.shard_slots() == ALL_SLOTS and not state.table.migrating and not server.pauses.held_slots
    return not (may_serve and has_all and state.healthy)


def wake(server: Server) -> None:
    """Have driver.py work soon."""
    if server.cluster is not None:
        server.drivers.cluster_bus.perform(ResetTimer())


def is_in_use(server: Server, state: ClusterState) -> bool:
    """Return whether driver.py may have something to do."""
    search, traffic = server.search, state.search
    return search.coordinator is not None or search.catalog.size_bytes != 0 or bool(traffic.inbox or traffic.differing)
