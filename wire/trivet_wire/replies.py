"""Encodes replies in RESP2 and RESP3.

A `ReplyBuffer` belongs to one connection and collects the bytes to send. `protocol` is the version that the client has
chosen with HELLO. Each method writes the same form as Redis 7.0 in that version.
(Redis serialization protocol specification.)
"""

from collections.abc import Callable, Sequence
from typing import Final, final

from librt.strings import BytesWriter, read_i16_le, read_i32_le, read_i64_le, write_i16_le, write_i32_le, write_i64_le
from mypy_extensions import i32, i64

from trivet_wire import decimals
from trivet_wire.build import IS_COMPILED

RESP2: Final = 2
RESP3: Final = 3

_CRLF: Final = b"\r\n"
_OK: Final = b"+OK\r\n"
# CRLF as a little-endian number.
_CRLF_WORD: Final = 0x0A0D
_DOLLAR: Final = 36
_COMMA: Final = 44
_MINUS: Final = 45
_POINT: Final = 46
_ZERO: Final = 48
_STAR: Final = 42
_PERCENT: Final = 37
_TILDE: Final = 126
_GREATER: Final = 62

# Values of this size and above are not copied.
_LARGE_BYTES: Final = 64 * 1024
# Compiled code copies a part of up to this size word by word. For a longer one, a slice is faster.
_COPIED_MAX_BYTES: Final = 64
# decimals.digit_count() can count the digits of numbers below this.
_COUNTED_END: Final = 1_000_000_000_000_000_000
# An array reports its progress after each this many strings.
LONG_ARRAY_LENGTH: Final = 4096

# Lines such as `$16\r\n` for small numbers, which nearly all replies need.
_SMALL: Final = 1024
_BULK_LINES: Final[list[bytes]] = [b"$%d\r\n" % number for number in range(_SMALL)]
_INTEGER_LINES: Final[list[bytes]] = [b":%d\r\n" % number for number in range(_SMALL)]
_ARRAY_LINES: Final[list[bytes]] = [b"*%d\r\n" % number for number in range(_SMALL)]


