"""Listpacks: sequences of strings and integers in one `bytes` object, in Redis' layout.

    <total bytes: 4> <entries: 2> entry ... entry 0xFF          little-endian; 65535 if there are that many or more

    0xxxxxxx                      an integer from 0 to 127
    10xxxxxx                      a string of up to 63 bytes
    110xxxxx +1                   an integer of 13 bits
    1110xxxx +1                   a string of up to 4095 bytes
    11110000 +4                   a string of up to 2**32 - 1 bytes, length little-endian
    11110001 +2, ...10 +3, ...11 +4, 11110100 +8        an integer of 16, 24, 32 or 64 bits, little-endian

Each entry is followed by its length, in groups of seven bits that are read backwards. So a listpack can be read from
both ends. A string that is a canonical integer is always stored as an integer, so equal strings have equal entries.

All functions are pure: a change returns a new listpack. Positions are byte offsets of entries. Only is_valid() and
with_back_lengths() accept any bytes; the other functions trust their input. (Redis: listpack.c.)
"""

from typing import Final

from librt.strings import BytesWriter, read_i16_le, read_i32_le, read_i64_le
from librt.vecs import vec
from mypy_extensions import i64, u8

from trivet_node.values.progress import PROGRESS
from trivet_node.values.strings import parse_integer
from trivet_wire.build import IS_COMPILED
from trivet_wire.replies import ReplyBuffer, write_part

EMPTY: Final = b"\x07\x00\x00\x00\x00\x00\xff"
# The position of the first entry.
FIRST: Final = 6
_END: Final = 0xFF
# The parts of a larger listpack are joined from views, which cost more than slices but copy nothing.
_SLICED_MAX_BYTES: Final = 8192
# The first byte of a string of up to 63 bytes, less the size of its entry.
_SHORT_STRING_OFFSET: Final = 0x80 - 2
_SHORT_LENGTHS: Final = 64
# No pair of short entries is longer.
_REGULAR_MIN_BYTES: Final = 130
_UNCOUNTED: Final = 0xFFFF
_BITS_32: Final = 0xFFFFFFFF
_LONGEST_INTEGER: Final = 20
# The decimal strings of integers below this are precomputed.
_SMALL_TEXT_COUNT: Final = 1024
# Progress is reported after this many bytes of a long listpack.
_REPORTED_BYTES: Final = 16384
_MINUS: Final = 45
_ZERO: Final = 48
_NINE: Final = 57
_INTEGER_13: Final = 0xC0
_STRING_12: Final = 0xE0
_STRING_32: Final = 0xF0
_INTEGER_16: Final = 0xF1
_INTEGER_24: Final = 0xF2
_INTEGER_32: Final = 0xF3
_INTEGER_64: Final = 0xF4
# The sizes of disputed entries (persistence/back_lengths.py), with their back lengths in the long and the short form.
_DISPUTED: Final[dict[int, tuple[bytes, bytes]]] = {
    2**14 - 1: (b"\x00\xff\xff", b"\x7f\xff"),
    2**21 - 1: (b"\x00\xff\xff\xff", b"\x7f\xff\xff"),
    2**28 - 1: (b"\x00\xff\xff\xff\xff", b"\x7f\xff\xff\xff"),
}
_DISPUTED_MIN_BYTES: Final = 16383
_WALKED_MAX_ENTRIES: Final = 64


def count(pack: bytes) -> i64:
    counted = _counted(pack)
    if counted != _UNCOUNTED:
        return counted
    entries: i64 = 0
    at: i64 = FIRST
    while pack[at] != _END:
        entries += 1
        at = after(pack, at)
    return entries


def end(pack: bytes) -> i64:
    """Return the position of the end byte, where an appended entry begins."""
    return len(pack) - 1


def after(pack: bytes, at: i64) -> i64:
    """Return the position behind the entry at `at`."""
    head: i64 = pack[at]
    # The two most common cases, without a function call.
    if head < 0x80:
        return at + 2
    if head < _INTEGER_13:
        return at + (head & 0x3F) + 2
    size = _size(pack, at)
    return at + size + _back_length_size(size)


def before(pack: bytes, at: i64) -> i64:
    """Return the position of the entry before `at`, which must not be the first entry."""
    size: i64 = 0
    shift: i64 = 0
    position = at - 1
    while True:
        byte: i64 = pack[position]
        size |= (byte & 127) << shift
        if byte & 128 == 0:
            return position - size
        shift += 7
        position -= 1


