"""CLUSTER NODES, SHARDS, SLOTS and other commands that describe the cluster. (Redis: group "cluster"; cluster.c.)

Clients and sentinels learn from them which node serves which slots.
"""

from functools import lru_cache
from typing import Final

from trivet_node.clients.client import Client
from trivet_node.cluster import administration, description
from trivet_node.cluster.endpoint import EXTERNAL_ENDPOINT, PLAIN_PORT, TLS_PORT, client_endpoint, is_external
from trivet_node.cluster.failure import failure_report_count
from trivet_node.cluster.nodes import FAIL, ClusterNode
from trivet_node.cluster.options import ENDPOINT_HOSTNAME, ENDPOINT_IP
from trivet_node.cluster.slots import slot_ranges
from trivet_node.cluster.state import ClusterState, Link
from trivet_node.command import ADMIN, LOADING, STALE, Command, CommandError
from trivet_node.commands.cluster.lookup import as_text, cluster_state
from trivet_node.server.state import Server
from trivet_wire.places import HOST_ID, ZONE
from trivet_wire.replies import ReplyBuffer
from trivet_wire.slots import SLOT_COUNT

# Clients ask often, slots seldom move, and there can be thousands of ranges. So the encoded ranges are cached, by all
# that they contain. A few replies are kept, because clients differ in their protocol and in the addresses they get.
_CACHED_REPLIES: Final = 4
_CACHED_SHARDS: Final = 256