@final
class ReplyBuffer:
    """Encoded replies of one connection, oldest first. `on_progress` is called while a long array is encoded."""

    def __init__(self, on_progress: Callable[[], None] | None = None) -> None:
        self._on_progress: Callable[[], None] | None = on_progress
        self.protocol: i64 = RESP2
        # The number of errors so far, and the latest one. Statistics detect failed commands with them.
        self.errors: i64 = 0
        self.last_error: bytes = b""
        self._writer: BytesWriter = BytesWriter()
        # The parts before the writer's bytes, if there was a large value or a push. Those are not copied.
        self._parts: list[bytes] = []
        self._part_bytes: i64 = 0
        self._taken_bytes: i64 = 0
        # While the buffer is muted: the writer with the output that is sent.
        self._wanted: BytesWriter | None = None

    def __len__(self) -> int:
        """Return the number of bytes that take() would return."""
        return self._part_bytes + len(self._writer)

    def position(self) -> i64:
        """Return the number of bytes so far, with those that were taken."""
        return self._taken_bytes + self._part_bytes + len(self._writer)

    def copy(self, begin: i64, end: i64) -> bytes | None:
        """Return the bytes between two results of position(); None if some are no longer here."""
        if begin < self._taken_bytes or end > self.position():
            return None
        # So the next call need not copy these bytes again.
        self._end_part()
        found: list[bytes] = []
        part_end = self._taken_bytes + self._part_bytes
        index: i64 = len(self._parts)
        while part_end > begin:
            index -= 1
            part = self._parts[index]
            part_begin = part_end - len(part)
            if part_begin < end:
                found.append(part[begin - part_begin if begin > part_begin else 0 : end - part_begin])
            part_end = part_begin
        found.reverse()
        return b"".join(found)

    def is_large(self) -> bool:
        """Return whether take_parts() is better than take(), because of large values or many pushes."""
        return self._part_bytes >= _LARGE_BYTES

    def take(self) -> bytes:
        """Remove all encoded bytes and return them in one piece."""
        self._taken_bytes = self.position()
        if self._part_bytes != 0:
            self._end_part()
            parts = self._parts
            self._parts = []
            self._part_bytes = 0
            return parts[0] if len(parts) == 1 else b"".join(parts)
        writer = self._writer
        data = writer.getvalue()
        if len(data) < _SMALL:
            # Faster than a new writer. One that has held more would keep its memory.
            writer.truncate(0)
        else:
            self._writer = BytesWriter()
        return data

    def take_parts(self) -> list[bytes]:
        """Remove all encoded bytes and return them in pieces, without copying large values."""
        self._taken_bytes = self.position()
        self._end_part()
        parts = self._parts
        self._parts = []
        self._part_bytes = 0
        return _join_small(parts)

    def truncate(self, size: i64) -> None:
        """Remove all but the first `size` bytes."""
        if size >= self._part_bytes:
            self._writer.truncate(size - self._part_bytes)
        else:
            taken_bytes = self._taken_bytes
            kept = self.take()[:size]
            self._taken_bytes = taken_bytes
            self._writer.write(kept)

    def mute(self) -> None:
        """Ignore all replies until unmute(). Pushes are still sent."""
        if self._wanted is None:
            self._wanted = self._writer
            self._writer = BytesWriter()

    def is_muted(self) -> bool:
        return self._wanted is not None

    def unmute(self) -> None:
        if self._wanted is not None:
            self._writer = self._wanted
            self._wanted = None

    def push_encoded(self, encoded: bytes) -> None:
        """Append an encoded push, even while muted. The bytes are not copied, so that many clients can share them."""
        wanted = self._wanted
        if wanted is not None:
            self._writer = wanted
        self._append_part(encoded)
        if wanted is not None:
            self._wanted = self._writer
            self._writer = BytesWriter()

    def raw(self, encoded: bytes) -> None:
        """Append bytes that are already encoded."""
        if len(encoded) < _LARGE_BYTES:
            self._writer.write(encoded)
        else:
            self._append_large(encoded)

    def ok(self) -> None:
        """Append +OK."""
        self._writer.write(_OK)

    def simple(self, text: bytes) -> None:
        """Append a simple string; `text` holds no line break."""
        writer = self._writer
        writer.append(43)
        writer.write(text)
        writer.write(_CRLF)

    def error(self, text: bytes) -> None:
        """Append an error. `text` starts with its code. Line breaks become spaces, as in Redis."""
        if b"\r" in text or b"\n" in text:
            text = text.replace(b"\r", b" ").replace(b"\n", b" ")
        self.errors += 1
        self.last_error = text
        writer = self._writer
        writer.append(45)
        writer.write(text)
        writer.write(_CRLF)

    def integer(self, value: int) -> None:
        """Append a signed 64-bit integer."""
        if 0 <= value < _SMALL:
            self._writer.write(_INTEGER_LINES[value])
        else:
            self._writer.write(b":%d\r\n" % value)

    def bulk(self, value: bytes) -> None:
        """Append a bulk string."""
        writer = self._writer
        length: i64 = len(value)
        if length < _SMALL:
            writer.write(_BULK_LINES[length])
        else:
            writer.write(b"$%d\r\n" % length)
        if length < _LARGE_BYTES:
            writer.write(value)
        else:
            self._append_large(value)
            writer = self._writer
        write_i16_le(writer, _CRLF_WORD)

    def short_bulk_part(self, text: bytes, start: i64, stop: i64) -> None:
        """Append text[start:stop], which has less than 1024 bytes, as a bulk string."""
        writer = self._writer
        if IS_COMPILED and stop - start <= _COPIED_MAX_BYTES:
            _write_short_line(writer, stop - start)
            write_part(writer, text, start, stop)
        else:
            writer.write(_BULK_LINES[stop - start])
            writer.write(text[start:stop])
        write_i16_le(writer, _CRLF_WORD)

    def bulk_integer(self, value: i64) -> None:
        """Append the decimal text of an integer as a bulk string."""
        if not IS_COMPILED or not -_COUNTED_END < value < _COUNTED_END:
            self.bulk(b"%d" % value)
            return
        writer = self._writer
        natural = -value if value < 0 else value
        digits = decimals.digit_count(natural)
        _write_short_line(writer, digits + i64(value < 0))
        if value < 0:
            writer.append(_MINUS)
        decimals.write_digits(writer, natural, digits)
        write_i16_le(writer, _CRLF_WORD)

    def bulk_text(self, value: str) -> None:
        """Append text as a bulk string in UTF-8."""
        # A setting keeps bytes that are not UTF-8 as surrogates.
        self.bulk(value.encode("utf-8", "surrogateescape"))

    def null(self) -> None:
        """Append the null for a missing value."""
        self._writer.write(b"$-1\r\n" if self.protocol == RESP2 else b"_\r\n")

    def null_array(self) -> None:
        """Append the null for a missing array, such as the reply to EXEC after a failed WATCH."""
        self._writer.write(b"*-1\r\n" if self.protocol == RESP2 else b"_\r\n")

    def array(self, length: i64) -> None:
        """Begin an array of `length` elements. The caller appends them."""
        self._open(_STAR, length)

    def map(self, length: i64) -> None:
        """Begin a map of `length` pairs (RESP2: a flat array of twice as many elements)."""
        if self.protocol == RESP2:
            self._open(_STAR, length * 2)
        else:
            self._open(_PERCENT, length)

    def fields(self, fields: Sequence[tuple[str, str | int]]) -> None:
        """Append a map from names to texts and integers."""
        self.map(len(fields))
        for name, value in fields:
            self.bulk_text(name)
            if isinstance(value, str):
                self.bulk_text(value)
            else:
                self.integer(value)

    def set(self, length: i64) -> None:
        """Begin a set of `length` elements (RESP2: an array)."""
        self._open(_STAR if self.protocol == RESP2 else _TILDE, length)

    def push(self, length: i64) -> None:
        """Begin a push of `length` elements (RESP2: an array)."""
        self._open(_STAR if self.protocol == RESP2 else _GREATER, length)

    def double(self, value: float) -> None:
        """Append a floating-point number (RESP2: a bulk string), with 17 significant digits as Redis prints them."""
        if not IS_COMPILED:
            self.number(format_double(value))
            return
        whole, fraction, places = decimals.split(value)
        if whole < 0:
            self.number(format_double(value))
            return
        writer = self._writer
        if self.protocol == RESP2:
            writer.write(_BULK_LINES[i64(value < 0.0) + decimals.digit_count(whole) + i64(places != 0) + places])
        else:
            writer.append(_COMMA)
        _write_parts(writer, value < 0.0, whole, fraction, places)
        write_i16_le(writer, _CRLF_WORD)

    def number(self, text: bytes) -> None:
        """Append the text of a floating-point number (RESP2: a bulk string)."""
        if self.protocol == RESP2:
            self.bulk(text)
        else:
            self._writer.write(b"," + text + _CRLF)

    def boolean(self, value: bool) -> None:
        """Append a boolean (RESP2: the integer 1 or 0)."""
        if self.protocol == RESP2:
            self.integer(1 if value else 0)
        else:
            self._writer.write(b"#t\r\n" if value else b"#f\r\n")

    def verbatim(self, text: bytes, kind: bytes = b"txt") -> None:
        """Append text meant for people (RESP2: a bulk string); `kind` is the three-letter format."""
        if self.protocol == RESP2:
            self.bulk(text)
        else:
            self._writer.write(b"=%d\r\n%s:%s\r\n" % (len(text) + 4, kind, text))

    def bulk_array(self, values: list[bytes]) -> None:
        """Append an array of bulk strings."""
        self._open(_STAR, len(values))
        if len(values) <= LONG_ARRAY_LENGTH or self._on_progress is None:
            self._bulks(values)
            return
        on_progress = self._on_progress
        for start in range(0, len(values), LONG_ARRAY_LENGTH):
            self._bulks(values[start : start + LONG_ARRAY_LENGTH])
            on_progress()

    def _bulks(self, values: list[bytes]) -> None:
        writer = self._writer
        for value in values:
            length: i64 = len(value)
            if length < _SMALL:
                # The same as bulk(), without a call for each value.
                writer.write(_BULK_LINES[length])
                writer.write(value)
                write_i16_le(writer, _CRLF_WORD)
            else:
                self.bulk(value)
                writer = self._writer

    def _append_large(self, data: bytes) -> None:
        if self._wanted is None:
            self._append_part(data)

    def _append_part(self, data: bytes) -> None:
        self._end_part()
        self._parts.append(data)
        self._part_bytes += len(data)

    def _end_part(self) -> None:
        size: i64 = len(self._writer)
        if size != 0:
            self._parts.append(self._writer.getvalue())
            self._part_bytes += size
            self._writer = BytesWriter()

    def _open(self, marker: i64, length: i64) -> None:
        if marker == _STAR and length < _SMALL:
            self._writer.write(_ARRAY_LINES[length])
        else:
            self._writer.write(b"%c%d\r\n" % (marker, length))


