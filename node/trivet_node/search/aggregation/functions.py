"""The functions of expressions. Each takes the values of its arguments.

An argument of the wrong type gives NaN in mathematics, null in the calendar and in lower() and upper(), and an error
elsewhere. Texts are bytes: lengths and offsets count bytes, and only ASCII letters have a case. Times are Unix seconds
in UTC. exists() and case() do not evaluate all their arguments, so they are nodes in expressions.py.
"""

import math
import re
from collections.abc import Callable
from typing import Final, TypeAlias

from trivet_node.search.aggregation import dates
from trivet_node.search.aggregation.values import Plain, quoted, to_number, to_text
from trivet_node.values import geohash
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

Function: TypeAlias = Callable[[list[Plain]], Plain]

# format() is the only function whose result can be far longer than its arguments.
MAX_FORMATTED_BYTES: Final = 1 << 20
_MAX_PIECES: Final = 1024
_MAX_OCCURRENCES: Final = 100_000
_INT_END: Final = 2.0**31
_PLACEHOLDER: Final = re.compile(rb"%(.?)", re.DOTALL)
_POSITION: Final = re.compile(rb"([^ ,]+)[ ,] *([^ ,]+)")
# RediSearch's numbers for the types, which its errors show.
_TYPE_CODES: Final[dict[type, int]] = {float: 1, bytes: 3, type(None): 4, tuple: 6}


def _wrong_type(function: bytes, arguments: list[Plain], at: int, check: bytes) -> CommandError:
    code = _TYPE_CODES[type(arguments[at])]
    return CommandError(
        b"Invalid type (%d) for argument %d in function '%b'. %b was false." % (code, at, function, check)
    )


def _text(function: bytes, arguments: list[Plain], at: int) -> bytes:
    value = arguments[at]
    if not isinstance(value, bytes):
        raise _wrong_type(function, arguments, at, b"VALIDATE_ARG__STRING(v, 0)")
    return value


def _offset(arguments: list[Plain], at: int) -> int:
    value = arguments[at]
    if not isinstance(value, float):
        raise _wrong_type(b"substr", arguments, at, b"VALIDATE_ARG__TYPE(v, RSValue_Number)")
    return 0 if math.isnan(value) else int(max(-_INT_END, min(value, _INT_END)))


def _mathematical(calculate: Callable[[float], float]) -> Function:
    def function(arguments: list[Plain]) -> Plain:
        number = to_number(arguments[0])
        try:
            return math.nan if number is None else calculate(number)
        except OverflowError:
            return math.inf
        except ValueError:
            # Zero is outside the domain only for logarithms.
            return math.nan if number else -math.inf

    return function


def _floor(number: float) -> float:
    return float(math.floor(number)) if math.isfinite(number) else number


def _ceil(number: float) -> float:
    return -_floor(-number)


def _lower(arguments: list[Plain]) -> Plain:
    return arguments[0].lower() if isinstance(arguments[0], bytes) else None


def _upper(arguments: list[Plain]) -> Plain:
    return arguments[0].upper() if isinstance(arguments[0], bytes) else None


def _substr(arguments: list[Plain]) -> Plain:
    """A negative offset counts from the end. A negative length leaves out so many bytes at the end."""
    offset, length, text = _offset(arguments, 1), _offset(arguments, 2), arguments[0]
    if not isinstance(text, bytes):
        raise CommandError(b"Invalid type for substr. Expected string")
    if offset < -len(text):
        return b""
    return text[offset:][:length]


def _format(arguments: list[Plain]) -> Plain:
    pieces = _PLACEHOLDER.split(_text(b"format", arguments, 0))
    used = 0
    for at in range(1, len(pieces), 2):
        if pieces[at] != b"%":
            used += 1
            pieces[at] = _formatted(pieces[at], arguments, used)
    if sum(map(len, pieces)) > MAX_FORMATTED_BYTES:
        raise CommandError(b"The result of format exceeds the limit of %d bytes" % MAX_FORMATTED_BYTES)
    return b"".join(pieces)


def _formatted(specifier: bytes, arguments: list[Plain], at: int) -> bytes:
    if not specifier:
        raise CommandError(b"Bad format string!")
    if at == len(arguments):
        raise CommandError(b"Not enough arguments for format")
    if specifier != b"s":
        raise CommandError(b"Unknown format specifier passed")
    return b"(null)" if arguments[at] is None else to_text(arguments[at])


def _split(arguments: list[Plain]) -> Plain:
    """Split at each byte of the second argument, strip the bytes of the third, and drop empty pieces."""
    text = _text(b"split", arguments, 0)
    separators = _text(b"split", arguments, 1) if len(arguments) > 1 else b","
    padding = _text(b"split", arguments, 2) if len(arguments) > 2 else b" "
    if separators:
        text = text.translate(bytes.maketrans(separators, separators[:1] * len(separators)))
    pieces = [piece.strip(padding) for piece in (text.split(separators[:1]) if separators else [text])]
    return tuple(piece for piece in pieces if piece)[:_MAX_PIECES]


def _to_number(arguments: list[Plain]) -> Plain:
    number = to_number(arguments[0])
    if number is None:
        raise CommandError(b"to_number: cannot convert string '%b'" % quoted(arguments[0]))
    return number


