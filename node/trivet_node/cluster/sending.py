"""Sends messages to other nodes, and chooses the nodes that their gossip mentions."""

from typing import Final

from trivet_node.cluster import messages
from trivet_node.cluster.effects import Send
from trivet_node.cluster.epochs import claim_doubt
from trivet_node.cluster.nodes import FAIL, HANDSHAKE, MYSELF, NEVER, NO_ADDRESS, PFAIL, ClusterNode
from trivet_node.cluster.state import ClusterState

# A heartbeat mentions so many random nodes. A node gets heartbeats from all others, so it hears of each node equally
# often in a cluster of any size. (Redis mentions a tenth of the nodes: clusterSendPing.)
GOSSIP_SAMPLE: Final = 3


def encode_heartbeat(state: ClusterState, kind: str, about: list[ClusterNode]) -> bytes:
    """Return a PING, PONG or MEET with gossip about the given nodes."""
    return messages.encode_message(kind, _header(state), [messages.encode_gossip(node) for node in about])


def known_nodes(state: ClusterState) -> list[ClusterNode]:
    """Return all nodes that gossip can mention: the address is known, and a message has come from them.

    Failing nodes are mentioned in any case, because a failover needs the reports. Another node may have taken their
    address, and after a restart of this node, no message may ever come from them.
    """
    return [
        node
        for node in state.nodes.values()
        if node.flags & (MYSELF | HANDSHAKE) == 0
        and (node.is_failing() or (node.flags & NO_ADDRESS == 0 and node.last_received_ms() != NEVER))
    ]


def sample_nodes(state: ClusterState) -> list[ClusterNode]:
    """Return the nodes for an ordinary heartbeat: PFAIL nodes, unannounced changes and a random sample.

    In a large cluster the sample seldom has a certain node. So failed nodes that still own slots are always mentioned:
    a node that has missed the FAIL message needs the reports for its vote. The same holds for an idle one in any
    cluster, because its replica may need the reports to stand for election.
    """
    candidates = known_nodes(state)
    if len(candidates) <= GOSSIP_SAMPLE:
        return candidates
    chosen = {node.id: node for node in state.random.sample(candidates, GOSSIP_SAMPLE)}
    has_news = len(state.unannounced_nodes) != 0
    is_large = state.is_large()
    for node in candidates:
        awaits_successor = node.flags & FAIL != 0 and node.slots != 0
        needs_reports = node.flags & PFAIL != 0 or (awaits_successor and (is_large or node.idle_at != ""))
        if needs_reports or (has_news and node.id in state.unannounced_nodes):
            chosen[node.id] = node
    return list(chosen.values())


def send(state: ClusterState, link: int, kind: str, data: bytes) -> None:
    """Send an encoded message over a link."""
    state.message_counts.sent[kind] = state.message_counts.sent.get(kind, 0) + 1
    if kind in (messages.PING, messages.MEET) and link in state.links:
        state.links[link].ping_times_ms.append(state.now_ms)
    state.effects.append(Send(link, data))


def broadcast(state: ClusterState, kind: str, parts: list[bytes]) -> None:
    """Send a message other than a heartbeat to all connected nodes."""
    send_to_all(state, kind, messages.encode_message(kind, _header(state), parts))


def announce(state: ClusterState) -> None:
    """Send a heartbeat to all connected nodes."""
    send_to_all(state, messages.PONG, encode_heartbeat(state, messages.PONG, sample_nodes(state)))


def send_to_all(state: ClusterState, kind: str, data: bytes) -> None:
    """Send an encoded message to all connected nodes that have shown their ID.

    At an address that is only known by gossip, a node of another cluster may answer.
    """
    for node in state.other_nodes():
        if node.link_is_up and not node.known_by_gossip:
            send(state, node.link, kind, data)


def send_message(state: ClusterState, link: int, kind: str, parts: list[bytes]) -> None:
    """Send a message other than a heartbeat over one link."""
    send(state, link, kind, messages.encode_message(kind, _header(state), parts))


def publish(state: ClusterState, kind: str, channel: bytes, message: bytes, receivers: list[ClusterNode]) -> None:
    """Send a published message to those of `receivers` that are connected."""
    data = messages.encode_message(kind, short_header(state), [channel, message])
    for node in receivers:
        if node.link_is_up:
            send(state, node.link, kind, data)


def ping(state: ClusterState, node: ClusterNode) -> None:
    send(state, node.link, messages.PING, encode_heartbeat(state, messages.PING, sample_nodes(state)))
    if node.ping_sent_ms == NEVER:
        node.ping_sent_ms = state.now_ms


def can_ping(node: ClusterNode) -> bool:
    """Return whether the link to a node is up, and no PING waits for its answer."""
    return node.link_is_up and node.ping_sent_ms == NEVER


def ping_idle(state: ClusterState, nodes: list[ClusterNode]) -> None:
    """Ping those of `nodes` for which can_ping() holds."""
    for node in nodes:
        if can_ping(node):
            ping(state, node)


def short_header(state: ClusterState) -> bytes:
    """Return the header for the kinds of messages of which there are many."""
    primary = state.shard_primary(state.myself) or state.myself
    return messages.encode_short_header(state.myself, state.options.announce_host, primary, state.current_epoch)


def _header(state: ClusterState) -> bytes:
    primary = state.shard_primary(state.myself) or state.myself
    table = state.table
    has_open_slots = state.myself.is_primary() and (table.migrating or table.importing)
    return messages.encode_header(
        state.myself,
        state.options.announce_host,
        primary,
        state.current_epoch,
        table if has_open_slots else None,
        doubt=claim_doubt(state),
        search_digest=state.search.digest,
        stream_id=state.stream_id if state.manual_failover.has_paused else b"",
    )
