"""maxmemory-clients: close the largest clients when all clients together use too much memory.

Replicas, primaries, and clients that sent CLIENT NO-EVICT neither count nor are closed. cron.py checks the limit in
every tick, and eviction.py before it evicts keys. (Redis: networking.c evictClients.)

Without that setting too, a client of MONITOR that lags is closed before its output costs a key or a write.
"""

from typing import Final

from trivet_node.clients.client import CLOSE_NOW, NO_EVICT, Client
from trivet_node.clients.limits import NORMAL_CLASS, PUBSUB_CLASS, client_class
from trivet_node.clients.memory import memory_bytes
from trivet_node.server.state import Server

# A monitor with less unsent output may only be waiting for an fsync or a replica.
_LAG_BYTES: Final = 256 * 1024


def limit_bytes(server: Server) -> int:
    """Return the limit for all clients together, 0 if there is none."""
    config = server.config
    if config.maxmemory_clients >= 0:
        return config.maxmemory_clients
    # A negative number is a percentage of maxmemory.
    return config.maxmemory * -config.maxmemory_clients // 100


def evictable_clients(server: Server) -> list[Client]:
    """Return the clients that can be closed."""
    return [client for client in _counted_clients(server) if client.flags & NO_EVICT == 0]


def _counted_clients(server: Server) -> list[Client]:
    """Return the clients that the limit is about."""
    return [client for client in server.clients.values() if client_class(client) in (NORMAL_CLASS, PUBSUB_CLASS)]


def evict_clients(server: Server) -> None:
    """Close the largest clients until the rest is within the limit."""
    limit = limit_bytes(server)
    if limit == 0:
        return
    clients = server.memory.clients
    clients.measure_active()
    if int(clients.held_bytes + clients.reply_bytes) <= limit:
        return
    held = [(memory_bytes(client), client) for client in _counted_clients(server) if client.flags & CLOSE_NOW == 0]
    total = sum([size for size, _ in held])
    if total <= limit:
        return
    held = [entry for entry in held if entry[1].flags & NO_EVICT == 0]
    held.sort(key=_size, reverse=True)
    for size, client in held:
        _evict(server, client, size)
        total -= size
        if total <= limit:
            return


def evict_lagging_monitors(server: Server) -> None:
    """Call this when the node is above maxmemory."""
    for client in list(server.monitoring.monitors.values()):
        if client.unsent_bytes >= _LAG_BYTES and client.flags & (CLOSE_NOW | NO_EVICT) == 0:
            _evict(server, client, memory_bytes(client))
            server.memory.clients.remove(client)


def _evict(server: Server, client: Client, size: int) -> None:
    server.log.notice(f"Evicting client: id={client.id} addr={client.address} tot-mem={size}")
    server.close_client(client, CLOSE_NOW)
    server.stats.clients_evicted += 1


def _size(entry: tuple[int, Client]) -> int:
    return entry[0]
