"""The script library `struct`: packs numbers and strings into bytes by a format. (Redis: deps/lua/src/lua_struct.c.)

> < !n   big endian, little endian (the default), alignment to n bytes (default 8)
b B h H l L T f d   char, short, long, size_t, float, double; capital letters and T are unsigned
in In    an integer of n bytes (default 4, at most 32); only 8 bytes are used
x        a zero byte        s  a string with a zero byte behind it        cn  a string of n bytes
c0       the whole string; when unpacking, a string whose length is the number before it
"""

import math
import struct
from collections.abc import Callable
from functools import partial
from typing import Final, final

from trivet_node.scripting.arguments import number, number_or_none, optional_integer, text, truncate
from trivet_node.scripting.errors import ScriptError, argument_error
from trivet_node.scripting.pace import Pace
from trivet_node.scripting.tables import STACK_MAX

_INT_MAX: Final = 2**31 - 1
_SIZE_MAX: Final = 2**64 - 1
_INTEGER_BYTES_MAX: Final = 32
_ALIGNMENT_MAX: Final = 8
_UNINTERRUPTED_OPTIONS: Final = 1000
_INTEGERS: Final = b"bBhHlLTiI"
_SIZES: Final[dict[int, int]] = {
    ord("b"): 1,
    ord("B"): 1,
    ord("h"): 2,
    ord("H"): 2,
    ord("l"): 8,
    ord("L"): 8,
    ord("T"): 8,
    ord("f"): 4,
    ord("d"): 8,
    ord("x"): 1,
}
_C: Final = ord("c")
_S: Final = ord("s")
_X: Final = ord("x")


@final
class _Format:
    """Iterates over the options of a format. A zero byte ends it."""

    def __init__(self, text: bytes, pace: Pace) -> None:
        self._pace: Pace = pace
        self._format: bytes = text.split(b"\0", 1)[0]
        self._position: int = 0
        self._count: int = 0
        self._alignment: int = 1
        self.order: str = "<"

    def next(self) -> int:
        """Return the next option, or -1 at the end."""
        if self._position == len(self._format):
            return -1
        self._position += 1
        self._count += 1
        if self._count % _UNINTERRUPTED_OPTIONS == 0:
            self._pace.give_way()
        return self._format[self._position - 1]

    def size(self, option: int) -> int:
        """Return the size of an option's value; 0 if it varies or the option has no value."""
        if option == _C:
            return self._number(1)
        if option in b"iI":
            size = self._number(4)
            if size > _INTEGER_BYTES_MAX:
                raise ScriptError(b"integral size %d is larger than limit of %d" % (size, _INTEGER_BYTES_MAX))
            return size
        return _SIZES.get(option, 0)

    def padding(self, position: int, option: int, size: int) -> int:
        """Return the number of padding bytes before an option's value."""
        if size == 0 or option == _C:
            return 0
        size = min(size, self._alignment)
        return (size - (position & (size - 1))) & (size - 1)

    def apply_option(self, option: int) -> None:
        """Apply an option that changes byte order or alignment. Raises ScriptError if it is unknown."""
        if option in b"<>":
            self.order = chr(option)
        elif option == ord("!"):
            alignment = self._number(_ALIGNMENT_MAX)
            if alignment <= 0 or alignment & (alignment - 1):
                raise ScriptError(b"alignment %d is not a power of 2" % alignment)
            self._alignment = alignment
        elif option != ord(" "):
            raise argument_error(1, b"invalid format option '%c'" % option)

    def _number(self, default: int) -> int:
        begin = self._position
        value = 0
        while self._position < len(self._format) and 48 <= self._format[self._position] <= 57:
            value = value * 10 + self._format[self._position] - 48
            if value > _INT_MAX:
                raise ScriptError(b"integral size overflow")
            self._position += 1
        return value if self._position > begin else default


def _pack(pace: Pace, *arguments: object) -> bytes:
    options = _Format(text(arguments, 0), pace)
    # A missing argument reads as nil.
    given = (*arguments, None)
    index = 1
    out = bytearray()
    option = options.next()
    while option >= 0:
        size = options.size(option)
        out += bytes(options.padding(len(out), option, size))
        if option in _INTEGERS:
            out += _integer_bytes(number(given, index), size, options.order)
        elif option in b"fd":
            out += struct.pack(options.order + chr(option), _float(number(given, index), option))
        elif option in b"cs":
            out += _string_bytes(text(given, index), size, option, index)
        elif option == _X:
            out.append(0)
        else:
            options.apply_option(option)
        if option in b"fdcs" or option in _INTEGERS:
            index += 1
        option = options.next()
    return bytes(out)


