"""Formats of INFO fields."""

from typing import Final

Fields = list[tuple[str, str]]

_KIB: Final = 1024
_UNITS: Final = "KMGTP"


def human_size(size: int) -> str:
    """Return a size in bytes with a unit: `1.50M`. (Redis: bytesToHuman.)"""
    if size < _KIB:
        return f"{size}B"
    value = float(size)
    for unit in _UNITS:
        value /= _KIB
        if value < _KIB:
            return f"{value:.2f}{unit}"
    return f"{value:.2f}{_UNITS[-1]}"


def size_fields(name: str, size: int) -> Fields:
    """Return two fields: the size in bytes, and `<name>_human` with a unit."""
    return [(name, str(size)), (f"{name}_human", human_size(size))]


def zero_fields(names: str) -> Fields:
    """Return the fields of parts that a node does not have. Their names are separated by spaces."""
    return [(name, "0") for name in names.split()]


def flag(value: bool) -> str:
    return "1" if value else "0"


def ratio(part: float, whole: float) -> float:
    """Return `part / whole`, 0 if `whole` is 0."""
    return part / whole if whole else 0.0
