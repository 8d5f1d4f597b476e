"""The finders of words and tags.

For a score, a word of a query is up to three terms, as in RediSearch: the word, the other words of its stem, and the
stem as a word. The rarity, frequency and positions of a term come from all TEXT fields, even if the query names some.
Of the words or tags of a pattern, only the first that a document has counts.
"""

from typing import Final, final

from pyroaring import BitMap

from trivet_node.search.finders import Finder, Positions, Search, narrowed, summed, united
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.indexes.text import GAP, TextIndex, record_of
from trivet_node.search.query import tree
from trivet_node.search.scorers import Scorer

# A few sets are quicker to narrow one by one than to unite first.
_FEW_SETS: Final = 8


@final
class _Entry:
    """A word in one field. Each occurrence counts `frequency` times."""

    def __init__(self, text: TextIndex, word: bytes, documents: BitMap, frequency: int, is_wanted: bool) -> None:
        self.text: TextIndex = text
        self.word: bytes = word
        self.documents: BitMap = documents
        self.frequency: int = frequency
        # Whether the query looks in this field.
        self.is_wanted: bool = is_wanted

    def repeated_frequencies(self, search: Search, documents: BitMap) -> dict[int, int]:
        """Return the frequency in those of `documents` that have the word more than once."""
        frequencies: dict[int, int] = {}
        repeated = self.text.repeated.documents(self.word)
        if repeated is not None:
            needle = record_of([self.word])
            for document in repeated & documents:
                record = self.text.records[document]
                search.step(1 + (len(record) >> 10))
                frequencies[document] = self.frequency * record.count(needle)
        return frequencies


