"""A node in cluster mode for tests, with one other primary that it knows, and no bus."""

from tests.support.node import TestNode
from trivet_node.cluster.effects import Tick
from trivet_node.cluster.nodes import PRIMARY, ClusterNode
from trivet_node.config.settings import Config
from trivet_node.server import cluster

OTHER_ID = "b" * 40
REPLICA_ID = "c" * 40
# The slots of the keys `a` and `b`.
SLOT_OF_A = 15495
SLOT_OF_B = 3300


class TestClusterNode(TestNode):
    """A node in cluster mode. `other` is a second primary; the host collects what the cluster machine requests."""

    __test__ = False

    def __init__(self, config: Config | None = None) -> None:
        config = config or Config()
        config.cluster_enabled = True
        super().__init__(config, monotonic_ms=1000)
        cluster.join(self.server, "")
        cluster.handle_event(self.server, Tick(), 1000)
        assert self.server.cluster is not None
        self.state = self.server.cluster.state
        self.other = self.add_node(OTHER_ID, PRIMARY, 7002)

    def add_node(self, node_id: str, flags: int, port: int) -> ClusterNode:
        """Add another node at 10.0.0.2 to this node's view of the cluster."""
        node = ClusterNode(node_id, flags)
        node.host = "10.0.0.2"
        node.port = port
        node.bus_port = port + 10000
        node.shard_id = node_id
        node.pong_received_ms = node.data_received_ms = 1000
        node.link_is_up = True
        self.state.nodes[node_id] = node
        return node

    def assign_slots(self, mine: int, others: int) -> None:
        """Give slots to this node and to `other`; see cluster/slots.py for these sets."""
        self.state.table.assign(mine, self.state.myself)
        self.state.table.assign(others, self.other)
        cluster.commit(self.server)
