"""String commands: encodings, numbers and common subsequences."""

import random
import re

import pytest

from tests.support.node import TestNode
from trivet_node.values.lcs import common_length, common_matches
from trivet_node.values.strings import (
    encode_string,
    mutable_string,
    parse_integer,
    string_bytes,
    string_encoding,
    string_length,
)

_CANONICAL = re.compile(rb"0|-?[1-9][0-9]*")


def reference_integer(text: bytes) -> int | None:
    if _CANONICAL.fullmatch(text) is None:
        return None
    value = int(text)
    return value if -(2**63) <= value < 2**63 else None


def test_integers_are_canonical_and_of_64_bits() -> None:
    rng = random.Random(1)
    texts = [
        b"",
        b"-",
        b"-0",
        b"00",
        b"+1",
        b" 1",
        b"1 ",
        b"1\n",
        b"0x1",
        b"\xb2",
        b"1_0",
        b"--1",
        b"9" * 20,
        b"9" * 19,
    ]
    for power in (7, 8, 31, 32, 62, 63, 64):
        texts += [b"%d" % (sign * 2**power + delta) for sign in (1, -1) for delta in (-1, 0, 1)]
    texts += [bytes(rng.choice(b"0123456789-") for _ in range(rng.randrange(22))) for _ in range(20_000)]
    for text in texts:
        assert parse_integer(text) == reference_integer(text), text


@pytest.mark.parametrize("text", [b"", b"0", b"-5", b"9223372036854775807", b"05", b"hello", b"x" * 44, b"x" * 45])
def test_a_string_keeps_its_bytes_in_every_form(text: bytes) -> None:
    stored = encode_string(text)
    assert string_bytes(stored) == text
    assert string_length(stored) == len(text)
    changed = mutable_string(stored)
    assert (string_bytes(changed), string_length(changed)) == (text, len(text))
    assert mutable_string(changed) is changed
    assert string_encoding(changed) == b"raw"


def test_other_types_are_refused() -> None:
    assert (string_bytes([]), string_length([]), string_encoding([])) == (None, -1, None)


def table_of_lengths(first: bytes, second: bytes) -> list[list[int]]:
    table = [[0] * (len(second) + 1) for _ in range(len(first) + 1)]
    for i, one in enumerate(first, 1):
        for j, other in enumerate(second, 1):
            table[i][j] = table[i - 1][j - 1] + 1 if one == other else max(table[i - 1][j], table[i][j - 1])
    return table


def reference_matches(first: bytes, second: bytes) -> list[tuple[int, int, int, int]]:
    """The traceback through the table, as Redis does it."""
    table = table_of_lengths(first, second)
    i, j = len(first), len(second)
    pairs: list[tuple[int, int]] = []
    while i > 0 and j > 0:
        if first[i - 1] == second[j - 1]:
            i, j = i - 1, j - 1
            pairs.append((i, j))
        elif table[i - 1][j] > table[i][j - 1]:
            i -= 1
        else:
            j -= 1
    matches: list[tuple[int, int, int, int]] = []
    for i, j in pairs:
        if matches and matches[-1][0] == i + 1 and matches[-1][2] == j + 1:
            matches[-1] = (i, matches[-1][1], j, matches[-1][3])
        else:
            matches.append((i, i, j, j))
    return matches


@pytest.mark.long
def test_common_subsequences_are_those_of_the_table() -> None:
    rng = random.Random(2)
    for _ in range(400):
        alphabet = rng.choice((b"ab", b"abcd", bytes(range(256))))
        first, second = [bytes(rng.choice(alphabet) for _ in range(rng.randrange(130))) for _ in range(2)]
        assert common_length(first, second) == table_of_lengths(first, second)[-1][-1]
        matches = common_matches(first, second)
        found = [(m.first_start, m.first_end, m.second_start, m.second_end) for m in matches]
        assert found == reference_matches(first, second)


def test_encodings_follow_the_commands() -> None:
    node = TestNode()
    steps = [
        ("SET k 12345", b"int"),
        ("APPEND k 6", b"raw"),
        ("INCR k", b"int"),
        ("INCRBYFLOAT k 1", b"embstr"),
        ("SET k 1.5", b"embstr"),
        ("SETRANGE k 0 2", b"raw"),
        ("SET k " + "x" * 44, b"embstr"),
        ("SET k " + "x" * 45, b"raw"),
    ]
    for request, encoding in steps:
        node.run(request)
        assert node.run("OBJECT ENCODING k") == encoding, request


def test_a_string_may_not_outgrow_the_limit_but_for_the_primary() -> None:
    node = TestNode()
    node.server.config.proto_max_bulk_len = 1024 * 1024
    error = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
    node.call("SET", "k", b"x" * (1024 * 1024 - 1))
    assert node.run("APPEND k yy") == error
    assert node.run("SETRANGE k 1048575 yy") == error
    assert node.run("SETRANGE other 1048575 yy") == error
    assert node.run("APPEND k y") == 1024 * 1024
    assert node.run("SETRANGE k 9223372036854775807 y") == error
    assert node.run("EXISTS other") == 0


def test_lcs_refuses_inputs_that_are_too_large_for_redis() -> None:
    node = TestNode()
    node.server.config.proto_max_bulk_len = 1024 * 1024
    node.call("SET", "a", b"x" * 511)
    node.call("SET", "b", b"x" * 511)
    assert node.run("LCS a b LEN") == 511
    node.call("APPEND", "b", "x")
    assert node.run("LCS a b LEN") == ("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")


def test_values_in_place_do_not_leak_into_copies() -> None:
    node = TestNode()
    node.run("SETRANGE k 0 hello")
    node.run("COPY k other")
    node.run("APPEND k !")
    assert (node.run("GET k"), node.run("GET other")) == (b"hello!", b"hello")
