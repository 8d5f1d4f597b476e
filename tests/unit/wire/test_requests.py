"""The request parser: any fragments, the errors of Redis, limited memory, and linear time."""

import itertools
import random
import tracemalloc
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.request_streams import (
    ARRAYS,
    BROKEN,
    INLINES,
    parse,
    random_sizes,
)
from trivet_wire.quoting import split_words
from trivet_wire.replies import encode_command
from trivet_wire.requests import (
    INLINE_MAX_BYTES,
    INLINE_REQUEST_MAX_BYTES,
    PROTO_MAX_BULK_LEN,
    ProtocolError,
    RequestParser,
)

CASES = [*ARRAYS, *INLINES, *BROKEN]


def test_the_plainest_requests() -> None:
    assert parse(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n") == [[b"GET", b"k"]]
    assert parse(b"GET k\r\nGET 'a b'\n") == [[b"GET", b"k"], [b"GET", b"a b"]]


@pytest.mark.long
@pytest.mark.parametrize("stream", CASES)
def test_byte_by_byte_gives_the_same(stream: bytes) -> None:
    assert parse(stream, itertools.repeat(1)) == parse(stream)


@pytest.mark.long
@pytest.mark.parametrize("stream", CASES)
def test_random_pieces_give_the_same(stream: bytes) -> None:
    for seed in range(20):
        assert parse(stream, random_sizes(random.Random(seed))) == parse(stream), f"seed {seed}"


@pytest.mark.parametrize("size", [1, 3, 1000])
def test_a_request_given_back_is_returned_again(size: int) -> None:
    canonical = [[b"SET", b"k", b"value"], [b"GET", b"k"], [b"PING"], [b"ECHO", b"x" * 100]]
    data = b"".join(encode_command(request) for request in canonical)
    parser = RequestParser()
    found: list[list[bytes]] = []
    for position in range(0, len(data), size):
        parser.feed(data[position : position + size])
        while (request := parser.next()) is not None:
            before = parser.consumed()
            parser.unread()
            assert parser.consumed() == before - len(encode_command(request))
            assert parser.buffered() >= len(encode_command(request))
            parser.feed(b"")
            assert parser.next() == request
            assert parser.raw() == encode_command(request)
            assert parser.consumed() == before
            found.append(request)
    assert found == canonical


@pytest.mark.parametrize("seed", range(3))
def test_arguments_may_look_like_parts_of_requests(seed: int) -> None:
    rng = random.Random(seed)
    words = [b"", b"a b", b"\r\n", b"\r", b"\0", b"a\r\n$1\r\nb", b"*1\r\n$1\r\na", b"$1", b"v" * 170, b"v" * 360]
    requests = [rng.choices(words, k=rng.randint(1, 11)) for _ in range(300)]
    parser = RequestParser()
    parser.feed(b"".join([encode_command(request) for request in requests]))
    for request in requests:
        assert parser.next() == request
        assert parser.raw() == encode_command(request)
    assert parser.next() is None


def test_requests_of_one_size_may_differ_in_any_byte() -> None:
    usual = encode_command([b"SET", b"key", b"0123456789"])
    others = [encode_command([b"SET", b"ke", b"y0123456789"]), encode_command([b"GET", b"\r\n$", b"\r\n" * 5])]
    others += [usual[:at] + byte + usual[at + 1 :] for at in range(len(usual)) for byte in (b"2", b"x")]
    for other in others:
        results = []
        for size in (1, 1000):
            stream, parser, found = usual * 8 + other + usual * 2, RequestParser(), []
            try:
                for at in range(0, len(stream), size):
                    parser.feed(stream[at : at + size])
                    found.extend((request, parser.raw()) for request in iter(parser.next, None))
            except ProtocolError as error:
                found.append(str(error))
            results.append(found)
        assert results[0] == results[1], other


def test_a_line_given_back_comes_again() -> None:
    parser = RequestParser()
    parser.feed(b"SET k 'a b'\r\nGE")
    assert parser.next() == [b"SET", b"k", b"a b"]
    parser.unread()
    parser.feed(b"T k\r\n")
    assert [parser.next(), parser.next(), parser.next()] == [[b"SET", b"k", b"a b"], [b"GET", b"k"], None]


def test_authentication_lifts_its_limits_at_once() -> None:
    parser = RequestParser(authenticated=False)
    parser.feed(encode_command([b"AUTH", b"secret"]) + encode_command([b"a"] * 11))
    assert parser.next() == [b"AUTH", b"secret"]
    parser.authenticated = True
    assert parser.next() == [b"a"] * 11


@pytest.mark.parametrize(
    ("head", "reason", "has_end"),
    [
        # The next test has complete inline requests.
        (b"", "too big inline request", False),
        (b"*", "too big mbulk count string", False),
        (b"*", "too big mbulk count string", True),
        (b"*1\r\n$", "too big bulk count string", False),
        (b"*1\r\n$", "too big bulk count string", True),
        (b"*1\r\n", "too big bulk count string", False),
        (b"*1\r\n", "too big bulk count string", True),
    ],
)
@pytest.mark.parametrize(
    ("first", "following"),
    [(2 * INLINE_MAX_BYTES, 1), (4096, 4096), (INLINE_MAX_BYTES - 50, 1)],
    ids=["whole", "in pieces", "its end in single bytes"],
)
def test_a_line_is_too_long_by_its_length_alone(
    head: bytes, reason: str, has_end: bool, first: int, following: int
) -> None:
    """A line of 64 KB is allowed, and one more byte is not, whether the line is complete or not."""
    end = b"\r\n" if has_end else b""
    kept = INLINE_MAX_BYTES - (1 if head.endswith((b"*", b"$")) else 0)
    found = [
        parse(head + b"1" * length + end, itertools.chain([first], itertools.repeat(following)))
        for length in (kept, kept + 1)
    ]
    assert reason not in found[0]
    assert found[1] == [reason]


def test_a_complete_inline_request_may_be_longer() -> None:
    """Redis reads 16 KB at a time, and finds the end of such a line before it counts the bytes."""
    largest = b"1" * (INLINE_REQUEST_MAX_BYTES - 1)
    assert parse(largest + b"\n", itertools.repeat(16 * 1024)) == [[largest]]
    assert parse(largest + b"11\n", itertools.repeat(2 * len(largest))) == ["too big inline request"]


HOSTILE: dict[str, Callable[[], bytes]] = {
    "elements announced": lambda: b"*2147483647\r\n",
    "a bulk announced": lambda: b"*1\r\n$536870912\r\n",
    "a bulk begun": lambda: b"*1\r\n$536870912\r\n" + b"x" * 1_000_000,
    "digits": lambda: b"*" + b"1" * 60_000,
    "an endless line": lambda: b"x" * 65_000,
    "quotes": lambda: b"'" * 60_000,
    "escapes": lambda: b'"' + b"\\x41" * 16_000 + b'"\n',
    "empty lines": lambda: b"\r\n" * 200_000,
    "empty arrays": lambda: b"*0\r\n" * 100_000,
}


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(HOSTILE))
def test_hostile_bytes_allocate_no_more_than_they_are(name: str) -> None:
    stream = HOSTILE[name]()
    allocated = peak_allocation(stream)
    # The constant stands for one line of the largest size. Several copies exist while it is split.
    assert allocated <= len(stream) + 4 * INLINE_MAX_BYTES


