"""The formulas of RediSearch's scorers.

A score is a sum over the terms that match, each multiplied by the weights of its nodes, and then by the score of the
document. The statistics are those of one shard.

    BM25STD         Okapi BM25 with k1 = 1.2 and b = 0.75. .TANH and .NORM bring it into the range from 0 to 1
    TFIDF           frequency times rarity, divided by the document's highest frequency. .DOCNORM divides by its length
    BM25            an older formula that ignores the length of the document
    DISMAX          the sum of the frequencies, in which alternatives count only their best
    DOCSCORE        the score of the document alone

TFIDF and BM25 also divide by the distance between the words.
"""

import math
from collections import Counter
from typing import Final, final

from trivet_node.search.index import Index
from trivet_node.search.indexes.text import GAP, words_of
from trivet_node.search.query import options

_STANDARD: Final = 0
_TFIDF: Final = 1
_OLD_BM25: Final = 2
_FREQUENCY: Final = 3
_FORMULAS: Final[dict[bytes, int]] = {
    options.TFIDF: _TFIDF,
    options.TFIDF_DOCNORM: _TFIDF,
    options.BM25: _OLD_BM25,
    options.DISMAX: _FREQUENCY,
}
# RediSearch has 1.2 and 2.2 in single precision.
_K1: Final = 1.2000000476837158
_K1_PLUS_ONE: Final = 2.200000047683716
_B: Final = 0.75
_TANH_STRETCH: Final = 4.0


@final
class Scorer:
    def __init__(self, index: Index, name: bytes) -> None:
        self._index: Index = index
        self._name: bytes = name
        self._formula: int = _FORMULAS.get(name, _STANDARD)
        self._lengths: list[int] = index.lengths
        self._total: int = len(index)
        # For each term so far, the number of its documents. A scan keeps its scorer while the index changes.
        self._counts: dict[object, int] = {}
        self._average_length: float = index.total_length / len(index) if index.total_length > 0 else 1.0
        self.takes_best_alternative: bool = self._formula == _FREQUENCY
        self.divides_by_distance: bool = self._formula in (_TFIDF, _OLD_BM25)
        # Whether a range of numbers counts as a term.
        self.counts_filters: bool = self._formula != _STANDARD

    def rarity(self, term: object, count: int) -> float:
        """Return the inverse document frequency of a term that `count` documents have."""
        total = self._total
        documents = min(total, self._counts.setdefault(term, count))
        if self._formula == _STANDARD:
            return math.log(1.0 + (total - documents + 0.5) / (documents + 0.5))
        if self._formula == _FREQUENCY:
            return 1.0
        return float(math.frexp(1.0 + (total + 1) / max(documents, 1))[1] - 1)

    def term(self, factor: float, frequency: int, document: int) -> float:
        """Return the share of one term. `factor` is its weight times its rarity."""
        times = float(frequency)
        if self._formula == _STANDARD:
            damping = _K1 * (1.0 - _B + _B * float(self._lengths[document]) / self._average_length)
            return factor * times * _K1_PLUS_ONE / (times + damping)
        if self._formula == _OLD_BM25:
            return factor * times / (times + _K1 * (0.5 + 0.5 * self._average_length))
        return factor * times

    def is_plain_sum(self) -> bool:
        """Return whether finish() changes nothing."""
        return self._index.has_neutral_scores() and self._name in (options.BM25STD, options.BM25STD_NORM)

    def finish(self, total: float, document: int) -> float:
        """Return the score of a document whose terms sum up to `total`."""
        if self._formula == _FREQUENCY:
            return total
        own = self._index.own_scores.get(document, self._index.definition.score)
        if self._name == options.DOCSCORE:
            return own
        if self._formula == _TFIDF:
            norm = self._highest_frequency(document) if self._name == options.TFIDF else self._lengths[document]
            return own * total / norm if norm > 0 else 0.0
        return math.tanh(own * total / _TANH_STRETCH) if self._name == options.BM25STD_TANH else own * total

    def _highest_frequency(self, document: int) -> int:
        frequencies: dict[bytes, int] = {}
        for text in self._index.texts:
            for word, count in Counter(words_of(text.records[document])).items():
                frequencies[word] = frequencies.get(word, 0) + count * text.frequency
                stem = text.stem_of(word)
                if stem is not None:
                    frequencies[GAP + stem] = frequencies.get(GAP + stem, 0) + count * text.stem_frequency
        frequencies[GAP] = 0
        return max(frequencies.values())
