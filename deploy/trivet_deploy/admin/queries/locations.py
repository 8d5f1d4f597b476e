"""Asks a cluster node where it is: on which host and in which zone, and at which address for other nodes."""

from trivet_deploy.admin.queries.connection import ServerConnection
from trivet_wire.addresses import Address
from trivet_wire.cluster_shards import ShardNode, parse_shards
from trivet_wire.connection import ErrorReply
from trivet_wire.places import Place, place_of
from trivet_wire.reply_parsing import info_fields


async def ask_places(server: ServerConnection) -> dict[str, Place]:
    """Return the places of all nodes that a node knows, by their IDs. Empty if it refuses. Raises as call_all()."""
    return {node.id: place_of(node.address.host, node.host_id, node.zone) for node in await _ask_nodes(server)}


async def internal_address(server: ServerConnection) -> Address:
    """Return the address at which other nodes reach a node. Raises as call().

    It differs from the address of the connection if that leads to the node's `external-port`.
    """
    nodes = await _ask_nodes(server)
    if outside := {node.id: node for node in nodes if node.endpoint == node.external_endpoint}:
        itself = outside.get((await server.call("CLUSTER", "MYID")).decode())
        if itself is not None:
            return Address(itself.address.host, int(info_fields(await server.call("INFO", "server"))["tcp_port"]))
    return server.address


async def meeting_addresses(server: ServerConnection) -> list[Address]:
    """Return the addresses of a node for CLUSTER MEET. Raises as call().

    Redis takes no host name there. Trivet does, which helps if the name is known only inside the cluster's network.
    """
    address = await internal_address(server)
    if address != server.address:
        return [address]
    return await server.runtime.resolve(address)


async def _ask_nodes(server: ServerConnection) -> list[ShardNode]:
    (reply,) = await server.call_all([("CLUSTER", "SHARDS")])
    shards = [] if isinstance(reply, ErrorReply) else parse_shards(reply, server.address)
    return [node for shard in shards for node in shard.nodes]
