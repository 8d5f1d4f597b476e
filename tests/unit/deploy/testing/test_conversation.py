"""The relay changes only the bytes that a rule names, wherever the network splits them."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from trivet_deploy.faults.conversation import Conversation
from trivet_deploy.faults.rules import Rule
from trivet_wire.replies import encode_command

GET, PING = encode_command([b"GET", b"k"]), encode_command([b"PING"])


def in_pieces(convert, data: bytes, size: int) -> bytes:
    return b"".join(convert(data[start : start + size]) for start in range(0, len(data), size))


def conversation_with(*rules: Rule) -> Conversation:
    conversation = Conversation(lambda *_: True)
    conversation.rules = rules
    return conversation


def unknown(marker: bytes) -> bytes:
    return b"-ERR unknown command '%s', with args beginning with: \r\n" % marker.split()[2]


@pytest.mark.long
@settings(max_examples=100)
@given(st.lists(st.lists(st.binary(), min_size=1)), st.integers(1, 50))
def test_requests_pass_unchanged(requests, size):
    data = b"".join(map(encode_command, requests)) + b"PING\r\n\n*0\r\n"
    assert in_pieces(conversation_with().from_client, data, size) == data


@pytest.mark.parametrize("data", [b"*x\r\n", b"*1\r\n+a\r\n", b"*1\r\n$999999999\r\n", b"a" * 70_000], ids=len)
def test_the_server_gets_what_is_no_request(data):
    assert conversation_with().from_client(data) == data


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_a_refusal_keeps_its_place_among_replies_and_pushes(size):
    conversation = conversation_with(Rule("refuse", [], commands=["get"], error="BUSY now"))
    marker = in_pieces(conversation.from_client, PING + GET + PING, size).replace(PING, b"")
    before = b"+PONG\r\n>1\r\n$4\r\n\n$9\n\r\n"
    received = in_pieces(conversation.from_server, before + unknown(marker) + b"+PONG\r\n", size)
    assert received == before + b"-BUSY now\r\n+PONG\r\n"


@pytest.mark.parametrize("size", [1, 7, 1000])
@pytest.mark.parametrize(("reply", "is_lost"), [(b"$7\r\n-MOVED \r\n", True), (b"-MOVED 1 a:1\r\n", False)])
def test_no_byte_of_a_lost_reply_arrives(size, reply, is_lost):
    conversation = conversation_with(Rule("lose", [], commands=["get"]))
    marker = in_pieces(conversation.from_client, GET, size).removeprefix(GET)
    assert in_pieces(conversation.from_server, reply + unknown(marker), size) == (b"" if is_lost else reply)
    assert conversation.is_lost == is_lost


@pytest.mark.parametrize("is_pipelined", [True, False])
@pytest.mark.parametrize(("reply", "is_lost"), [(b"*-1\r\n", False), (b"_\r\n", False), (b"*1\r\n_\r\n", True)])
def test_a_transaction_that_watch_has_aborted_keeps_its_reply(is_pipelined, reply, is_lost):
    conversation = conversation_with(Rule("lose", [], commands=["get"]))
    queued = b"+OK\r\n+QUEUED\r\n"
    conversation.from_client(b"MULTI\r\n" + GET)
    if is_pipelined:
        reply = queued + reply
    else:
        conversation.from_server(queued)
    marker = conversation.from_client(b"EXEC\r\n").removeprefix(b"EXEC\r\n")
    assert conversation.from_server(reply + unknown(marker)) == (b"" if is_lost else reply)
    assert conversation.is_lost == is_lost


OPEN, ACK = encode_command([b"RECEIPTS", b"OPEN"]), encode_command([b"RECEIPTS", b"ACK", b"1"])


def in_session(*rules: Rule, request: bytes = OPEN, reply: bytes = b"$2\r\nid\r\n") -> tuple[Conversation, bytes]:
    """Return a conversation after the request that begins a session, and the reply that the client has got."""
    conversation = conversation_with(*rules)
    marker = conversation.from_client(request).removesuffix(request)
    return conversation, conversation.from_server(unknown(marker) + reply)


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_a_lost_reply_adds_no_request_to_a_session(size):
    conversation, reply = in_session(Rule("lose", [], commands=["get"]))
    assert reply == b"$2\r\nid\r\n"
    assert in_pieces(conversation.from_client, PING + ACK + GET, size) == PING + ACK + GET
    assert (in_pieces(conversation.from_server, b"+PONG\r\n>1\r\n+a\r\n", size), conversation.is_lost) == (b"", False)
    assert (in_pieces(conversation.from_server, b"$1\r\nv\r\n", size), conversation.is_lost) == (b"", True)


def test_a_refusal_is_the_receipt_of_its_request():
    conversation, _ = in_session(Rule("refuse", [], commands=["get"], error="BUSY now"))
    marker = conversation.from_client(GET).split()[2]
    error = b"-ERR unknown command '%s', with args beginning with: 'BUSY now' \r\n" % marker
    assert conversation.from_server(error) == b"-BUSY now\r\n"
    resume = encode_command([b"RECEIPTS", b"RESUME", b"id", b"0", b"2"])
    _, answer = in_session(request=resume, reply=b"*2\r\n:2\r\n" + encode_command([error, b":1\r\n"]))
    assert answer == b"*2\r\n:2\r\n" + encode_command([b"-BUSY now\r\n", b":1\r\n"])


def test_markers_reach_a_server_that_has_refused_a_session():
    conversation, reply = in_session(Rule("lose", [], commands=["get"]), reply=b"-NOSYNC no\r\n")
    assert reply == b"-NOSYNC no\r\n"
    assert conversation.from_client(GET) != GET


def test_skimming_follows_a_connection_as_parsing_does():
    def state(talk):
        return talk.is_at_rest, talk.passes_all, talk.has_begun, talk.database, talk.lone_request, talk._queued

    lines = [b"GET k", b"SET k \r\n*1\r\n", b"multi", b"EXEC", b"SELECT 3", b"RESET", b"BLPOP k 0", b"CLIENT ID"] * 5
    lines += [b"SUBSCRIBE c", b"CLIENT REPLY OFF", b"RECEIPTS OPEN"]
    requests = [encode_command(line.split(b" ")) for line in lines]
    requests += [b"PING\r\n", b"*0\r\n", b"*2\r\n$6\r\nSELECT\r\n:1\r\n", b"*2147483647\r\n", b"%1\r\n*0\r\n_\r\n"]
    rng, skimmed = random.Random(0), 0
    for _ in range(300):
        quick, exact = Conversation(lambda *_: False), Conversation(lambda *_: False)
        for _ in range(6):
            data = b"".join(rng.choices(requests, k=rng.randint(1, 3)))
            cut = rng.choice([0, rng.randrange(len(data))])
            for piece in filter(None, [data[:cut], data[cut:]]):
                is_skimmed = quick.passes_all and quick.skim(piece)
                skimmed += is_skimmed
                assert (piece if is_skimmed else quick.from_client(piece)) == exact.from_client(piece)
                assert state(quick) == state(exact)
            if quick.passes_all and rng.random() < 0.7:
                quick.note_reply()
                exact.from_server(b"+OK\r\n")
    assert skimmed > 300


@pytest.mark.parametrize("words", [b"GET k", b"RECEIPTS OPEN"])
def test_a_marker_that_a_proxy_has_numbered_reaches_the_server(words):
    before, behind = conversation_with(Rule("lose", [1], commands=["get"], times=1)), conversation_with()
    behind.from_client(encode_command([b"RECEIPTS", b"OPEN"]))
    request = encode_command(words.split())
    marker = before.from_client(request).replace(request, b"")
    assert marker and behind.from_client(marker) == marker
