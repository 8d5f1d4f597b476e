"""Parses the reply to CLUSTER SHARDS, of Trivet and of Redis 7."""

from typing import Any, Final

import attrs

from trivet_wire.addresses import Address, parse_address
from trivet_wire.places import HOST_ID, ZONE
from trivet_wire.reply_parsing import as_dict

# A node that does not know its own host name sends this.
_UNKNOWN_HOST: Final = b"?"


@attrs.frozen
class ShardNode:
    """A node of a shard.

    endpoint           the address that clients use
    address            the address that other nodes and sentinels use
    other_port         the port for TLS if `address` has the one without, or the other way round; 0 if there is one port
    external_endpoint  the address for clients outside the cluster's network; None if there is none
    host_id, zone      the settings `host-id` and `availability-zone`; empty if they are not set
    health             `online`, `loading`, `fail` or `failed`
    offset             the replication offset that the asked node has last heard from it
    """

    id: str
    is_primary: bool
    health: str
    endpoint: Address
    address: Address
    other_port: int = 0
    external_endpoint: Address | None = None
    host_id: str = ""
    zone: str = ""
    offset: int = attrs.field(default=0, eq=False)

    @property
    def is_online(self) -> bool:
        return self.health == "online"

    @property
    def has_failed(self) -> bool:
        return self.health.startswith("fail")


@attrs.frozen
class Shard:
    """A shard. `slots` are ranges with both ends included. `id` is empty if the reply has none."""

    slots: tuple[tuple[int, int], ...]
    nodes: tuple[ShardNode, ...]
    id: str = ""

    @property
    def primary(self) -> ShardNode | None:
        """Return the primary. Right after a failover a shard can have two: then return the one that is up."""
        primaries = [node for node in self.nodes if node.is_primary]
        return min(primaries, key=lambda node: (node.has_failed, not node.is_online), default=None)


def parse_shards(reply: Any, asked: Address) -> list[Shard]:
    """Return the shards in a reply to CLUSTER SHARDS, in RESP2 or RESP3 form, from the node at `asked`.

    If a node uses the port of `asked` for TLS, the addresses have the ports for TLS. Nodes without an address (port 0)
    are left out: their place belongs to another node.

    Raises LookupError, TypeError or ValueError if the reply has another form.
    """
    shards = [as_dict(shard) for shard in reply]
    nodes = [[as_dict(node) for node in shard[b"nodes"]] for shard in shards]
    uses_tls = any(node.get(b"tls-port") == asked.port for shard_nodes in nodes for node in shard_nodes)
    names = (b"tls-port", b"port") if uses_tls else (b"port", b"tls-port")
    return [_parse_shard(shard, shard_nodes, asked, names) for shard, shard_nodes in zip(shards, nodes, strict=True)]


def _parse_shard(
    fields: dict[bytes, Any], node_fields: list[dict[bytes, Any]], asked: Address, port_names: tuple[bytes, bytes]
) -> Shard:
    bounds = fields[b"slots"]
    nodes = [_parse_node(node, asked, port_names) for node in node_fields]
    return Shard(
        slots=tuple(zip(bounds[::2], bounds[1::2], strict=True)),
        nodes=tuple(node for node in nodes if node.address.port),
        id=fields.get(b"id", b"").decode(),
    )


def _parse_node(fields: dict[bytes, Any], asked: Address, port_names: tuple[bytes, bytes]) -> ShardNode:
    endpoint, ip = fields.get(b"endpoint"), fields.get(b"ip")
    preferred, other = port_names
    port = fields[preferred] if preferred in fields else fields[other]
    external = fields.get(b"external-endpoint")
    return ShardNode(
        id=fields[b"id"].decode(),
        is_primary=fields[b"role"] == b"master",
        health=fields[b"health"].decode(),
        endpoint=Address(_host(endpoint, asked), port),
        address=Address(_host(ip or endpoint, asked), port),
        other_port=fields.get(other, 0) if preferred in fields else 0,
        external_endpoint=parse_address(external.decode()) if external else None,
        host_id=fields.get(HOST_ID.encode(), b"").decode(errors="replace"),
        zone=fields.get(ZONE.encode(), b"").decode(errors="replace"),
        offset=fields.get(b"replication-offset", 0),
    )


def _host(host: bytes | None, asked: Address) -> str:
    """Return a node's host. A node that does not know its own has the host that we asked."""
    return asked.host if host in (None, b"", _UNKNOWN_HOST) else host.decode()
