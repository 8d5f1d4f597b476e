"""Reads the fields of rows: numbers and the values of SORTABLE fields from the index, and the rest from the documents.

A field of a hash is a text, or a number if the schema says NUMERIC. A JSON path gives its first value: a boolean as
1 or 0, and an array or an object as its text.
"""

import math
from collections.abc import Sequence
from typing import Final, final

from pyroaring import BitMap

from trivet_node.search.aggregation.cells import ABSENT, Cells, Row
from trivet_node.search.aggregation.columns import Source
from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.steps import ROW_BYTES, Budget
from trivet_node.search.aggregation.values import Fields, Value, to_number, value_bytes
from trivet_node.search.definitions import NUMERIC, FieldDefinition, IndexDefinition
from trivet_node.search.fields import FieldReader, all_fields, content
from trivet_node.search.index import Index
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.matching import Matches
from trivet_node.search.views import View
from trivet_node.values.json.text import json_text

SCORE: Final = b"__score"
_KEY: Final = b"__key"
# From this dialect on, a reply shows all that a path selects.
_SELECTING_DIALECT: Final = 3
_LOADED_AT_ONCE: Final = 512


@final
class _Column:
    """One field to load from the documents of one index. `selects`: the value of a path is a Selection."""

    def __init__(self, reader: FieldReader, is_sort_value: bool, index: Index, selects: bool) -> None:
        self.reader = reader
        self._is_sort_value = is_sort_value
        self._selects = selects and not is_sort_value
        self._sort_values: list[float | bytes | None] | None = None
        self._numbers: NumberIndex | None = None
        self._irregular: BitMap | None = None
        # After FT.ALTER, a query can run on the old index, which lacks the new fields.
        if reader.field is not None and reader.field.position < len(index.columns) and not self._selects:
            stored = index.columns[reader.field.position]
            if reader.field.kind == NUMERIC and isinstance(stored.index, NumberIndex):
                self._numbers, self._irregular = stored.index, stored.irregular or None
            elif is_sort_value:
                self._sort_values = stored.sort_values

    def needs_documents(self) -> bool:
        return self._sort_values is None and (self._numbers is None or self._irregular is not None)

    def needs_document(self, document: int) -> bool:
        return self._numbers is None or (self._irregular is not None and document in self._irregular)

    def from_index(self, values: list[Value], places: list[int], documents: Sequence[int]) -> int:
        """Fill the empty cells for which no document is needed. Return the memory of their values."""
        size_bytes = 0
        firsts = None if self._numbers is None else self._numbers.firsts
        for at in places:
            value: Value = None
            document = documents[at]
            if self._sort_values is not None:
                value = self._sort_values[document]
            elif firsts is not None and not self.needs_document(document):
                number = firsts[document]
                value = None if math.isnan(number) else number
            if value is not None and values[at] is ABSENT:
                values[at] = value
                size_bytes += value_bytes(value)
        return size_bytes

    def from_document(self, found: object) -> Value:
        if self._is_sort_value:
            value = self.reader.sort_value(found)
            return ABSENT if value is None else value
        selected = self.reader.values(found)
        if not selected:
            return ABSENT
        head = selected[0]
        if isinstance(head, bytes):
            return _hash_value(self.reader.field, head)
        if not self._selects:
            return _scalar(head)
        first = head if isinstance(head, list) else selected
        return Selection(_scalar(first[0]), self.reader.array_text(selected)) if first else ABSENT


@final
class Loader:
    """Adds the fields that a row does not have yet. The constructor raises CommandError for a bad path."""

    def __init__(
        self, definition: IndexDefinition, dialect: int, sources: dict[bytes, Source], loads_all: bool
    ) -> None:
        self._definition = definition
        self._dialect = dialect
        self._selects = definition.on_json and dialect >= _SELECTING_DIALECT
        self._loads_all = loads_all
        self._key_names = [name for name, source in sources.items() if source.path == _KEY]
        self._readers = [
            (name, FieldReader(definition, source.path), source.is_sort_value)
            for name, source in sources.items()
            if source.path != _KEY
        ]

    def load(self, rows: list[Row], index: Index, view: View, budget: Budget) -> None:
        """The index must have the keys of all rows."""
        for start in range(0, len(rows) if self._key_names or self._readers else 0, _LOADED_AT_ONCE):
            some = rows[start : start + _LOADED_AT_ONCE]
            cells = Cells([row[0] for row in some])
            self.fill(cells, [index.document_of(key) for key in cells.keys], index, view, budget)
            cells.add_to(some)
        for key, fields in rows if self._loads_all else []:
            self._read_all(view.value(key), fields, budget)

    def fill(self, cells: Cells, documents: Sequence[int], index: Index, view: View, budget: Budget) -> None:
        """Do the same as load() without LOAD *. `documents` has the document at each place."""
        for name in self._key_names:
            values = cells.column(name)
            for at in cells.places:
                budget.spend(1, value_bytes(cells.keys[at]))
                if values[at] is ABSENT:
                    values[at] = cells.keys[at]
        unread: list[tuple[_Column, list[Value]]] = []
        for name, reader, is_sort_value in self._readers:
            column, values = _Column(reader, is_sort_value, index, self._selects), cells.column(name)
            budget.spend(len(values), column.from_index(values, cells.places, documents))
            if column.needs_documents():
                unread.append((column, values))
        for at in cells.places if unread else []:
            is_read = False
            found: object = None
            for column, values in unread:
                if values[at] is ABSENT and column.needs_document(documents[at]):
                    if not is_read:
                        is_read, found = True, content(view.value(cells.keys[at]))
                    value = values[at] = column.from_document(found)
                    # Each field is paid at once, because LOAD can name one large value thousands of times.
                    budget.spend(3, 0 if value is ABSENT else value_bytes(value))
                    if column.reader.may_be_slow:
                        budget.check_time()

    def reads_documents(self, index: Index) -> bool:
        return any(_Column(reader, sorts, index, self._selects).needs_documents() for _, reader, sorts in self._readers)

    def _read_all(self, value: object, fields: Fields, budget: Budget) -> None:
        texts = all_fields(value, self._dialect)
        budget.spend(len(texts), sum(map(value_bytes, texts)))
        for name, text in zip(texts[::2], texts[1::2], strict=True):
            fields.setdefault(name, _hash_value(self._definition.field(name), text))


def cells_for(matches: Matches, distance_names: list[bytes], adds_scores: bool, budget: Budget) -> Cells:
    """Return a row for each match, in their order, with what the query yields."""
    budget.spend(0, len(matches) * ROW_BYTES)
    cells = Cells(matches.keys())
    for name in distance_names:
        cells.columns[name] = [ABSENT if distance is None else distance for distance in matches.distances(name)]
    if adds_scores:
        cells.columns[SCORE] = list(matches.scores())
    return cells


def _hash_value(field: FieldDefinition | None, text: Value) -> Value:
    number = to_number(text) if field is not None and field.kind == NUMERIC and text else None
    return text if number is None else number


def _scalar(node: object) -> float | bytes | None:
    if node is None:
        return None
    if isinstance(node, str):
        return node.encode()
    return float(node) if isinstance(node, int | float) else json_text(node)