def seek(pack: bytes, index: i64) -> i64:
    """Return the position of the entry at `index`, or -1. A negative index counts from the end."""
    entries = count(pack)
    if index < 0:
        index += entries
    if index < 0 or index >= entries:
        return -1
    if index > entries >> 1:
        at = end(pack)
        while index < entries:
            at = before(pack, at)
            index += 1
        return at
    at = FIRST
    while index > 0:
        at = after(pack, at)
        index -= 1
    return at


def text(pack: bytes, at: i64) -> bytes:
    """Return the entry at `at` as a string."""
    head: i64 = pack[at]
    if head & 0xC0 == 0x80:
        return pack[at + 1 : at + 1 + (head & 0x3F)]
    if head & 0xF0 == _STRING_12:
        return pack[at + 2 : at + 2 + (((head & 0x0F) << 8) | pack[at + 1])]
    if head == _STRING_32:
        return pack[at + 5 : at + 5 + _long_length(pack, at)]
    value = _integer_at(pack, at, head)
    return _SMALL_TEXTS[value] if 0 <= value < _SMALL_TEXT_COUNT else b"%d" % value


def is_integer(pack: bytes, at: i64) -> bool:
    """Return whether the entry at `at` is stored as an integer."""
    head: i64 = pack[at]
    return head < 0x80 or head & 0xE0 == _INTEGER_13 or head > _STRING_32


def integer(pack: bytes, at: i64) -> int | None:
    """Return the entry at `at` if it is stored as an integer, else None."""
    return _integer_at(pack, at, pack[at]) if is_integer(pack, at) else None


def number(pack: bytes, at: i64) -> int:
    """Return the entry at `at`, which must be stored as an integer."""
    head: i64 = pack[at]
    if head < 0x80:
        return head
    return _integer_at(pack, at, head)


def find(pack: bytes, wanted: bytes, start: i64 = FIRST, skip: i64 = 0) -> i64:
    """Return the position of the first entry equal to `wanted`, or -1.

    The search begins at `start`. After each entry that it compares, it skips `skip` entries.
    """
    return find_encoded(pack, encoded(wanted), start, skip)


def find_encoded(pack: bytes, entry: bytes, start: i64 = FIRST, skip: i64 = 0) -> i64:
    """Return the position of the first entry equal to the encoded `entry`, or -1. See find()."""
    if not IS_COMPILED and skip <= 1:
        # Comparing each entry is slow. The first place with these bytes is nearly always the result.
        found: i64 = pack.find(entry, start, -1)
        if found < 0 or _is_compared(pack, found, start, skip):
            return found
    length: i64 = len(entry)
    head: i64 = entry[0]
    # A first byte that is not that of a long string gives the length of the entry.
    is_short = head < _STRING_12
    # Names tend to differ at their end. This is the last byte of the name, and the one before it.
    tail_at = length - 3 if length >= 3 else length - 2
    tail = read_i16_le(entry, tail_at)
    last = end(pack) - length
    # Whether the pairs so far had the same sizes, as in many hashes.
    is_regular = skip == 1 and is_short and length > 2
    at = start
    # The lower bound lets the compiler drop its handling of negative indexes.
    while 0 <= at <= last:
        if is_regular:
            behind = _after_similar_pairs(pack, at, entry)
            is_regular = behind - at > _REGULAR_MIN_BYTES
            at = behind
            if not 0 <= at <= last:
                break
        byte: i64 = pack[at]
        if byte == head and read_i16_le(pack, at + tail_at) == tail and has_at(pack, at, entry):
            return at
        at = at + length if byte == head and is_short else after(pack, at)
        if skip != 0:
            byte = pack[at]
            if byte & 0xC0 == 0x80 and skip == 1:
                at += byte - _SHORT_STRING_OFFSET
            else:
                left = skip
                while left > 0 and at <= last:
                    at = after(pack, at)
                    left -= 1
    return -1


