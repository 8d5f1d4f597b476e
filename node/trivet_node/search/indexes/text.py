"""The index of a TEXT field.

Terms says which documents have a word, and nothing more. All else comes from the record of a document: its words in
order and without stop words, each between STX and ETX. A search in that one string counts a word or finds a phrase,
and the record says what to remove when the document changes. Most words occur once in a document. A second Terms has
the exceptions, so that a score seldom needs the record.

Stems have no documents of their own. A stem names the words of this field that have it.
"""

from typing import Final, cast, final

from trivet_node.search.definitions import FieldDefinition, IndexDefinition
from trivet_node.search.indexes.base import FieldIndex, texts_of
from trivet_node.search.indexes.tables import ENTRY_BYTES, Table, free_last
from trivet_node.search.indexes.terms import Terms
from trivet_node.search.words import STEMMED_BYTES_MIN, split_words, stem
from trivet_node.values.allocation import bytes_object_size
from trivet_node.values.progress import PROGRESS

# Stands like a word between two values of a JSON document.
GAP: Final = b"\x1d"

_BEFORE: Final = b"\x02"
_AFTER: Final = b"\x03"
_BETWEEN: Final = b"\x03\x02"
# A stem's entry, text and tuple.
_STEM_BYTES: Final = ENTRY_BYTES + 96
_STEM_WEIGHT: Final = 0.2


def record_of(words: list[bytes]) -> bytes:
    return b"".join([_BEFORE, _BETWEEN.join(words), _AFTER]) if words else b""


def words_of(record: bytes) -> list[bytes]:
    return record[1:-1].split(_BETWEEN) if record else []


@final
class TextIndex(FieldIndex):
    def __init__(self, field: FieldDefinition, definition: IndexDefinition) -> None:
        super().__init__(field)
        self._stop_words: frozenset[bytes] = definition.stop_words
        self._language: bytes = definition.language
        self.terms: Terms = Terms()
        self.repeated: Terms = Terms()
        self.records: list[bytes] = []
        self._words_by_stem: Table = Table()
        self.record_bytes: int = 0
        # How often each occurrence of a word counts, and how often it counts for its stem.
        self.frequency: int = max(1, int(field.weight))
        self.stem_frequency: int = max(1, int(field.weight * _STEM_WEIGHT))

    def parse(self, values: list[object]) -> object:
        words: list[bytes] = []
        stop_words = self._stop_words
        for at, text in enumerate(texts_of(values)):
            PROGRESS.step_bytes(len(text))
            if at > 0:
                words.append(GAP)
            if text:
                words += [word for word in split_words(text) if word not in stop_words]
            elif self.field.indexes_empty:
                words.append(text)
        return words if self.field.is_indexed else None

    def length(self, parsed: object) -> int:
        """Return what the result of parse() adds to the length of its document."""
        if parsed is None:
            return 0
        words = cast(list[bytes], parsed)
        return (len(words) - words.count(GAP)) * self.frequency

    def add_document(self) -> None:
        self.records.append(b"")

    def put(self, document: int, parsed: object) -> None:
        words: list[bytes] = [] if parsed is None else cast(list[bytes], parsed)
        old, new = self.records[document], record_of(words)
        if old == new:
            return
        self.records[document] = new
        self.record_bytes += _record_bytes(new) - _record_bytes(old)
        added, repeated = _distinct_and_repeated(words)
        if old:
            before, repeated_before = _distinct_and_repeated(words_of(old))
            self._remove_words(before - added, repeated_before - repeated, document)
            added -= before
            repeated -= repeated_before
        self._add_words(added, repeated, document)

    def terms_of(self, document: int) -> list[bytes]:
        return [word for word in words_of(self.records[document]) if word != GAP]

    def words_with_stem(self, wanted: bytes) -> tuple[bytes, ...]:
        """Return the words of a stem, other than the stem itself."""
        words = self._words_by_stem.get(wanted)
        return words if isinstance(words, tuple) else ()

    def stem_of(self, word: bytes) -> bytes | None:
        """Return None if a word is not stemmed, or is its own stem."""
        if len(word) < STEMMED_BYTES_MIN or not self.field.is_stemmed:
            return None
        found = stem(self._language, word)
        return None if found == word else found

    def used_bytes(self) -> int:
        terms_bytes = self.terms.used_bytes + self.repeated.used_bytes
        return terms_bytes + self.record_bytes + self._words_by_stem.size * _STEM_BYTES

    def free_some(self, count: int) -> bool:
        if free_last(self.records, count) or self._words_by_stem.free_some(count):
            return True
        return self.terms.free_some(count) or self.repeated.free_some(count)

    def _add_words(self, words: set[bytes], repeated: set[bytes], document: object) -> None:
        for word in repeated:
            self.repeated.add(word, document)
        terms = self.terms
        for word in words:
            if terms.add(word, document):
                PROGRESS.step()
                self._add_to_stem(word)

    def _remove_words(self, words: set[bytes], repeated: set[bytes], document: object) -> None:
        for word in repeated:
            self.repeated.remove(word, document)
        terms = self.terms
        for word in words:
            if terms.remove(word, document):
                PROGRESS.step()
                self._remove_from_stem(word)

    def _add_to_stem(self, word: bytes) -> None:
        found = self.stem_of(word)
        if found is None:
            return
        others = self.words_with_stem(found)
        if others:
            self._words_by_stem.replace(found, (*others, word))
        else:
            self._words_by_stem.add(found, (word,))

    def _remove_from_stem(self, word: bytes) -> None:
        found = self.stem_of(word)
        if found is None:
            return
        others = tuple([other for other in self.words_with_stem(found) if other != word])
        if others:
            self._words_by_stem.replace(found, others)
        else:
            self._words_by_stem.remove(found)


def _distinct_and_repeated(words: list[bytes]) -> tuple[set[bytes], set[bytes]]:
    distinct: set[bytes] = set()
    repeated: set[bytes] = set()
    for word in words:
        PROGRESS.step()
        size = len(distinct)
        distinct.add(word)
        if len(distinct) == size:
            repeated.add(word)
    distinct.discard(GAP)
    repeated.discard(GAP)
    return distinct, repeated


def _record_bytes(record: bytes) -> int:
    return int(bytes_object_size(record)) if record else 0
