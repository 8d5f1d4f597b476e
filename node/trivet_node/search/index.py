"""The documents of one index.

Each document has a small number, which a later document reuses once it is free. So the numbers depend on the order of
the writes, and no result may depend on them. The index keeps all that it needs to remove a document, and never reads
the old value of a key.
"""

import importlib
import math
from array import array
from typing import Any, Final, cast, final

from pyroaring import BitMap

from trivet_node.search.aggregation.parser import parse_condition
from trivet_node.search.aggregation.values import Fields
from trivet_node.search.definitions import GEO, NUMERIC, TAG, TEXT, FieldDefinition, IndexDefinition
from trivet_node.search.fields import FieldReader, content
from trivet_node.search.indexes.base import FieldIndex, UnfitValue
from trivet_node.search.indexes.blas import load_numpy
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.indexes.places import PlaceIndex
from trivet_node.search.indexes.tables import ENTRY_BYTES, Table, free_last
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.indexes.text import TextIndex
from trivet_node.search.views import View
from trivet_node.search.words import require_stemmer
from trivet_node.values.allocation import NUMBER_BYTES, REFERENCE_BYTES, bytes_object_size
from trivet_node.values.doubles import parse_double
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.json.documents import JsonDocument
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError
from trivet_wire.slots import SLOT_COUNT, key_slot

# A loop over documents looks at the time when their count has none of these bits.
CHECK_MASK: Final = 1023

# Without its key: the entry in the table, the number, and the places for key and length.
_DOCUMENT_BYTES: Final = ENTRY_BYTES + NUMBER_BYTES + 2 * REFERENCE_BYTES
_EMPTY_FIELD_BYTES: Final = 1024
_SHARED_VALUES: Final = 1024
_SHARED_BYTES: Final = 64


@final
class Column:
    """All that an index has about one field."""

    def __init__(self, definition: IndexDefinition, field: FieldDefinition) -> None:
        self.reader: FieldReader = FieldReader(definition, field.name)
        self.index: FieldIndex = _new_field_index(definition, field)
        # With INDEXMISSING: the documents without the field.
        self.missing: BitMap | None = BitMap() if field.indexes_missing else None
        # With SORTABLE: the value of each document. The index of numbers has them anyway.
        self.sort_values: list[float | bytes | None] | None = None
        if field.is_sortable and field.kind != NUMERIC:
            self.sort_values = []
        self.sort_bytes: int = 0
        # Equal short values share one object. Otherwise a GROUPBY misses the processor's cache for each document.
        self._shared: dict[bytes, bytes] = {}
        # With NUMERIC: the documents whose value the index of numbers does not tell, such as an array, a null or -0.
        self.irregular: BitMap | None = BitMap() if field.kind == NUMERIC else None

    def add_document(self) -> None:
        self.index.add_document()
        if self.sort_values is not None:
            self.sort_values.append(None)

    def put(self, document: int, parsed: object, values: list[object], sort_value: float | bytes | None) -> None:
        self.index.put(document, parsed)
        if self.missing is not None:
            _mark(self.missing, document, not values)
        if self.irregular is not None:
            _mark(self.irregular, document, bool(values) and not _is_plain_number(values[0]))
        if self.sort_values is not None:
            self.sort_bytes += _sort_bytes(sort_value) - _sort_bytes(self.sort_values[document])
            if isinstance(sort_value, bytes) and len(sort_value) <= _SHARED_BYTES:
                if len(self._shared) >= _SHARED_VALUES:
                    self._shared.clear()
                sort_value = self._shared.setdefault(sort_value, sort_value)
            self.sort_values[document] = sort_value

    def remove(self, document: int) -> None:
        self.put(document, None, [], None)
        if self.missing is not None:
            self.missing.discard(document)

    def used_bytes(self) -> int:
        return _EMPTY_FIELD_BYTES + self.index.used_bytes() + self.sort_bytes

    def free_some(self, count: int) -> bool:
        return self.index.free_some(count) or free_last(self.sort_values or [], count)


@final
class _Filter:
    """The FILTER of FT.CREATE."""

    def __init__(self, definition: IndexDefinition) -> None:
        self._condition = parse_condition(definition.filter)
        self._readers = {name: FieldReader(definition, name) for name in self._condition.names if name != b"__key"}

    def accepts(self, key: bytes, found: object) -> bool:
        values: Fields = {b"__key": key}
        for name, reader in self._readers.items():
            first = reader.values(found)[:1]
            is_text = reader.field is None or reader.field.kind != NUMERIC
            value = first[0] if first and is_text and isinstance(first[0], bytes) else reader.sort_value(found)
            if value is not None:
                values[name] = value
        return self._condition.accepts(values)


