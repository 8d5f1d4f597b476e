"""The hash function of large collections. Unlike Python's, it is the same in every process, so simulations repeat."""

from typing import Final

from librt.strings import read_i32_le, read_i64_le
from mypy_extensions import i64

# An odd number without a pattern.
_FACTOR: Final = 0x1E3779B97F4A7C15
_BITS_32: Final = 0xFFFFFFFF
_BITS_62: Final = 0x3FFFFFFFFFFFFFFF


def stable_hash(key: bytes) -> i64:
    """Return a hash of 62 bits."""
    return hash_of_part(key, 0, len(key))


def hash_of_part(text: bytes, start: i64, stop: i64) -> i64:
    """Return stable_hash(text[start:stop]) without a copy."""
    length = stop - start
    mixed: i64 = 0
    if length >= 8:
        # The last eight bytes may overlap those before them.
        last = stop - 8
        while start < stop:
            word = read_i64_le(text, start if start < last else last)
            mixed = _mix(mixed ^ (word & _BITS_62) ^ ((word >> 62) & 3))
            start += 8
    elif length >= 4:
        # The first and the last four bytes.
        mixed = _mix(i64(read_i32_le(text, start)) & _BITS_32) ^ (i64(read_i32_le(text, stop - 4)) & _BITS_32)
    else:
        while start < stop:
            byte: i64 = text[start]
            mixed = (mixed << 8) | byte
            start += 1
    return _mix(mixed ^ (length << 32))


def _mix(value: i64) -> i64:
    """Mix 62 bits. Called twice, it makes each input bit affect the lower bits.

    Compiled code computes only the lower 64 bits of the product.
    """
    product = (value * _FACTOR) & _BITS_62
    return product ^ (product >> 32)
