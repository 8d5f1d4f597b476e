"""A new primary lets the writes of sessions wait for `min-replicas-to-write`, instead of refusing them (rule X12).

Its replicas need a moment to connect, so each failover would otherwise show as NOREPLICAS. The wait begins with a
promotion or a start. checks.py ends it when the node first serves with enough replicas, or tick() after its time.
"""

from typing import Final

from trivet_node.clients.client import Client
from trivet_node.server.state import CHECK_GOOD_REPLICAS, Server

WAIT_MS: Final = 20_000


def begin(server: Server) -> None:
    """Begin the wait. Call this when the node has been promoted, or has loaded its data."""
    if server.config.min_replicas_to_write != 0:
        server.first_replicas_until_ms = server.stopwatch.clock.monotonic_ms() + WAIT_MS
        server.changes.report()


def applies_to(server: Server, client: Client) -> bool:
    """Return whether a write of this client waits for replicas now."""
    is_waiting = server.first_replicas_until_ms != 0 and server.checks & CHECK_GOOD_REPLICAS != 0
    return is_waiting and client.numbering is not None


def tick(server: Server) -> bool:
    """End the wait if its time is over. Return whether the requests that it has postponed must be read again."""
    if server.first_replicas_until_ms != 0 and server.stopwatch.clock.monotonic_ms() >= server.first_replicas_until_ms:
        server.first_replicas_until_ms = 0
    is_over = server.first_replicas_until_ms == 0 or server.checks & CHECK_GOOD_REPLICAS == 0
    if not is_over or not server.has_writes_for_first_replicas:
        return False
    server.has_writes_for_first_replicas = False
    return True
