"""A value of DIALECT 3. This module is never compiled, because msgspec and pickle must find a plain dataclass."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Selection:
    """All that a JSON path selects. Steps work with the first value, and a reply shows the text of all."""

    first: float | bytes | None
    text: bytes
