"""Hash slots: which of the 16384 slots of a cluster a key belongs to.

A slot is CRC16/XMODEM of the key, modulo 16384. If a key contains a non-empty hash tag, `{tag}`, only the tag counts.
So applications can put related keys into one slot. binascii makes the table. The loop is our own, because it runs
for every command and compiles to plain C. Interpreted, binascii is faster.
(Redis Cluster specification, "Key distribution model".)
"""

import struct
from binascii import crc_hqx
from typing import Final

from librt.strings import read_i16_le, read_i32_be
from mypy_extensions import i64

from trivet_wire.build import IS_COMPILED

SLOT_COUNT: Final = 16384

_SLOT_MASK: Final = 16383
_OPENING_BRACE: Final = 123
_CLOSING_BRACE: Final = 125
_BYTE_TABLE: Final[list[int]] = [crc_hqx(bytes([value]), 0) for value in range(256)]


def _advance(table: list[int]) -> list[int]:
    """Return the table for a byte that is followed by one more byte."""
    return [_BYTE_TABLE[entry >> 8] ^ (entry << 8 & 0xFFFF) for entry in table]


def _pack(table: list[int]) -> bytes:
    """Return a table as bytes. Compiled code reads them without making Python numbers."""
    return struct.pack("<256H", *table)


# The tables for a byte with zero to three bytes after it: the loop handles four bytes in a step.
_TABLE: Final[bytes] = _pack(_BYTE_TABLE)
_TABLE_1: Final[bytes] = _pack(_advance(_BYTE_TABLE))
_TABLE_2: Final[bytes] = _pack(_advance(_advance(_BYTE_TABLE)))
_TABLE_3: Final[bytes] = _pack(_advance(_advance(_advance(_BYTE_TABLE))))


def key_slot(key: bytes) -> i64:
    """Return the hash slot (0 to 16383) of `key`, as CLUSTER KEYSLOT does."""
    if not IS_COMPILED and _OPENING_BRACE not in key:
        return crc_hqx(key, 0) & _SLOT_MASK
    start, stop = _hashed_range(key)
    if not IS_COMPILED:
        return crc_hqx(key[start:stop], 0) & _SLOT_MASK
    return _crc16(key, start, stop) & _SLOT_MASK


def common_slot(keys: list[bytes]) -> i64:
    """Return the slot that all keys have; -1 if their slots differ, or if there is no key."""
    slot: i64 = -1
    for key in keys:
        its_slot = key_slot(key)
        if slot not in (-1, its_slot):
            return -1
        slot = its_slot
    return slot


def has_hash_tag(key: bytes) -> bool:
    """Return whether only a tag decides the slot of `key`, and so also that of all keys which begin with `key`."""
    return _hashed_range(key)[0] != 0


def _hashed_range(key: bytes) -> tuple[i64, i64]:
    """Return the range of the hash tag, between the first `{` and the next `}`. If it is empty, that of the key."""
    length: i64 = len(key)
    start = _find(key, _OPENING_BRACE, 0) + 1
    stop = _find(key, _CLOSING_BRACE, start)
    if start < stop < length:
        return start, stop
    return 0, length


def _find(key: bytes, wanted: i64, position: i64) -> i64:
    """Return the first position of a byte from `position` on, or else one that is not inside the key."""
    length: i64 = len(key)
    if not IS_COMPILED:
        found: i64 = key.find(wanted, position)
        return length if found < 0 else found
    while 0 <= position < length:
        byte: i64 = key[position]
        if byte == wanted:
            break
        position += 1
    return position


def _crc16(data: bytes, position: i64, stop: i64) -> i64:
    crc: i64 = 0
    while position + 4 <= stop:
        word = i64(read_i32_be(data, position)) ^ (crc << 16)
        crc = (
            i64(read_i16_le(_TABLE_3, (word >> 23) & 0x1FE))
            ^ i64(read_i16_le(_TABLE_2, (word >> 15) & 0x1FE))
            ^ i64(read_i16_le(_TABLE_1, (word >> 7) & 0x1FE))
            ^ i64(read_i16_le(_TABLE, (word << 1) & 0x1FE))
        ) & 0xFFFF
        position += 4
    while position < stop:
        byte: i64 = data[position]
        index = ((crc >> 7) & 0x1FE) ^ (byte << 1)
        crc = (i64(read_i16_le(_TABLE, index)) ^ (crc << 8)) & 0xFFFF
        position += 1
    return crc
