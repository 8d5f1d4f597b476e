"""Search messages: their chunks on the bus, and their encoding."""

from random import Random

import pytest

from tests.support.cluster_machines import MachineCluster
from trivet_node.cluster import messages, search_transport
from trivet_node.cluster.effects import Send
from trivet_node.cluster.state import Link
from trivet_node.server.search.cluster.messages import (
    AS_TARGET,
    Later,
    Same,
    ShardRequest,
    ShardResponse,
    Slots,
    decode,
    encode,
)
from trivet_wire.replies import encode_command
from trivet_wire.requests import RequestParser

MESSAGE = Random(0).randbytes(3 * search_transport.CHUNK_BYTES + 1)


@pytest.fixture
def state():
    state = MachineCluster(2).nodes[0].state
    state.links = {number: Link(number, None, 0) for number in (1, -1)}
    return state


def sent_chunks(state):
    """Return the parts of the messages that the machine has sent since the last call."""
    parser = RequestParser()
    parser.feed(b"".join(effect.data for effect in state.effects if isinstance(effect, Send)))
    state.effects.clear()
    return [messages.decode_message(arguments, {}).payload for arguments in iter(parser.next, None)]


def test_chunks_wait_until_the_socket_has_accepted_earlier_bytes(state):
    search_transport.enqueue(state, 1, MESSAGE)
    search_transport.enqueue(state, 1, b"next")
    search_transport.send_chunks(state, search_transport.CHUNK_BYTES)
    chunks = sent_chunks(state)
    assert search_transport.waiting_bytes(state, 1) == len(MESSAGE) + 4 - search_transport.CHUNK_BYTES
    state.links[1].unsent_bytes = 1
    search_transport.send_chunks(state, 10**6)
    assert (sent_chunks(state), search_transport.can_send(state)) == ([], False)
    state.links[1].unsent_bytes = 0
    search_transport.send_chunks(state, 10**6)
    for parts in chunks + sent_chunks(state):
        search_transport.receive(state, state.links[-1], True, parts)
    assert (list(state.search.inbox), state.search.outboxes) == ([(-1, MESSAGE), (-1, b"next")], {})


def test_the_messages_of_a_closed_link_are_dropped(state):
    search_transport.enqueue(state, 7, MESSAGE)
    search_transport.send_chunks(state, 10**6)
    assert (sent_chunks(state), state.search.outboxes) == ([], {})


def test_a_message_of_an_unknown_node_is_rejected(state):
    search_transport.receive(state, state.links[-1], False, [b"0", b"4", b"ab"])
    search_transport.receive(state, state.links[-1], True, [b"2", b"4", b"cd"])
    assert (sent_chunks(state), list(state.search.inbox)) == ([[], []], [])
    search_transport.receive(state, state.links[1], True, [])
    assert list(state.search.inbox) == [(1, search_transport.REJECTED)]


@pytest.mark.parametrize(
    "message",
    [
        Same(),
        Later(b"is busy", True),
        ShardRequest([b"FT.INFO", b""], None, b"1 a b"),
        ShardRequest([b"FT.SEARCH", b"\r\n", b"*"], [], b"", 2, 500, AS_TARGET, Slots(0b1101), [b""]),
        ShardResponse(Slots(1 << 16383), b"v", [b"FT.CREATE"], part=MESSAGE[:2000], keys=[]),
    ],
)
def test_a_message_survives_its_encoding(message):
    number, decoded = decode(encode(7, message))
    assert (number, type(decoded), decoded) == (7, type(message), message)


def test_a_reader_skips_further_fields():
    assert decode(encode_command([b"1", b"LATER", b"why", b"0", b"newer"])) == (1, Later(b"why"))


@pytest.mark.parametrize(
    "data", [b"*2\r\n$1\r\n1", b"*x\r\n", b"1 NEWER\r\n", b"1 LATER why\r\n", b"x SAME\r\n", b"1 DECIDE id *\r\n"]
)
def test_a_damaged_message_is_refused(data):
    with pytest.raises(ValueError):
        decode(data)
