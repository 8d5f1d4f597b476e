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
# In the year 5138.
_LAST_MS: Final = 10**14
# Seconds or milliseconds since 2001, or the microseconds of journald. Other numbers are dates, such as 20261230.
_UNIX_TIME: Final = r"@?([0-9]{10}(?:[0-9]{3}){0,2})(\.[0-9]+)?"
_MONTHS: Final = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_MONTH: Final = f"(?P<month>{'|'.join(_MONTHS)})"
_DATES_IN_WORDS: Final = (
    # The logs of Trivet and Redis.
    rf"(?P<day>\d\d?) {_MONTH} (?P<year>\d{{4}}) (?P<time>.+)",
    # journalctl, and `date`, which adds the year.
    rf"{_MONTH} (?P<day>\d\d?) (?P<time>\d\d?:.+?)(?: (?P<year>\d{{4}}))?",
)


def parse_time(text: str, now_ms: int) -> int:
    """Read ISO 8601, the time of a log line, a Unix time, "10m ago" or "now". Raises ValueError.

    A time without a zone is local, one without a date is today, and one without a year is in the last twelve months.
    """
    words = text.strip().lower()
    if words == "now":
        return now_ms
    if unix := re.fullmatch(_UNIX_TIME, words):
        at_ms = int(Decimal(words.removeprefix("@")).scaleb(13 - len(unix[1])))
    elif re.fullmatch(f"(?:{_AMOUNT})+ ago", words):
        amounts = re.findall(_AMOUNT, words)
        if unknown := [unit for _, unit in amounts if unit not in _UNITS_MS]:
            raise ValueError(f"{unknown[0]!r} is none of the units ms, s, m, h and d")
        at_ms = now_ms - int(sum(Decimal(number) * _UNITS_MS[unit] for number, unit in amounts))
    else:
        at_ms = _parse_date(text.strip(), now_ms)
    if not 0 <= at_ms < _LAST_MS:
        raise ValueError(f"{text!r} is out of range")
    return at_ms


def _as_iso(text: str, now_ms: int) -> str:
    """Rewrite the forms of people and logs. The name of a zone other than UTC stays at the end."""
    text = re.sub(r"^(\d+:[MSCXP]|(MON|TUE|WED|THU|FRI|SAT|SUN),?) ", "", " ".join(text.upper().split()))
    for pattern in _DATES_IN_WORDS:
        if found := re.fullmatch(pattern, text):
            # In the zone of the log, it can be tomorrow already.
            latest = _datetime(now_ms) + timedelta(days=1)
            month, day = _MONTHS.index(found["month"]) + 1, int(found["day"])
            year = found["year"] or latest.year - ((month, day) > (latest.month, latest.day))
            text = f"{year}-{month:02}-{day:02} {found['time']}"
    text = re.sub(r"^(\d{8})(\d{4}|\d{6})\b", r"\1T\2", text)
    text = re.sub(r"^(\d{4}-?\d\d-?\d\d)(?= ?[A-Z]+$| ?[+-])", r"\1T00:00", text)
    text = re.sub(r"(^|[ T])(\d:)", r"\g<1>0\2", text)
    return re.sub(r" (?=[+-])", "", re.sub(r" ?(UTC|GMT|Z)$", "Z", text))


def _parse_date(text: str, now_ms: int) -> int:
    iso, *zone = re.split(r" (?=[A-Z]{3,5}$)", _as_iso(text, now_ms))
    try:
        if re.match(r"\d\d:", iso):
            time_of_day = time.fromisoformat(iso)
            given = datetime.combine(_datetime(now_ms).astimezone(time_of_day.tzinfo).date(), time_of_day)
        else:
            # Python takes any character between date and time, so it would find both in a mistyped Unix time.
            given = datetime.fromisoformat("" if re.match(r"\d{9}", iso) else iso)
        readings = {given.replace(fold=fold).astimezone(UTC) for fold in (0, 1)}
    except (ValueError, OverflowError):
        raise ValueError(
            f"{text!r} is no time. Give ISO 8601 such as {format_time(now_ms)}, a Unix time, '10m ago', or an entry "
            "of `trivet aof --history`"
        ) from None
    # A name such as CST means several zones, so only that of the local one counts.
    readings = {each for each in readings if not zone or each.astimezone().tzname() in zone}
    if not readings:
        raise ValueError(f"{text!r} is no time of this machine's zone; give the zone's offset, such as +01:00")
    if len(readings) > 1:
        raise ValueError(f"the local clocks change at {text!r}; add the zone's offset, such as +01:00")
    return (readings.pop() - _EPOCH) // timedelta(milliseconds=1)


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