@pytest.mark.long
def test_elements_that_never_end_allocate_in_proportion() -> None:
    """The largest cost of one byte: elements of two bytes, each with a bytes object and a frame of six bytes."""
    stream = b"*2147483647\r\n" + b"$2\r\nab\r\n" * 100_000
    assert peak_allocation(stream) <= 8 * len(stream)


def peak_allocation(stream: bytes) -> int:
    """Return the largest memory that the parser uses for `stream`, fed in fragments of 16 KB."""
    parser = RequestParser()
    pieces = [stream[first : first + 16_384] for first in range(0, len(stream), 16_384)]
    tracemalloc.start()
    try:
        for piece in pieces:
            # A copy counts as memory of the parser, like the bytes that a server receives.
            parser.feed(bytes(bytearray(piece)))
            try:
                while parser.next() is not None:
                    pass
            except ProtocolError:
                break
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.long
@pytest.mark.parametrize(
    ("stream", "size"),
    [
        (b"*2\r\n$4\r\nECHO\r\n$33554432\r\n" + b"x" * 33_554_432 + b"\r\n", 512),
        (b"*200001\r\n$4\r\nPING\r\n" + b"$4\r\nabcd\r\n" * 200_000, 7),
        (b"PING\r\n" * 200_000, 3),
    ],
    ids=["one bulk", "many elements", "many lines"],
)
def test_small_pieces_take_linear_time(stream: bytes, size: int, time_limit) -> None:
    """This would take minutes if the parser copied earlier bytes for each fragment."""
    with time_limit(10):
        requests = parse(stream, itertools.repeat(size))
    assert requests
    assert isinstance(requests[-1], list)


@given(st.lists(st.lists(st.binary(max_size=40), min_size=1, max_size=6), max_size=6), st.randoms())
def test_encoded_requests_can_be_parsed(commands: list[list[bytes]], rng: random.Random) -> None:
    stream = b"".join(encode_command(command) for command in commands)
    assert parse(stream, random_sizes(rng)) == commands
    assert parse(stream) == commands


