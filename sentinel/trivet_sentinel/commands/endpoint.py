"""Chooses the address of a node or of another sentinel for a client.

A cluster can have clients inside and outside its network, for example outside a network of containers. Clients of
`external-port` get the external endpoints, which nodes send in CLUSTER SHARDS, and sentinels before their hello
messages. All others get the servers' own addresses, as do other sentinels and events. If a server runs on our machine,
host_for_client() replaces its loopback address for clients of other machines.
"""

from trivet_sentinel.commands.state import Client
from trivet_sentinel.machine.state import Sentinel
from trivet_wire.addresses import Address, came_through_port, host_for_client


def client_address(sentinel: Sentinel, client: Client, address: Address) -> Address:
    """Return the address at which `client` can reach the server at `address`."""
    is_external = came_through_port(client.local_address, sentinel.options.external_port)
    if is_external and address in sentinel.external_endpoints:
        return sentinel.external_endpoints[address]
    told = sentinel.announced_address(address)
    host = host_for_client(told.host, client.address, client.local_address, sentinel.options.nat_gateway)
    return Address(host, told.port)
