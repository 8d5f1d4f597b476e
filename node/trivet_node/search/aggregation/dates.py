"""The layouts of timefmt() and parsetime(), which are those of strftime and strptime in the C locale and in UTC.

The system's own functions are not used, because they depend on the platform, the locale and the time zone, and all
nodes must give the same answer. A directive that is not in these tables is refused.
"""

import calendar
import datetime
import re
from collections.abc import Callable
from typing import Final, NamedTuple

from trivet_node.search.arguments import unsupported
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

DAY_S: Final = 86400
# Later years do not fit into a C int.
MAX_SECONDS: Final = 6e16
# As in RediSearch, a longer result of timefmt() is null.
_MAX_TEXT_BYTES: Final = 1023

_EPOCH: Final = datetime.date(1970, 1, 1)
_DAYS_OF_400_YEARS: Final = 146097

_DAYS: Final = b"Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split()
_MONTHS: Final = b"January February March April May June July August September October November December".split()
_DIRECTIVE: Final = re.compile(rb"%(-?.)", re.DOTALL)
_LAYOUT_PIECE: Final = re.compile(rb"%.?|.", re.DOTALL)
_SHORTHANDS: Final[dict[bytes, bytes]] = {
    b"c": b"%a %b %e %H:%M:%S %Y",
    b"D": b"%m/%d/%y",
    b"F": b"%Y-%m-%d",
    b"h": b"%b",
    b"n": b"\n",
    b"r": b"%I:%M:%S %p",
    b"R": b"%H:%M",
    b"t": b"\t",
    b"T": b"%H:%M:%S",
    b"x": b"%m/%d/%y",
    b"X": b"%H:%M:%S",
}


class Date(NamedTuple):
    """Months and days count from 1."""

    year: int
    month: int
    day: int
    day_of_year: int
    days_since_monday: int
    hour: int
    minute: int
    second: int


def date_of(seconds: int) -> Date:
    """Python's dates end with the year 9999, but the calendar repeats itself after 400 years."""
    days, of_day = divmod(seconds, DAY_S)
    cycles, days = divmod(days, _DAYS_OF_400_YEARS)
    date = (_EPOCH + datetime.timedelta(days)).timetuple()
    hour, minute, second = of_day // 3600, of_day // 60 % 60, of_day % 60
    return Date(
        date.tm_year + 400 * cycles, date.tm_mon, date.tm_mday, date.tm_yday, date.tm_wday, hour, minute, second
    )


def weekday(date: Date) -> int:
    """Return 0 for Sunday, up to 6 for Saturday."""
    return (date.days_since_monday + 1) % 7