def _after_similar_pairs(pack: bytes, at: i64, entry: bytes) -> i64:
    """Return the position behind the pairs from `at` on that have the heads of the first one, and do not match `entry`.

    The head of `entry` gives its size, which is at least three bytes. `at` is at least that far from the end byte. The
    steps have one length, so the processor need not wait for each pair before it loads the next one.
    """
    head: i64 = entry[0]
    length: i64 = len(entry)
    second_head: i64 = pack[at + length]
    if pack[at] != head or second_head >= _STRING_12:
        return at
    step = after(pack, at + length) - at
    last: i64 = len(pack) - step
    # The last three bytes of `entry`, and the second head with the sign that read_i32_le() gives it.
    expected: i64 = entry[-3] | entry[-2] << 8 | entry[-1] << 16
    expected |= ((second_head ^ 0x80) - 0x80) << 24
    while 0 <= at < last:
        byte: i64 = pack[at]
        word: int = read_i32_le(pack, at + length - 3)
        if byte != head or not 0 < expected ^ word <= 0xFFFF:
            break
        at += step
    return at


def _is_compared(pack: bytes, wanted: i64, start: i64, skip: i64) -> bool:
    """Return whether a search from `start` with a `skip` of 0 or 1 compares an entry at the position `wanted`."""
    sizes = _ENTRY_SIZES
    at = second = start
    if at < wanted and (first_size := sizes[pack[at]]) and (second_size := sizes[pack[at + first_size]]):
        # Pass the pairs of entries that begin with the same bytes as the first pair, and so have its size.
        step = first_size + second_size
        firsts, seconds = pack[at:wanted:step], pack[at + first_size : wanted + first_size : step]
        other = max(len(firsts.lstrip(firsts[:1])), len(seconds.lstrip(seconds[:1])) + len(firsts) - len(seconds))
        at += (len(firsts) - other - 1) * step
    while at < wanted:
        second = at + (sizes[pack[at]] or after(pack, at) - at)
        at = second + (sizes[pack[second]] or after(pack, second) - second)
    return at == wanted or (skip == 0 and second == wanted)


def has_at(pack: bytes, at: i64, entry: bytes) -> bool:
    """Return whether the encoded `entry` is at `at`."""
    if not IS_COMPILED:
        return pack.startswith(entry, at)
    length: i64 = len(entry)
    if at + length > len(pack):
        return False
    while length >= 8:
        length -= 8
        if read_i64_le(pack, at + length) != read_i64_le(entry, length):
            return False
    while length > 0:
        length -= 1
        if pack[at + length] != entry[length]:
            return False
    return True


def encoded(value: bytes) -> bytes:
    """Return the encoded entry for a string."""
    length: i64 = len(value)
    if 0 < length <= _LONGEST_INTEGER and value[0] <= _NINE:
        number = parse_integer(value)
        if number is not None:
            return encoded_integer(number)
    if length < _SHORT_LENGTHS:
        return b"%b%b%b" % (_SHORT_HEADS[length], value, _SHORT_TAILS[length])
    out = BytesWriter()
    if length < 4096:
        out.append(u8(_STRING_12 | (length >> 8)))
        out.append(u8(length & 0xFF))
    else:
        out.append(_STRING_32)
        out.write(int(length).to_bytes(4, "little"))
    out.write(value)
    _write_back_length(out, len(out))
    return out.getvalue()


def write_entry(out: BytesWriter, value: bytes) -> None:
    """Write the encoded entry for a string."""
    length: i64 = len(value)
    if length == 0 or length > _LONGEST_INTEGER or _begins_as_integer(value[0]):
        out.write(encoded(value))
    else:
        out.append(u8(0x80 | length))
        out.write(value)
        out.append(u8(length + 1))


def parts(pack: bytes, at: i64) -> tuple[i64, i64]:
    """Return the size of an entry's head and of its content, without the length at the end."""
    head = _head_size(pack[at])
    return head, _size(pack, at) - head


def _begins_as_integer(byte: i64) -> bool:
    return _ZERO <= byte <= _NINE or byte == _MINUS


def encoded_integer(number: int) -> bytes:
    """Return the encoded entry for a signed 64-bit integer."""
    if 0 <= number < 128:
        return _SMALL_INTEGERS[number]
    out = BytesWriter()
    if -4096 <= number < 4096:
        bits: i64 = number & 0x1FFF
        out.append(u8(_INTEGER_13 | (bits >> 8)))
        out.append(u8(bits & 0xFF))
        out.append(2)
    elif -(1 << 15) <= number < 1 << 15:
        _write_integer(out, _INTEGER_16, number, 2)
    elif -(1 << 23) <= number < 1 << 23:
        _write_integer(out, _INTEGER_24, number, 3)
    elif -(1 << 31) <= number < 1 << 31:
        _write_integer(out, _INTEGER_32, number, 4)
    else:
        _write_integer(out, _INTEGER_64, number, 8)
    return out.getvalue()


