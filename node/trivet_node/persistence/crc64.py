"""The checksum at the end of an RDB file: CRC-64/Jones, reflected, starting from 0. (Redis: crc64.c.)"""

import importlib
import struct
from typing import Final

import crcmod
from librt.strings import read_i64_le
from mypy_extensions import i64

from trivet_wire.build import IS_COMPILED

_JONES_POLYNOMIAL: Final = 0x1AD93D23594C935A9
_crc64 = crcmod.mkCrcFun(_JONES_POLYNOMIAL, initCrc=0, rev=True, xorOut=0)
_SIGN_BIT: Final = 1 << 63
# For less data, the conversions of the checksum take longer than _add_words() saves.
_BY_WORDS_MIN_BYTES: Final = 256
# Eight tables of 0x800 bytes: the checksum of each byte that is followed by seven, six, ... zeros.
_TABLES: Final[bytes] = struct.pack(
    "<2048Q", *[_crc64(bytes([byte]) + bytes(7 - place)) for place in range(8) for byte in range(256)]
)


def crc64(data: bytes, crc: int = 0) -> int:
    """Return the checksum of `data`. `crc` is the checksum of the bytes before it."""
    if IS_COMPILED and len(data) >= _BY_WORDS_MIN_BYTES:
        # An i64 has a sign, and the checksum has none.
        crc = (int(_add_words(data, (crc ^ _SIGN_BIT) - _SIGN_BIT)) + _SIGN_BIT) ^ _SIGN_BIT
        data = data[len(data) // 8 * 8 :]
    return int(_crc64(data, crc))


def _add_words(data: bytes, crc: i64) -> i64:
    """Add all whole words of eight bytes. In crcmod, each look-up in the table must wait for the previous one."""
    tables = _TABLES
    position: i64 = 0
    end: i64 = len(data)
    while position + 8 <= end:
        word = crc ^ read_i64_le(data, position)
        crc = (
            read_i64_le(tables, word << 3 & 0x7F8)
            ^ read_i64_le(tables, 0x800 + (word >> 5 & 0x7F8))
            ^ read_i64_le(tables, 0x1000 + (word >> 13 & 0x7F8))
            ^ read_i64_le(tables, 0x1800 + (word >> 21 & 0x7F8))
            ^ read_i64_le(tables, 0x2000 + (word >> 29 & 0x7F8))
            ^ read_i64_le(tables, 0x2800 + (word >> 37 & 0x7F8))
            ^ read_i64_le(tables, 0x3000 + (word >> 45 & 0x7F8))
            ^ read_i64_le(tables, 0x3800 + (word >> 53 & 0x7F8))
        )
        position += 8
    return crc


def slow_checksums_notice() -> str | None:
    """Return a line for the user if crcmod was installed without a C compiler."""
    try:
        importlib.import_module("crcmod._crcfunext")
    except ImportError:
        return (
            "crcmod has no C extension, so the checksums of snapshots, DUMP and RESTORE are many times slower. "
            "Install a C compiler and Python's headers, then run: pip install --force-reinstall --no-cache-dir crcmod"
        )
    return None
