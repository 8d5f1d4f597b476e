"""Reply encoders, compared with hiredis."""

from collections.abc import Callable

import hiredis
import pytest
from hypothesis import given
from hypothesis import strategies as st

from trivet_wire.replies import RESP2, RESP3, ReplyBuffer, encode_command, format_double
from trivet_wire.requests import RequestParser


def buffer(protocol: int) -> ReplyBuffer:
    reply = ReplyBuffer()
    reply.protocol = protocol
    return reply


def encoded(protocol: int, write: Callable[[ReplyBuffer], None]) -> bytes:
    reply = buffer(protocol)
    write(reply)
    return reply.take()


def parsed(data: bytes) -> object:
    reader = hiredis.Reader()
    reader.feed(data)
    return reader.gets()


def test_nan_is_lower_case() -> None:
    assert format_double(float("nan")) == b"nan"


def test_an_error_keeps_to_its_line() -> None:
    assert encoded(RESP2, lambda reply: reply.error(b"ERR a\r\nb\nc")) == b"-ERR a  b c\r\n"


@given(st.integers(-(2**63), 2**63 - 1))
def test_integers(value: int) -> None:
    assert parsed(encoded(RESP2, lambda reply: reply.integer(value))) == value


@given(st.binary(max_size=300))
def test_bulk_strings(value: bytes) -> None:
    assert encoded(RESP2, lambda reply: reply.bulk(value)) == b"$%d\r\n%s\r\n" % (len(value), value)


@pytest.mark.parametrize("length", [0, 1, 9, 10, 11, 99, 100, 101, 999, 1000, 65536])
def test_lengths_of_any_number_of_digits(length: int) -> None:
    assert encoded(RESP2, lambda reply: reply.bulk(b"x" * length)) == b"$%d\r\n%s\r\n" % (length, b"x" * length)
    assert encoded(RESP2, lambda reply: reply.array(length)) == b"*%d\r\n" % length
    assert encoded(RESP2, lambda reply: reply.map(length)) == b"*%d\r\n" % (2 * length)
    assert encoded(RESP3, lambda reply: reply.map(length)) == b"%%%d\r\n" % length
    assert encoded(RESP3, lambda reply: reply.set(length)) == b"~%d\r\n" % length
    assert encoded(RESP3, lambda reply: reply.push(length)) == b">%d\r\n" % length


@given(st.lists(st.binary(max_size=20), max_size=20))
def test_arrays_of_bulk_strings(values: list[bytes]) -> None:
    assert parsed(encoded(RESP2, lambda reply: reply.bulk_array(values))) == values


@given(st.lists(st.binary(max_size=20), min_size=1, max_size=20))
def test_requests(arguments: list[bytes]) -> None:
    parser = RequestParser()
    parser.feed(encode_command(arguments))
    assert parser.next() == arguments


def test_taking_empties_the_buffer() -> None:
    reply = buffer(RESP2)
    reply.ok()
    assert len(reply) == 5
    assert reply.take() == b"+OK\r\n"
    assert len(reply) == 0
    assert reply.take() == b""


def test_truncating_removes_the_last_replies() -> None:
    reply = buffer(RESP2)
    reply.ok()
    size = len(reply)
    reply.array(2)
    reply.bulk(b"x")
    reply.truncate(size)
    reply.integer(7)
    assert reply.take() == b"+OK\r\n:7\r\n"


def test_raw_bytes_go_between_encoded_ones() -> None:
    reply = buffer(RESP2)
    reply.simple(b"PONG")
    reply.raw(b"*0\r\n")
    reply.bulk_text("ü")
    assert reply.take() == b"+PONG\r\n*0\r\n$2\r\n\xc3\xbc\r\n"


def test_large_values_are_not_copied() -> None:
    large = b"x" * 100_000
    reply = ReplyBuffer()
    reply.bulk(b"small")
    reply.bulk(large)
    reply.raw(large)
    reply.ok()
    assert reply.is_large()
    expected = b"$5\r\nsmall\r\n$100000\r\n" + large + b"\r\n" + large + b"+OK\r\n"
    assert len(reply) == len(expected)
    parts = reply.take_parts()
    assert b"".join(parts) == expected
    assert [part is large for part in parts].count(True) == 2
    assert (len(reply), reply.is_large(), reply.take()) == (0, False, b"")


def test_large_values_can_be_cut_off_again() -> None:
    large = b"x" * 100_000
    for kept in (0, 3, 4, 50, 100_004, 100_013, 100_015):
        reply = ReplyBuffer()
        reply.raw(b"+OK\r")
        reply.raw(b"\n")
        reply.bulk(large)
        whole = b"+OK\r\n$100000\r\n" + large + b"\r\n"
        reply.truncate(kept)
        assert len(reply) == kept
        reply.ok()
        assert reply.take() == whole[:kept] + b"+OK\r\n"


@pytest.mark.parametrize("protocol", [RESP2, RESP3])
def test_whole_doubles_have_the_text_of_all_doubles(protocol: int) -> None:
    whole = [float(10**power + step) for power in range(21) for step in (-16, -1, 0, 7)]
    for value in [*whole, -0.0, 0.5, 1000.25, float("inf"), float("nan")]:
        reply = ReplyBuffer()
        reply.protocol = protocol
        reply.double(value)
        text = b"%.17g" % value
        assert reply.take() == (b"$%d\r\n" % len(text) if protocol == RESP2 else b",") + text + b"\r\n"


def test_a_part_of_any_length_is_written_as_its_slice() -> None:
    text = bytes(range(256))
    written, expected = ReplyBuffer(), ReplyBuffer()
    for length in range(130):
        for start in (0, 131 - length, len(text) - length):
            written.short_bulk_part(text, start, start + length)
            expected.bulk(text[start : start + length])
    assert written.take() == expected.take()


def test_an_integer_of_any_length_is_written_as_its_text() -> None:
    numbers = [sign * (10**power - less) for sign in (1, -1) for power in range(19) for less in (0, 1)]
    written, expected = ReplyBuffer(), ReplyBuffer()
    for number in [*numbers, -113, 2**63 - 1, -(2**63)]:
        written.bulk_integer(number)
        expected.bulk(b"%d" % number)
    assert written.take() == expected.take()
