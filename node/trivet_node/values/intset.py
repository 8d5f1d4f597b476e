"""Intsets: sorted sequences of distinct integers in one `bytes` object, in Redis' layout.

    <bytes of an integer: 4> <number of integers: 4> integer ...         all little-endian

All integers have the same width of 2, 4 or 8 bytes. A wider integer widens all of them; the width never shrinks.

All functions are pure: a change returns a new intset. Only is_valid() accepts any bytes; the others trust their input.
(Redis: intset.c.)
"""

from typing import Final

from librt.strings import BytesWriter, read_i16_le, read_i32_le, read_i64_le, write_i16_le, write_i32_le, write_i64_le
from librt.vecs import append, vec
from mypy_extensions import i16, i32, i64

from trivet_node.values.progress import PROGRESS
from trivet_wire.replies import ReplyBuffer, write_part

EMPTY: Final = b"\x02\x00\x00\x00\x00\x00\x00\x00"
_HEADER_BYTES: Final = 8
_BITS_32: Final = 0xFFFFFFFF
# Progress is reported after each 1024 integers.
_STEP_MASK: Final = 1023


def length(pack: bytes) -> i64:
    return i64(read_i32_le(pack, 4)) & _BITS_32


def at(pack: bytes, index: i64) -> i64:
    """Return the integer at `index`, in ascending order."""
    return _read(pack, _width(pack), index)


def has(pack: bytes, value: i64) -> bool:
    index = _search(pack, value)
    return index < length(pack) and at(pack, index) == value


def add(pack: bytes, value: i64) -> bytes:
    """Return the intset with `value`. If it is a member already, return `pack` itself."""
    width = _width(pack)
    wanted = _width_of(value)
    if wanted > width:
        return _widened(pack, width, wanted, value)
    index = _search(pack, value)
    size = length(pack)
    if index < size and _read(pack, width, index) == value:
        return pack
    position = _HEADER_BYTES + index * width
    out = _new_writer(width, size + 1)
    out.write(pack[_HEADER_BYTES:position])
    _write(out, value, width)
    out.write(pack[position:])
    return out.getvalue()


def remove(pack: bytes, value: i64) -> bytes:
    """Return the intset without `value`. If it is no member, return `pack` itself."""
    index = _search(pack, value)
    return pack if index == length(pack) or at(pack, index) != value else without(pack, vec[i64]([index]))


def without(pack: bytes, indexes: vec[i64]) -> bytes:
    """Return the intset without the integers at `indexes`, which are in ascending order."""
    width = _width(pack)
    out = _new_writer(width, length(pack) - len(indexes))
    start: i64 = _HEADER_BYTES
    for index in indexes:
        PROGRESS.step()
        stop = _HEADER_BYTES + index * width
        write_part(out, pack, start, stop)
        start = stop + width
    write_part(out, pack, start, len(pack))
    return out.getvalue()


def selected(pack: bytes, other: bytes, are_common: bool) -> bytes:
    """Return the integers of `pack` that `other` has or, unless `are_common`, lacks. The width is the smallest."""
    width = _width(pack)
    kept = vec[i64]()
    for index in range(length(pack)):
        if index & _STEP_MASK == _STEP_MASK:
            PROGRESS.step()
        value = _read(pack, width, index)
        if has(other, value) == are_common:
            kept = append(kept, value)
    return _from_sorted(kept)


def union(pack: bytes, other: bytes) -> bytes:
    """Return the integers of both intsets. The width is the smallest."""
    size, other_size = length(pack), length(other)
    merged = vec[i64](capacity=size + other_size)
    index: i64 = 0
    other_index: i64 = 0
    while index < size or other_index < other_size:
        if len(merged) & _STEP_MASK == _STEP_MASK:
            PROGRESS.step()
        if other_index == other_size or (index < size and at(pack, index) < at(other, other_index)):
            merged = append(merged, at(pack, index))
            index += 1
        else:
            value = at(other, other_index)
            merged = append(merged, value)
            index += i64(index < size and at(pack, index) == value)
            other_index += 1
    return _from_sorted(merged)


def texts(pack: bytes) -> list[bytes]:
    """Return all integers as decimal strings, in ascending order."""
    width = _width(pack)
    size = length(pack)
    found: list[bytes] = []
    index: i64 = 0
    while index < size:
        found.append(b"%d" % int(_read(pack, width, index)))
        index += 1
    return found


def write_texts(pack: bytes, reply: ReplyBuffer) -> None:
    """Append all integers to a reply as bulk strings, in ascending order."""
    width = _width(pack)
    for index in range(length(pack)):
        if index & _STEP_MASK == _STEP_MASK:
            PROGRESS.report()
        reply.bulk_integer(_read(pack, width, index))


def is_valid(pack: bytes) -> bool:
    """Return whether any bytes are a sorted intset that is not empty."""
    if len(pack) < _HEADER_BYTES:
        return False
    width = i64(read_i32_le(pack, 0))
    size = length(pack)
    if width not in (2, 4, 8) or size == 0 or len(pack) != _HEADER_BYTES + size * width:
        return False
    index: i64 = 1
    while index < size:
        if _read(pack, width, index - 1) >= _read(pack, width, index):
            return False
        index += 1
    return True


def _from_sorted(values: vec[i64]) -> bytes:
    size: i64 = len(values)
    if size == 0:
        return EMPTY
    width = max(_width_of(values[0]), _width_of(values[size - 1]))
    out = _new_writer(width, size)
    for value in values:
        _write(out, value, width)
    return out.getvalue()


def _search(pack: bytes, value: i64) -> i64:
    """Return the index of the first integer that is at least `value`."""
    width = _width(pack)
    low: i64 = 0
    high = length(pack)
    # Sets are often filled in ascending order.
    if high > 0 and _read(pack, width, high - 1) < value:
        return high
    while low < high:
        middle = (low + high) >> 1
        if _read(pack, width, middle) < value:
            low = middle + 1
        else:
            high = middle
    return low


def _widened(pack: bytes, width: i64, wanted: i64, value: i64) -> bytes:
    """Return the intset with wider integers and `value`. It is smaller or larger than all others."""
    size = length(pack)
    out = _new_writer(wanted, size + 1)
    if value < 0:
        _write(out, value, wanted)
    index: i64 = 0
    while index < size:
        _write(out, _read(pack, width, index), wanted)
        index += 1
    if value > 0:
        _write(out, value, wanted)
    return out.getvalue()


def _width(pack: bytes) -> i64:
    return pack[0]


def _width_of(value: i64) -> i64:
    """Return the width in bytes that an integer needs."""
    if -(1 << 15) <= value < 1 << 15:
        return 2
    return 4 if -(1 << 31) <= value < 1 << 31 else 8


def _read(pack: bytes, width: i64, index: i64) -> i64:
    if width == 2:
        return i64(read_i16_le(pack, _HEADER_BYTES + index * 2))
    if width == 4:
        return i64(read_i32_le(pack, _HEADER_BYTES + index * 4))
    return read_i64_le(pack, _HEADER_BYTES + index * 8)


def _write(out: BytesWriter, value: i64, width: i64) -> None:
    if width == 2:
        write_i16_le(out, i16(value))
    elif width == 4:
        write_i32_le(out, i32(value))
    else:
        write_i64_le(out, value)


def _new_writer(width: i64, size: i64) -> BytesWriter:
    """Return a writer with the header."""
    out = BytesWriter()
    write_i32_le(out, i32(width))
    write_i32_le(out, i32(size))
    return out
