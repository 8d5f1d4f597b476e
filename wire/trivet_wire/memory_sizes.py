"""Amounts of memory as text, such as `64mb`."""

import re
from typing import Final

ULONG_MAX: Final = 2**64 - 1

# memtoull() reads at most 127 digits.
_MEMORY: Final = re.compile(r"([0-9]{0,127})([a-z]*)", re.IGNORECASE)
_UNITS: Final = {"": 1, "b": 1, "k": 1000, "kb": 2**10, "m": 10**6, "mb": 2**20, "g": 10**9, "gb": 2**30}


def parse_memory(text: str) -> int | None:
    """Return the number of bytes in `1024`, `1k` (1,000) or `1kb` (1,024), or None if the text is invalid.

    A text without digits counts as zero, as in strtoull(). (Redis: memtoull.)
    """
    match = _MEMORY.fullmatch(text)
    if match is None or match[2].lower() not in _UNITS:
        return None
    # Larger numbers are reduced to the largest one.
    return min(int(match[1] or 0) * _UNITS[match[2].lower()], ULONG_MAX)


def memory_text(size: int) -> str:
    """Return a number of bytes with the largest unit that is exact, such as `64mb`."""
    for unit in ("gb", "mb", "kb"):
        if size and size % _UNITS[unit] == 0:
            return f"{size // _UNITS[unit]}{unit}"
    return str(size)
