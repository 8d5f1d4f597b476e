"""Parses the reply to CLUSTER SHARDS, of Trivet, Redis and Valkey."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, TypeVar

import attrs

from trivet_wire.addresses import Address, parse_address
from trivet_wire.places import HOST_ID, ZONE
from trivet_wire.reply_parsing import as_dict
from trivet_wire.slots import SLOT_COUNT

_T = TypeVar("_T")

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

    If a node uses the port of `asked` for TLS, the addresses have the ports for TLS.

    A node or a shard that cannot be read is left out, and so is a node without an address. For example, a node that
    restarts without its files gets a new ID, and the others keep its old ID with the port 0 or with no port.

    Raises TypeError or ValueError if the reply has another form, so that no shard can be read.
    """
    shards = readable_entries(_shard_fields, reply)
    uses_tls = any(node.get(b"tls-port") == asked.port for _, nodes in shards for node in nodes)
    names = (b"tls-port", b"port") if uses_tls else (b"port", b"tls-port")
    parsed = readable_entries(lambda shard: _parse_shard(shard[0], shard[1], asked, names), shards)
    if reply and not parsed:
        raise ValueError("the reply to CLUSTER SHARDS has no readable shard")
    return parsed


def readable_entries(parse: Callable[[Any], _T], entries: Iterable[Any]) -> list[_T]:
    """Return `parse(entry)` for each entry of a reply, except for those that lack a field or have another form."""
    parsed = []
    for entry in entries:
        with suppress(LookupError, TypeError, ValueError, AttributeError):
            parsed.append(parse(entry))
    return parsed


def slot_range(bounds: Iterable[Any]) -> tuple[int, int]:
    """Return the first and the last slot of a range in a reply. Raises TypeError or ValueError."""
    first, last = map(int, bounds)
    if not 0 <= first <= last < SLOT_COUNT:
        raise ValueError(f"{first}-{last} is no range of slots")
    return first, last


def _shard_fields(shard: Any) -> tuple[dict[bytes, Any], list[dict[bytes, Any]]]:
    fields = as_dict(shard)
    return fields, readable_entries(as_dict, fields[b"nodes"])


def _parse_shard(
    fields: dict[bytes, Any], node_fields: list[dict[bytes, Any]], asked: Address, port_names: tuple[bytes, bytes]
) -> Shard:
    bounds = fields[b"slots"]
    nodes = readable_entries(lambda node: _parse_node(node, asked, port_names), node_fields)
    return Shard(
        slots=tuple(map(slot_range, zip(bounds[::2], bounds[1::2], strict=True))),
        nodes=tuple(node for node in nodes if node.address.port),
        id=fields.get(b"id", b"").decode(),
    )


def _parse_node(fields: dict[bytes, Any], asked: Address, port_names: tuple[bytes, bytes]) -> ShardNode:
    endpoint, ip = fields.get(b"endpoint"), fields.get(b"ip")
    preferred, other = port_names
    port = int(fields.get(preferred) or fields.get(other, 0))
    external = fields.get(b"external-endpoint")
    return ShardNode(
        id=fields[b"id"].decode(),
        is_primary=fields[b"role"] == b"master",
        health=fields[b"health"].decode(),
        endpoint=Address(_host(endpoint, asked), port),
        address=Address(_host(ip or endpoint, asked), port),
        other_port=fields.get(other, 0) if fields.get(preferred) else 0,
        external_endpoint=parse_address(external.decode()) if external else None,
        host_id=fields.get(HOST_ID.encode(), b"").decode(errors="replace"),
        zone=fields.get(ZONE.encode(), b"").decode(errors="replace"),
        offset=fields.get(b"replication-offset", 0),
    )


def _host(host: bytes | None, asked: Address) -> str:
    """Return a node's host. A node that does not know its own has the host that we asked."""
    return asked.host if host in (None, b"", _UNKNOWN_HOST) else host.decode()
