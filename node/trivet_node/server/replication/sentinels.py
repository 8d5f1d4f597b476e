"""Tells the sentinels of a change that they would otherwise learn only from the next INFO, up to ten seconds later."""

from trivet_node.server.connections.pubsub import deliver
from trivet_node.server.state import Server
from trivet_wire.pushes import CHANGE_PREFIX, HANDOVER_PREFIX, HELLO_CHANNEL


def report_change(server: Server) -> None:
    """Call this when a replica has connected or this node has stepped down. A cluster's sentinels poll instead."""
    if server.cluster is None and HELLO_CHANNEL.encode() in server.pubsub.channels.subscribers:
        deliver(server, HELLO_CHANNEL.encode(), CHANGE_PREFIX + server.run_id.encode())


def report_promotion(server: Server) -> None:
    """Call this when a member of a synchronous shard has become its primary."""
    deliver(server, HELLO_CHANNEL.encode(), CHANGE_PREFIX + server.run_id.encode())


def report_handover(server: Server) -> None:
    """Call this when the node gives up its role. The sentinels of a cluster then look for the new primary."""
    deliver(server, HELLO_CHANNEL.encode(), HANDOVER_PREFIX + server.run_id.encode())
