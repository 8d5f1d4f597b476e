import pytest

from trivet_node.replication.member_messages import (
    BUSY,
    Acknowledgement,
    Farewell,
    Question,
    parse_acknowledgement,
    parse_from_primary,
)
from trivet_wire.connection import encode_request


def fields(message, names):
    return [getattr(message, name) for name in names.split()]


@pytest.mark.parametrize(
    ("question", "line"),
    [
        (Question(7), ["REPLCONF", "LEASE", 7]),
        (Question(7, "", 0, 50), ["REPLCONF", "LEASE", 7, "SLOTS", "", "FOR", 0, "NEXT", 50]),
        (Question(7, "s/0-9////", 200), ["REPLCONF", "LEASE", 7, "SLOTS", "s/0-9////", "FOR", 200, "NEXT", 0]),
    ],
)
def test_a_question_has_its_options_where_earlier_members_look_for_them(question, line):
    assert question.encode() == encode_request(line)
    names = "number ledger lease_ms next_ms"
    assert fields(parse_from_primary([str(word).encode() for word in line]), names) == fields(question, names)


def test_options_are_found_by_their_names():
    question = parse_from_primary(b"REPLCONF LEASE 7 NEW x FOR 150".split())
    assert fields(question, "number ledger lease_ms") == [7, "", 150]


@pytest.mark.parametrize("farewell", Farewell)
def test_a_farewell_is_no_question(farewell):
    words = [b"REPLCONF", b"LEASE", b"-1", farewell.value, b""]
    assert farewell.encode() == encode_request(words)
    assert parse_from_primary(words) is farewell


@pytest.mark.parametrize("line", [b"SET k v", b"REPLCONF GETACK *", b"REPLCONF LEASE x", b"REPLCONF LEASE -1", b"PING"])
def test_other_requests_are_no_messages(line):
    assert parse_from_primary(line.split()) is None


def test_an_acknowledgement_keeps_its_fields():
    message = Acknowledgement(9, BUSY, "b.1")
    message.question, message.lease_ms = 7, 200
    words = b"BUSY b.1 ASKED 7 LEASE 200".split()
    assert message.encode() == encode_request([b"REPLCONF", b"ACK", 9, *words])
    names = "offset status member question lease_ms"
    assert fields(parse_acknowledgement(9, words), names) == fields(message, names)


def test_the_acknowledgement_of_another_replica_names_no_member():
    message = parse_acknowledgement(9, b"fack 5 ASKED x".split())
    assert fields(message, "member question synced_offset") == ["", -1, 5]
