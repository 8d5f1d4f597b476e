"""Refuses or closes connections at their limits: their number, their idle time, their input and their output."""

from typing import Final

from trivet_node.clients import limits
from trivet_node.clients.client import CLOSE_NOW, Client
from trivet_node.server.state import Server
from trivet_wire.units import MS_PER_S

# Less output than this needs no check before the end of a command.
_LARGE_OUTPUT_BYTES: Final = 64 * 1024


def connection_refusal(server: Server, host: str) -> bytes:
    """Return the error for a new connection from `host`, empty if it is accepted."""
    connected = len(server.clients) + (0 if server.cluster is None else len(server.cluster.state.links))
    refusal = limits.connection_refusal(server.config, connected, host, server.users.needs_login())
    if refusal:
        server.stats.connections_rejected += 1
    return refusal


def exceeds_output_limit(server: Server, client: Client) -> bool:
    """Return whether the client's output exceeds client-output-buffer-limit. If so, count and log it."""
    waiting_bytes = int(client.unsent_bytes) + len(client.reply)
    exceeds = limits.exceeds_output_limit(server.config, client, waiting_bytes, server.monotonic_ms)
    if exceeds:
        server.stats.output_buffer_limit_disconnections += 1
        server.log.warning(f"Client {client.id} at {client.address} is too slow for its replies: closed.")
    return exceeds


def limit_output(server: Server, client: Client) -> bool:
    """Close the client of a running command if its output is large and exceeds client-output-buffer-limit.

    Drop the output then, and return True. Commands that append many replies call this after each.
    """
    if len(client.reply) < _LARGE_OUTPUT_BYTES:
        return False
    if client.flags & CLOSE_NOW == 0 and exceeds_output_limit(server, client):
        server.close_client(client, CLOSE_NOW)
    if client.flags & CLOSE_NOW == 0:
        return False
    # The earlier requests of this turn still need their replies for receipts. A muted buffer shows other bytes.
    if client.numbering is not None and not client.reply.is_muted():
        client.numbering.copy_replies(client.reply)
    client.reply.take_parts()
    return True


def exceeds_query_limit(server: Server, client: Client) -> bool:
    """Return whether the client exceeds client-query-buffer-limit. If so, count and log it."""
    exceeds = limits.exceeds_query_limit(server.config, client)
    if exceeds:
        server.stats.query_buffer_limit_disconnections += 1
        server.log.warning(f"Client {client.id} at {client.address} reached max query buffer length: closed.")
    return exceeds


def close_idle_clients(server: Server) -> None:
    """Close clients that are idle for too long, or that exceed the limit of their output or query buffer."""
    timeout_ms = server.config.timeout * MS_PER_S
    if timeout_ms != 0:
        now_ms = server.stopwatch.clock.monotonic_ms()
        for client in server.clients.values():
            if now_ms - int(client.last_active_ms) > timeout_ms and client.may_time_out():
                server.log.write("verbose", "Closing idle client")
                server.close_client(client, CLOSE_NOW)
    for client in server.memory.clients.active:
        if client.flags & CLOSE_NOW == 0 and (
            (client.unsent_bytes != 0 and exceeds_output_limit(server, client)) or exceeds_query_limit(server, client)
        ):
            server.close_client(client, CLOSE_NOW)
