"""A finder evaluates one node of a query on an index.

Each finder first estimates how many documents it matches. An intersection asks its most selective child first, and
hands the result to the others as `within`. So a wide range or a common word costs only as much as the documents that
are still in question.

Bitmaps are shared with the index and between finders. Nobody changes one that it has not made.
"""

from collections.abc import Callable
from typing import Final, TypeAlias, final

from pyroaring import BitMap

from trivet_node.search import proximity
from trivet_node.search.index import CHECK_MASK, Index
from trivet_node.search.indexes.base import DistanceIndex
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.indexes.places import PlaceIndex
from trivet_node.search.indexes.terms import Terms
from trivet_node.search.query import tree
from trivet_node.search.scorers import Scorer
from trivet_node.search.views import View
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

# The positions of each word in each TEXT field of one document.
Positions: TypeAlias = dict[int, dict[bytes, list[int]]]

# The words and tags that all patterns of a query may stand for.
EXPANSIONS_MAX: Final = 100_000
# The memory of the sets that all nodes of a query have found.
FOUND_BYTES_MAX: Final = 256 * 1024 * 1024
# The fields of the hits of one shard. RETURN can name one large value many times.
LOADED_BYTES_MAX: Final = 512 * 1024 * 1024

# To test a document against a range costs as much as to collect so many from it.
_TEST_COST: Final = 3


@final
class Search:
    """What the finders of one query share."""

    def __init__(self, index: Index, view: View) -> None:
        self.index: Index = index
        self.view: View = view
        # By the name of a distance.
        self.distances: dict[bytes, dict[int, float]] = {}
        # A scan sets these two. The function returns the terms of a pattern that its documents in question have.
        self.known_terms: Callable[[Terms, tree.Pattern], list[bytes]] | None = None
        self.scorer: Scorer | None = None
        self.loaded_bytes: int = 0
        self._work: int = 0
        self._expansions: int = 0
        self._found_bytes: int = 0

    def step(self, work: int = 1) -> None:
        """Report work, in units of about a microsecond. Raises CommandError if the time is up."""
        self._work += work
        if self._work > CHECK_MASK:
            self.check_time()

    def check_time(self) -> None:
        self._work = 0
        PROGRESS.report()
        self.view.check_time()

    def expand(self, terms: Terms, pattern: tree.Pattern) -> list[bytes]:
        """Return the terms of a pattern in sorted order. Raises CommandError if the query has too many."""
        known_terms = self.known_terms
        if known_terms is not None:
            return known_terms(terms, pattern)
        found = terms.fitting(pattern, EXPANSIONS_MAX - self._expansions, self.check_time)
        self.count_expansions(len(found))
        return found

    def count_expansions(self, count: int) -> None:
        self._expansions += count
        if self._expansions > EXPANSIONS_MAX:
            raise CommandError(b"ERR The prefixes and patterns of a query are limited to %d words" % EXPANSIONS_MAX)
        self.step(16)

    def keep(self, found: BitMap) -> None:
        """Count a set that the query keeps. Raises CommandError if they need too much memory."""
        size_bytes = min(2 * len(found), len(self.index.key_of) >> 3)
        self._found_bytes += size_bytes
        if self._found_bytes > FOUND_BYTES_MAX:
            raise CommandError(b"ERR The parts of a query are limited to %d bytes of matches" % FOUND_BYTES_MAX)
        self.step(1 + (size_bytes >> 10))

    def count_loaded(self, fields: list[bytes | None], start: int) -> None:
        """Count the names and values from `start` on, which the reply will have. Raises CommandError at the limit."""
        size_bytes = 0
        for at in range(start, len(fields)):
            item = fields[at]
            size_bytes += REFERENCE_BYTES + (0 if item is None else len(item))
        self.loaded_bytes += size_bytes
        if self.loaded_bytes > LOADED_BYTES_MAX:
            raise CommandError(b"ERR The fields of a search's results are limited to %d bytes" % LOADED_BYTES_MAX)
        self.step(1 + (size_bytes >> 8))

    def positions(self, document: int) -> Positions:
        self.step(self.index.lengths[document])
        return proximity.word_positions(self.index.texts, document)


