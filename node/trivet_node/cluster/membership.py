"""Joining the cluster, the nodes' addresses and links, and forgotten nodes.

A node joins by sending MEET. The receiver connects to the sender's address and pings it, to learn its id: a handshake.
An ID counts only if it comes over a link that this node opened itself. The other nodes find the new node, with its ID,
in the gossip of a node that they know. (Redis Cluster specification, "Node handshake"; Redis:
clusterStartHandshake, nodeUpdateAddressIfNeeded.)
"""

from typing import Final

from trivet_node.cluster.effects import Connect, Disconnect
from trivet_node.cluster.messages import NodeRecord
from trivet_node.cluster.nodes import (
    FAIL,
    HANDSHAKE,
    MEET,
    NEVER,
    NO_ADDRESS,
    NO_FAILOVER,
    PFAIL,
    PRIMARY,
    REPLICA,
    ClusterNode,
    Introduction,
    new_id,
    same_shard,
)
from trivet_node.cluster.state import ANNOUNCE, ANNOUNCE_SOON, SAVE, SAVE_DURABLY, SCHEDULE_CHECKS, ClusterState, Link
from trivet_wire.addresses import host_as_heard
from trivet_wire.units import MS_PER_S

HANDSHAKE_TIMEOUT_MIN_MS: Final = 1000
FORGET_MS: Final = 60_000
_RECONNECT_FIRST_MS: Final = 50
_RECONNECT_LAST_MS: Final = 1000
_CLAIMED_FLAGS: Final = PRIMARY | REPLICA | NO_FAILOVER


def start_handshake(state: ClusterState, host: str, port: int, bus_port: int, greeting: int) -> None:
    """Connect to an address to learn the node's ID. `greeting` is MEET if that node must add this one, else 0."""
    for node in state.nodes.values():
        if node.is_handshaking() and node.host == host and node.bus_port == bus_port:
            return
    node = ClusterNode(new_id(state.random), HANDSHAKE | greeting)
    node.host = host
    node.port = port
    node.bus_port = bus_port
    node.created_ms = state.now_ms
    if greeting == MEET:
        node.introduction, node.met_ms = Introduction.MET, state.now_ms
    state.nodes[node.id] = node
    connect(state, node)


def add_gossiped_node(state: ClusterState, record: NodeRecord, sender_host: str) -> ClusterNode:
    """Add a node that another node knows. Its ID is known, so this node cannot join another cluster by mistake.

    Gossip usually tells that node of this one, too. If not, introductions.py does.
    """
    node = ClusterNode(record.id, record.flags & _CLAIMED_FLAGS)
    node.host = host_as_heard(record.host, sender_host)
    node.port = record.port
    node.bus_port = record.bus_port
    node.shard_id = record.shard_id
    node.primary_id = record.primary_id
    node.created_ms = state.now_ms
    node.known_by_gossip = True
    node.introduction = Introduction.NOT_VOUCHED
    state.nodes[node.id] = node
    _attach_earlier_links(state, node)
    _save_nodes(state, node)
    connect(state, node)
    return node


def attach_link(state: ClusterState, link: Link, sender_id: str, sender: ClusterNode | None) -> None:
    """Note who has opened an incoming link. `sender` is None while this node does not know that one."""
    link.sender_id = sender_id
    if sender is None:
        return
    link.node = sender
    # A link can belong to a handshake, or be meant for a former node at this address. So it ends no MEETs.
    if sender.introduction is not Introduction.MET and not same_shard(sender, state.myself):
        end_introduction(state, sender)


def end_introduction(state: ClusterState, node: ClusterNode) -> None:
    if node.introduction is Introduction.DUE:
        state.save_change_of(node)
    node.introduction = Introduction.NEEDLESS


def _attach_earlier_links(state: ClusterState, node: ClusterNode) -> None:
    """A new node may have connected before this one has heard of it."""
    for link in state.links.values():
        if link.node is None and link.sender_id == node.id:
            attach_link(state, link, node.id, node)


def handshake_timeout_ms(state: ClusterState) -> int:
    return max(state.options.node_timeout_ms, HANDSHAKE_TIMEOUT_MIN_MS)


def complete_handshake(state: ClusterState, node: ClusterNode, sender: NodeRecord) -> None:
    """Set the ID of a node that has answered. Remove the node if its ID is known already or this node's own."""
    known = state.nodes.get(sender.id)
    if known is not None:
        if known is not state.myself:
            update_address(state, known, node.host, sender)
        remove_node(state, node)
        return
    del state.nodes[node.id]
    node.id = sender.id
    # CLUSTER MEET may have named another port of the node, such as the one without TLS.
    node.port = sender.port
    node.flags &= ~(HANDSHAKE | MEET)
    node.created_ms = state.now_ms
    node.flags |= sender.flags & _CLAIMED_FLAGS
    node.primary_id = sender.primary_id
    state.nodes[node.id] = node
    _attach_earlier_links(state, node)
    state.forgotten.pop(node.id, None)
    state.unannounced_nodes[node.id] = node
    state.todo |= ANNOUNCE_SOON
    _save_nodes(state, node)
    update_details(state, node, sender)


def update_details(state: ClusterState, node: ClusterNode, record: NodeRecord) -> None:
    """Update hostname, shard, metadata and NO_FAILOVER of a node from its own record."""
    if (node.hostname, node.shard_id, node.metadata) != (record.hostname, record.shard_id, record.metadata):
        node.hostname = record.hostname
        node.shard_id = record.shard_id
        node.metadata = record.metadata
        state.save_change_of(node)
    flags = (node.flags & ~NO_FAILOVER) | (record.flags & NO_FAILOVER)
    if flags != node.flags:
        node.flags = flags
        state.save_change_of(node)


