"""The checksum at the end of an RDB file: CRC-64/Jones, reflected, starting from 0. (Redis: crc64.c.)"""

import importlib
from typing import Final

import crcmod

_JONES_POLYNOMIAL: Final = 0x1AD93D23594C935A9
_crc64 = crcmod.mkCrcFun(_JONES_POLYNOMIAL, initCrc=0, rev=True, xorOut=0)


def crc64(data: bytes, crc: int = 0) -> int:
    """Return the checksum of `data`. `crc` is the checksum of the bytes before it."""
    return int(_crc64(data, crc))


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
