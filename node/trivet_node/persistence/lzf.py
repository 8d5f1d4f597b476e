"""LZF compression, for strings of more than 20 bytes in RDB files and DUMP payloads.

A control byte below 32 starts a run of literal bytes; their number is the control byte plus 1. Any other control byte
starts a copy of earlier output. Its upper three bits are the length minus 2; if they are 7, the next byte is added. Its
lower five bits and the next byte are the distance minus 1. A copy may overlap its own output.

The compressor stores the last position of each hash of three bytes, and copies from there if the bytes are the same.
Its output is the same as LibLZF's with Redis' settings, byte for byte. (LibLZF: lzf_c.c, lzf_d.c, lzfP.h.)
"""

from typing import Final, final

from librt.strings import BytesWriter, read_i32_be, read_i64_le, write_i64_le
from librt.vecs import vec
from mypy_extensions import i32, i64, u8

from trivet_node.values.progress import PROGRESS
from trivet_wire.build import IS_COMPILED

_LITERALS_MAX: Final = 1 << 5
_LENGTH_CONTINUES: Final = 7
_DISTANCE_MAX: Final = 1 << 13
_COPY_MAX: Final = (1 << 8) + (1 << 3)
# LibLZF compares this many bytes without a check for the end, unless the end is near.
_UNROLLED: Final = 16
_HASH_SIZE: Final = 1 << 16
_WORD_BYTES: Final = 8
# Positions in the table must be lower than this.
_POSITION_MAX: Final = 1 << 30
# The compressor keeps the memory of its buffer, so a longer string gets another one.
_REUSED_MAX_BYTES: Final = 64 * 1024
# Both directions report their progress after this many uncompressed bytes.
_REPORTED_BYTES: Final = 1 << 18
_ALL: Final = 1 << 60


class LzfError(Exception):
    """Invalid LZF data, or a wrong decompressed size."""


@final
class Compressor:
    """Compresses strings.

    The table of positions is too large to be cleared for each string. Instead, positions continue from string to
    string. A position below `_base` belongs to an earlier string and is ignored.
    """

    def __init__(self) -> None:
        self._positions: vec[i32] = vec[i32]([0] * _HASH_SIZE)
        self._base: i64 = 1
        self._out: BytesWriter = BytesWriter()

    def compress(self, data: bytes, limit: i64, start: i64 = 0, stop: i64 = _ALL) -> bytes:
        """Return data[start:stop] compressed. Return b"" if that exceeds `limit` bytes, or for 1 GiB or more."""
        stop = min(stop, i64(len(data)))
        size = stop - start
        if size == 0 or limit <= 0 or size >= _POSITION_MAX:
            return b""
        if not IS_COMPILED and _least_size(data[start:stop]) > limit:
            return b""
        if self._base + size >= _POSITION_MAX:
            self._positions = vec[i32]([0] * _HASH_SIZE)
            self._base = 1
        out = self._out if size <= _REUSED_MAX_BYTES else BytesWriter()
        out.truncate(0)
        self._base += size
        return out.getvalue() if self._compress(data, start, stop, limit, out) else b""

    def _compress(self, data: bytes, start: i64, stop: i64, limit: i64, out: BytesWriter) -> bool:
        """Return whether the output fits. LibLZF gives up a few bytes below the limit, and so must this function."""
        positions = self._positions
        base = self._base - stop
        # As in LibLZF, no copy begins at the first byte, or repeats it.
        at: i64 = start + 1 if stop - start > 2 else start
        # Literal bytes are written before the next copy. So nothing is written for data without any copy.
        literals = start
        report_at = min(at + _REPORTED_BYTES, stop - 2)
        while True:
            # One comparison for each byte serves both for the end and for the progress.
            if at >= report_at:
                if at >= stop - 2:
                    break
                PROGRESS.report()
                report_at = min(at + _REPORTED_BYTES, stop - 2)
            three = _three(data, at)
            hashed = _hash(three)
            earlier: i64 = i64(positions[hashed]) - base
            positions[hashed] = i32(base + at)
            distance = at - earlier - 1
            # The processor could not predict the first of several comparisons. A distance is negative if another
            # simulated node has used the table during a report.
            if (earlier - start - 1) | distance | (_DISTANCE_MAX - 1 - distance) < 0 or _three(data, earlier) != three:
                at += 1
                continue
            length = _common_length(data, earlier, at, min(stop - at - 2, _COPY_MAX))
            _write_literals(out, data, literals, at)
            # Three bytes for the copy, and one for the number of the literals behind it.
            if len(out) + 4 >= limit:
                return False
            _write_copy(out, distance, length)
            at += length
            literals = at
            if at < stop - 2:
                # Store the last two positions of the copy too, as LibLZF does.
                positions[_hash(_three(data, at - 2))] = i32(base + at - 2)
                positions[_hash(_three(data, at - 1))] = i32(base + at - 1)
        # The literals with their control bytes, and three for the last two bytes.
        waiting = at - literals
        if len(out) + waiting + waiting // _LITERALS_MAX + 1 + 3 > limit:
            return False
        _write_literals(out, data, literals, stop)
        return True


