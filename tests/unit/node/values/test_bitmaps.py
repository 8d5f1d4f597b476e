"""Bit operations on strings, compared with simple implementations."""

import random
from collections.abc import Callable

import pytest

from trivet_node.values import bitmaps


def _bits(text: bytes | bytearray) -> list[int]:
    return [int(digit) for byte in text for digit in f"{byte:08b}"]


def _texts(seed: int) -> list[bytes | bytearray]:
    """Return strings of about the size of the blocks in which they are processed, mostly of equal bytes."""
    rng = random.Random(seed)
    texts: list[bytes | bytearray] = [b"", b"\x00", b"\xff", bytes(140_000), bytearray(b"\xff" * 140_000)]
    for length in (1, 7, 24, 50, 65_535, 65_536, 65_537, 132_000):
        texts.append(rng.randbytes(length))
        text = bytearray(rng.choice((b"\x00", b"\xff")) * length)
        text[rng.randrange(length)] = rng.randrange(256)
        texts.append(text)
    return texts


@pytest.mark.release
def test_ranges_are_counted_and_searched_bit_by_bit() -> None:
    rng = random.Random(1)
    for text in _texts(2):
        bits = _bits(text)
        for _ in range(20):
            first, last = sorted(rng.randrange(max(1, len(bits))) for _ in range(2))
            if not bits:
                last = -1
            part = bits[first : last + 1]
            assert bitmaps.count_ones(text, first, last) == sum(part)
            for bit in (0, 1):
                expected = first + part.index(bit) if bit in part else -1
                assert bitmaps.find_bit(text, bit, first, last) == expected


@pytest.mark.parametrize(
    ("operation", "function"),
    [(bitmaps.AND, int.__and__), (bitmaps.OR, int.__or__), (bitmaps.XOR, int.__xor__)],
)
def test_strings_are_combined_as_if_zeros_followed(operation: int, function: Callable[[int, int], int]) -> None:
    rng = random.Random(3)
    texts = _texts(4)
    for _ in range(10):
        chosen = [rng.choice(texts) for _ in range(rng.choice((2, 3)))]
        length = max(len(text) for text in chosen)
        expected = int.from_bytes(chosen[0].ljust(length, b"\0"), "big")
        for text in chosen[1:]:
            expected = function(expected, int.from_bytes(text.ljust(length, b"\0"), "big"))
        assert bitmaps.combine(operation, chosen) == expected.to_bytes(length, "big")


@pytest.mark.release
def test_not_turns_every_bit() -> None:
    for text in _texts(5):
        assert _bits(bitmaps.combine(bitmaps.NOT, [text])) == [1 - bit for bit in _bits(text)]


def test_fields_at_any_offset_do_not_change_their_neighbors() -> None:
    rng = random.Random(8)
    text = bytearray(rng.randbytes(40))
    for _ in range(500):
        bits = rng.randint(1, 64)
        offset = rng.randrange(len(text) * 8 - bits)
        before = _bits(text)
        value = rng.getrandbits(bits)
        bitmaps.write_field(text, offset, bits, value)
        after = _bits(text)
        assert after[offset : offset + bits] == [int(digit) for digit in f"{value:0{bits}b}"]
        assert (after[:offset], after[offset + bits :]) == (before[:offset], before[offset + bits :])
        assert bitmaps.read_field(text, offset, bits, False) == value
        signed = bitmaps.read_field(text, offset, bits, True)
        assert signed % 2**bits == value
        assert -(2 ** (bits - 1)) <= signed < 2 ** (bits - 1)
    assert bitmaps.read_field(b"\xff", 4, 8, False) == 0xF0
    assert bitmaps.read_field(b"", 1000, 64, True) == 0


@pytest.mark.parametrize(
    ("value", "signed", "wrapped", "saturated"),
    [
        (255, False, 255, 255),
        (256, False, 0, 255),
        (-1, False, 255, 0),
        (128, True, -128, 127),
        (-129, True, 127, -128),
    ],
)
def test_an_overflow_wraps_saturates_or_fails(value: int, signed: bool, wrapped: int, saturated: int) -> None:
    assert bitmaps.fit(value, 8, signed, bitmaps.WRAP) == wrapped
    assert bitmaps.fit(value, 8, signed, bitmaps.SATURATE) == saturated
    assert bitmaps.fit(value, 8, signed, bitmaps.FAIL) == (value if value == wrapped else None)