def _join_small(parts: list[bytes]) -> list[bytes]:
    """Return the parts, with adjacent small ones joined."""
    pieces: list[bytes] = []
    small: list[bytes] = []
    for part in parts:
        if len(part) < _LARGE_BYTES:
            small.append(part)
            continue
        if small:
            pieces.append(b"".join(small))
            small = []
        pieces.append(part)
    if small:
        pieces.append(b"".join(small))
    return pieces


def _write_short_line(writer: BytesWriter, length: i64) -> None:
    """Write the line before a bulk string of fewer than 100 bytes. Its last four bytes are written as one number."""
    first: i64 = _DOLLAR
    if length >= 10:
        writer.append(_DOLLAR)
        tens = length // 10
        first = _ZERO + tens
        length -= 10 * tens
    write_i32_le(writer, i32(first | (_ZERO + length) << 8 | _CRLF_WORD << 16))


def write_part(writer: BytesWriter, text: bytes, start: i64, stop: i64) -> None:
    """Append text[start:stop]. Compiled, a short part needs no object for the slice."""
    if not IS_COMPILED or stop - start > _COPIED_MAX_BYTES:
        writer.write(text[start:stop])
        return
    while start + 8 <= stop:
        write_i64_le(writer, read_i64_le(text, start))
        start += 8
    if start + 4 <= stop:
        write_i32_le(writer, read_i32_le(text, start))
        start += 4
    if start + 2 <= stop:
        write_i16_le(writer, read_i16_le(text, start))
        start += 2
    if start < stop:
        writer.append(text[start])