def _write_literals(out: BytesWriter, data: bytes, start: i64, stop: i64) -> None:
    while start < stop:
        count = min(stop - start, _LITERALS_MAX)
        out.append(u8(count - 1))
        _write_short(out, data, start, count)
        start += count


def _write_copy(out: BytesWriter, distance: i64, length: i64) -> None:
    """Write a copy of `length` bytes from `distance` + 1 bytes before."""
    length -= 2
    if length < _LENGTH_CONTINUES:
        out.append(u8((distance >> 8) + (length << 5)))
    else:
        out.append(u8((distance >> 8) + (_LENGTH_CONTINUES << 5)))
        out.append(u8(length - _LENGTH_CONTINUES))
    out.append(u8(distance & 0xFF))


def _least_size(data: bytes) -> int:
    """Return a size below which no output for `data` can be. Interpreted, this is far faster than compressing.

    A copy of n bytes covers n - 2 places whose three bytes have occurred before, and takes at least two bytes. So each
    such place saves at most one byte, and takes at most three bytes from the literals, which need control bytes.
    """
    places = len(data) - 2
    if places <= 0:
        return 0
    words = bytearray(4 * places)
    words[0::4] = data[:-2]
    words[1::4] = data[1:-1]
    words[2::4] = data[2:]
    repeated = places - len(set(memoryview(words).cast("I")))
    return len(data) - repeated + max(len(data) - 3 * repeated, 0) // _LITERALS_MAX


def decompress(data: bytes, size: int) -> bytes:
    """Decompress `data` to `size` bytes. Raises LzfError.

    The output is never more than 88 times as long as `data`, so a wrong `size` costs no memory.
    """
    out = BytesWriter()
    end: i64 = len(data)
    position: i64 = 0
    report_at: i64 = _REPORTED_BYTES
    while position < end:
        if len(out) >= report_at:
            report_at += _REPORTED_BYTES
            PROGRESS.report()
        control: i64 = data[position]
        position += 1
        if control < _LITERALS_MAX:
            if position + control + 1 > end:
                raise LzfError("literal bytes are missing")
            _write_short(out, data, position, control + 1)
            position += control + 1
            continue
        length: i64 = control >> 5
        if position + (2 if length == _LENGTH_CONTINUES else 1) > end:
            raise LzfError("a copy is cut short")
        if length == _LENGTH_CONTINUES:
            length += data[position]
            position += 1
        distance: i64 = ((control & 0x1F) << 8) + data[position] + 1
        position += 1
        _copy(out, distance, length + 2)
        if len(out) > size:
            raise LzfError("more bytes than announced")
    if len(out) != size:
        raise LzfError("fewer bytes than announced" if len(out) < size else "more bytes than announced")
    return out.getvalue()


def _copy(out: BytesWriter, distance: i64, length: i64) -> None:
    """Append `length` bytes from `distance` bytes before the end. If `distance` is smaller, the bytes repeat."""
    start: i64 = len(out) - distance
    if start < 0:
        raise LzfError("a copy begins before the first byte")
    stop = start + length
    while start < stop:
        out.append(out[start])
        start += 1


def _write_short(out: BytesWriter, data: bytes, start: i64, count: i64) -> None:
    """Append a few bytes of `data`. Whole words are faster than a slice, and the surplus is cut off."""
    stop = start + count
    if stop + _WORD_BYTES > len(data):
        out.write(data[start:stop])
        return
    size: i64 = len(out) + count
    while start < stop:
        write_i64_le(out, read_i64_le(data, start))
        start += _WORD_BYTES
    out.truncate(size)


def _three(data: bytes, at: i64) -> i64:
    """Return three bytes as a number. `at` must not be 0."""
    return i64(read_i32_be(data, at - 1)) & 0xFFFFFF


def _hash(three: i64) -> i64:
    return ((three >> 8) - three * 5) & (_HASH_SIZE - 1)


def _common_length(data: bytes, earlier: i64, at: i64, longest: i64) -> i64:
    """Return how many bytes from `earlier` and from `at` on are equal. The first three are known to be.

    `longest` is LibLZF's limit. If it is above _UNROLLED, up to 19 bytes are compared in any case, as in LibLZF.
    """
    stop: i64 = longest if longest <= _UNROLLED else max(longest, _UNROLLED + 3)
    length: i64 = 3
    while length + _WORD_BYTES <= stop and read_i64_le(data, earlier + length) == read_i64_le(data, at + length):
        length += _WORD_BYTES
    while length < stop and data[earlier + length] == data[at + length]:
        length += 1
    return length