class Finder:
    def __init__(self, search: Search, weight: float, size: int) -> None:
        self.search: Search = search
        self.weight: float = weight
        self.size: int = size
        self.found: BitMap = search.index.documents

    def find(self, within: BitMap | None) -> BitMap:
        """Return the documents that match, and remember them as `found`. `within` is None for all."""
        self.found = self._find(within)
        self.search.keep(self.found)
        return self.found

    def _find(self, within: BitMap | None) -> BitMap:
        raise NotImplementedError

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        """Return a new dict for some of the found documents. One that it lacks has the score 0."""
        return self._same_term(documents, scorer, self.weight) if scorer.counts_filters else {}

    def is_uniform(self) -> bool:
        """Return whether all found documents have the same terms, each once."""
        return True

    def positions(self, document: int, words: Positions) -> list[int]:
        """Return in ascending order where the words of this node are in a found document."""
        return []

    def parts(self) -> "list[Finder]":
        return []

    def _same_term(self, documents: BitMap, scorer: Scorer, factor: float) -> dict[int, float]:
        """Score a term that each document has once."""
        scores: dict[int, float] = {}
        for document in documents:
            self.search.step()
            scores[document] = scorer.term(factor, 1, document)
        return scores

    def _weighted(self, scores: dict[int, float]) -> dict[int, float]:
        return scores if self.weight == 1.0 else {document: score * self.weight for document, score in scores.items()}


def summed(total: dict[int, float], more: dict[int, float]) -> dict[int, float]:
    """Return the sum for each document. It may change and return either argument."""
    if len(total) < len(more):
        total, more = more, total
    for document, score in more.items():
        total[document] = total.get(document, 0.0) + score
    return total


def narrowed(documents: BitMap, within: BitMap | None) -> BitMap:
    return documents if within is None else documents & within


def united(sets: list[BitMap]) -> BitMap:
    if len(sets) == 1:
        return sets[0]
    return BitMap.union(*sets) if sets else BitMap()


@final
class SetFinder(Finder):
    """Finds documents that are known beforehand."""

    def __init__(self, search: Search, weight: float, documents: BitMap) -> None:
        super().__init__(search, weight, len(documents))
        self._documents: BitMap = documents

    def _find(self, within: BitMap | None) -> BitMap:
        return narrowed(self._documents, within)


@final
class EverythingFinder(Finder):
    def _find(self, within: BitMap | None) -> BitMap:
        return self.search.index.documents if within is None else within

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        return self._same_term(documents, scorer, self.weight)


@final
class RangeFinder(Finder):
    def __init__(self, search: Search, node: tree.Range, numbers: NumberIndex) -> None:
        super().__init__(search, node.weight, numbers.estimate(node.low, node.high))
        self._node: tree.Range = node
        self._numbers: NumberIndex = numbers

    def _find(self, within: BitMap | None) -> BitMap:
        low, high = self._node.low, self._node.high
        if within is not None and len(within) * _TEST_COST < self.size:
            self.search.step(len(within) >> 3)
            return BitMap(self._numbers.among(list(within), low, high))
        return narrowed(self._numbers.between(low, high, self.search.check_time), within)


@final
class CircleFinder(Finder):
    def __init__(self, search: Search, node: tree.Circle, places: PlaceIndex) -> None:
        super().__init__(search, node.weight, places.estimate_around(node))
        self._node: tree.Circle = node
        self._places: PlaceIndex = places

    def _find(self, within: BitMap | None) -> BitMap:
        if within is None or len(within) * _TEST_COST >= self.size:
            within = narrowed(self._places.around(self._node, self.search.check_time), within)
        inside: list[int] = []
        for document in within:
            self.search.step()
            if self._places.is_inside(document, self._node):
                inside.append(document)
        return BitMap(inside)


