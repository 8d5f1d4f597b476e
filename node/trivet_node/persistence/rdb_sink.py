"""The output buffer of an RDB writer: it encodes lengths and strings, and computes the checksum.

Compression and checksum can take longer than the rest. A node writes its snapshots without them, as frames that
another process completes:

    size of marks: 4   size of data: 4   marks   data
    FRAME_STRING: 4    its size: 4       a long string to compress, whose length must be added
    FRAME_END: 4       0: 4

The marks are the offsets of the strings to compress, 4 bytes each. All numbers are little-endian.
"""

from typing import Final, final

from librt.strings import BytesWriter, read_i32_le, write_i16_le, write_i32_le
from mypy_extensions import i16, i32, i64, u8

from trivet_node.persistence.crc64 import crc64
from trivet_node.persistence.lzf import Compressor
from trivet_node.persistence.rdb_format import ENCODED, ENCODING_LZF, LENGTH_32_BITS, LENGTH_64_BITS
from trivet_node.values.list_nodes import Node
from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire.build import IS_COMPILED

# The number of characters of the longest 32-bit integer.
_LONGEST_INT32: Final = 11
# Longer strings are compressed if that saves at least _LEAST_SAVING bytes.
_UNCOMPRESSED_MAX: Final = 20
_LEAST_SAVING: Final = 4
# Interpreted, LZF takes dozens of times as long as the rest of a snapshot. So an interpreted sink tries to compress
# only this many bytes, and writes all further strings as they are. A payload of DUMP within this size has Redis' bytes.
_PAYLOAD_CREDIT_BYTES: Final = 256 * 1024
# The same for a snapshot. The snapshots of `trivet simulate` must stay within it: their size decides how long they
# travel, and a seed must run alike in both builds.
SNAPSHOT_CREDIT_BYTES: Final = 8 * 1024
# When a sink has this size, the writer must take its bytes, even inside a value.
CHUNK_BYTES: Final = 64 * 1024
# In frames, longer strings are not copied.
_LONG_STRING: Final = 64 * 1024
# The first number of a frame without marks.
FRAME_STRING: Final = -1
FRAME_END: Final = -2
FRAME_HEAD_BYTES: Final = 8
_MARK_BYTES: Final = 4
# DUMP takes a whole value at once.
_CHECKED_AT_ONCE_BYTES: Final = 1024 * 1024

# Shared by all sinks, because its table is large. Its output does not depend on earlier strings.
_compressor: Final = Compressor()


