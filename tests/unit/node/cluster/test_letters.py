"""Letters about search: their pieces on the bus, and the messages in them."""

from random import Random

import pytest

from tests.support.cluster_machines import MachineCluster
from trivet_node.cluster import letters, messages
from trivet_node.cluster.effects import Send
from trivet_node.cluster.state import Link
from trivet_node.server.search.cluster.messages import AS_TARGET, Later, Same, Slots, Visit, Visited, decode, encode
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

LETTER = Random(0).randbytes(3 * letters.PIECE_BYTES + 1)


@pytest.fixture
def state():
    state = MachineCluster(2).nodes[0].state
    state.links = {number: Link(number, None, 0) for number in (1, -1)}
    return state


def sent_pieces(state):
    """Return the parts of the messages that the machine has sent since the last call."""
    parser = RequestParser()
    parser.feed(b"".join(effect.data for effect in state.effects if isinstance(effect, Send)))
    state.effects.clear()
    return [messages.decode_message(arguments, {}).payload for arguments in iter(parser.next, None)]


def test_pieces_wait_until_the_socket_has_accepted_earlier_bytes(state):
    letters.post(state, 1, LETTER)
    letters.post(state, 1, b"next")
    letters.send_pieces(state, letters.PIECE_BYTES)
    pieces = sent_pieces(state)
    assert letters.waiting_bytes(state, 1) == len(LETTER) + 4 - letters.PIECE_BYTES
    state.links[1].unsent_bytes = 1
    letters.send_pieces(state, 10**6)
    assert (sent_pieces(state), letters.can_send(state)) == ([], False)
    state.links[1].unsent_bytes = 0
    letters.send_pieces(state, 10**6)
    for parts in pieces + sent_pieces(state):
        letters.receive(state, state.links[-1], True, parts)
    assert (list(state.mail.inbox), state.mail.outboxes) == ([(-1, LETTER), (-1, b"next")], {})


def test_the_letters_of_a_closed_link_are_dropped(state):
    letters.post(state, 7, LETTER)
    letters.send_pieces(state, 10**6)
    assert (sent_pieces(state), state.mail.outboxes) == ([], {})


def test_a_letter_of_an_unknown_node_is_returned(state):
    letters.receive(state, state.links[-1], False, [b"0", b"4", b"ab"])
    letters.receive(state, state.links[-1], True, [b"2", b"4", b"cd"])
    assert (sent_pieces(state), list(state.mail.inbox)) == ([[], []], [])
    letters.receive(state, state.links[1], True, [])
    assert list(state.mail.inbox) == [(1, letters.RETURNED)]


@pytest.mark.parametrize(
    "message",
    [
        Same(),
        Later(b"is busy", True),
        Visit([b"FT.INFO", b""], None, b"1 a b"),
        Visit([b"FT.SEARCH", b"\r\n", b"*"], [], b"", 2, 500, AS_TARGET, Slots(0b1101), [b""]),
        Visited(Slots(1 << 16383), b"v", [b"FT.CREATE"], part=LETTER[:2000], keys=[]),
    ],
)
def test_a_message_survives_its_encoding(message):
    number, decoded = decode(encode(7, message))
    assert (number, type(decoded), decoded) == (7, type(message), message)


def test_a_reader_skips_further_fields():
    assert decode(encode_command([b"1", b"LATER", b"why", b"0", b"newer"])) == (1, Later(b"why"))


@pytest.mark.parametrize(
    "letter", [b"*2\r\n$1\r\n1", b"*x\r\n", b"1 NEWER\r\n", b"1 LATER why\r\n", b"x SAME\r\n", b"1 DECIDE id *\r\n"]
)
def test_a_damaged_letter_is_refused(letter):
    with pytest.raises(ValueError):
        decode(letter)