@final
class Index:
    """With `by_slot`, the index counts its documents in each slot. A view of all their slots then costs nothing."""

    def __init__(self, definition: IndexDefinition, by_slot: bool = False) -> None:
        self.definition: IndexDefinition = definition
        self.columns: list[Column] = [Column(definition, field) for field in definition.fields]
        indexes = [self.columns[at].index for at in definition.text_positions]
        self.texts: list[TextIndex] = [each for each in indexes if isinstance(each, TextIndex)]
        self.documents: BitMap = BitMap()
        # By the number of a document. Its length is the sum of the frequencies of its words.
        self.key_of: list[bytes] = []
        self.lengths: list[int] = []
        self.total_length: int = 0
        # With SCORE_FIELD: the scores that differ from the default.
        self.own_scores: dict[int, float] = {}
        self.failures: int = 0
        self.last_error: bytes = b""
        self.last_error_key: bytes = b""
        self._numbers: Table = Table()
        self._free: array[int] = array("I")
        self.key_bytes: int = 0
        self._filter: _Filter | None = _Filter(definition) if definition.filter else None
        self._score_reader: FieldReader | None = None
        if definition.score_field:
            self._score_reader = FieldReader(definition, definition.score_field)
        # For each scan, by any number: the documents that have changed since its last turn, and their earlier keys.
        self.watchers: dict[int, dict[int, bytes]] = {}
        self._slots: _Slots | None = _Slots() if by_slot else None

    def __len__(self) -> int:
        return self._numbers.size

    def __contains__(self, key: bytes) -> bool:
        return self._numbers.get(key) is not None

    def keys(self) -> list[bytes]:
        """Return the keys in no defined order."""
        return [self.key_of[document] for document in self.documents]

    def put(self, key: bytes, value: object) -> None:
        """Index the value of a key. If it has another type or an unfit field, or fails the FILTER, remove the key."""
        if not (
            isinstance(value, JsonDocument) if self.definition.on_json else isinstance(value, (Hash, ExpiringHash))
        ):
            self.remove(key)
            return
        found = content(value)
        try:
            if self._filter is not None and not self._filter.accepts(key, found):
                self.remove(key)
                return
            values = [column.reader.values(found) for column in self.columns]
            parsed = [self.columns[at].index.parse(each) if each else None for at, each in enumerate(values)]
            score = self._score(found)
        except UnfitValue as error:
            self._fail(key, error.reason)
        except CommandError as error:
            self._fail(key, error.text)
        except (ArithmeticError, ValueError, RecursionError) as error:
            # A library has refused a value. Nothing is stored yet, so the other documents can still be found.
            self._fail(key, b"Invalid value: " + type(error).__name__.encode())
        else:
            self._store(self._number_for(key), found, values, parsed, score)

    def remove(self, key: bytes) -> None:
        number = self._numbers.get(key)
        if number is None:
            return
        document = cast(int, number)
        self._note_change(document)
        for column in self.columns:
            column.remove(document)
        self._set_length(document, 0)
        self.own_scores.pop(document, None)
        self._numbers.remove(key)
        self.documents.remove(document)
        self.key_of[document] = b""
        self.key_bytes -= int(bytes_object_size(key))
        self._free.append(document)
        if self._slots is not None:
            self._slots.count(key, -1)

    def document_of(self, key: bytes) -> int:
        """The index must have the key."""
        return cast(int, self._numbers.get(key))

    def documents_of(self, keys: list[bytes]) -> BitMap:
        numbers = [self._numbers.get(key) for key in keys]
        return BitMap([number for number in numbers if isinstance(number, int)])

    def visible(self, documents: BitMap, view: View) -> BitMap:
        """Return those of `documents` that a view shows: the same object if it hides nothing."""
        if view.hidden:
            documents = documents - self.documents_of(view.hidden)
        slots = b"" if not view.slots or (self._slots is not None and self._slots.are_in(view.slots)) else view.slots
        may_see = view.may_see
        if not slots and may_see is None:
            return documents
        shown: list[int] = []
        for at, document in enumerate(documents):
            if at & CHECK_MASK == CHECK_MASK:
                view.check_time()
                PROGRESS.report()
            key = self.key_of[document]
            if (not slots or slots[key_slot(key)] != 0) and (may_see is None or may_see(key)):
                shown.append(document)
        return BitMap(shown)

    def has_neutral_scores(self) -> bool:
        """Return whether the score of every document is 1."""
        return self.definition.score == 1.0 and not self.own_scores

    def count(self, view: View) -> int:
        return len(self.visible(self.documents, view))

    def used_bytes(self) -> int:
        """Return the memory of the current documents, without the places of removed ones that wait for reuse."""
        each = _DOCUMENT_BYTES + REFERENCE_BYTES * len(self.columns)
        total = len(self) * each + self.key_bytes + len(self.own_scores) * (ENTRY_BYTES + 2 * NUMBER_BYTES)
        for column in self.columns:
            total += column.used_bytes()
        return total if self._slots is None else total + SLOT_COUNT * self._slots.counts.itemsize

    def free_some(self, count: int) -> bool:
        """Free about `count` objects of an index that is no longer used. Return False if few are left."""
        if self._numbers.free_some(count) or free_last(self.key_of, count) or free_last(self.lengths, count):
            return True
        return any(column.free_some(count) for column in self.columns)

    def _fail(self, key: bytes, reason: bytes) -> None:
        self.failures += 1
        self.last_error, self.last_error_key = reason, key
        self.remove(key)

    def _score(self, found: object) -> float:
        text = None if self._score_reader is None else self._score_reader.text(found, 1)
        score = None if text is None else parse_double(text)
        return score if score is not None and abs(score) < 1e38 else self.definition.score

    def _number_for(self, key: bytes) -> int:
        number = self._numbers.get(key)
        if number is not None:
            return cast(int, number)
        document = self._free.pop() if self._free else len(self.key_of)
        if document == len(self.key_of):
            self.key_of.append(key)
            self.lengths.append(0)
            for column in self.columns:
                column.add_document()
        self.key_of[document] = key
        self._numbers.add(key, document)
        self.documents.add(document)
        self.key_bytes += int(bytes_object_size(key))
        if self._slots is not None:
            self._slots.count(key, 1)
        return document

    def _store(
        self, document: int, found: object, values: list[list[object]], parsed: list[object], score: float
    ) -> None:
        self._note_change(document)
        for at, column in enumerate(self.columns):
            sort_value = None if column.sort_values is None else column.reader.sort_value(found)
            column.put(document, parsed[at], values[at], sort_value)
        length = 0
        for text in self.texts:
            length += text.length(parsed[text.field.position])
        self._set_length(document, length)
        if score != self.definition.score:
            self.own_scores[document] = score
        elif self.own_scores:
            self.own_scores.pop(document, None)

    def _note_change(self, document: int) -> None:
        for changed in self.watchers.values():
            changed.setdefault(document, self.key_of[document])

    def _set_length(self, document: int, length: int) -> None:
        self.total_length += length - self.lengths[document]
        self.lengths[document] = length