@final
class VectorRangeFinder(Finder):
    def __init__(self, search: Search, node: tree.VectorRange, vectors: DistanceIndex) -> None:
        # It is the most expensive, and so comes last.
        super().__init__(search, node.weight, len(search.index) + 1)
        self._node: tree.VectorRange = node
        self._vectors: DistanceIndex = vectors

    def _find(self, within: BitMap | None) -> BitMap:
        distances = self._vectors.in_range(self._node.blob, self._node.radius, within, self.search.check_time)
        if self._node.name:
            self.search.distances[self._node.name] = distances
        return BitMap(list(distances))


@final
class NotFinder(Finder):
    def __init__(self, search: Search, child: Finder) -> None:
        super().__init__(search, 1.0, len(search.index))
        self._child: Finder = child

    def _find(self, within: BitMap | None) -> BitMap:
        return (self.search.index.documents if within is None else within) - self._child.find(within)

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        return {}


@final
class MaybeFinder(Finder):
    def __init__(self, search: Search, weight: float, child: Finder) -> None:
        super().__init__(search, weight, len(search.index) + 2)
        self._child: Finder = child

    def _find(self, within: BitMap | None) -> BitMap:
        self._child.find(within)
        return self.search.index.documents if within is None else within

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        return self._weighted(self._child.scores(documents & self._child.found, scorer))

    def is_uniform(self) -> bool:
        return False

    def positions(self, document: int, words: Positions) -> list[int]:
        return self._child.positions(document, words) if document in self._child.found else []


@final
class OrFinder(Finder):
    def __init__(self, search: Search, weight: float, children: list[Finder]) -> None:
        super().__init__(search, weight, sum([child.size for child in children]))
        self._children: list[Finder] = children

    def _find(self, within: BitMap | None) -> BitMap:
        return united([child.find(within) for child in self._children])

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        total: dict[int, float] = {}
        for child in self._children:
            scores = child.scores(documents & child.found, scorer)
            if scorer.takes_best_alternative:
                total.update({document: max(score, total.get(document, 0.0)) for document, score in scores.items()})
            else:
                total = summed(total, scores)
        return self._weighted(total)

    def is_uniform(self) -> bool:
        return False

    def positions(self, document: int, words: Positions) -> list[int]:
        self.search.step(len(self._children))
        return _merged([child.positions(document, words) for child in self._children if document in child.found])

    def parts(self) -> list[Finder]:
        return self._children


@final
class AndFinder(Finder):
    """`phrase` is not empty if only a record that contains it can match."""

    def __init__(self, search: Search, node: tree.And, children: list[Finder], phrase: bytes) -> None:
        super().__init__(search, node.weight, min([child.size for child in children]))
        self._node: tree.And = node
        self._children: list[Finder] = children
        self._phrase: bytes = phrase

    def _find(self, within: BitMap | None) -> BitMap:
        for child in sorted(self._children, key=_size):
            within = child.find(within)
            if not within:
                return within
        assert within is not None
        if self._node.slop == tree.NO_SLOP and not self._node.in_order:
            return within
        return BitMap([document for document in within if self._are_near(document)])

    def _are_near(self, document: int) -> bool:
        if self._phrase:
            record = self.search.index.texts[0].records[document]
            self.search.step(1 + (len(record) >> 10))
            return record.find(self._phrase) >= 0
        words = self.search.positions(document)
        lists = [child.positions(document, words) for child in self._children]
        lists = [positions for positions in lists if positions]
        self.search.step(len(lists) * sum([len(positions) for positions in lists]))
        return proximity.are_near(lists, self._node.slop, self._node.in_order)

    def scores(self, documents: BitMap, scorer: Scorer) -> dict[int, float]:
        total: dict[int, float] = {}
        if documents:
            for child in self._children:
                total = summed(total, child.scores(documents, scorer))
        return self._weighted(total)

    def is_uniform(self) -> bool:
        return all(child.is_uniform() for child in self._children)

    def positions(self, document: int, words: Positions) -> list[int]:
        return _merged([child.positions(document, words) for child in self._children])

    def parts(self) -> list[Finder]:
        return self._children


def _size(finder: Finder) -> int:
    return finder.size


def _merged(lists: list[list[int]]) -> list[int]:
    return lists[0] if len(lists) == 1 else sorted([position for positions in lists for position in positions])
