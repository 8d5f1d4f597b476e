"""All nodes of a large cluster hear of a failover within a fixed time.

Complete machines for 1,000 nodes would need a million records. But only primaries report failures and vote. So the
primaries and one replica are complete here. The other replicas are models that answer messages and note who claims the
slots. Interpreted, each event takes too long for so many nodes, so there are fewer.
"""

from typing import ClassVar

import pytest

from tests.support.cluster_machines import BUS_PORT, PORT, MachineCluster, Peer
from trivet_node.cluster import machine, messages
from trivet_node.cluster.effects import Event, Received
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import PRIMARY, REPLICA, ClusterNode
from trivet_wire.slots import SLOT_COUNT

NODES = 150 if machine.__file__.endswith(".py") else 1000
SHARDS = 3
NODE_TIMEOUT_MS = 15_000
DELAY_MS = 10
# The others notice the failure within 1.5 node timeouts. They report it after a millisecond for each node. After up to
# another second the replica requests votes. The rest are the delays of the messages.
FAILED_OVER_LIMIT_MS = NODE_TIMEOUT_MS * 3 // 2 + NODES + 1000 + 20 * DELAY_MS


class ReplicaModel(Peer):
    """A replica that answers each message, and remembers the newest claim of each shard."""

    # All models decode the same headers.
    known_records: ClassVar[dict[bytes, NodeRecord]] = {}

    def __init__(self, cluster: MachineCluster, node: ClusterNode, primary: ClusterNode) -> None:
        super().__init__(cluster, node.host)
        self.header = messages.encode_header(node, node.host, primary, SHARDS)
        self.pong = messages.encode_message(messages.PONG, self.header, [])
        # By slots: the epoch and the ID of the owner.
        self.owners: dict[int, tuple[int, str]] = {}

    def handle_event(self, event: Event) -> None:
        if not isinstance(event, Received):
            return
        kind, header, *parts = event.arguments
        if kind == b"PING":
            self.links[event.link].send(self.pong)
        elif kind == b"CLAIM-REQ":
            self.links[event.link].send(messages.encode_message(messages.CLAIM_ACK, self.header, parts))
        sender = messages.decode_message([b"PING", header], self.known_records).sender
        if sender.flags & PRIMARY and sender.slots:
            claim = (sender.config_epoch, sender.id)
            self.owners[sender.slots] = max(claim, self.owners.get(sender.slots, claim))


@pytest.mark.release
def test_all_nodes_hear_of_a_failover() -> None:
    cluster = MachineCluster(0, no_failover=False)
    cluster.options.node_timeout_ms = NODE_TIMEOUT_MS
    cluster.delays_ms = (DELAY_MS, DELAY_MS)
    known = [make_node(number) for number in range(NODES)]
    complete = [cluster.add() for _ in range(SHARDS + 1)]
    models = [ReplicaModel(cluster, known[number], known[number % SHARDS]) for number in range(SHARDS + 1, NODES)]
    for number, node in enumerate(complete):
        node.crash()
        node.disk = nodes_conf(known, number)
        node.restart()
    cluster.run_until(lambda: all(each.is_serving for each in complete[:SHARDS]), NODE_TIMEOUT_MS, 50)

    failed, *others, successor = complete
    slots = failed.state.myself.slots
    failed.crash()

    def is_known() -> bool:
        successor_id = successor.state.myself.id
        return (
            successor.is_serving
            and all(other.state.nodes[successor_id].slots == slots for other in others)
            and all(model.owners[slots][1] == successor_id for model in models)
        )

    cluster.run_until(is_known, FAILED_OVER_LIMIT_MS, 50)


def make_node(number: int) -> ClusterNode:
    node = ClusterNode(f"{number:040x}", PRIMARY if number < SHARDS else REPLICA)
    node.host, node.port, node.bus_port = f"10.0.{number // 250}.{number % 250 + 1}", PORT, BUS_PORT
    node.shard_id = f"{number % SHARDS:040x}"
    if number >= SHARDS:
        node.primary_id = node.shard_id
    else:
        node.config_epoch = number + 1
    return node


def nodes_conf(nodes: list[ClusterNode], own_number: int) -> str:
    """Return the nodes.conf of one of the nodes."""
    lines = []
    for number, node in enumerate(nodes):
        role = "master" if number < SHARDS else "slave"
        flags = f"myself,{role}" if number == own_number else role
        address = f"{node.host}:{node.port}@{node.bus_port},,shard-id={node.shard_id}"
        line = f"{node.id} {address} {flags} {node.primary_id or '-'} 0 0 {node.config_epoch} connected"
        if number < SHARDS:
            line += f" {number * SLOT_COUNT // SHARDS}-{(number + 1) * SLOT_COUNT // SHARDS - 1}"
        lines.append(line)
    return "\n".join([*lines, f"vars currentEpoch {SHARDS} lastVoteEpoch 0\n"])