def _startswith(arguments: list[Plain]) -> Plain:
    return float(_text(b"startswith", arguments, 0).startswith(_text(b"startswith", arguments, 1)))


def _contains(arguments: list[Plain]) -> Plain:
    """Count the occurrences, also those that overlap."""
    text, part = _text(b"contains", arguments, 0), _text(b"contains", arguments, 1)
    if part.find(part[:1], 1) < 0:
        # The first byte does not come again, so occurrences cannot overlap.
        return float(text.count(part))
    count, at = 0, text.find(part)
    while at >= 0:
        PROGRESS.step()
        count, at = count + 1, text.find(part, at + 1)
        if count * (1 + len(part) // 64) > _MAX_OCCURRENCES:
            raise CommandError(b"contains exceeds the limit on the number of occurrences")
    return float(count)


def _timefmt(arguments: list[Plain]) -> Plain:
    layout = arguments[1] if len(arguments) > 1 else b"%FT%TZ"
    if not isinstance(layout, bytes):
        raise _wrong_type(b"time", arguments, 1, b"VALIDATE_ARG__TYPE(v, RSValue_String)")
    seconds = to_number(arguments[0])
    if seconds is None or not abs(seconds) < dates.MAX_SECONDS:
        return None
    return dates.format_time(int(seconds), layout) or None


def _parsetime(arguments: list[Plain]) -> Plain:
    seconds = dates.parse_time(_text(b"parsetime", arguments, 0), _text(b"parsetime", arguments, 1))
    return None if seconds is None else float(seconds)


def _calendar(part: Callable[[int, dates.Date], int]) -> Function:
    def function(arguments: list[Plain]) -> Plain:
        seconds = to_number(arguments[0])
        if seconds is None or not 0 <= seconds < dates.MAX_SECONDS:
            return None
        return float(part(int(seconds), dates.date_of(int(seconds))))

    return function


def _geodistance(arguments: list[Plain]) -> Plain:
    """Return meters. Each of the two positions is one argument, or a longitude and a latitude."""
    begins_with_pair = len(arguments) == 4 or (len(arguments) == 3 and to_number(arguments[0]) is not None)
    middle = 2 if begins_with_pair else 1
    start, end = _position(arguments[:middle]), _position(arguments[middle:])
    if start is None or end is None:
        return math.nan
    try:
        return _floor(geohash.distance_m(*start, *end) * 100 + 0.5) / 100
    except ValueError:
        # With a latitude beyond a pole, rounding can ask for the root of a negative number.
        return math.nan


def _position(values: list[Plain]) -> tuple[float, float] | None:
    if len(values) == 1:
        if isinstance(values[0], float):
            return geohash.decode(values[0]) if math.isfinite(values[0]) else None
        found = _POSITION.fullmatch(values[0]) if isinstance(values[0], bytes) else None
        return _position([found[1], found[2]]) if found else None
    longitude, latitude = to_number(values[0]), to_number(values[1])
    if longitude is None or latitude is None or not (abs(longitude) <= 360 and abs(latitude) <= 360):
        return None
    return longitude, latitude


# For each name: the fewest and the most arguments, and the function.
FUNCTIONS: Final[dict[bytes, tuple[int, int, Function]]] = {
    b"abs": (1, 1, _mathematical(math.fabs)),
    b"ceil": (1, 1, _mathematical(_ceil)),
    b"exp": (1, 1, _mathematical(math.exp)),
    b"floor": (1, 1, _mathematical(_floor)),
    b"log": (1, 1, _mathematical(math.log)),
    b"log2": (1, 1, _mathematical(math.log2)),
    b"sqrt": (1, 1, _mathematical(math.sqrt)),
    b"contains": (2, 2, _contains),
    b"format": (1, 65535, _format),
    b"lower": (1, 1, _lower),
    b"split": (1, 3, _split),
    b"startswith": (2, 2, _startswith),
    b"strlen": (1, 1, lambda arguments: float(len(_text(b"strlen", arguments, 0)))),
    b"substr": (3, 3, _substr),
    b"to_number": (1, 1, _to_number),
    b"to_str": (1, 1, lambda arguments: to_text(arguments[0])),
    b"upper": (1, 1, _upper),
    b"timefmt": (1, 2, _timefmt),
    b"parsetime": (2, 2, _parsetime),
    b"minute": (1, 1, _calendar(lambda seconds, _: seconds - seconds % 60)),
    b"hour": (1, 1, _calendar(lambda seconds, _: seconds - seconds % 3600)),
    b"day": (1, 1, _calendar(lambda seconds, _: seconds - seconds % dates.DAY_S)),
    b"month": (1, 1, _calendar(lambda seconds, date: (seconds // dates.DAY_S - date.day + 1) * dates.DAY_S)),
    b"year": (1, 1, _calendar(lambda _, date: date.year)),
    b"dayofweek": (1, 1, _calendar(lambda _, date: dates.weekday(date))),
    b"dayofmonth": (1, 1, _calendar(lambda _, date: date.day)),
    b"dayofyear": (1, 1, _calendar(lambda _, date: date.day_of_year - 1)),
    b"monthofyear": (1, 1, _calendar(lambda _, date: date.month - 1)),
    b"geodistance": (2, 4, _geodistance),
}
