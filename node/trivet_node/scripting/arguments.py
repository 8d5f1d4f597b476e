"""Converts the arguments that Lua passes to Python functions, by the rules of Lua's C libraries.

Strings arrive as bytes, whole numbers as int, other numbers as float. All other values are opaque objects. A string
that contains a number counts as a number. (Lua 5.1: lauxlib.c, lobject.c luaO_str2d.)
"""

import math
from typing import Final

from lupa.lua51 import lua_type

from trivet_node.scripting.errors import argument_error

# The result of a function without return values. None would return nil.
NOTHING: Final[tuple[object, ...]] = ()

_SPACES: Final = b" \t\n\v\f\r"
# lupa's class for a coroutine that has not started. It is private, and lua_type() calls it a function.
_NEW_COROUTINE: Final = "_LuaCoroutineFunction"
_INT64_MIN: Final = -(2**63)
# On ARM, lupa turns the number 2^63 into this int, which no number of Lua equals. float() gives 2^63 back.
_SATURATED: Final = 2**63 - 1
_EXACT: Final = 10**17


def type_name(value: object) -> bytes:
    """Return Lua's name for the type of a value."""
    if value is None:
        return b"nil"
    if isinstance(value, bool):
        return b"boolean"
    if isinstance(value, (int, float)):
        return b"number"
    if isinstance(value, bytes):
        return b"string"
    if type(value).__name__ == _NEW_COROUTINE:
        return b"thread"
    name = lua_type(value)
    return b"function" if name is None else str(name).encode()


def number_or_none(value: object) -> float | int | None:
    """Return a value as a number, or None."""
    if isinstance(value, bool):
        return None
    if isinstance(value, (int, float)):
        return value
    return parse_number(value) if isinstance(value, bytes) else None


def parse_number(text: bytes) -> float | None:
    """Parse a decimal or hexadecimal number, with spaces around it. A zero byte ends it. None: there is none."""
    text = text.partition(b"\0")[0].strip(_SPACES)
    if b"_" in text or not text.isascii():
        return None
    try:
        if b"x" in text or b"X" in text:
            return float.fromhex(text.decode())
        return float(text)
    except OverflowError:
        return -math.inf if text.startswith(b"-") else math.inf
    except ValueError:
        return None


def number(arguments: tuple[object, ...], index: int) -> float | int:
    """Return the number at `index`. Raises ScriptError. (luaL_checknumber)"""
    value = arguments[index] if index < len(arguments) else None
    found = number_or_none(value)
    if found is None:
        raise argument_error(index + 1, b"number expected, got " + _given(arguments, index))
    return found


def integer(arguments: tuple[object, ...], index: int) -> int:
    """Return the number at `index` without its fraction, as 64 bits. Raises ScriptError. (luaL_checkinteger)"""
    return truncate(number(arguments, index))


def optional_integer(arguments: tuple[object, ...], index: int, default: int) -> int:
    """Return integer(), or `default` if the argument is missing or nil. (luaL_optinteger)"""
    if index >= len(arguments) or arguments[index] is None:
        return default
    return integer(arguments, index)


def small_integer(arguments: tuple[object, ...], index: int) -> int:
    """Return the low 32 bits of integer(), signed. Raises ScriptError. (luaL_checkint)"""
    return low_bits(integer(arguments, index))


def low_bits(value: int) -> int:
    """Return the low 32 bits of a number, signed, like a conversion to `int` in C."""
    value &= 0xFFFFFFFF
    return value - 2**32 if value >= 2**31 else value


def text(arguments: tuple[object, ...], index: int) -> bytes:
    """Return the string or number at `index` as a string. Raises ScriptError. (luaL_checklstring)"""
    value = arguments[index] if index < len(arguments) else None
    found = text_or_none(value)
    if found is None:
        raise argument_error(index + 1, b"string expected, got " + _given(arguments, index))
    return found


def text_or_none(value: object) -> bytes | None:
    """Return a string, or a number as Lua prints it; None for other values."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return None
    # Unlike C, Python prints no sign of a NaN.
    return b"-nan" if math.isnan(value) and math.copysign(1, value) < 0 else b"%.14g" % value


def truncate(value: float | int) -> int:
    """Return a number as a signed 64-bit integer, as C converts it. If it does not fit, return the lowest integer."""
    if isinstance(value, float):
        if math.isnan(value) or math.isinf(value):
            return _INT64_MIN
        value = int(value)
    # Compiled code compares with the small bounds much faster.
    return value if -(1 << 60) < value < 1 << 60 or _INT64_MIN <= value < _SATURATED else _INT64_MIN


def command_argument(value: object) -> bytes | None:
    """Return a string or number as a command's argument; None for other values. (Redis: luaArgsToRedisArgv)"""
    if isinstance(value, bytes):
        return value
    if isinstance(value, bool):
        return None
    if isinstance(value, int):
        return b"%d" % value if -_EXACT < value < _EXACT else b"%.17g" % value
    if isinstance(value, float):
        # C prints the NaN that arithmetic produces as `-nan`.
        return b"-nan" if math.isnan(value) else b"%.17g" % value
    return None


def _given(arguments: tuple[object, ...], index: int) -> bytes:
    return type_name(arguments[index]) if index < len(arguments) else b"no value"
