"""Reads fields of hashes and paths of JSON documents, for indexing, sorting, RETURN and LOAD.

A path may select several values. Dialects 1 and 2 return the first, and later ones a JSON array of all.
"""

import math
from typing import Final, final

from trivet_node.search.definitions import NUMERIC, FieldDefinition, IndexDefinition, lower_case
from trivet_node.values.doubles import parse_double
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.json.paths import JsonPath, parse_path, select
from trivet_node.values.json.text import json_text, require_reply_room

_ARRAY_DIALECT: Final = 3
_WHOLE_MAX: Final = 2.0**63


def content(value: object) -> object:
    """Return what a FieldReader reads: a Hash, or the tree of a document. None for any other type."""
    if isinstance(value, Hash):
        return value
    if isinstance(value, JsonDocument):
        return value.root()
    return value.hash if isinstance(value, ExpiringHash) else None


def all_fields(value: object, dialect: int) -> list[bytes]:
    """Return name, value, name, value ... A JSON document has the one field `$`."""
    if isinstance(value, JsonDocument):
        return [b"$", value.text() if dialect < _ARRAY_DIALECT else b"[" + value.text() + b"]"]
    found = content(value)
    return found.pairs() if isinstance(found, Hash) else []


def number_text(number: float) -> bytes:
    """Print a computed number, with 12 digits as RediSearch does."""
    return b"%d" % int(number) if _is_whole(number) else b"%.12g" % number


def stored_number_text(number: float) -> bytes:
    """Print a number of a document, with more than 12 digits if it has them."""
    text = number_text(number)
    return text if float(text) == number else repr(number).encode()


def _is_whole(number: float) -> bool:
    return abs(number) < _WHOLE_MAX and number == math.floor(number)


@final
class FieldReader:
    """Reads an attribute of the schema, or else the field of a hash or a path that begins with `$`."""

    def __init__(self, definition: IndexDefinition, name: bytes) -> None:
        field = definition.field(name)
        self.field: FieldDefinition | None = field
        self._name: bytes = name if field is None else field.path
        self._is_numeric: bool = field is not None and field.kind == NUMERIC
        self._sorts_without_case: bool = field is not None and field.is_sortable and not field.is_unnormalized
        self._path: JsonPath | None = None
        if definition.on_json and (field is not None or name.startswith(b"$")):
            self._path = parse_path(self._name)
        # Whether one read may take long, so that a request must look at the time after each.
        self.may_be_slow: bool = self._path is not None and not self._path.is_static

    def values(self, found: object) -> list[object]:
        """Return the field of a hash, or all that the path selects. `found` is a result of content()."""
        if isinstance(found, Hash):
            value = found.get(self._name)
            return [] if value is None else [value]
        return [] if self._path is None else select(self._path, found)

    def text(self, found: object, dialect: int) -> bytes | None:
        """Return the value as RETURN shows it. None stands for no value, and for a JSON null."""
        return self._text_of(self.values(found), dialect)

    def append_to(self, fields: list[bytes | None], name: bytes, value: object, dialect: int) -> None:
        """Append `name` and the text, if the value of a key has this field."""
        if self._path is not None and self._path.is_root and isinstance(value, JsonDocument):
            fields += [name, all_fields(value, dialect)[1]]
            return
        values = self.values(content(value))
        if values:
            fields.append(name)
            fields.append(self._text_of(values, dialect))

    def array_text(self, values: list[object]) -> bytes:
        """Return the result of values() as a JSON array. Raises CommandError if overlapping matches are too long."""
        if self._path is not None and self._path.may_overlap:
            require_reply_room(values)
        return json_text(values)

    def _text_of(self, values: list[object], dialect: int) -> bytes | None:
        first = values[0] if values else None
        if isinstance(first, bytes):
            number = parse_double(first) if self._is_numeric else None
            return first if number is None else stored_number_text(number)
        if values and dialect >= _ARRAY_DIALECT:
            return self.array_text(values)
        return None if first is None else _json_value_text(first)

    def sort_value(self, found: object) -> float | bytes | None:
        values = self.values(found)
        first = values[0] if values else None
        if isinstance(first, list):
            first = first[0] if first else None
        if first is None:
            return None
        if isinstance(first, bool):
            return 1.0 if first else 0.0
        if isinstance(first, (int, float)):
            return float(first)
        text = first if isinstance(first, bytes) else _json_value_text(first)
        if self._is_numeric:
            return parse_double(text)
        return lower_case(text) if self._sorts_without_case else text


def _json_value_text(value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bool):
        return b"1" if value else b"0"
    return stored_number_text(value) if isinstance(value, float) else json_text(value)