@given(st.binary(max_size=300), st.randoms())
def test_any_bytes_end_in_requests_or_a_protocol_error(stream: bytes, rng: random.Random) -> None:
    assert parse(stream, random_sizes(rng)) == parse(stream)


@given(st.lists(st.sampled_from([b"*1\r\n", b"$1\r\n", b"a\r\n", b"*", b"$", b"-1", b"\r\n", b"\0", b"'", b"x"])))
def test_any_pieces_of_resp_end_in_requests_or_a_protocol_error(pieces: list[bytes]) -> None:
    stream = b"".join(pieces)
    assert parse(stream, itertools.repeat(1)) == parse(stream)


@pytest.mark.parametrize("size", [0, 9, 10, 99, 100, 256, 257, 999, 1000, 9999])
def test_the_keys_of_the_next_requests(size: int) -> None:
    parser = RequestParser()
    requests = [[b"PING", b"first"], [b"GET", b"a" * size], [b"SET", b"b", b"x" * size, b"NX"], [b"GET", b"c"]]
    parser.feed(b"".join(map(encode_command, requests)))
    assert parser.next() == requests[0]
    short = [b"a" * size] if size <= 256 else []
    assert parser.peek_keys(2) == [*short, b"b"]
    assert parser.peek_keys(9) == [*short, b"b", b"c"]
    assert [parser.next() for _ in range(4)] == [*requests[1:], None]
    assert parser.peek_keys(9) == []


@pytest.mark.parametrize(
    "second",
    [
        b"PING\r\n",
        b"*1\r\n$4\r\nPING\r\n",
        b"*2\r\n$3\r\nGET\r\n$5\r\nke",
        b"*2\r\n$3\r\nGET\r\n$12",
        b"*2\r\n$3\r\nGET\r\n$012\r\n" + b"k" * 12,
        b"*2\r\n$3\r\nGET\r\n$-1\r\n",
        b"*2\r\n$3\r\nGET\r\n$10000\r\n" + b"k" * 10000,
    ],
)
def test_the_next_keys_end_at_an_unusual_request(second: bytes) -> None:
    parser = RequestParser()
    parser.feed(encode_command([b"GET", b"a"]) + second)
    assert parser.peek_keys(9) == [b"a"]


def test_the_last_of_the_next_keys_may_belong_to_an_incomplete_request() -> None:
    parser = RequestParser()
    parser.feed(encode_command([b"GET", b"a"]) + b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$5\r\nxx")
    assert parser.peek_keys(9) == [b"a", b"b"]


@given(st.binary(max_size=300))
def test_any_bytes_have_next_keys(stream: bytes) -> None:
    parser = RequestParser()
    parser.feed(b"*2\r\n$3\r\n" + stream)
    assert len(parser.peek_keys(9)) <= 9


def requests_and_raw(stream: bytes, size: int) -> list[tuple[list[bytes], bytes]]:
    """Return each request with its raw bytes."""
    parser = RequestParser()
    results = []
    for first in range(0, len(stream), size):
        parser.feed(stream[first : first + size])
        while (request := parser.next()) is not None:
            results.append((request, parser.raw()))
    return results


@pytest.mark.parametrize("size", [1, 5, 1000])
@pytest.mark.parametrize("stream", [*ARRAYS, *INLINES])
def test_raw_is_the_request_as_a_strict_array(stream: bytes, size: int) -> None:
    """Files and replicas need requests in strict form, even if the client has sent another form."""
    for request, raw in requests_and_raw(stream, size):
        assert raw == encode_command(request)


def test_raw_does_not_copy_a_request_from_one_piece() -> None:
    parser = RequestParser()
    parser.feed(encode_command([b"SET", b"k", b"v"]) + encode_command([b"GET", b"k"]))
    parser.next()
    assert parser.raw() == b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"
    parser.next()
    assert parser.raw() == b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"


@pytest.mark.parametrize("size", [1, 2, 7, 1000])
def test_consumed_counts_every_byte_of_the_requests(size: int) -> None:
    stream = b"".join(
        [encode_command([b"SET", b"k", b"v" * 20]), b"PING\r\n", b"*0\r\n", b"\r\n", b"*1\r\n$1\r\nx\r\n"]
    )
    ends = [len(encode_command([b"SET", b"k", b"v" * 20]))]
    ends += [ends[0] + 6, len(stream)]
    parser = RequestParser()
    seen = []
    for first in range(0, len(stream), size):
        parser.feed(stream[first : first + size])
        while parser.next() is not None:
            seen.append(parser.consumed())
    assert seen == ends


def test_buffered_counts_incomplete_requests() -> None:
    parser = RequestParser()
    assert parser.buffered() == 0
    parser.feed(b"*2\r\n$4\r\nECHO\r\n$100\r\nabc")
    assert parser.next() is None
    assert parser.buffered() == 23
    parser.feed(b"x" * 90)
    assert parser.next() is None
    assert parser.buffered() == 113
    parser.feed(b"x" * 7 + b"\r\nPI")
    assert parser.next() is not None
    assert parser.next() is None
    assert parser.buffered() == 2


def test_unparsed_bytes_are_not_part_of_a_complete_argument() -> None:
    parser = RequestParser()
    parser.feed(b"*3\r\n$4\r\nMSET\r\n$100\r\nabc")
    assert parser.next() is None
    assert parser.unparsed() == 3
    parser.feed(b"x" * 90)
    assert parser.next() is None
    assert parser.unparsed() == 93
    parser.feed(b"x" * 7 + b"\r\n$5")
    assert parser.next() is None
    assert parser.unparsed() == 2
    parser.hold(b"\r\n")
    assert parser.unparsed() == 4


def test_lengths_beyond_the_limit_are_refused_before_anything_is_read() -> None:
    assert parse(b"*1\r\n$%d\r\n" % (PROTO_MAX_BULK_LEN + 1)) == ["invalid bulk length"]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (b"", []),
        (b"save 60 1", [b"save", b"60", b"1"]),
        (b'requirepass "a b"', [b"requirepass", b"a b"]),
        (b"a 'b\\'c' \"\\x00\\xFf\"", [b"a", b"b'c", b"\x00\xff"]),
        (b'"unbalanced', None),
        (b"'a'b", None),
    ],
)
def test_words_of_a_line(line: bytes, words: list[bytes] | None) -> None:
    assert split_words(line) == words


