"""Chooses the address of a node for a client: in MOVED, CLUSTER SLOTS, CLUSTER SHARDS and CLUSTER NODES.

A cluster can have clients inside and outside its network. Clients outside use published ports or address translation,
and cannot reach the nodes' own addresses. The port that a client connected to decides: clients of `external-port` get
each node's `external-endpoint`, which gossip distributes, and all others get the nodes' own addresses. The client's
address cannot decide, because behind a published port all clients may have the gateway's address.

If all nodes run on one machine, they know each other by a loopback address. host_for_client() replaces it for clients
of other machines.

(Redis: cluster-preferred-endpoint-type, getPreferredEndpoint. External endpoints are Trivet's own.)
"""

from typing import Final, final

from trivet_node.clients.client import Client
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.options import ENDPOINT_HOSTNAME, ENDPOINT_UNKNOWN, ClusterOptions
from trivet_wire.addresses import came_through_port, host_for_client, parse_address

UNKNOWN_HOSTNAME: Final = "?"
# The name of the external endpoint in a node's metadata.
EXTERNAL_ENDPOINT: Final = "external-endpoint"
# The name of a node's port without TLS in its metadata, if the cluster uses TLS. It is 0 if there is none.
PLAIN_PORT: Final = "plain-port"
# The name of its port for TLS, if only clients use TLS.
TLS_PORT: Final = "tls-port"


@final
class Endpoint:
    """An address. If `host` is None, the client must keep the host that it connected to."""

    def __init__(self, host: str | None, port: int) -> None:
        self.host: str | None = host
        self.port: int = port


def client_endpoint(node: ClusterNode, client: Client, options: ClusterOptions) -> Endpoint:
    """Return the address at which `client` can reach `node`."""
    if is_external(client, options) and EXTERNAL_ENDPOINT in node.metadata:
        address = parse_address(node.metadata[EXTERNAL_ENDPOINT])
        return Endpoint(address.host, address.port)
    port = known_port(node, client, options)
    if options.preferred_endpoint == ENDPOINT_UNKNOWN:
        return Endpoint(None, port)
    if options.preferred_endpoint == ENDPOINT_HOSTNAME:
        return Endpoint(node.hostname or UNKNOWN_HOSTNAME, port)
    return Endpoint(known_host(node, client, options), port)


def known_host(node: ClusterNode, client: Client, options: ClusterOptions) -> str:
    """Return the host of `node` as the other nodes know it, or as `client` does if they run on our machine."""
    return host_for_client(node.host, client.address, client.local_address, options.nat_gateway)


def known_port(node: ClusterNode, client: Client, options: ClusterOptions) -> int:
    """Return the port of `node` of the kind that `client` uses, with or without TLS, or else its only port."""
    if options.tls_port == 0:
        return node.port
    name = TLS_PORT if came_through_port(client.local_address, options.tls_port) else PLAIN_PORT
    return int(node.metadata.get(name, "0")) or node.port


def is_external(client: Client, options: ClusterOptions) -> bool:
    """Return whether `client` connected to `external-port`."""
    return came_through_port(client.local_address, options.external_port)
