"""The input buffer of an RDB reader: it decodes lengths and strings, and computes the checksum.

Memory is allocated only for bytes that exist. If a length is larger than the rest of the file, the reader reports the
end of the file.
"""

from collections.abc import Callable
from typing import Final, final

from librt.strings import read_i16_le, read_i32_le
from mypy_extensions import i64

from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.lzf import LzfError, decompress
from trivet_node.persistence.rdb_format import (
    ENCODED,
    ENCODING_INT8,
    ENCODING_INT16,
    ENCODING_INT32,
    ENCODING_LZF,
    END_OF_FILE,
    LENGTH_6_BITS,
    LENGTH_14_BITS,
    LENGTH_32_BITS,
    LENGTH_64_BITS,
    RdbError,
)
from trivet_node.persistence.ziplist import MalformedPack, ziplist_texts
from trivet_node.values.json.sizes import UNLIMITED
from trivet_node.values.listpack import has_disputed, is_valid, with_back_lengths
from trivet_node.values.progress import PROGRESS

PIECE_BYTES: Final = 256 * 1024
_LENGTH_MAX: Final = 2**62


class Incomplete(Exception):
    """The bytes that a source needs have not arrived yet. See RdbSource.refill()."""


@final
class RdbSource:
    """An input buffer. `read(count)` returns up to `count` bytes, and none at the end. `start` comes before them."""

    def __init__(self, read: Callable[[int], bytes], start: bytes = b"") -> None:
        self._read: Callable[[int], bytes] = read
        self._piece: bytes = start
        self._position: i64 = 0
        # The file offset of the piece, and the checksum of all bytes before it.
        self._piece_offset: int = 0
        self._piece_crc: int = 0
        # The memory that a JSON document may need. Only the payload of a client has a limit.
        self.json_limit_bytes: int = UNLIMITED
        # Not every server can read these bytes: see back_lengths.py.
        self.has_disputed: bool = False
        # After Incomplete, at least this many further bytes are needed.
        self.missing_bytes: int = 0

    def refill(self, offset: int, parts: list[bytes]) -> None:
        """Go back to a file offset since the last call, and add further bytes. Such a source has no checksum.

        Its `read` raises Incomplete. The caller then repeats what it was doing, when more bytes have arrived.
        """
        self._piece = b"".join([self._piece[offset - self._piece_offset :], *parts])
        self._piece_offset = offset
        self._position = 0
        self.missing_bytes = 0

    def offset(self) -> int:
        """Return the file offset of the next byte."""
        return self._piece_offset + int(self._position)

    def crc(self) -> int:
        """Return the checksum of all bytes before the current offset."""
        return crc64(self._piece[: self._position], self._piece_crc)

    def take_buffered(self) -> bytes:
        """Return the bytes that were read from the file, but not used yet."""
        return self.take(len(self._piece) - int(self._position))

    def take(self, count: int) -> bytes:
        """Return the next `count` bytes."""
        start = self._position
        if count <= len(self._piece) - start:
            self._position = start + count
            return self._piece[start : start + count]
        return self._take_across(count)

    def byte(self) -> i64:
        """Return the next byte."""
        if self._position >= len(self._piece):
            self._next_piece()
        value: i64 = self._piece[self._position]
        self._position += 1
        return value

    def length(self) -> int:
        """Return the next length. Raises RdbError for a string in a special encoding."""
        begin = self.offset()
        value = self.number()
        if value > _LENGTH_MAX:
            raise RdbError(begin, f"a length of {value}")
        return value

    def number(self) -> int:
        """Return the next unsigned 64-bit number, which is encoded as a length."""
        begin = self.offset()
        first = self.byte()
        if first >> 6 == ENCODED:
            raise RdbError(begin, f"expected a length, found the special encoding {first & 0x3F}")
        return self._length(first, begin)

    def string(self) -> bytes:
        """Return the next string, in any encoding."""
        begin = self.offset()
        first = self.byte()
        if first >> 6 == ENCODED:
            return self._encoded(first & 0x3F, begin)
        size = self._length(first, begin)
        if size > _LENGTH_MAX:
            raise RdbError(begin, f"a length of {size}")
        return self.take(size)

    def string_or_length(self) -> bytes | int:
        """Like string(), but return only the length of a long string that is not compressed. take_some() reads it."""
        begin = self.offset()
        first = self.byte()
        if first >> 6 == ENCODED:
            return self._encoded(first & 0x3F, begin)
        size = self._length(first, begin)
        return size if size > PIECE_BYTES else self.take(size)

    def take_some(self, most: int) -> bytes:
        """Return from one to `most` further bytes."""
        if self._position >= len(self._piece):
            self._next_piece()
        return self.take(min(most, PIECE_BYTES, len(self._piece) - int(self._position)))

    def integer(self, size: int, *, signed: bool = False) -> int:
        """Return the next `size` bytes as a little-endian integer."""
        return int.from_bytes(self.take(size), "little", signed=signed)

    def listpack(self) -> bytes:
        """Return the next string, a listpack. Raises RdbError if it is invalid."""
        begin = self.offset()
        pack = self.string()
        if not is_valid(pack):
            pack = with_back_lengths(pack, short=False)
            if not is_valid(pack):
                raise RdbError(begin, "a listpack is malformed")
        self.has_disputed = self.has_disputed or has_disputed(pack)
        return pack

    def ziplist(self) -> list[bytes]:
        """Return the entries of the next string, a ziplist. Raises RdbError if it is invalid."""
        begin = self.offset()
        try:
            return ziplist_texts(self.string())
        except MalformedPack as error:
            raise RdbError(begin, str(error)) from None

    def error(self, reason: str) -> RdbError:
        """Return an error at the current offset, for the caller to raise."""
        return RdbError(self.offset(), reason)

    def _length(self, first: i64, begin: int) -> int:
        kind = first >> 6
        if kind == LENGTH_6_BITS:
            return int(first)
        if kind == LENGTH_14_BITS:
            return int(((first & 0x3F) << 8) | self.byte())
        if first not in (LENGTH_32_BITS, LENGTH_64_BITS):
            raise RdbError(begin, f"unknown form of a length, 0x{int(first):02x}")
        return int.from_bytes(self.take(4 if first == LENGTH_32_BITS else 8), "big")

    def _encoded(self, encoding: i64, begin: int) -> bytes:
        if encoding == ENCODING_INT8:
            return b"%d" % ((self.byte() ^ 0x80) - 0x80)
        if encoding == ENCODING_INT16:
            return b"%d" % read_i16_le(self.take(2), 0)
        if encoding == ENCODING_INT32:
            return b"%d" % read_i32_le(self.take(4), 0)
        if encoding != ENCODING_LZF:
            raise RdbError(begin, f"unknown string encoding {encoding}")
        compressed_length = self.length()
        length = self.length()
        PROGRESS.step_bytes(length)
        try:
            return decompress(self.take(compressed_length), length)
        except LzfError as error:
            raise RdbError(begin, f"a compressed string is broken: {error}") from None

    def _take_across(self, count: int) -> bytes:
        parts: list[bytes] = []
        missing = count
        while missing > 0:
            if self._position >= len(self._piece):
                self.missing_bytes = missing
                self._next_piece()
            part = self._piece[self._position : self._position + missing]
            self._position += len(part)
            missing -= len(part)
            parts.append(part)
        return b"".join(parts)

    def _next_piece(self) -> None:
        """Read the next piece, after the end of the current one."""
        PROGRESS.report()
        piece = self._read(PIECE_BYTES)
        self._piece_crc = crc64(self._piece, self._piece_crc)
        self._piece_offset += len(self._piece)
        self._piece = piece
        self._position = 0
        if not self._piece:
            raise RdbError(self._piece_offset, END_OF_FILE)
