"""The times that users give and read. All results are in Unix milliseconds."""

import re
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from typing import Final

from trivet_deploy.admin.undo.files import format_time
from trivet_wire.units import MS_PER_S

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_UNITS_MS: Final = {
    name: size_ms
    for names, size_ms in (
        ("ms millisecond milliseconds", 1),
        ("s sec secs second seconds", 1000),
        ("m min mins minute minutes", 60_000),
        ("h hour hours", 3_600_000),
        ("d day days", 86_400_000),
    )
    for name in names.split()
}
_NUMBER: Final = r"[0-9]+(?:\.[0-9]+)?"
_AMOUNT: Final = rf"({_NUMBER}) *([a-z]+) *"
# As seconds, this is in the year 5138. As milliseconds, it is in 1973.
_FIRST_IN_MS: Final = 10**11


def parse_time(text: str, now_ms: int) -> int:
    """Read ISO 8601, a Unix time in seconds or milliseconds, "10m ago" or "now". Raises ValueError.

    A time without a zone is local, and one without a date is today.
    """
    words = text.strip().lower()
    if words == "now":
        return now_ms
    if re.fullmatch(_NUMBER, words):
        number = Decimal(words)
        at_ms = int(number if number >= _FIRST_IN_MS else number * MS_PER_S)
    elif re.fullmatch(f"(?:{_AMOUNT})+ ago", words):
        amounts = re.findall(_AMOUNT, words)
        if unknown := [unit for _, unit in amounts if unit not in _UNITS_MS]:
            raise ValueError(f"{unknown[0]!r} is none of the units ms, s, m, h and d")
        at_ms = now_ms - int(sum(Decimal(number) * _UNITS_MS[unit] for number, unit in amounts))
    else:
        at_ms = _parse_iso(text.strip(), now_ms)
    if not 0 <= at_ms < _FIRST_IN_MS * MS_PER_S:
        raise ValueError(f"{text!r} is out of range")
    return at_ms


def _parse_iso(text: str, now_ms: int) -> int:
    try:
        if re.match(r"\d\d:", text):
            time_of_day = time.fromisoformat(text.upper())
            given = datetime.combine(_datetime(now_ms).astimezone(time_of_day.tzinfo).date(), time_of_day)
        else:
            given = datetime.fromisoformat(text.upper())
        first, second = (given.replace(fold=fold).astimezone(UTC) for fold in (0, 1))
    except (ValueError, OverflowError):
        raise ValueError(
            f"{text!r} is no time. Give ISO 8601 such as {format_time(now_ms)}, a Unix time, '10m ago', or an entry "
            "of `trivet aof --history`"
        ) from None
    if first != second:
        raise ValueError(f"the local clocks change at {text!r}; add the zone's offset, such as +01:00")
    return (first - _EPOCH) // timedelta(milliseconds=1)


def describe_time(at_ms: int, now_ms: int) -> str:
    """Return a time in UTC, with the local time if that differs, and with its age."""
    local = _datetime(at_ms).astimezone()
    here = f"{local:%H:%M:%S %Z}, " if local.utcoffset() else ""
    return f"{format_time(at_ms)} ({here}{age_text(at_ms, now_ms)})"


def age_text(at_ms: int, now_ms: int) -> str:
    minutes, seconds = divmod(abs(now_ms - at_ms) // MS_PER_S, 60)
    hours, minutes = divmod(minutes, 60)
    amounts = zip((*divmod(hours, 24), minutes, seconds), "dhms", strict=True)
    text = " ".join(f"{number}{unit}" for number, unit in amounts if number)
    if not text:
        return "now"
    return f"{text} ago" if at_ms < now_ms else f"{text} in the future"


def _datetime(at_ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=at_ms)