def _write_integer(out: BytesWriter, head: i64, number: i64, size: i64) -> None:
    out.append(u8(head))
    left = size
    while left > 0:
        out.append(u8(number & 0xFF))
        number >>= 8
        left -= 1
    out.append(u8(size + 1))


def splice(pack: bytes, start: i64, stop: i64, new: bytes, change: i64) -> bytes:
    """Return the listpack with the encoded entries `new` instead of the bytes from `start` to `stop`.

    `change` is the change in the number of entries.
    """
    if change == 0 and len(new) == stop - start:
        return _joined(b"", pack, start, new, stop)
    counted = _counted(pack)
    if counted != _UNCOUNTED:
        counted += change
        counted = min(_UNCOUNTED, counted)
    elif change < 0:
        counted = min(count(pack) + change, _UNCOUNTED)
    total: i64 = len(pack) - (stop - start) + len(new)
    out = BytesWriter()
    _write_header(out, total, counted)
    return _joined(out.getvalue(), pack, start, new, stop)


def _joined(header: bytes, pack: bytes, start: i64, new: bytes, stop: i64) -> bytes:
    """Return `pack` with `new` from `start` to `stop`, and with another header unless `header` is empty."""
    if len(pack) > _SLICED_MAX_BYTES:
        view = memoryview(pack)
        return b"".join((header, view[len(header) : start], new, view[stop:]))
    return b"%b%b%b%b" % (header, pack[len(header) : start], new, pack[stop:])


def without(pack: bytes, indexes: vec[i64]) -> bytes:
    """Return the listpack without the entries at `indexes`, which are in ascending order."""
    kept = BytesWriter()
    start: i64 = FIRST
    start_index: i64 = 0
    for index in indexes:
        at = skip(pack, start, index - start_index)
        write_part(kept, pack, start, at)
        start, start_index = after(pack, at), index + 1
    write_part(kept, pack, start, len(pack))
    header = BytesWriter()
    _write_header(header, FIRST + len(kept), min(count(pack) - len(indexes), _UNCOUNTED))
    return header.getvalue() + kept.getvalue()


def move(pack: bytes, start: i64, stop: i64, to: i64, new: bytes) -> bytes:
    """Return the listpack without the entries from `start` to `stop`, and with as many `new` ones at `to`.

    `to` is a position in `pack` that is not between the other two.
    """
    out = BytesWriter()
    _write_header(out, len(pack) - (stop - start) + len(new), _counted(pack))
    if to <= start:
        return b"%b%b%b%b%b" % (out.getvalue(), pack[FIRST:to], new, pack[to:start], pack[stop:])
    return b"%b%b%b%b%b" % (out.getvalue(), pack[FIRST:start], pack[stop:to], new, pack[to:])


def with_entries(pack: bytes, entries: list[bytes]) -> bytes:
    """Return a listpack with the encoded `entries`. Their number must be that of `pack`."""
    total: i64 = FIRST + 1
    for piece in entries:
        total += len(piece)
    out = BytesWriter()
    _write_header(out, total, _counted(pack))
    return b"".join([out.getvalue(), *entries, b"\xff"])


def append(pack: bytes, value: bytes) -> bytes:
    """Return the listpack with one more entry at the end."""
    at = end(pack)
    return splice(pack, at, at, encoded(value), 1)


def prepend(pack: bytes, value: bytes) -> bytes:
    """Return the listpack with one more entry at the beginning."""
    return splice(pack, FIRST, FIRST, encoded(value), 1)


def build(values: list[bytes]) -> bytes:
    """Return a listpack of strings."""
    entries = b"".join([encoded(value) for value in values])
    number: i64 = len(values)
    out = BytesWriter()
    _write_header(out, FIRST + len(entries) + 1, min(number, _UNCOUNTED))
    return b"".join((out.getvalue(), entries, b"\xff"))


def texts(pack: bytes) -> list[bytes]:
    """Return all entries as strings."""
    found: list[bytes] = []
    at: i64 = FIRST
    while pack[at] != _END:
        found.append(text(pack, at))
        at = after(pack, at)
    return found


