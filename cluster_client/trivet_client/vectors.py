"""Converts between numbers and the bytes of a vector, in which hashes and the parameters of queries hold it."""

import struct
from collections.abc import Iterable
from typing import Final, Literal

# The type of a vector's elements.
VectorType = Literal["FLOAT32", "FLOAT64", "FLOAT16", "INT8", "UINT8"]

_FORMATS: Final = {"FLOAT32": "f", "FLOAT64": "d", "FLOAT16": "e", "INT8": "b", "UINT8": "B"}


def pack_vector(numbers: Iterable[float], type: VectorType = "FLOAT32") -> bytes:
    """Return a vector as a hash stores it. A JSON document has a plain list. Raises ValueError for a wrong number."""
    elements = list(numbers)
    try:
        return struct.pack(f"<{len(elements)}{_FORMATS[type]}", *elements)
    except (struct.error, OverflowError) as error:
        raise ValueError(f"not a vector of {type}: {error}") from None


def unpack_vector(data: bytes, type: VectorType = "FLOAT32") -> list[float]:
    """Return the numbers of a vector from a hash. Raises ValueError if its length does not fit the type."""
    try:
        return [number for (number,) in struct.iter_unpack(f"<{_FORMATS[type]}", data)]
    except struct.error as error:
        raise ValueError(f"not a vector of {type}: {error}") from None
