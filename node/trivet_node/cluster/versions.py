"""Which nodes of other releases this node admits, and which kinds of messages they understand.

A node closes a link over which an unknown kind arrives. So each node announces in its header the kinds that it
understands beyond messages.BASIC_KINDS, and a sender of those asks understands().

Nodes older than 0.11 are refused: their heartbeats do not say `recent`. Each link begins with a heartbeat.
"""

from typing import Final

from trivet_node.cluster import messages
from trivet_node.cluster.messages import Message
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ClusterState
from trivet_wire.addresses import Address
from trivet_wire.version import RELEASE_REFUSAL

# A refused node connects again several times in a second.
_LOG_INTERVAL_MS: Final = 60_000


def understands(node: ClusterNode, kind: str) -> bool:
    """Return whether the node is known to understand a kind that is not basic."""
    return node.kinds is not None and kind in node.kinds


def refuses(state: ClusterState, message: Message, peer_host: str) -> bool:
    """Return whether the message shows that its sender is too old, and log that. The caller must close the link."""
    sender = message.sender
    if sender.is_recent or message.kind not in messages.HEARTBEATS:
        return False
    if state.now_ms >= state.refusal_log_at_ms:
        state.refusal_log_at_ms = state.now_ms + _LOG_INTERVAL_MS
        address = Address(sender.host or peer_host, sender.port)
        state.log("warning", f"Refusing node {sender.id} at {address}: it {RELEASE_REFUSAL}")
    return True
