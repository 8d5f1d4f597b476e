"""Carries letters of any size over the bus: the questions and answers of server/search/cluster/.

A letter travels in pieces, each a SEARCH message. The next piece goes to a link only when the socket has accepted all
earlier bytes. So a heartbeat never waits behind a whole letter, and letters do not fill a link up to
cluster-link-sendbuf-limit. The letters of one link keep their order. If the link closes, they are lost.

    post()           queue a letter
    send_pieces()    send what the links accept now
    receive()        collect a piece; a complete letter goes to `state.mail.inbox`
"""

from typing import Final

from trivet_node.cluster import messages, sending
from trivet_node.cluster.nodes import ClusterNode
from trivet_node.cluster.state import ClusterState, Link, Outbox

# The link of a node to itself.
OWN_LINK: Final = 0
# In the inbox: the node at the other end has dropped letters, because it does not know this node yet.
RETURNED: Final = b""
PIECE_BYTES: Final = 32 * 1024


def post(state: ClusterState, link: int, letter: bytes) -> None:
    """Queue a letter, which is not empty. The node at the other end must understand SEARCH (versions.py)."""
    if link == OWN_LINK:
        state.mail.inbox.append((link, letter))
        return
    outbox = state.mail.outboxes.setdefault(link, Outbox())
    outbox.letters.append(letter)
    outbox.waiting_bytes += len(letter)


def waiting_bytes(state: ClusterState, link: int) -> int:
    """Return how many bytes of letters wait for a link."""
    outbox = state.mail.outboxes.get(link)
    return 0 if outbox is None else outbox.waiting_bytes


def can_send(state: ClusterState) -> bool:
    """Return whether send_pieces() has something to do."""
    return any(number not in state.links or state.links[number].unsent_bytes == 0 for number in state.mail.outboxes)


def send_pieces(state: ClusterState, limit_bytes: int) -> None:
    """Send about `limit_bytes` over each link whose socket has accepted everything so far."""
    header = sending.short_header(state)
    for number, outbox in list(state.mail.outboxes.items()):
        link = state.links.get(number)
        if link is not None and link.unsent_bytes == 0:
            _send_some(state, number, outbox, header, limit_bytes)
        if link is None or not outbox.letters:
            del state.mail.outboxes[number]


def _send_some(state: ClusterState, link: int, outbox: Outbox, header: bytes, limit_bytes: int) -> None:
    room_bytes = limit_bytes
    while outbox.letters and room_bytes > 0:
        letter, offset = outbox.letters[0], outbox.sent_bytes
        piece = letter[offset : offset + min(room_bytes, PIECE_BYTES)]
        data = messages.encode_message(messages.SEARCH, header, [b"%d" % offset, b"%d" % len(letter), piece])
        sending.send(state, link, messages.SEARCH, data)
        room_bytes -= len(data)
        outbox.waiting_bytes -= len(piece)
        outbox.sent_bytes += len(piece)
        if outbox.sent_bytes == len(letter):
            outbox.letters.popleft()
            outbox.sent_bytes = 0


def receive(state: ClusterState, link: Link, is_known: bool, parts: list[bytes]) -> None:
    """Handle a SEARCH message. `is_known`: its sender is a node of this cluster."""
    if not parts:
        if is_known:
            state.mail.inbox.append((link.number, RETURNED))
        return
    offset, size = int(parts[0]), int(parts[1])
    if offset != link.pieces_bytes:
        link.pieces, link.pieces_bytes = [], 0
    if not is_known or offset != link.pieces_bytes:
        if link.number < 0:
            sending.send_message(state, link.number, messages.SEARCH, [])
        return
    link.pieces.append(parts[2])
    link.pieces_bytes += len(parts[2])
    if link.pieces_bytes >= size:
        state.mail.inbox.append((link.number, b"".join(link.pieces)))
        link.pieces, link.pieces_bytes = [], 0


def compare_digest(state: ClusterState, sender: ClusterNode, digest: str) -> None:
    """Note that another primary may have index definitions that this one lacks."""
    if digest and digest != state.mail.digest and sender.is_primary() and state.myself.is_primary():
        state.mail.differing[sender.id] = None