@final
class _Slots:
    """The number of documents in each slot."""

    def __init__(self) -> None:
        self.counts: array[int] = array("I", [0]) * SLOT_COUNT
        # The slots of a view that are known to have all documents, or empty.
        self._complete: bytes = b""

    def count(self, key: bytes, change: int) -> None:
        slot = int(key_slot(key))
        self.counts[slot] += change
        if self._complete and self._complete[slot] == 0:
            self._complete = b""

    def are_in(self, slots: bytes) -> bool:
        """Return whether all documents are in `slots`, which has a byte for each slot."""
        if slots != self._complete:
            if any(count > 0 and slots[slot] == 0 for slot, count in enumerate(self.counts)):
                return False
            self._complete = slots
        return True


def load_libraries(definition: IndexDefinition) -> None:
    """Import what only some indexes need. Raises what a library raises. After this, Index() raises nothing."""
    if definition.text_positions:
        require_stemmer(definition.language)
    if any(field.vector is not None for field in definition.fields):
        _vector_module()


def _vector_module() -> Any:
    # numpy needs 20 MB, which only an index of vectors should cost.
    load_numpy()
    return importlib.import_module("trivet_node.search.indexes.vectors")


def _new_field_index(definition: IndexDefinition, field: FieldDefinition) -> FieldIndex:
    if field.kind == TEXT:
        return TextIndex(field, definition)
    if field.kind == TAG:
        return TagIndex(field)
    if field.kind == NUMERIC:
        return NumberIndex(field)
    if field.kind == GEO:
        return PlaceIndex(field)
    index: FieldIndex = _vector_module().VectorIndex(field)
    return index


def _mark(documents: BitMap, document: int, is_member: bool) -> None:
    if is_member:
        documents.add(document)
    else:
        documents.discard(document)


def _is_plain_number(value: object) -> bool:
    if isinstance(value, bytes):
        return not value.startswith(b"-") or parse_double(value) != 0.0
    if isinstance(value, float):
        return value != 0.0 or math.copysign(1.0, value) > 0.0
    return isinstance(value, int)


def _sort_bytes(value: float | bytes | None) -> int:
    if value is None:
        return 0
    return REFERENCE_BYTES + (int(bytes_object_size(value)) if isinstance(value, bytes) else NUMBER_BYTES)