def write_texts(pack: bytes, reply: ReplyBuffer, at: i64 = FIRST, skips_second: bool = False) -> None:
    """Append the entries from `at` on to a reply as bulk strings: all, or the first, the third and so on."""
    stop = end(pack)
    report_at = at + _REPORTED_BYTES
    while 0 <= at < stop:
        head: i64 = pack[at]
        if head & 0xC0 == 0x80:
            behind = at + head - _SHORT_STRING_OFFSET
            reply.short_bulk_part(pack, at + 1, behind - 1)
            at = behind
        else:
            if is_integer(pack, at):
                reply.bulk_integer(_integer_at(pack, at, head))
            else:
                reply.bulk(text(pack, at))
            at = after(pack, at)
        if skips_second and at < stop:
            at = after(pack, at)
        if at >= report_at:
            report_at = at + _REPORTED_BYTES
            PROGRESS.report()


def skip(pack: bytes, at: i64, entries: i64) -> i64:
    """Return the position `entries` entries after `at`."""
    while entries > 0:
        head: i64 = pack[at]
        if head < 0x80:
            at += 2
        elif head < _INTEGER_13:
            at += (head & 0x3F) + 2
        else:
            at = after(pack, at)
        entries -= 1
    return at


def some_texts(pack: bytes, at: i64, entries: i64) -> list[bytes]:
    """Return `entries` entries from `at` on as strings."""
    found: list[bytes] = []
    while entries > 0:
        found.append(text(pack, at))
        at = after(pack, at)
        entries -= 1
    return found


def is_disputed(value: bytes) -> bool:
    """Return whether servers differ in the back length of the entry for a string."""
    return int(len(value) + _head_size(_STRING_32)) in _DISPUTED


def has_disputed(pack: bytes) -> bool:
    """Return whether a listpack has such an entry."""
    last: i64 = len(pack) - _DISPUTED_MIN_BYTES
    # A search for the long back length is faster than a walk over many entries.
    if last < 0 or (_counted(pack) > _WALKED_MAX_ENTRIES and _DISPUTED[_DISPUTED_MIN_BYTES][0] not in pack):
        return False
    at: i64 = FIRST
    while at < last:
        if int(_size(pack, at)) in _DISPUTED:
            return True
        at = after(pack, at)
    return False


def with_back_lengths(pack: bytes, short: bool) -> bytes:
    """Return a listpack whose disputed entries have the short or the long form. The other functions need the long one.

    Bytes that are otherwise malformed stay so.
    """
    last: i64 = len(pack) - _DISPUTED_MIN_BYTES
    if last < 0 or i64(read_i32_le(pack, 0)) & _BITS_32 != len(pack) or pack[-1] != _END:
        return pack
    pieces: list[bytes] = []
    done: i64 = FIRST
    at: i64 = FIRST
    while at < last:
        size = _size(pack, at)
        at += size
        forms = _DISPUTED.get(int(size))
        if forms is not None:
            old, new = forms if short else (forms[1], forms[0])
            if at + len(old) < len(pack) and has_at(pack, at, old):
                pieces += [pack[done:at], new]
                at += len(old)
                done = at
                continue
        at += _back_length_size(size)
    return with_entries(pack, [*pieces, pack[done : end(pack)]]) if pieces else pack


def is_valid(pack: bytes) -> bool:
    """Return whether any bytes are a valid listpack."""
    size: i64 = len(pack)
    if size < FIRST + 1 or i64(read_i32_le(pack, 0)) & _BITS_32 != size or pack[size - 1] != _END:
        return False
    entries: i64 = 0
    at: i64 = FIRST
    while at < size - 1:
        following = _checked_after(pack, at, size - 1)
        if following < 0:
            return False
        at = following
        entries += 1
    counted = _counted(pack)
    return at == size - 1 and counted in (entries, _UNCOUNTED)


def _checked_after(pack: bytes, at: i64, closing: i64) -> i64:
    """Return the position behind the entry at `at`; -1 if the entry is invalid or exceeds `closing`, the end byte.

    An entry must have the shortest encoding, because find() compares encoded entries.
    """
    head: i64 = pack[at]
    if head > _INTEGER_64 or at + _head_size(head) > closing:
        return -1
    size = _size(pack, at)
    if at + size + _back_length_size(size) > closing:
        return -1
    if not _is_shortest(pack, at, head, size):
        return -1
    at += size
    shift = (_back_length_size(size) - 1) * 7
    if pack[at] != size >> shift:
        return -1
    while shift > 0:
        shift -= 7
        at += 1
        if pack[at] != ((size >> shift) & 127) | 128:
            return -1
    return at + 1


