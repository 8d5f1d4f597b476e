"""Closes connections for what they have not done in time: send a request, finish one, or read their output."""

from trivet_node.clients.client import CLOSE_NOW
from trivet_node.server.state import Server
from trivet_wire.units import MS_PER_S


def close_idle_clients(server: Server) -> None:
    """Close clients that are idle for too long, or that exceed the limit of their output or query buffer."""
    timeout_ms = server.config.timeout * MS_PER_S
    if timeout_ms != 0:
        now_ms = int(server.stopwatch.clock.now_ms())
        for client in server.clients.values():
            if abs(now_ms - int(client.last_active_ms)) > timeout_ms and client.may_time_out():
                server.log.write("verbose", "Closing idle client")
                server.close_client(client, CLOSE_NOW)
    for client in server.memory.clients.active:
        if client.flags & CLOSE_NOW == 0 and (
            (client.unsent_bytes != 0 and server.exceeds_output_limit(client)) or server.exceeds_query_limit(client)
        ):
            server.close_client(client, CLOSE_NOW)