def format_double(value: float) -> bytes:
    """Return `value` as Redis writes it: `%.17g`, with `inf`, `-inf` and `nan` in lower case."""
    if not IS_COMPILED:
        return b"%.17g" % value
    whole, fraction, places = decimals.split(value)
    if whole < 0:
        return b"%.17g" % value
    writer = BytesWriter()
    _write_parts(writer, value < 0.0, whole, fraction, places)
    return writer.getvalue()


def _write_parts(writer: BytesWriter, is_negative: bool, whole: i64, fraction: i64, places: i64) -> None:
    """Append a number that decimals.split() has split."""
    if is_negative:
        writer.append(_MINUS)
    decimals.write_digits(writer, whole, decimals.digit_count(whole))
    if places != 0:
        writer.append(_POINT)
        decimals.write_digits(writer, fraction, places)


def bulk_line(length: i64) -> bytes:
    """Return the line before a bulk string of `length` bytes."""
    return _BULK_LINES[length] if length < _SMALL else b"$%d\r\n" % length


def encode_command(arguments: list[bytes]) -> bytes:
    """Return a request: `arguments` as a RESP array of bulk strings."""
    writer = BytesWriter()
    count: i64 = len(arguments)
    writer.write(_ARRAY_LINES[count] if count < _SMALL else b"*%d\r\n" % count)
    for argument in arguments:
        length: i64 = len(argument)
        writer.write(_BULK_LINES[length] if length < _SMALL else b"$%d\r\n" % length)
        writer.write(argument)
        writer.write(_CRLF)
    return writer.getvalue()


def encoded_size(arguments: list[bytes]) -> i64:
    """Return the number of bytes that encode_command() would return."""
    size: i64 = 3 + _digits(len(arguments))
    for argument in arguments:
        length: i64 = len(argument)
        size += length + 5 + _digits(length)
    return size


def _digits(number: i64) -> i64:
    digits: i64 = 1
    while number >= 10:
        number //= 10
        digits += 1
    return digits