@final
class RdbSink:
    """An output buffer. `compress` is the setting `rdbcompression`.

    `crc` is the checksum of all bytes taken, or 0 without `checksum`. With `in_frames`, use take_frames() in place of
    take(). `credit_bytes` limits the strings that an interpreted node tries to compress.
    """

    def __init__(
        self, compress: bool, checksum: bool = True, in_frames: bool = False, credit_bytes: int = _PAYLOAD_CREDIT_BYTES
    ) -> None:
        self.crc: int = 0
        # The form of streams that the reader needs: see back_lengths.py.
        self.short_back_lengths: bool = False
        # The nodes of a list that is partly written.
        self.list_nodes: list[Node] = []
        # How far the format of another value has come, if the number of a part cannot say that.
        self.unfinished: object = None
        self._in_frames: bool = in_frames
        self._marks: BytesWriter = BytesWriter()
        self._frames: list[bytes] = []
        self._checksum: bool = checksum
        self._compress: bool = compress
        self._credit_bytes: int = credit_bytes
        self._out: BytesWriter = BytesWriter()

    def __len__(self) -> int:
        """Return the number of bytes in the buffer."""
        return len(self._out)

    def is_full(self) -> bool:
        """Return whether the writer must take the bytes."""
        return len(self._out) >= CHUNK_BYTES or len(self._frames) != 0

    def take(self) -> bytes:
        """Empty the buffer, add its bytes to the checksum and return them."""
        PROGRESS.report()
        data = self._out.getvalue()
        self._out = BytesWriter()
        if self._checksum:
            for start in range(0, len(data), _CHECKED_AT_ONCE_BYTES):
                self.crc = crc64(data[start : start + _CHECKED_AT_ONCE_BYTES], self.crc)
                PROGRESS.report()
        return data

    def take_payload(self, version: int) -> bytes:
        """Empty the buffer and return its bytes with the footer of a DUMP payload (dump.py)."""
        self.raw(version.to_bytes(2, "little"))
        body = self.take()
        return body + self.crc.to_bytes(8, "little")

    def take_frames(self) -> list[bytes]:
        """Empty the buffer and return its bytes as frames, which may be in several pieces."""
        self._end_frame()
        frames = self._frames
        self._frames = []
        return frames

    def write_marked(self, marks: bytes, data: bytes) -> None:
        """Write the contents of a frame, and compress the marked strings."""
        done: i64 = 0
        index: i64 = 0
        while index < len(marks) and self._compress:
            start = i64(read_i32_le(marks, index))
            head: i64 = data[start]
            # A marked string is longer than 20 and shorter than 2**32 bytes.
            size = head
            text_start = start + 1
            if head == LENGTH_32_BITS:
                size = int.from_bytes(data[start + 1 : start + 5], "big")
                text_start = start + 5
            elif head >= 0x40:
                size = ((head & 0x3F) << 8) | i64(data[start + 1])
                text_start = start + 2
            compressed = self._compressed(data, text_start, text_start + size)
            if compressed:
                self._out.write(data[done:start])
                self._write_compressed(compressed, size)
                done = text_start + size
            index += _MARK_BYTES
        self._out.write(data[done:])

    def _compressed(self, data: bytes, start: i64, stop: i64) -> bytes:
        """Return the compressed form of a part of `data` if that saves space, or else b""."""
        size = stop - start
        PROGRESS.step_bytes(size)
        if not IS_COMPILED and not self._spend_credit(size):
            return b""
        return _compressor.compress(data, size - _LEAST_SAVING, start, stop)

    def _write_compressed(self, compressed: bytes, size: i64) -> None:
        self._out.append((ENCODED << 6) | ENCODING_LZF)
        self.length(len(compressed))
        self.length(size)
        self._out.write(compressed)

    def _spend_credit(self, size: int) -> bool:
        """Return whether an interpreted sink may try to compress a string. After the first that it may not, none."""
        self._credit_bytes -= size
        self._compress = self._credit_bytes >= 0
        return self._compress

    def raw(self, data: bytes) -> None:
        """Write bytes as they are."""
        self._out.write(data)

    def byte(self, value: i64) -> None:
        """Write one byte."""
        self._out.append(u8(value))

    def length(self, value: i64) -> None:
        """Write a length in the shortest encoding."""
        out = self._out
        if value < 1 << 6:
            out.append(u8(value))
        elif value < 1 << 14:
            out.append(u8(0x40 | (value >> 8)))
            out.append(u8(value & 0xFF))
        elif value < 1 << 32:
            out.append(LENGTH_32_BITS)
            out.write(int(value).to_bytes(4, "big"))
        else:
            out.append(LENGTH_64_BITS)
            out.write(int(value).to_bytes(8, "big"))

    def number(self, value: int) -> None:
        """Write an unsigned 64-bit number, encoded as a length."""
        if value < 1 << 62:
            self.length(value)
        else:
            self._out.append(LENGTH_64_BITS)
            self._out.write(value.to_bytes(8, "big"))

    def string(self, text: bytes) -> None:
        """Write a string: as an integer if it is a canonical 32-bit one, or compressed if that is shorter."""
        if len(text) <= _LONGEST_INT32:
            number = parse_integer(text)
            if number is not None and self._small_integer(number):
                return
        elif self._in_frames:
            if len(text) > _LONG_STRING:
                self.begin_long_string(len(text))
                self.add_piece(text)
                return
            if self._compress and len(text) > _UNCOMPRESSED_MAX:
                write_i32_le(self._marks, i32(len(self._out)))
        elif self._compress and len(text) > _UNCOMPRESSED_MAX and (compressed := self._compressed(text, 0, len(text))):
            self._write_compressed(compressed, len(text))
            return
        self.length(len(text))
        self._out.write(text)

    def begin_long_string(self, size: int) -> bool:
        """Begin a string of over _LONG_STRING bytes. add_piece() must add all its bytes next.

        Return False, and write nothing, if this sink compresses strings itself: then string() must write it.
        """
        if self._compress and not self._in_frames:
            return False
        if not self._compress:
            self.length(size)
        if self._in_frames:
            # A frame of its own. The other process compresses strings, but no frames without marks.
            self._end_frame()
            self._frames.append(_frame_head(FRAME_STRING if self._compress else 0, size))
        return True

    def add_piece(self, piece: bytes) -> None:
        """Write a piece of the string that begin_long_string() has begun."""
        if self._in_frames:
            self._frames.append(piece)
        else:
            self._out.write(piece)

    def integer_string(self, number: int) -> None:
        """Write an integer as a string."""
        if not self._small_integer(number):
            text = b"%d" % number
            self.length(len(text))
            self._out.write(text)

    def _end_frame(self) -> None:
        if len(self._out) != 0:
            marks = self._marks.getvalue()
            data = self._out.getvalue()
            self._frames.append(b"%b%b%b" % (_frame_head(len(marks), len(data)), marks, data))
            # A new writer would grow in steps, each with a copy.
            self._marks.truncate(0)
            self._out.truncate(0)

    def _small_integer(self, number: int) -> bool:
        """Write an integer of up to 32 bits. Return False if it is larger."""
        out = self._out
        if -(1 << 7) <= number < 1 << 7:
            out.append(0xC0)
            out.append(number & 0xFF)
        elif -(1 << 15) <= number < 1 << 15:
            out.append(0xC1)
            write_i16_le(out, i16(number))
        elif -(1 << 31) <= number < 1 << 31:
            out.append(0xC2)
            write_i32_le(out, i32(number))
        else:
            return False
        return True


def _frame_head(first: i64, size: i64) -> bytes:
    out = BytesWriter()
    write_i32_le(out, i32(first))
    write_i32_le(out, i32(size))
    return out.getvalue()


def plain_frame(data: bytes) -> bytes:
    """Return a frame with nothing to compress."""
    return _frame_head(0, len(data)) + data


def end_frame() -> bytes:
    """Return the frame that ends the file."""
    return _frame_head(FRAME_END, 0)