def _integer_bytes(value: float | int, size: int, order: str) -> bytes:
    # Bytes beyond the eighth are zero, even for negative numbers.
    data = _unsigned(value).to_bytes(_INTEGER_BYTES_MAX, "little")[:size]
    return data if order == "<" else data[::-1]


def _unsigned(value: float | int) -> int:
    """Return the 64 bits to which C converts a number."""
    if math.isnan(value) or value < 0:
        return truncate(value) & _SIZE_MAX
    # For float(), see _SATURATED in arguments.py.
    return int(float(value)) if value < 2**64 else 0


def _float(value: float | int, option: int) -> float:
    """Return a number as a float. If it is too large for option `f`, return infinity."""
    if option == ord("f"):
        try:
            struct.pack("<f", value)
        except OverflowError:
            return float("inf") if value > 0 else float("-inf")
    return float(value)


def _string_bytes(value: bytes, size: int, option: int, index: int) -> bytes:
    if len(value) < size:
        raise argument_error(index + 2, b"string too short")
    if option == _S:
        return value + b"\0"
    return value[:size] if size else value


def _unpack(pace: Pace, *arguments: object) -> tuple[object, ...]:
    options = _Format(text(arguments, 0), pace)
    data = text(arguments, 1)
    position = optional_integer(arguments, 2, 1) & _SIZE_MAX
    if position == 0:
        raise argument_error(3, b"offset must be 1 or greater")
    position -= 1
    found: list[object] = []
    option = options.next()
    while option >= 0:
        size = options.size(option)
        position += options.padding(position, option, size)
        _check_room(data, position, size)
        if len(arguments) + len(found) + 2 > STACK_MAX:
            raise ScriptError(b"stack overflow (too many results)")
        if option in _INTEGERS:
            found.append(_read_integer(data[position : position + size], option, options.order))
        elif option in b"fd":
            found.append(struct.unpack(options.order + chr(option), data[position : position + size])[0])
        elif option == _C:
            if size == 0:
                size = _previous_size(found)
                _check_room(data, position, size)
            found.append(data[position : position + size])
        elif option == _S:
            end = data.find(0, position)
            if end < 0:
                raise ScriptError(b"unfinished string in data")
            size = end - position + 1
            found.append(data[position:end])
        elif option != _X:
            options.apply_option(option)
        position += size
        option = options.next()
    # A negative offset is returned as it is, if the format is empty.
    found.append(position + 1 if position < 2**63 - 1 else position - _SIZE_MAX)
    return tuple(found)


def _check_room(data: bytes, position: int, size: int) -> None:
    if size > len(data) or position > len(data) - size:
        raise argument_error(2, b"data string too short")


def _previous_size(found: list[object]) -> int:
    size = number_or_none(found[-1]) if found else None
    if size is None:
        raise ScriptError(b"format 'c0' needs a previous size")
    found.pop()
    return _unsigned(size)


def _read_integer(data: bytes, option: int, order: str) -> float:
    bits = int.from_bytes(data, "little" if order == "<" else "big") & _SIZE_MAX
    if option in b"BHLTI":
        return float(bits)
    # In C, a shift by 64 bits or more starts again at 0.
    mask = (_SIZE_MAX << ((len(data) * 8 - 1) & 63)) & _SIZE_MAX
    if bits & mask:
        bits |= mask
    return float(bits - 2**64 if bits >= 2**63 else bits)


def _size(pace: Pace, *arguments: object) -> int:
    options = _Format(text(arguments, 0), pace)
    position = 0
    option = options.next()
    while option >= 0:
        size = options.size(option)
        position += options.padding(position, option, size)
        if option == _S:
            raise argument_error(1, b"option 's' has no fixed size")
        if option == _C and size == 0:
            raise argument_error(1, b"option 'c0' has no fixed size")
        if not bytes([option]).isalnum():
            options.apply_option(option)
        position += size
        option = options.next()
    return position


def functions(pace: Pace) -> dict[str, Callable[..., object]]:
    """Return the functions for scripts, by name."""
    return {
        "struct.pack": partial(_pack, pace),
        "struct.unpack": partial(_unpack, pace),
        "struct.size": partial(_size, pace),
    }
