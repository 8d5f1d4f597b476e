"""The values in the rows of an aggregation.

A value is a number (always a float), a text (bytes), null (None), or a list (a tuple of values). A field that a
document lacks is not null: the row has no entry for it. From DIALECT 3 on, a JSON path loads as a `Selection`.

Conditions convert a text to a number if the other side is one. Sorting cannot, because that is no total order, and
shards must agree on one: null comes first, then numbers, NaN and texts.
"""

import math
from typing import Final, TypeAlias

from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.arguments import shown
from trivet_node.values.doubles import parse_bound
from trivet_wire.errors import CommandError

Plain: TypeAlias = "float | bytes | tuple[Value, ...] | None"
Value: TypeAlias = "Plain | Selection"
Fields: TypeAlias = "dict[bytes, Value]"
SortKey: TypeAlias = tuple[int, float, bytes]

_INTEGER_END: Final = 2.0**63
_NAN_TEXTS: Final = (b"nan", b"-nan")
# Stands for NaN in sets, where NaN itself would differ from every other NaN.
_NAN_IDENTITY: Final = "nan"


def plain(value: Value) -> Plain:
    return value.first if isinstance(value, Selection) else value


def in_order(fields: Fields, names: list[bytes]) -> Fields:
    """Return the fields with these names first, in this order, and then the others."""
    ordered = {name: fields[name] for name in names if name in fields}
    ordered.update(fields)
    return ordered


def to_number(value: Value) -> float | None:
    """Return a number, or the number in a text. None: the value is neither."""
    if isinstance(value, float):
        return value
    if isinstance(value, bytes):
        return math.nan if value in _NAN_TEXTS else parse_bound(value)
    return to_number(value.first) if isinstance(value, Selection) else None


def number_text(number: float) -> bytes:
    """Return a number as replies show it: a whole number in full, any other with 12 digits.

    Whole numbers are those of 64 bits. That includes -2**63, which number_text() of search/fields.py leaves out.
    """
    if -_INTEGER_END <= number < _INTEGER_END and number.is_integer():
        return b"%d" % int(number)
    return b"%.12g" % number


def to_text(value: Plain) -> bytes:
    """Return a text, or a number as a text. Null and lists give an empty text."""
    if isinstance(value, bytes):
        return value
    return number_text(value) if isinstance(value, float) else b""


def is_true(value: Plain) -> bool:
    """Return False for null, zero, an empty text and an empty list. NaN and the text "0" are true."""
    return bool(value)


def members(value: Value) -> tuple[Value, ...]:
    """Return the members of a list, or else the value alone."""
    return value if isinstance(value, tuple) else (value,)


def compare(left: Plain, right: Plain) -> int:
    """Return -1, 0 or 1. NaN equals every number. Raises CommandError if a number meets a value that is none."""
    if left is None or right is None:
        return (left is not None) - (right is not None)
    if isinstance(left, float) or isinstance(right, float):
        first, second = _compared_number(left), _compared_number(right)
        return (first > second) - (first < second)
    if isinstance(left, tuple) and isinstance(right, tuple):
        return compare(plain(left[0]), plain(right[0])) if left and right else bool(left) - bool(right)
    text, other = to_text(left), to_text(right)
    return (text > other) - (text < other)


def are_equal(left: Plain, right: Plain) -> bool:
    """Like compare(), but a number simply differs from a value that is none."""
    has_number = isinstance(left, float) or isinstance(right, float)
    if has_number and (to_number(left) is None or to_number(right) is None):
        return False
    return compare(left, right) == 0


def _compared_number(value: Plain) -> float:
    number = to_number(value)
    if number is None:
        raise CommandError(b"Error converting string '%b' to number" % quoted(value))
    return number


def quoted(value: Plain) -> bytes:
    """Return the beginning of a value, for an error message."""
    return shown(value) if isinstance(value, bytes) else b"(null)"


def sort_key(value: Value) -> SortKey:
    """Return the place of a value in the total order. A list has the place of its first member."""
    if isinstance(value, float):
        return (2, 0.0, b"") if math.isnan(value) else (1, value, b"")
    if isinstance(value, bytes):
        return 3, 0.0, value
    if isinstance(value, Selection):
        return sort_key(value.first)
    return sort_key(value[0]) if value else (0, 0.0, b"")


def identity(value: Value) -> object:
    """Return what decides whether two values fall into the same group. The number 1 and the text "1" do not."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, float):
        return _NAN_IDENTITY if math.isnan(value) else value
    if isinstance(value, tuple):
        return tuple([identity(member) for member in value])
    return identity(value.first) if isinstance(value, Selection) else value


def value_bytes(value: Value) -> int:
    """Return about how much memory a value and the reference to it take."""
    if isinstance(value, bytes):
        return 48 + len(value)
    if value is None or isinstance(value, float):
        return 32
    if isinstance(value, tuple):
        return 48 + sum(value_bytes(member) for member in value)
    return 96 + len(value.text) + value_bytes(value.first)
