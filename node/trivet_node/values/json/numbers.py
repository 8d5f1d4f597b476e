"""Arithmetic on the numbers of documents, and the narrow floats of JSON.SET's option FPHA.

Two signed 64-bit integers give an integer, or an error if it does not fit. All other pairs give a float. In an array,
unsigned 64-bit integers count as well, as they do in RedisJSON's arrays of integers.
"""

import math
import struct
from typing import Final

from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.trees import children, is_number
from trivet_node.values.progress import PROGRESS

ADD: Final = 0
MULTIPLY: Final = 1
POWER: Final = 2

_INTEGER_MIN: Final = -(2**63)
_INTEGER_MAX: Final = 2**63 - 1
_UNSIGNED_MAX: Final = 2**64 - 1
_EXPONENT_MAX: Final = 2**32 - 1
_OVERFLOW: Final = b"ERR numeric overflow"
_NOT_A_NUMBER: Final = b"ERR result is not a number"
# For each narrow type, the number of decimal digits that it always preserves.
NARROW_TYPES: Final[dict[bytes, int]] = {b"BF16": 2, b"FP16": 3, b"FP32": 6}


def calculate(operation: int, left: object, right: object, is_in_array: bool) -> object:
    """Return the result of ADD, MULTIPLY or POWER on two numbers. Raises JsonError if a document cannot hold it."""
    largest = _UNSIGNED_MAX if is_in_array else _INTEGER_MAX
    if isinstance(left, int) and isinstance(right, int) and left <= largest and right <= largest:
        return _integer_result(operation, left, right, largest)
    first, second = _as_float(left), _as_float(right)
    result = first + second if operation == ADD else first * second if operation == MULTIPLY else _power(first, second)
    if not math.isfinite(result):
        raise JsonError(_OVERFLOW if is_in_array else _NOT_A_NUMBER)
    return result


def _power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except (ValueError, OverflowError):
        return math.nan


def _as_float(number: object) -> float:
    if isinstance(number, int):
        return float(number)
    assert isinstance(number, float)
    return number


def _integer_result(operation: int, left: int, right: int, largest: int) -> int:
    if operation == POWER and not 0 <= right <= (_EXPONENT_MAX if abs(left) <= 1 else 63):
        raise JsonError(_OVERFLOW)
    result: int = left + right if operation == ADD else left * right if operation == MULTIPLY else left**right
    if not _INTEGER_MIN <= result <= largest:
        raise JsonError(_OVERFLOW)
    return result


def narrow_arrays(tree: object, kind: bytes) -> None:
    """Round the floats in each array of numbers to one of NARROW_TYPES. Raises JsonError if one is too large."""
    PROGRESS.step()
    if isinstance(tree, list) and all(is_number(element) for element in tree):
        tree[:] = [_shortest(element, kind) if isinstance(element, float) else element for element in tree]
    else:
        for child in children(tree):
            narrow_arrays(child, kind)


def _shortest(number: float, kind: bytes) -> float:
    """Return the number with the fewest decimal digits that has the same narrow form as `number`.

    As in RedisJSON, a whole number of 16 bits keeps all its digits.
    """
    PROGRESS.step()
    narrow = _narrowed(number, kind)
    if math.isinf(narrow):
        raise JsonError(b"ERR value out of range for " + kind)
    if kind != b"FP32" and narrow.is_integer():
        return narrow
    digits = NARROW_TYPES[kind]
    while True:
        short = float(format(narrow, f".{digits}g"))
        if _narrowed(short, kind) == narrow:
            return short
        digits += 1


def _narrowed(number: float, kind: bytes) -> float:
    """Return the nearest number of a narrow type; infinity if `number` is too large."""
    layout = "<e" if kind == b"FP16" else "<f"
    try:
        packed = struct.pack(layout, number)
    except OverflowError:
        return math.inf
    if kind == b"BF16":
        # It is the upper half of FP32. A tie goes to the even neighbor.
        bits = int.from_bytes(packed, "little")
        packed = ((bits + 0x7FFF + (bits >> 16 & 1)) >> 16 << 16).to_bytes(4, "little")
    return float(struct.unpack(layout, packed)[0])
