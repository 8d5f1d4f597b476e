"""The rules for chains of X.509 certificates, and a reader of their validity periods. (RFC 5280, section 4.1.)

Python's `ssl` tells that period only for authorities and for the peer of a connection.
"""

import base64
import contextlib
import os
import re
import ssl
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

# Python's defaults differ by version. From 3.13 on, they have VERIFY_X509_STRICT, which refuses an authority of plain
# `openssl req -x509`, and VERIFY_X509_PARTIAL_CHAIN, with which a trusted intermediate authority needs no root.
VERIFY_FLAGS: Final = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN

_PEM_BLOCK: Final = re.compile(rb"-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]*)-----END")
_VERSION_TAG: Final = 0xA0
_LONG_LENGTH: Final = 0x80


class Certificate(NamedTuple):
    """`serial` is hexadecimal, the two names are encoded in DER, and the times are Unix times."""

    serial: str
    issuer: bytes
    subject: bytes
    begins_at_s: int
    expires_at_s: int


def trusting_context(file: str | None = None, directory: str | None = None, pem: str | None = None) -> ssl.SSLContext:
    """Return a client's context that trusts these authorities, or else those of the system. Raises OSError."""
    context = ssl.create_default_context(cafile=file, capath=directory, cadata=pem)
    context.verify_flags = VERIFY_FLAGS
    return context


def certificates_in(pem: bytes) -> list[Certificate]:
    """Return the certificates of a PEM file in their order, without damaged ones."""
    found = []
    for block in _PEM_BLOCK.findall(pem):
        with contextlib.suppress(ValueError, IndexError):
            found.append(_decode(base64.b64decode(block)))
    return found


def read_certificates(path: str) -> list[Certificate]:
    try:
        return certificates_in(Path(path).read_bytes()) if os.path.isfile(path) else []
    except OSError:
        return []


def file_versions(paths: Iterable[str | None]) -> list[tuple[int, ...]]:
    """Return a value that changes with each file, also if a symbolic link gets another target, as in Kubernetes."""
    versions: list[tuple[int, ...]] = []
    for path in filter(None, paths):
        with contextlib.suppress(OSError, ValueError):
            status = os.stat(path)
            versions.append((status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns))
    return versions


def _decode(der: bytes) -> Certificate:
    signed_part = _elements(_elements(der)[0])[0]
    # Certificates of version 1 omit their version.
    first = 1 if signed_part[0] == _VERSION_TAG else 0
    serial, _algorithm, issuer, validity, subject = _elements(signed_part)[first : first + 5]
    begins_at_s, expires_at_s = map(_unix_s, _elements(validity))
    return Certificate(serial.lstrip(b"\0").hex().upper() or "0", issuer, subject, begins_at_s, expires_at_s)


def _elements(der: bytes) -> list[bytes]:
    """Return the contents of consecutive elements. Each has a tag, a length and its contents."""
    contents = []
    while der:
        start, length = 2, der[1]
        if length >= _LONG_LENGTH:
            start += length - _LONG_LENGTH
            length = int.from_bytes(der[2:start])
        contents.append(der[start : start + length])
        der = der[start + length :]
    return contents


def _unix_s(time: bytes) -> int:
    # The years from 1950 to 2049 have two digits.
    if len(time) == len("YYMMDDHHMMSSZ"):
        time = (b"20" if time < b"50" else b"19") + time
    return int(datetime.strptime(time.decode(), "%Y%m%d%H%M%SZ").replace(tzinfo=UTC).timestamp())
