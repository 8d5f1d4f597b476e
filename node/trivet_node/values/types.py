"""Operations on values of any type: each handles strings, and leaves the other types to their class (value.py).

All raise TypeError for an object that no key can hold.
"""

from typing import Final, get_args

from trivet_node.values.digests import STRING_TYPE, mix, mix_type
from trivet_node.values.strings import string_bytes, string_encoding, string_length
from trivet_node.values.value import TypeName, as_value

_BY_LOWER_CASE: Final[dict[bytes, bytes]] = {name.lower(): name for name in get_args(TypeName)}


def type_name(value: object) -> bytes:
    """Return the name of a value's type for TYPE."""
    return b"string" if isinstance(value, (bytes, int, bytearray)) else as_value(value).type_name()


def type_named(word: bytes) -> bytes:
    """Return a type's name as type_name() spells it, whatever the case of `word`."""
    return _BY_LOWER_CASE.get(word.lower(), word.lower())


def encoding_name(value: object) -> bytes:
    """Return the name of a value's encoding for OBJECT ENCODING."""
    return string_encoding(value) or as_value(value).encoding()


def value_length(value: object) -> int:
    """Return the number of bytes of a string, or of elements of another value."""
    length = string_length(value)
    return length if length >= 0 else len(as_value(value))


def copy_value(value: object) -> object:
    """Return an independent copy of a value."""
    if isinstance(value, (bytes, int)):
        return value
    return bytearray(value) if isinstance(value, bytearray) else as_value(value).copy()


def part_lists(value: object) -> list[list[object]]:
    """Return the lists that contain the parts of a value, for lazy freeing; an empty list if it is a single object."""
    return [] if isinstance(value, (bytes, int, bytearray)) else as_value(value).part_lists()


def mix_value(start: int, value: object) -> int:
    """Return the digest `start` with a value mixed in (digests.py)."""
    text = string_bytes(value)
    return as_value(value).digest(start) if text is None else mix(mix_type(start, STRING_TYPE), text)
