"""Registers a new connection, and removes what a connection has left in the server: at RESET, or at its end."""

from trivet_node.clients.client import HAS_REFUSALS, PRIMARY, TRACKING, UNAUTHENTICATED, Client
from trivet_node.server.state import Server


def add_client(server: Server, address: str, local_address: str) -> Client:
    """Register a new connection and return its client."""
    server.last_client_id += 1
    keyspace = server.keyspace
    client = Client(server.last_client_id, keyspace.database(0), address, local_address, server.monotonic_ms)
    client.parser.bulk_max = server.config.proto_max_bulk_len
    reset_authentication(server, client)
    server.clients[client.id] = client
    server.memory.clients.activate(client)
    server.stats.connections_received += 1
    return client


def reset_authentication(server: Server, client: Client) -> None:
    """Make the client one of the default user, and require AUTH if that user needs a password."""
    client.set_user(server.users.default)
    if server.users.needs_login():
        client.flags |= UNAUTHENTICATED
        client.parser.authenticated = False
    else:
        client.flags &= ~UNAUTHENTICATED
        client.parser.authenticated = True


def remove_client(server: Server, client: Client) -> None:
    """Remove all state of a client whose connection is closed."""
    server.pubsub.forget(client)
    unwatch_all(server, client)
    server.blocking.forget(client)
    stop_tracking(server, client)
    leave_session(server, client)
    if client.wants_bookmarks:
        server.bookmarks.lost_at_ms = server.monotonic_ms
    server.bookmarks.forget(client)
    server.monitoring.remove_monitor(client)
    server.clients.pop(client.id, None)
    _remove_replication_link(server, client)
    server.memory.clients.remove(client)


def leave_session(server: Server, client: Client) -> None:
    """Separate a client from its session, if it has one. The session stays, and its age counts from now."""
    numbering = client.numbering
    if numbering is None:
        return
    client.numbering = None
    client.flags &= ~HAS_REFUSALS
    del server.session_clients[numbering.session_id]
    session = server.sessions.find(numbering.session_id)
    if session is not None:
        server.sessions.touch(session, server.stopwatch.clock.monotonic_ms())


def unwatch_all(server: Server, client: Client) -> None:
    watch = client.watch
    if watch.keys:
        server.watchers.discard(client.id)
    for index, key in watch.keys:
        server.keyspace.database(index).unwatch(key, watch)
    watch.keys.clear()
    watch.broken = False


def stop_tracking(server: Server, client: Client) -> None:
    """CLIENT TRACKING OFF. Do nothing if the client does not track."""
    if client.tracking is None:
        return
    for prefix in client.tracking.prefixes:
        server.tracking.remove_prefix(prefix, client.id)
    client.tracking = None
    client.flags &= ~TRACKING
    server.tracking.clients -= 1
    stop_tracking_if_unused(server)


def stop_tracking_if_unused(server: Server) -> None:
    """Stop observing changes of keys if no client tracks and no key is recorded."""
    if server.tracking.is_empty():
        server.keyspace.set_change_listener(None)


def _remove_replication_link(server: Server, client: Client) -> None:
    """Update replication if the closed connection led to a replica or to the primary."""
    replication = server.replication
    replica = replication.replicas.remove(client)
    if replica is not None:
        server.held_replies.acknowledgements.forget_link(replica, server.monotonic_ms)
        if replica.member:
            server.tick_soon()
        server.log.warning(f"Connection with replica {replica.name()} lost.")
        if not replication.replicas.connected:
            replication.no_replicas_since_ms = server.monotonic_ms
    primary_link = replication.primary_link
    if client.flags & PRIMARY != 0 and primary_link is not None and primary_link.client is client:
        server.drivers.primary_link.link_lost()
