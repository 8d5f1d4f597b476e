"""DEBUG CHANGE-REPL-ID and REPLICATE. (Redis: debug.c debugCommand.)"""

from trivet_node.clients.client import Client
from trivet_node.replication.history import new_replication_id
from trivet_node.server.persistence import aof
from trivet_node.server.propagation import feed_stream
from trivet_node.server.state import Server
from trivet_wire.replies import encode_command


def change_replication_id(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG CHANGE-REPL-ID. All replicas then need a full synchronization."""
    server.log.notice("Replication ID changed by DEBUG CHANGE-REPL-ID")
    server.replication.history.start_new(new_replication_id(server.random))
    aof.record_point(server)
    client.reply.ok()


def replicate(server: Server, client: Client, arguments: list[bytes]) -> None:
    """DEBUG REPLICATE argument [argument ...]. It sends a command to the replicas without running it here."""
    if server.propagation.enabled and server.role.is_primary:
        feed_stream(server, encode_command(arguments[2:]))
        aof.record_point(server)
    client.reply.ok()
