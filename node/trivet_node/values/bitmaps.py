"""Strings as arrays of bits. Bit 0 is the highest bit of the first byte. Bits behind the end are 0.

Functions over whole strings process them in pieces, so they need no second copy of a large string. Each piece becomes
one long integer.

A bit field is an integer of 1 to 64 bits at any bit position, the highest bit first. (Redis: bitops.c.)
"""

from typing import Final

from mypy_extensions import i64

from trivet_node.values.progress import PROGRESS

_PIECE_BYTES: Final = 1 << 14
_ZEROS: Final = bytes(_PIECE_BYTES)
_ONES: Final = b"\xff" * _PIECE_BYTES
# For each wanted bit: strings without it, from long to short.
_WITHOUT_BIT: Final[list[list[bytes]]] = [[text, text[:512], text[:16]] for text in (_ONES, _ZEROS)]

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
    if first > last:
        return 0
    start = first >> 3
    stop = (last >> 3) + 1
    total = 0
    for at in range(start, stop, _PIECE_BYTES):
        PROGRESS.step()
        total += _number_of(text, at, min(_PIECE_BYTES, stop - at)).bit_count()
    before = text[start] >> (8 - (first & 7))
    behind = text[stop - 1] & ((1 << (7 - (last & 7))) - 1)
    return total - before.bit_count() - behind.bit_count()


def find_bit(text: bytes | bytearray, bit: int, first: int, last: int) -> int:
    """Return the first position of `bit` between bits `first` and `last`, both included, or -1."""
    if first > last:
        return -1
    at: i64 = first >> 3
    stop: i64 = (last >> 3) + 1
    other: i64 = 0 if bit else 0xFF
    wanted: i64 = (text[at] ^ other) & (0xFF >> (first & 7))
    if wanted == 0:
        at += 1
        for skipped in _WITHOUT_BIT[bit]:
            while at + len(skipped) <= stop and text.startswith(skipped, at):
                at += len(skipped)
        while at < stop and text[at] == other:
            at += 1
        if at == stop:
            return -1
        wanted = text[at] ^ other
    position = int(at) * 8 + 8 - int(wanted).bit_length()
    return position if position <= last else -1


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
            view[at : at + size] = _result_piece(operation, texts, at, size).to_bytes(size, "little")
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


def _result_piece(operation: int, texts: list[bytes | bytearray], at: int, size: int) -> int:
    piece = _number_of(texts[0], at, size)
    if operation == NOT:
        return piece ^ ((1 << 8 * size) - 1)
    if operation in (DIFF, DIFF1, ANDOR):
        others = _result_piece(OR, texts[1:], at, size)
        both = piece & others
        return both if operation == ANDOR else both ^ (piece if operation == DIFF else others)
    repeated = 0
    for text in texts[1:]:
        other = _number_of(text, at, size)
        if operation == ONE:
            repeated |= piece & other
        piece = piece & other if operation == AND else piece ^ other if operation == XOR else piece | other
    return piece ^ repeated if operation == ONE else piece


def _number_of(text: bytes | bytearray, at: int, size: int) -> int:
    """Return a piece of a string as a number. The first byte is the lowest, so bytes behind the end count as zeros."""
    return int.from_bytes(text[at : at + size], "little")