def my_id(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER MYID."""
    client.reply.bulk_text(cluster_state(server).myself.id)


def my_shard_id(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER MYSHARDID."""
    client.reply.bulk_text(cluster_state(server).myself.shard_id)


def info(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER INFO."""
    client.reply.verbatim(description.describe_cluster(cluster_state(server)).encode())


def nodes(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER NODES."""
    client.reply.verbatim(description.describe_nodes(cluster_state(server), client).encode())


def replicas(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER REPLICAS node-id."""
    state = cluster_state(server)
    primary = administration.known_node(state, as_text(arguments[2]))
    if not primary.is_primary():
        raise CommandError(b"ERR The specified node is not a master")
    lines = [description.describe_node(state, node, client).encode() for node in state.replicas_of(primary)]
    client.reply.bulk_array(lines)


def count_failure_reports(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER COUNT-FAILURE-REPORTS node-id."""
    state = cluster_state(server)
    client.reply.integer(failure_report_count(state, administration.known_node(state, as_text(arguments[2]))))


def slots(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SLOTS. For each range of slots it returns the primary and the replicas that clients may read from."""
    state = cluster_state(server)
    readable: dict[str, list[ClusterNode]] = {}
    for node in state.nodes.values():
        if node.primary_id and _is_readable(node):
            readable.setdefault(node.primary_id, []).append(node)
    encoded = ReplyBuffer()
    encoded.protocol = client.reply.protocol
    owners: list[tuple[int, int, bytes]] = []
    for primary in state.voters():
        nodes = [primary, *sorted(readable.get(primary.id, []), key=_id_of)]
        for node in nodes:
            _reply_slot_node(state, client, encoded, node)
        owners.append((primary.slots, len(nodes), encoded.take()))
    client.reply.raw(_encoded_slots(tuple(owners)))


def _id_of(node: ClusterNode) -> str:
    return node.id


@lru_cache(maxsize=_CACHED_REPLIES)
def _encoded_slots(owners: tuple[tuple[int, int, bytes], ...]) -> bytes:
    """Return the reply of CLUSTER SLOTS. Each shard is given by its slots, its number of nodes and their encoding."""
    ranges = sorted([(first, last, count, data) for slots, count, data in owners for first, last in slot_ranges(slots)])
    reply = ReplyBuffer()
    reply.array(len(ranges))
    for first, last, count, data in ranges:
        reply.array(2 + count)
        reply.integer(first)
        reply.integer(last)
        reply.raw(data)
    return reply.take()


def _reply_slot_node(state: ClusterState, client: Client, reply: ReplyBuffer, node: ClusterNode) -> None:
    endpoint = client_endpoint(node, client, state.options)
    reply.array(4)
    if endpoint.host is None:
        reply.null()
    else:
        reply.bulk_text(endpoint.host)
    reply.integer(endpoint.port)
    reply.bulk_text(node.id)
    others: list[tuple[str, str]] = []
    if state.options.preferred_endpoint != ENDPOINT_IP:
        others.append(("ip", node.host))
    if state.options.preferred_endpoint != ENDPOINT_HOSTNAME and node.hostname:
        others.append(("hostname", node.hostname))
    reply.map(len(others))
    for name, value in others:
        reply.bulk_text(name)
        reply.bulk_text(value)


def _is_readable(node: ClusterNode) -> bool:
    """Return whether clients may read from a replica."""
    return node.flags & FAIL == 0 and node.has_data()


def shards(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SHARDS. For each shard it returns its slots and its nodes."""
    state = cluster_state(server)
    found = _shards(state)
    reply = client.reply
    reply.array(len(found))
    for _, _, encoded_ranges, nodes in found:
        reply.map(2)
        reply.bulk(b"slots")
        reply.raw(encoded_ranges)
        reply.bulk(b"nodes")
        reply.array(len(nodes))
        for node in nodes:
            _reply_shard_node(state, client, node)


def shard_ids(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER SHARD-IDS. It returns the ID of each node and of its shard. A failover does not change a shard's ID."""
    state = cluster_state(server)
    nodes = [state.myself, *state.other_nodes()]
    client.reply.map(len(nodes))
    for node in nodes:
        client.reply.bulk_text(node.id)
        client.reply.bulk_text(node.shard_id or node.id)


def _shards(state: ClusterState) -> list[tuple[int, str, bytes, list[ClusterNode]]]:
    """Return each shard's first slot, first node's ID, encoded ranges and nodes. The owner of the slots comes first."""
    shards: dict[str, list[ClusterNode]] = {}
    for node in [state.myself, *state.other_nodes()]:
        shards.setdefault(node.shard_id or node.id, []).append(node)
    found: list[tuple[int, str, bytes, list[ClusterNode]]] = []
    for nodes in shards.values():
        nodes.sort(key=_order_in_shard)
        first_slot, encoded_ranges = _encoded_ranges(nodes[0].slots)
        found.append((first_slot, nodes[0].id, encoded_ranges, nodes))
    return sorted(found)


def _order_in_shard(node: ClusterNode) -> tuple[bool, bool, str]:
    return (node.slots == 0, not node.is_primary(), node.id)


@lru_cache(maxsize=_CACHED_SHARDS)
def _encoded_ranges(slots: int) -> tuple[int, bytes]:
    """Return the first slot, or SLOT_COUNT if there is none, and the ranges as CLUSTER SHARDS has them."""
    ranges = slot_ranges(slots)
    reply = ReplyBuffer()
    reply.array(2 * len(ranges))
    for first, last in ranges:
        reply.integer(first)
        reply.integer(last)
    return ranges[0][0] if ranges else SLOT_COUNT, reply.take()


def _reply_shard_node(state: ClusterState, client: Client, node: ClusterNode) -> None:
    reply = client.reply
    endpoint = client_endpoint(node, client, state.options)
    published = [name for name in (EXTERNAL_ENDPOINT, HOST_ID, ZONE) if node.metadata.get(name)]
    ports = [(b"port", endpoint.port)]
    tls_port = int(node.metadata.get(TLS_PORT, "0"))
    if state.options.tls_port and PLAIN_PORT in state.options.metadata:
        plain_port = int(node.metadata.get(PLAIN_PORT, "0"))
        ports = [(b"port", plain_port)] if plain_port else []
        ports.append((b"tls-port", node.port))
    elif tls_port and not is_external(client, state.options):
        ports = [(b"port", node.port), (b"tls-port", tls_port)]
    reply.map(6 + len(ports) + (1 if node.hostname else 0) + len(published))
    reply.bulk(b"id")
    reply.bulk_text(node.id)
    for name, port in ports:
        reply.bulk(name)
        reply.integer(port)
    reply.bulk(b"ip")
    reply.bulk_text(node.host)
    reply.bulk(b"endpoint")
    # An unknown host is null in CLUSTER SLOTS, but empty here.
    reply.bulk_text(endpoint.host or "")
    if node.hostname:
        reply.bulk(b"hostname")
        reply.bulk_text(node.hostname)
    for field in published:
        reply.bulk_text(field)
        reply.bulk_text(node.metadata[field])
    reply.bulk(b"role")
    reply.bulk(b"master" if node.is_primary() else b"replica")
    reply.bulk(b"replication-offset")
    reply.integer(node.offset)
    reply.bulk(b"health")
    reply.bulk(_health(node))


def _health(node: ClusterNode) -> bytes:
    """Return the health of a node. These are the words of Redis 7.0, although its documentation has others."""
    # Sentinels replace a primary before the other nodes mark it as failed. A shard shows only one primary as online.
    if node.flags & FAIL != 0 or (node.is_replaced and node.is_primary() and not node.slots):
        return b"fail"
    if node.is_replica() and not node.has_data():
        return b"loading"
    return b"online"


def links(server: Server, client: Client, arguments: list[bytes]) -> None:
    """CLUSTER LINKS. It returns the links to and from all known nodes."""
    state = cluster_state(server)
    known = [link for link in state.links.values() if link.node is not None and not link.node.is_handshaking()]
    client.reply.array(len(known))
    for link in known:
        _reply_link(client, link)


def _reply_link(client: Client, link: Link) -> None:
    client.reply.fields(
        [
            ("direction", "to" if link.number > 0 else "from"),
            ("node", "" if link.node is None else link.node.id),
            ("create-time", link.created_unix_ms),
            ("events", "rw" if link.unsent_bytes else "r"),
            ("send-buffer-allocated", link.unsent_bytes),
            ("send-buffer-used", link.unsent_bytes),
        ]
    )


SUBCOMMANDS: Final[tuple[Command, ...]] = (
    Command("cluster|count-failure-reports", 3, count_failure_reports, ADMIN | STALE),
    Command("cluster|info", 2, info, STALE),
    Command("cluster|links", 2, links, STALE),
    Command("cluster|myid", 2, my_id, STALE),
    Command("cluster|myshardid", 2, my_shard_id, STALE),
    Command("cluster|nodes", 2, nodes, STALE),
    Command("cluster|replicas", 3, replicas, ADMIN | STALE),
    # Sentinels name the shards of CLUSTER SHARDS by this reply, so a node answers both or neither.
    Command("cluster|shard-ids", 2, shard_ids, LOADING | STALE),
    Command("cluster|shards", 2, shards, LOADING | STALE),
    Command("cluster|slaves", 3, replicas, ADMIN | STALE),
    Command("cluster|slots", 2, slots, LOADING | STALE),
)
