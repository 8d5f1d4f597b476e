"""Which nodes of other releases this node admits, and which kinds of messages they understand.

A node closes a link over which an unknown kind arrives. So each node announces in its header the kinds that it
understands beyond messages.BASIC_KINDS, and a sender of those asks understands().

Nodes older than 0.10 are refused. Their heartbeats look like those of 0.10, and only later releases say `recent`. So
the messages of any other sender wait until the shell has read its release from INFO. A refused node is asked again when
it returns, because it may have been upgraded.
"""

from typing import Final

from trivet_node.cluster import messages
from trivet_node.cluster.effects import AskRelease, Received, ReleaseKnown
from trivet_node.cluster.messages import Message
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ClusterState
from trivet_wire.addresses import Address

# A refused node connects again several times in a second.
_LOG_INTERVAL_MS: Final = 60_000


def understands(node: ClusterNode, kind: str) -> bool:
    """Return whether the node is known to understand a kind that is not basic."""
    return node.kinds is not None and kind in node.kinds


def must_wait(state: ClusterState, event: Received, message: Message) -> bool:
    """Return whether the release of the sender is unknown. If so, keep the message for end_wait()."""
    sender = message.sender
    if sender.id not in state.waiting_messages:
        if sender.is_recent or message.kind not in messages.HEARTBEATS or sender.id in state.admitted_ids:
            return False
        state.waiting_messages[sender.id] = []
        address = Address(sender.host or event.peer_host, sender.port)
        known = state.nodes.get(sender.id)
        is_member = known is not None and address == Address(known.host, known.port)
        state.effects.append(AskRelease(sender.id, address, is_member))
    state.waiting_messages[sender.id].append(event)
    return True


def forget_link(state: ClusterState, link: int) -> None:
    """Drop the waiting messages of a closed link. They would bring it back."""
    for waiting in state.waiting_messages.values():
        waiting[:] = [event for event in waiting if event.link != link]


def end_wait(state: ClusterState, answer: ReleaseKnown) -> list[Received]:
    """Admit a node, or log its refusal. Return its messages that have waited."""
    node_id = answer.question.node_id
    if answer.refusal is None:
        state.admitted_ids.add(node_id)
    elif state.now_ms >= state.refusal_log_at_ms:
        state.refusal_log_at_ms = state.now_ms + _LOG_INTERVAL_MS
        state.log("warning", f"Refusing node {node_id} at {answer.question.address}: it {answer.refusal}")
    return state.waiting_messages.pop(node_id)
