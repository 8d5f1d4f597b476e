"""The arithmetic of DEBUG DIGEST. A digest is a number of 160 bits.

Unordered elements are combined by XOR of their SHA-1. Ordered data is mixed in: digest = SHA-1(digest XOR SHA-1(data)).
Encodings and expiry times do not matter, but whether a key or field expires does. (Redis: debug.c mixDigest.)
"""

from hashlib import sha1
from typing import Final

# Redis' numbers of the types.
STRING_TYPE: Final = 0
LIST_TYPE: Final = 1
SET_TYPE: Final = 2
ZSET_TYPE: Final = 3
HASH_TYPE: Final = 4
MODULE_TYPE: Final = 5
STREAM_TYPE: Final = 6
_DIGEST_BYTES: Final = 20


def hash_of(data: bytes) -> int:
    return int.from_bytes(sha1(data).digest(), "big")


def hash_of_digest(digest: int) -> int:
    return hash_of(digest.to_bytes(_DIGEST_BYTES, "big"))


def mix(start: int, data: bytes) -> int:
    """Return the digest `start` with `data` mixed in."""
    return hash_of_digest(start ^ hash_of(data))


def mix_type(start: int, number: int) -> int:
    """Return the digest `start` with the number of a type mixed in."""
    return hash_of_digest(start ^ _TYPE_HASHES[number])


def mix_pair(one: bytes, other: bytes) -> int:
    """Return the digest of an element with two parts, such as member and score."""
    return mix(mix(0, one), other)


_TYPE_HASHES: Final[list[int]] = [hash_of(number.to_bytes(4, "big")) for number in range(STREAM_TYPE + 1)]
