"""Parses and encodes double-precision numbers as Redis does, by C's strtod and `%.17g`.

    parse_double(text)     an argument: no spaces, no NaN, no overflow or underflow
    parse_bound(text)      the end of a range of scores, by the looser rules of strtod
    score_entry(score)     a score as a listpack entry

(Redis: util.c string2d, double2ll; t_zset.c zslParseRange.)
"""

import math
import re
from typing import Final

from mypy_extensions import i64

from trivet_node.values import listpack
from trivet_wire import decimals
from trivet_wire.build import IS_COMPILED
from trivet_wire.replies import format_double

# The runs of digits are possessive. Otherwise a long one before a wrong byte would take quadratic time.
_DECIMAL: Final = re.compile(rb"[+-]?(\d++\.?\d*+|\.\d+)(?:[eE][+-]?\d+)?")
_HEXADECIMAL: Final = re.compile(rb"[+-]?0[xX]([0-9a-fA-F]++\.?[0-9a-fA-F]*+|\.[0-9a-fA-F]+)(?:[pP][+-]?\d+)?")
_INFINITY: Final = re.compile(rb"[+-]?inf(?:inity)?", re.IGNORECASE)
_SPACES: Final = b" \t\n\v\f\r"
_DIGITS_WITHOUT_ZERO: Final = re.compile(rb"[1-9a-fA-F]")
_INFINITE: Final = float("inf")
_NAN: Final = math.nan
# The first byte of a listpack entry with a text of up to 63 bytes is this plus the length.
_SHORT_TEXT: Final = 0x80
_SHORT_TEXT_END: Final = 0xC0
# Redis stores a whole score as an integer up to this size.
_LARGEST_INTEGER_SCORE: Final = 2.0**62


def parse_double(text: bytes) -> float | None:
    """Return the number in `text`, or None if Redis calls it no valid float."""
    usual = _parse_usual(text)
    if not math.isnan(usual):
        return usual
    value = _parse(text)
    if value is None or (value == 0.0 and _is_not_zero(text)):
        return None
    if abs(value) == _INFINITE and _INFINITY.fullmatch(text) is None:
        return None
    return value


def parse_bound(text: bytes) -> float | None:
    """Parse the end of a range of scores, or return None.

    Leading spaces are ignored, an empty string is 0, a NUL ends the text, and an overflow gives infinity.
    """
    usual = _parse_usual(text)
    if not math.isnan(usual):
        return usual
    if 0 in text:
        text = text[: text.index(0)]
    return _parse(text.lstrip(_SPACES)) if text else 0.0


def score_entry(score: float) -> bytes:
    """Return a score as an encoded listpack entry. Whole numbers are stored as integers."""
    if -_LARGEST_INTEGER_SCORE <= score <= _LARGEST_INTEGER_SCORE:
        number = int(score)
        if float(number) == score:
            return listpack.encoded_integer(number)
    return listpack.encoded(format_double(score))


def score_at(pack: bytes, at: i64) -> float:
    """Return the score in the listpack entry at `at`."""
    if listpack.is_integer(pack, at):
        return float(listpack.number(pack, at))
    first: i64 = pack[at]
    if IS_COMPILED and first < _SHORT_TEXT_END:
        score = decimals.parse(pack, at + 1, at + 1 + first - _SHORT_TEXT)
        if not math.isnan(score):
            return score
    return float(listpack.text(pack, at))


def _parse_usual(text: bytes) -> float:
    """Return the number in a short text without an exponent. NaN: the text needs _parse()."""
    return decimals.parse(text, 0, len(text)) if IS_COMPILED else _NAN


def _parse(text: bytes) -> float | None:
    """Parse the whole of `text` like strtod. Return None if it is invalid or NaN."""
    if _DECIMAL.fullmatch(text) is not None:
        return float(text)
    if _INFINITY.fullmatch(text) is not None:
        return float(text)
    if _HEXADECIMAL.fullmatch(text) is None:
        return None
    try:
        return float.fromhex(text.decode("ascii"))
    except OverflowError:
        return -_INFINITE if text.startswith(b"-") else _INFINITE


def _is_not_zero(text: bytes) -> bool:
    """Return whether a text that was parsed as zero is a different number, too small for a double."""
    found = _DECIMAL.fullmatch(text) or _HEXADECIMAL.fullmatch(text)
    return found is not None and _DIGITS_WITHOUT_ZERO.search(found.group(1)) is not None
