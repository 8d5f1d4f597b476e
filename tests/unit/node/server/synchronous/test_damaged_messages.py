"""A message of another server that is valid JSON and has a wrong form is refused."""

import pytest

from trivet_node.server.synchronous.machine.handshake import HandshakeMessage, encode_message, parse_message
from trivet_wire.record.messages import Member, Record, encode, parse_record

HANDSHAKE = encode_message(HandshakeMessage(leads=True))


@pytest.mark.parametrize("text", [b"[]", b"{}", HANDSHAKE.replace(b"true", b'"no"')])
def test_a_handshake_needs_each_field_with_its_type(text):
    with pytest.raises(ValueError, match="missing or not valid"):
        parse_message(text)


def test_a_number_must_fit_into_the_64_bits_of_compiled_code():
    record = Record("id", 2**63 - 1, Member("a", "1"), (), ())
    assert parse_record(encode(record)) == record
    with pytest.raises(ValueError, match="'version' is missing or not valid"):
        parse_record(encode(record.successor(record.primary, ())))
