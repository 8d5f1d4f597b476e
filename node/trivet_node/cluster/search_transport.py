"""Carries search messages of any size over the bus: the questions and answers of server/search/cluster/.

A message travels in chunks, each in one SEARCH message of the bus. The next chunk goes to a link only when the socket
has accepted all earlier bytes. So a heartbeat never waits behind a whole message, and messages do not fill a link up to
cluster-link-sendbuf-limit. The messages of one link keep their order. If the link closes, they are lost.

    enqueue()        queue a message
    send_chunks()    send what the links accept now
    receive()        collect a chunk; a complete message goes to `state.search.inbox`
"""

from typing import Final

from trivet_node.cluster import messages, sending
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ClusterState, Link, Outbox

# The link of a node to itself.
OWN_LINK: Final = 0
# In the inbox: the node at the other end has dropped messages, because it does not know this node yet.
REJECTED: Final = b""
CHUNK_BYTES: Final = 32 * 1024


def enqueue(state: ClusterState, link: int, message: bytes) -> None:
    """Queue a message, which is not empty. The node at the other end must understand SEARCH (versions.py)."""
    if link == OWN_LINK:
        state.search.inbox.append((link, message))
        return
    outbox = state.search.outboxes.setdefault(link, Outbox())
    outbox.messages.append(message)
    outbox.waiting_bytes += len(message)


def waiting_bytes(state: ClusterState, link: int) -> int:
    """Return how many bytes of messages wait for a link."""
    outbox = state.search.outboxes.get(link)
    return 0 if outbox is None else outbox.waiting_bytes


def can_send(state: ClusterState) -> bool:
    """Return whether send_chunks() has something to do."""
    return any(number not in state.links or state.links[number].unsent_bytes == 0 for number in state.search.outboxes)


def send_chunks(state: ClusterState, limit_bytes: int) -> None:
    """Send about `limit_bytes` over each link whose socket has accepted everything so far."""
    header = sending.short_header(state)
    for number, outbox in list(state.search.outboxes.items()):
        link = state.links.get(number)
        if link is not None and link.unsent_bytes == 0:
            _send_some(state, number, outbox, header, limit_bytes)
        if link is None or not outbox.messages:
            del state.search.outboxes[number]


def _send_some(state: ClusterState, link: int, outbox: Outbox, header: bytes, limit_bytes: int) -> None:
    room_bytes = limit_bytes
    while outbox.messages and room_bytes > 0:
        message, offset = outbox.messages[0], outbox.sent_bytes
        chunk = message[offset : offset + min(room_bytes, CHUNK_BYTES)]
        data = messages.encode_message(messages.SEARCH, header, [b"%d" % offset, b"%d" % len(message), chunk])
        sending.send(state, link, messages.SEARCH, data)
        room_bytes -= len(data)
        outbox.waiting_bytes -= len(chunk)
        outbox.sent_bytes += len(chunk)
        if outbox.sent_bytes == len(message):
            outbox.messages.popleft()
            outbox.sent_bytes = 0


def receive(state: ClusterState, link: Link, is_known: bool, parts: list[bytes]) -> None:
    """Handle a SEARCH message. `is_known`: its sender is a node of this cluster."""
    if not parts:
        if is_known:
            state.search.inbox.append((link.number, REJECTED))
        return
    offset, size = int(parts[0]), int(parts[1])
    if offset != link.chunks_bytes:
        link.chunks, link.chunks_bytes = [], 0
    if not is_known or offset != link.chunks_bytes:
        if link.number < 0:
            sending.send_message(state, link.number, messages.SEARCH, [])
        return
    link.chunks.append(parts[2])
    link.chunks_bytes += len(parts[2])
    if link.chunks_bytes >= size:
        state.search.inbox.append((link.number, b"".join(link.chunks)))
        link.chunks, link.chunks_bytes = [], 0


def compare_digest(state: ClusterState, sender: ClusterNode, digest: str) -> None:
    """Note that another primary may have index definitions that this one lacks."""
    if digest and digest != state.search.digest and sender.is_primary() and state.myself.is_primary():
        state.search.differing[sender.id] = None