def _is_shortest(pack: bytes, at: i64, head: i64, size: i64) -> bool:
    """Return whether encoded() would choose the same form for an entry. `size` is without the length behind it."""
    if head < 0x80:
        return True
    if head < _INTEGER_13:
        may_be_integer = 1 < size <= _LONGEST_INTEGER + 1 and _begins_as_integer(pack[at + 1])
        return not may_be_integer or parse_integer(pack[at + 1 : at + size]) is None
    if head & 0xF0 == _STRING_12:
        return size - 2 >= _SHORT_LENGTHS
    if head == _STRING_32:
        return size - 5 >= 4096
    value = _integer_at(pack, at, head)
    if head < _STRING_12:
        return not 0 <= value < 128
    # The next shorter form has this many bits, with the sign.
    bits = 13 if head == _INTEGER_16 else 8 * int(head - _INTEGER_16 + 1)
    return not -(1 << bits - 1) <= value < 1 << bits - 1


def _head_size(head: i64) -> i64:
    """Return the size of an entry's head, which gives its type and length."""
    if head == _STRING_32:
        return 5
    return 2 if head & 0xF0 == _STRING_12 else 1


def _size(pack: bytes, at: i64) -> i64:
    """Return the size of an entry without the length behind it."""
    head: i64 = pack[at]
    if head < 0x80:
        return 1
    if head < _INTEGER_13:
        return 1 + (head & 0x3F)
    if head < _STRING_12:
        return 2
    if head < _STRING_32:
        return 2 + (((head & 0x0F) << 8) | pack[at + 1])
    if head == _STRING_32:
        return 5 + _long_length(pack, at)
    return 9 if head == _INTEGER_64 else head - _INTEGER_16 + 3


def _counted(pack: bytes) -> i64:
    """Return the number of entries in the header; _UNCOUNTED if there are more than it can hold."""
    counted: int = read_i16_le(pack, 4)
    return counted & _UNCOUNTED


def _long_length(pack: bytes, at: i64) -> i64:
    """Return the length of a string with a 32-bit length."""
    return i64(read_i32_le(pack, at + 1)) & _BITS_32


def _integer_at(pack: bytes, at: i64, head: i64) -> int:
    if head < 0x80:
        return head
    if head < _STRING_12:
        bits = ((head & 0x1F) << 8) | pack[at + 1]
        return bits if bits < 4096 else bits - 8192
    if head == _INTEGER_16:
        return read_i16_le(pack, at + 1)
    if head == _INTEGER_24:
        # Read four bytes. The three are the upper ones, and the shift keeps their sign.
        return i64(read_i32_le(pack, at)) >> 8
    if head == _INTEGER_32:
        return read_i32_le(pack, at + 1)
    return read_i64_le(pack, at + 1)


def _back_length_size(size: i64) -> i64:
    if size < 1 << 7:
        return 1
    if size < (1 << 14) - 1:
        return 2
    if size < (1 << 21) - 1:
        return 3
    return 4 if size < (1 << 28) - 1 else 5


def _write_back_length(out: BytesWriter, size: i64) -> None:
    groups = _back_length_size(size)
    shift = (groups - 1) * 7
    out.append(u8(size >> shift))
    while shift > 0:
        shift -= 7
        out.append(u8(((size >> shift) & 127) | 128))


def _write_header(out: BytesWriter, total: i64, counted: i64) -> None:
    out.append(u8(total & 0xFF))
    out.append(u8((total >> 8) & 0xFF))
    out.append(u8((total >> 16) & 0xFF))
    out.append(u8((total >> 24) & 0xFF))
    out.append(u8(counted & 0xFF))
    out.append(u8((counted >> 8) & 0xFF))


# Precomputed bytes before and after short strings.
_SHORT_HEADS: Final[list[bytes]] = [bytes((0x80 | length,)) for length in range(_SHORT_LENGTHS)]
_SHORT_TAILS: Final[list[bytes]] = [bytes((length + 1,)) for length in range(_SHORT_LENGTHS)]
_SMALL_TEXTS: Final[list[bytes]] = [b"%d" % number for number in range(_SMALL_TEXT_COUNT)]
_SMALL_INTEGERS: Final[list[bytes]] = [bytes((number, 1)) for number in range(128)]
# The size of an entry by its first byte, or 0 if that byte does not tell it.
_ENTRY_SIZES: Final[list[int]] = [
    0 if _STRING_12 <= head <= _STRING_32 else int(after(bytes([head]), 0)) for head in range(256)
]