def update_address(state: ClusterState, node: ClusterNode, seen_host: str, sender: NodeRecord) -> None:
    """Update a node's address and reconnect, if it has changed. `seen_host` is the address its message came from."""
    _move(state, node, sender.host or seen_host, sender)


def _move(state: ClusterState, node: ClusterNode, host: str, sender: NodeRecord) -> None:
    if not host or (node.host, node.port, node.bus_port) == (host, sender.port, sender.bus_port):
        return
    state.log("notice", f"Node {node.id} has a new address: {host}:{sender.port}")
    node.host = host
    node.port = sender.port
    node.bus_port = sender.bus_port
    node.flags &= ~NO_ADDRESS
    close_link(state, node)
    connect(state, node)
    state.todo |= SAVE


def clear_address(state: ClusterState, node: ClusterNode) -> None:
    """Remove a node's address, because another node answers there."""
    close_link(state, node)
    node.flags |= NO_ADDRESS
    node.host = ""
    node.port = 0
    node.bus_port = 0
    state.todo |= SAVE


def update_own_host(state: ClusterState, local_host: str) -> None:
    """Use the address that another node connected to as our own, unless cluster-announce-ip is set."""
    myself = state.myself
    if state.options.announce_host or not local_host or myself.host == local_host:
        return
    state.log("warning", f"This node has a new address: {local_host}")
    myself.host = local_host
    state.todo |= SAVE | ANNOUNCE


def connect(state: ClusterState, node: ClusterNode) -> None:
    """Open a link to a node."""
    number = state.next_link
    state.next_link += 1
    node.link = number
    node.link_is_up = False
    state.links[number] = Link(number, node, state.now_ms, state.unix_offset_ms)
    if node.ping_sent_ms == NEVER:
        # The node is marked as failing if no answer comes within the node timeout.
        node.ping_sent_ms = state.now_ms
    state.effects.append(Connect(number, node.host, node.bus_port))
    state.todo |= SCHEDULE_CHECKS


def close_link(state: ClusterState, node: ClusterNode) -> None:
    """Close the link to a node, if there is one."""
    if node.link:
        state.effects.append(Disconnect(node.link))
        mark_link_closed(state, node)


def mark_link_closed(state: ClusterState, node: ClusterNode) -> None:
    """Schedule a new connection after the link to a node has closed. The delay doubles with each failed attempt."""
    was_up = node.link_is_up
    state.links.pop(node.link, None)
    node.link = 0
    node.kinds = None
    node.link_is_up = False
    node.failed_connections = 0 if was_up else node.failed_connections + 1
    delay_ms = min(_RECONNECT_LAST_MS, _RECONNECT_FIRST_MS << min(node.failed_connections, 10))
    node.reconnect_at_ms = state.now_ms + delay_ms
    state.todo |= SCHEDULE_CHECKS
    if node.ping_sent_ms == NEVER:
        node.ping_sent_ms = state.now_ms


def remove_node(state: ClusterState, node: ClusterNode) -> None:
    """Remove a node from the state and close the link to it."""
    close_link(state, node)
    for link in [link for link in state.links.values() if link.node is node]:
        link.node = None
    state.remove(node)
    state.todo |= SAVE


def forget(state: ClusterState, node: ClusterNode) -> None:
    """Remove a node and ignore gossip about it for FORGET_MS."""
    state.forgotten[node.id] = state.now_ms + FORGET_MS
    remove_node(state, node)
    _save_nodes(state, node)


def forget_failed_nodes(state: ClusterState) -> None:
    """Forget the nodes that have been failed for longer than `cluster-forget-failed-after`.

    Only nodes without slots and replicas are forgotten, and only by a node that reaches a majority. If such a node
    returns, it becomes a replica of its successor, but it gets no vote and no clients until CLUSTER MEET adds it again.
    """
    after_ms = state.options.forget_failed_after_ms
    if after_ms == 0 or state.in_minority:
        return
    primaries = {node.primary_id for node in state.nodes.values()}
    for node in state.other_nodes():
        # After a restart of this node, the time begins again.
        failed_ms = state.now_ms - max(node.failed_since_ms, state.started_ms)
        if node.flags & FAIL != 0 and failed_ms > after_ms and not node.slots and node.id not in primaries:
            state.log("warning", f"Node {node.id} forgotten: failed for over {failed_ms // MS_PER_S} seconds")
            forget(state, node)


def is_forgotten(state: ClusterState, node_id: str) -> bool:
    """Return whether gossip about a node must be ignored."""
    until_ms = state.forgotten.get(node_id)
    return until_ms is not None and state.now_ms < until_ms


def replace_failing_address(state: ClusterState, node: ClusterNode, record: NodeRecord, sender_host: str) -> None:
    """Update the address of a failing node, or of one without an address, from the record of a node that reaches it."""
    is_lost = node.is_failing() or node.flags & NO_ADDRESS != 0
    if is_lost and record.flags & (PFAIL | FAIL | NO_ADDRESS) == 0 and record.host:
        _move(state, node, host_as_heard(record.host, sender_host), record)


def _save_nodes(state: ClusterState, changed: ClusterNode) -> None:
    """With synchronous replication, a new node can replace this one at once. A power failure must not lose it."""
    state.save_change_of(changed)
    if state.follows_record:
        state.todo |= SAVE | SAVE_DURABLY