def test_a_repeated_name_is_recognized_only_if_it_is_the_same() -> None:
    names = [b"SET", b"SET", b"SETS", b"SETS", b"SET", b"set", b"SETNX", b"GET", b"SET"]
    stream = b"".join(encode_command([name, b"key"]) for name in names)
    # Servers accept any two bytes after a bulk string.
    stream += b"*2\r\n$3\r\nSET__$3\r\nkey\r\n"
    parser = RequestParser()
    parser.feed(stream)
    assert [parser.next() for _ in range(len(names) + 1)] == [[name, b"key"] for name in [*names, b"SET"]]


def test_missing_counts_the_bytes_that_a_bulk_string_lacks() -> None:
    parser = RequestParser()
    parser.feed(b"*2\r\n$3\r\nGET\r\n$100000\r\nabc")
    assert parser.next() is None
    assert parser.missing() == 100000 - 3 + 2
    parser.feed(b"x" * (100000 - 3) + b"\r\n")
    assert parser.missing() == 0
    assert parser.next() == [b"GET", b"abc" + b"x" * (100000 - 3)]


def test_held_parts_follow_when_the_requests_before_them_have_run() -> None:
    parser = RequestParser()
    parser.feed(b"GET a\r\nGET b\r\nGE")
    parser.hold(b"T c\r\n")
    parser.hold(b"GET d\r\n")
    assert parser.buffered() == 28
    found = []
    while (request := parser.next()) is not None or parser.feed_held():
        found += [request[1]] if request is not None else []
    assert found == [b"a", b"b", b"c", b"d"]
    assert not parser.is_holding()
    assert parser.buffered() == 0


@pytest.mark.parametrize("parts", [1, 5])
def test_a_parser_without_requests_keeps_no_large_argument(parts: int) -> None:
    request = encode_command([b"ECHO", b"x" * 1_000_000])
    parser = RequestParser()
    tracemalloc.start()
    before_bytes, _ = tracemalloc.get_traced_memory()
    for number in range(parts):
        parser.feed(request[len(request) * number // parts : len(request) * (number + 1) // parts])
        while parser.next() is not None:
            pass
    after_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert after_bytes - before_bytes < 10_000


@pytest.mark.parametrize("name", [b"EVAL", b"evalsha", b"FCALL_RO"])
def test_the_key_of_a_script_is_peeked(name: bytes) -> None:
    parser = RequestParser()
    parser.feed(encode_command([name, b"script", b"1", b"a", b"x"]) + encode_command([b"HSET", b"b", b"f", b"v"]))
    assert parser.peek_keys(9) == [b"a", b"b"]


def test_a_long_bulk_string_is_noted_until_short_requests_arrive() -> None:
    parser = RequestParser()
    long, short = encode_command([b"ECHO", bytes(5000)]), encode_command([b"ECHO", b"short"])
    noted = []
    for data in (short, long[:100], long[100:200], long[200:] + short[:-3], short[-3:], long, short):
        parser.feed(data)
        while parser.next() is not None:
            pass
        noted.append(parser.has_long_bulk)
    assert noted == [False, True, True, True, False, True, False]
