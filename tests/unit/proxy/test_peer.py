"""The socket of a client or a link."""

import socket

from trivet_proxy.shell.peer import Peer


def test_very_many_large_requests_that_were_held_are_sent_at_once():
    chunks = [bytes(257 * 1024)] * 1100
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setblocking(False)
        peer = Peer(ours, None)
        assert peer.send(chunks)
        assert (chunks, peer.unsent_bytes > 1000 * 257 * 1024) == ([], True)
