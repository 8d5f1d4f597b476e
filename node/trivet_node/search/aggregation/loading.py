"""Reads the fields of rows from their documents.

A field of a hash is a text, or a number if the schema says NUMERIC. A JSON path gives its first value: a boolean as
1 or 0, and an array or an object as its text.
"""

from typing import Final, final

from trivet_node.search.aggregation.columns import Source
from trivet_node.search.aggregation.steps import Budget, Row
from trivet_node.search.aggregation.values import Fields, Selection, Value, to_number, value_bytes
from trivet_node.search.definitions import NUMERIC, FieldDefinition, IndexDefinition
from trivet_node.search.fields import FieldReader, all_fields, content
from trivet_node.search.views import View
from trivet_node.values.json.text import json_text

_KEY: Final = b"__key"
# From this dialect on, a reply shows all that a path selects.
_SELECTING_DIALECT: Final = 3


@final
class Loader:
    """Adds the fields that a row does not have yet. The constructor raises CommandError for a bad path."""

    def __init__(
        self, definition: IndexDefinition, dialect: int, sources: dict[bytes, Source], loads_all: bool
    ) -> None:
        self._definition = definition
        self._dialect = dialect
        self._loads_all = loads_all
        self._key_names = [name for name, source in sources.items() if source.path == _KEY]
        self._readers = [
            (name, FieldReader(definition, source.path), source.is_sort_value)
            for name, source in sources.items()
            if source.path != _KEY
        ]

    def load(self, rows: list[Row], view: View, budget: Budget) -> None:
        if not (self._key_names or self._readers or self._loads_all):
            return
        for key, fields in rows:
            loaded: Fields = dict.fromkeys(self._key_names, key)
            budget.spend(2, len(loaded) * value_bytes(key))
            document = content(view.value(key)) if self._readers else None
            for name, reader, is_sort_value in self._readers:
                self._read(name, reader, is_sort_value, document, loaded)
                # Each field is paid at once, because LOAD can name one large value thousands of times.
                budget.spend(2, value_bytes(loaded[name]) if name in loaded else 0)
                if reader.may_be_slow:
                    budget.check_time()
            if self._loads_all:
                self._read_all(view.value(key), loaded, budget)
            for name, value in loaded.items():
                fields.setdefault(name, value)

    def _read(self, name: bytes, reader: FieldReader, is_sort_value: bool, document: object, loaded: Fields) -> None:
        if is_sort_value:
            if (value := reader.sort_value(document)) is not None:
                loaded[name] = value
            return
        selected = reader.values(document)
        if not selected:
            return
        if not self._definition.on_json:
            loaded[name] = _hash_value(reader.field, _scalar(selected[0]))
        elif self._dialect < _SELECTING_DIALECT:
            loaded[name] = _scalar(selected[0])
        elif first := (selected[0] if isinstance(selected[0], list) else selected)[:1]:
            loaded[name] = Selection(_scalar(first[0]), reader.array_text(selected))

    def _read_all(self, value: object, loaded: Fields, budget: Budget) -> None:
        texts = all_fields(value, self._dialect)
        budget.spend(len(texts), sum(map(value_bytes, texts)))
        for name, text in zip(texts[::2], texts[1::2], strict=True):
            loaded.setdefault(name, _hash_value(self._definition.field(name), text))


def _hash_value(field: FieldDefinition | None, text: Value) -> Value:
    number = to_number(text) if field is not None and field.kind == NUMERIC and text else None
    return text if number is None else number


def _scalar(node: object) -> float | bytes | None:
    if node is None or isinstance(node, bytes):
        return node
    if isinstance(node, str):
        return node.encode()
    return float(node) if isinstance(node, int | float) else json_text(node)