def _iso_week(date: Date) -> tuple[int, int]:
    """Return the year and the number of the week. A week belongs to the year of its Thursday."""
    year, thursday = date.year, date.day_of_year - 1 - date.days_since_monday + 3
    if thursday < 0:
        return year - 1, (thursday + 365 + calendar.isleap(year - 1)) // 7 + 1
    return (year + 1, 1) if thursday >= 365 + calendar.isleap(year) else (year, thursday // 7 + 1)


_WRITTEN_NUMBERS: Final[dict[bytes, tuple[bytes, Callable[[Date], int]]]] = {
    b"C": (b"%02d", lambda date: date.year // 100),
    b"d": (b"%02d", lambda date: date.day),
    b"e": (b"%2d", lambda date: date.day),
    b"g": (b"%02d", lambda date: _iso_week(date)[0] % 100),
    b"G": (b"%d", lambda date: _iso_week(date)[0]),
    b"H": (b"%02d", lambda date: date.hour),
    b"I": (b"%02d", lambda date: date.hour % 12 or 12),
    b"j": (b"%03d", lambda date: date.day_of_year),
    b"k": (b"%2d", lambda date: date.hour),
    b"l": (b"%2d", lambda date: date.hour % 12 or 12),
    b"m": (b"%02d", lambda date: date.month),
    b"M": (b"%02d", lambda date: date.minute),
    b"S": (b"%02d", lambda date: date.second),
    b"u": (b"%d", lambda date: date.days_since_monday + 1),
    b"U": (b"%02d", lambda date: (date.day_of_year + 6 - weekday(date)) // 7),
    b"V": (b"%02d", lambda date: _iso_week(date)[1]),
    b"w": (b"%d", weekday),
    b"W": (b"%02d", lambda date: (date.day_of_year + 6 - date.days_since_monday) // 7),
    b"y": (b"%02d", lambda date: date.year % 100),
    b"Y": (b"%d", lambda date: date.year),
}
_WRITTEN_WORDS: Final[dict[bytes, Callable[[Date], bytes]]] = {
    b"a": lambda date: _DAYS[weekday(date)][:3],
    b"A": lambda date: _DAYS[weekday(date)],
    b"b": lambda date: _MONTHS[date.month - 1][:3],
    b"B": lambda date: _MONTHS[date.month - 1],
    b"p": lambda date: b"AM" if date.hour < 12 else b"PM",
    b"P": lambda date: b"am" if date.hour < 12 else b"pm",
    b"z": lambda _: b"+0000",
    b"Z": lambda _: b"GMT",
    b"%": lambda _: b"%",
}


def _names(names: list[bytes]) -> re.Pattern[bytes]:
    return re.compile(b"|".join(names + [name[:3] for name in names]), re.IGNORECASE)


def _number(digits: bytes) -> re.Pattern[bytes]:
    """As in glibc, a number ends where each further digit would make it too large: `%H%M` reads `930` as 9:30."""
    return re.compile(rb"\s*(?:%b|\d)" % digits)


# For each directive: its digits, the part that they set, and the lowest and highest value.
_READ_NUMBERS: Final[dict[bytes, tuple[re.Pattern[bytes], str, int, int]]] = {
    b"%d": (_number(rb"[0-3]\d"), "day", 1, 31),
    b"%e": (_number(rb"[0-3]\d"), "day", 1, 31),
    b"%H": (_number(rb"[0-2]\d"), "hour", 0, 23),
    b"%I": (_number(rb"[01]\d"), "hour of 12", 1, 12),
    b"%j": (_number(rb"[0-2]\d\d|3[0-6]\d|\d\d"), "day of year", 1, 366),
    b"%k": (_number(rb"[0-2]\d"), "hour", 0, 23),
    b"%l": (_number(rb"[01]\d"), "hour of 12", 1, 12),
    b"%m": (_number(rb"[01]\d"), "month", 1, 12),
    b"%M": (_number(rb"[0-5]\d"), "minute", 0, 59),
    b"%s": (re.compile(rb"\d{1,18}"), "unix time", 0, int(MAX_SECONDS)),
    b"%S": (_number(rb"[0-6]\d"), "second", 0, 61),
    b"%y": (_number(rb"\d\d"), "year of 100", 0, 99),
    b"%Y": (_number(rb"\d{2,4}"), "year", 0, 9999),
}
# As with strptime and timegm, the day of the week and the time zone are read and have no effect.
_READ_WORDS: Final[dict[bytes, re.Pattern[bytes]]] = {
    b"%a": _names(_DAYS),
    b"%A": _names(_DAYS),
    b"%b": _names(_MONTHS),
    b"%B": _names(_MONTHS),
    b"%p": re.compile(rb"[AP]M", re.IGNORECASE),
    b"%z": re.compile(rb"\s*(?:Z|[+-]\d\d(?::?[0-5]\d)?)"),
    b"%Z": re.compile(rb"\s*\S*"),
    b"%%": re.compile(rb"%"),
}
_SPACES: Final = re.compile(rb"\s*")


def _expanded(layout: bytes) -> bytes:
    if len(layout) > _MAX_TEXT_BYTES:
        raise CommandError(b"The format of a time exceeds the limit of %d bytes" % _MAX_TEXT_BYTES)
    return _DIRECTIVE.sub(lambda found: _SHORTHANDS.get(found[1], found[0]), layout)


def format_time(seconds: int, layout: bytes) -> bytes:
    """Return a time as a text, or an empty text if that would be too long."""
    date = date_of(seconds)
    text = _DIRECTIVE.sub(lambda found: _written(found[1], seconds, date), _expanded(layout))
    return text if len(text) <= _MAX_TEXT_BYTES else b""


def _written(directive: bytes, seconds: int, date: Date) -> bytes:
    PROGRESS.step()
    letter = directive[-1:]
    if letter in _WRITTEN_NUMBERS:
        padded, number = _WRITTEN_NUMBERS[letter]
        return (padded if directive == letter else b"%d") % number(date)
    if letter in _WRITTEN_WORDS:
        return _WRITTEN_WORDS[letter](date)
    if letter != b"s":
        raise unsupported(b"%%%b in timefmt" % directive)
    return b"%d" % seconds


def parse_time(text: bytes, layout: bytes) -> int | None:
    """Return the time with which `text` begins, or None if the text does not fit the layout."""
    parts: dict[str, int] = {}
    at: int | None = 0
    for piece in _LAYOUT_PIECE.findall(_expanded(layout)):
        PROGRESS.step()
        if piece.startswith(b"%") and piece not in _READ_NUMBERS and piece not in _READ_WORDS:
            raise unsupported(b"%b in parsetime" % piece)
        if at is not None:
            at = _read(piece, text, at, parts)
    return None if at is None else _seconds(parts)


def _read(piece: bytes, text: bytes, at: int, parts: dict[str, int]) -> int | None:
    """Read one piece of a layout into `parts`. Return where it ends in the text, or None if it does not fit."""
    if piece in _READ_NUMBERS:
        digits, part, lowest, highest = _READ_NUMBERS[piece]
        found = digits.match(text, at)
        if found is None or not lowest <= int(found[0].lstrip()) <= highest:
            return None
        parts[part] = int(found[0].lstrip())
        return found.end()
    if piece in _READ_WORDS or piece.isspace():
        found = _READ_WORDS.get(piece, _SPACES).match(text, at)
        if found is not None:
            _note_word(piece, found[0], parts)
        return None if found is None else found.end()
    return at + 1 if text.startswith(piece, at) else None


def _note_word(piece: bytes, word: bytes, parts: dict[str, int]) -> None:
    if piece == b"%p":
        parts["afternoon"] = 12 if word.upper() == b"PM" else 0
    elif piece in (b"%b", b"%B"):
        parts["month"] = [name[:3] for name in _MONTHS].index(word[:3].title()) + 1


def _seconds(parts: dict[str, int]) -> int:
    """As in C, the parts that were not read are those of day 0 of January 1900, which is the day before the 1st."""
    if "unix time" in parts:
        return parts["unix time"]
    year, hour = parts.get("year", 1900), parts.get("hour", 0)
    if "year of 100" in parts:
        year = parts["year of 100"] + (1900 if parts["year of 100"] >= 69 else 2000)
    if "hour of 12" in parts:
        hour = parts["hour of 12"] % 12 + parts.get("afternoon", 0)
    month, day = parts.get("month", 1), parts.get("day", 0)
    if "day of year" in parts and "day" not in parts:
        month, day = 1, parts["day of year"]
    # Python has no year 0.
    cycles, year = divmod(year - 1, 400)
    seconds = calendar.timegm((year + 1, month, day, hour, parts.get("minute", 0), parts.get("second", 0)))
    return seconds + cycles * _DAYS_OF_400_YEARS * DAY_S