@final
class _Term:
    def __init__(self, name: bytes, entries: list[_Entry]) -> None:
        self.name: bytes = name
        self.entries: list[_Entry] = entries
        self.wanted: list[BitMap] = [entry.documents for entry in entries if entry.is_wanted]

    def scores(self, search: Search, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        """All of `documents` have the term in a wanted field."""
        factor = scorer.rarity(self.name, len(united([entry.documents for entry in self.entries])))
        scores: dict[int, float] = {}
        if len(self.entries) == 1:
            entry = self.entries[0]
            for document in documents:
                search.step()
                scores[document] = scorer.term(factor, entry.frequency, document)
            frequencies = entry.repeated_frequencies(search, documents)
        else:
            frequencies = self._frequencies(search, documents)
        for document, frequency in frequencies.items():
            scores[document] = scorer.term(factor, frequency, document)
        return scores

    def _frequencies(self, search: Search, documents: BitMap) -> dict[int, int]:
        frequencies: dict[int, int] = {}
        for entry in self.entries:
            repeated = entry.repeated_frequencies(search, documents)
            for document in documents & entry.documents:
                search.step()
                frequencies[document] = frequencies.get(document, 0) + repeated.get(document, entry.frequency)
        return frequencies


def _word_term(search: Search, word: bytes, positions: tuple[int, ...]) -> _Term:
    entries: list[_Entry] = []
    for text in search.index.texts:
        documents = text.terms.documents(word)
        if documents is not None:
            entries.append(_Entry(text, word, documents, text.frequency, text.field.position in positions))
    search.step(len(search.index.texts))
    return _Term(word, entries)


def _stem_term(search: Search, stem: bytes, positions: tuple[int, ...]) -> _Term:
    entries: list[_Entry] = []
    for text in search.index.texts:
        for word in text.words_with_stem(stem):
            documents = text.terms.documents(word)
            assert documents is not None
            entries.append(_Entry(text, word, documents, text.stem_frequency, text.field.position in positions))
    return _Term(GAP + stem, entries)


def word_finder(search: Search, node: tree.Word) -> Finder:
    terms = [_word_term(search, node.text, node.positions)]
    if node.stem is not None:
        terms.append(_stem_term(search, node.stem, node.positions))
        if node.stem != node.text:
            fields = search.index.definition.fields
            terms.append(_word_term(search, node.stem, tuple([at for at in node.positions if fields[at].is_stemmed])))
    return _TextFinder(search, node.weight, terms, False)


def pattern_finder(search: Search, node: tree.Words) -> Finder:
    words: set[bytes] = set()
    for text in search.index.texts:
        if text.field.position in node.positions:
            words.update(search.expand(text.terms, node.pattern))
    return _TextFinder(search, node.weight, [_word_term(search, word, node.positions) for word in sorted(words)], True)


def _united_within(sets: list[BitMap], within: BitMap | None) -> BitMap:
    if within is not None and len(sets) <= _FEW_SETS:
        return united([each & within for each in sets])
    return narrowed(united(sets), within)


@final
class _TextFinder(Finder):
    def __init__(self, search: Search, weight: float, terms: list[_Term], is_pattern: bool) -> None:
        sets = [documents for term in terms for documents in term.wanted]
        super().__init__(search, weight, sum([len(documents) for documents in sets]))
        self._sets: list[BitMap] = sets
        self._terms: list[_Term] = [term for term in terms if term.wanted]
        self._is_pattern: bool = is_pattern

    def _find(self, within: BitMap | None) -> BitMap:
        return _united_within(self._sets, within)

    def is_uniform(self) -> bool:
        return False

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        if len(self._terms) == 1:
            return self._weighted(self._terms[0].scores(self.search, documents, scorer))
        total: dict[int, float] = {}
        left = BitMap(documents) if self._is_pattern else documents
        for term in self._terms:
            self.search.step()
            having = _united_within(term.wanted, left)
            if not having:
                continue
            scores = term.scores(self.search, having, scorer)
            if self._is_pattern:
                left -= having
            if scorer.takes_best_alternative:
                total.update({document: max(score, total.get(document, 0.0)) for document, score in scores.items()})
            else:
                total = summed(total, scores)
        return self._weighted(total)

    def positions(self, document: int, words: Positions) -> list[int]:
        found: list[int] = []
        self.search.step(len(self._terms))
        for term in self._terms:
            is_wanted = False
            positions: list[int] = []
            for entry in term.entries:
                more = words[entry.text.field.position].get(entry.word)
                if more is not None:
                    positions += more
                    is_wanted = is_wanted or entry.is_wanted
            if is_wanted:
                found += positions
        found.sort()
        return found


@final
class TagFinder(Finder):
    def __init__(self, search: Search, node: tree.Tags, index: TagIndex) -> None:
        groups = [[tag] for tag in node.tags]
        groups += [search.expand(index.terms, pattern) for pattern in node.patterns]
        self._position: int = index.field.position
        # Each tag and its documents, for each alternative in the braces.
        self._groups: list[list[tuple[bytes, BitMap]]] = [_documents_of(search, index, tags) for tags in groups]
        self._sets: list[BitMap] = [pair[1] for group in self._groups for pair in group]
        super().__init__(search, node.weight, sum([len(documents) for documents in self._sets]))

    def _find(self, within: BitMap | None) -> BitMap:
        return _united_within(self._sets, within)

    def is_uniform(self) -> bool:
        return len(self._sets) == 1

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        total: dict[int, float] = {}
        for group in self._groups:
            left = BitMap(documents) if len(group) > 1 else documents
            for tag, tagged in group:
                self.search.step()
                having = left if len(self._sets) == 1 else tagged & left
                factor = self.weight * scorer.rarity((self._position, tag), len(tagged))
                total = summed(total, self._same_term(having, scorer, factor))
                if len(group) > 1:
                    left -= having
        return total


def _documents_of(search: Search, index: TagIndex, tags: list[bytes]) -> list[tuple[bytes, BitMap]]:
    sets: list[tuple[bytes, BitMap]] = []
    for tag in tags:
        search.step()
        documents = index.terms.documents(tag)
        if documents is not None:
            sets.append((tag, documents))
    return sets
