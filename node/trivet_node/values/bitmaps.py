"""Strings as arrays of bits. Bit 0 is the highest bit of the first byte. Bits behind the end are 0.

Functions over whole strings process them in pieces, so they need no second copy of a large string. A `bitarray` that is
made with `buffer=` shares the bytes of a string. It must not outlive the call, or the string could not grow any more.

A bit field is an integer of 1 to 64 bits at any bit position, the highest bit first. (Redis: bitops.c.)
"""

from typing import Final

from bitarray import bitarray
from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS

_PIECE_BYTES: Final = 1 << 16
_PIECE_BITS: Final = 8 * _PIECE_BYTES

AND: Final = 0
OR: Final = 1
XOR: Final = 2
NOT: Final = 3
# The bits that are set in exactly one string.
ONE: Final = 4
# These compare the first string with the OR of the others: the bits of only the first, of only the others, of both.
DIFF: Final = 5
DIFF1: Final = 6
ANDOR: Final = 7

# How a bit field handles overflow.
WRAP: Final = 0
SATURATE: Final = 1
FAIL: Final = 2


def get_bit(text: bytes | bytearray, offset: int) -> int:
    byte = offset >> 3
    return text[byte] >> (7 - (offset & 7)) & 1 if byte < len(text) else 0


def set_bit(text: bytearray, offset: int, bit: i64) -> i64:
    """Set the bit at `offset`, which must exist. Return its old value."""
    at = offset >> 3
    shift: i64 = 7 - (offset & 7)
    byte: i64 = text[at]
    old = byte >> shift & 1
    if old != bit:
        text[at] = byte ^ (1 << shift)
    return old


def extend_to(text: bytearray, length: int) -> bool:
    """Append zeros up to `length` bytes. Return whether the string was shorter."""
    missing = length - len(text)
    if missing <= 0:
        return False
    text.extend(bytes(missing))
    return True


def count_ones(text: bytes | bytearray, first: int, last: int) -> int:
    """Return the number of set bits from bit `first` to bit `last`. Both are included, and must exist."""
    bits = bitarray(buffer=text)
    total = 0
    for start in range(first, last + 1, _PIECE_BITS):
        PROGRESS.step()
        total += bits.count(1, start, min(start + _PIECE_BITS, last + 1))
    return total


def find_bit(text: bytes | bytearray, bit: int, first: int, last: int) -> int:
    """Return the first position of `bit` between bits `first` and `last`, both included, or -1."""
    return bitarray(buffer=text).find(bit, first, last + 1) if first <= last else -1


def combine(operation: int, texts: list[bytes | bytearray]) -> bytearray:
    """Return the result of an operation on strings. Shorter strings are extended by zeros."""
    length = 0
    for text in texts:
        length = max(length, len(text))
    result = bytearray(length)
    with memoryview(result) as view:
        for at in range(0, length, _PIECE_BYTES):
            PROGRESS.step()
            size = min(_PIECE_BYTES, length - at)
            view[at : at + size] = memoryview(_result_piece(operation, texts, at, size))
    return result


def read_field(text: bytes | bytearray, offset: int, bits: int, signed: bool) -> int:
    stop = (offset + bits + 7) >> 3
    value = _window(text, offset >> 3, stop) >> (stop * 8 - offset - bits) & ((1 << bits) - 1)
    return value - (1 << bits) if signed and value >> (bits - 1) else value


def write_field(text: bytearray, offset: int, bits: int, value: int) -> None:
    """Store the lowest `bits` bits of `value` at `offset`. The string must be long enough."""
    start = offset >> 3
    stop = (offset + bits + 7) >> 3
    shift = stop * 8 - offset - bits
    mask = (1 << bits) - 1
    window = _window(text, start, stop) & ~(mask << shift) | (value & mask) << shift
    while stop > start:
        stop -= 1
        text[stop] = window & 0xFF
        window >>= 8


def _window(text: bytes | bytearray, start: int, stop: int) -> int:
    """Return a few bytes as a big-endian number. Bytes behind the end are 0."""
    length = len(text)
    window = 0
    for at in range(start, stop):
        window = window << 8 | (text[at] if at < length else 0)
    return window


def fit(value: int, bits: int, signed: bool, overflow: int) -> int | None:
    """Return `value` limited to a bit field. On overflow, wrap, saturate, or return None (FAIL)."""
    largest = (1 << (bits - 1)) - 1 if signed else (1 << bits) - 1
    smallest = -largest - 1 if signed else 0
    if smallest <= value <= largest:
        return value
    if overflow == FAIL:
        return None
    if overflow == SATURATE:
        return largest if value > largest else smallest
    wrapped = value & ((1 << bits) - 1)
    return wrapped - (1 << bits) if signed and wrapped > largest else wrapped


def _result_piece(operation: int, texts: list[bytes | bytearray], at: int, size: int) -> bitarray:
    piece = _piece_of(texts[0], at, size)
    if operation == NOT:
        return ~piece
    if operation in (DIFF, DIFF1, ANDOR):
        others = _result_piece(OR, texts[1:], at, size)
        both = piece & others
        return both if operation == ANDOR else both ^ (piece if operation == DIFF else others)
    repeated = bitarray(8 * size if operation == ONE else 0)
    for text in texts[1:]:
        other = _piece_of(text, at, size)
        if operation == ONE:
            repeated |= piece & other
        piece = piece & other if operation == AND else piece ^ other if operation == XOR else piece | other
    return piece ^ repeated if operation == ONE else piece


def _piece_of(text: bytes | bytearray, at: int, size: int) -> bitarray:
    """Return the bits of `size` bytes from `at` on. Bytes behind the end are zeros."""
    return bitarray(buffer=text[at : at + size].ljust(size, b"\0"))
