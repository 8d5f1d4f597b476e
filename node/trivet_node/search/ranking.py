"""The order of the rows of FT.SEARCH, on a shard and in the merge.

Without SORTBY, rows go by descending score, then by the distance of KNN, then by key. With SORTBY, they go by the value
and then by key, both in the given direction. Documents without a value come last in either direction.
"""

import heapq
import math
from typing import Any, Final, TypeAlias, final

from pyroaring import BitMap

from trivet_node.search.definitions import NUMERIC, IndexDefinition
from trivet_node.search.fields import FieldReader, content
from trivet_node.search.finders import Search
from trivet_node.search.index import CHECK_MASK
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.matching import Matches, distance_order
from trivet_node.values.progress import PROGRESS, sort_in_runs

SortValue: TypeAlias = float | bytes | None

# To sort a match costs as much as to pass so many documents in the index of numbers.
_SORT_COST: Final = 8


@final
class Hit:
    """A match on its way into the reply. `fields` has names and values in turn, and a value may be None."""

    def __init__(self, key: bytes, score: float, distance: float, value: SortValue, fields: list[bytes | None]) -> None:
        self.key: bytes = key
        self.score: float = score
        # That of KNN, or 0.
        self.distance: float = distance
        self.value: SortValue = value
        self.fields: list[bytes | None] = fields

    def as_tuple(self) -> object:
        return self.key, self.score, self.distance, self.value, self.fields


@final
class Page:
    """A part or a result. `best_score` is the highest of all matches, and known only if BM25STD.NORM needs it."""

    def __init__(self, total: int, hits: list[Hit], best_score: float) -> None:
        self.total: int = total
        self.hits: list[Hit] = hits
        self.best_score: float = best_score


@final
class _Reversed:
    """Sorts a value and a key in descending order."""

    def __init__(self, pair: Any) -> None:
        self.pair: Any = pair

    def __lt__(self, other: "_Reversed") -> bool:
        return bool(other.pair < self.pair)


@final
class Order:
    """SORTBY: an attribute of the schema, or else the name of a distance."""

    def __init__(self, definition: IndexDefinition, name: bytes, is_descending: bool) -> None:
        self.name: bytes = name
        self.is_descending: bool = is_descending
        self.reader: FieldReader | None = None if definition.field(name) is None else FieldReader(definition, name)

    def candidates(self, matches: Matches, count: int) -> BitMap:
        """Return matches among which the first `count` are. If they are many, the index of numbers tells."""
        numbers = self._numbers(matches)
        if numbers is None or len(matches) ** 2 * _SORT_COST <= max(count, 512) * numbers.records:
            return matches.documents
        return numbers.leading(matches.documents, count, self.is_descending)

    def values(self, matches: Matches, documents: list[int]) -> list[SortValue]:
        search, reader = matches.search, self.reader
        if reader is None or reader.field is None:
            distances = search.distances.get(self.name, {})
            return [_without_nan(distances.get(document, math.nan)) for document in documents]
        numbers = self._numbers(matches)
        if numbers is not None:
            firsts = numbers.firsts
            return [_without_nan(firsts[document]) for document in documents]
        stored = search.index.columns[reader.field.position].sort_values
        if stored is not None:
            return [stored[document] for document in documents]
        values: list[SortValue] = []
        for document in documents:
            search.step(CHECK_MASK + 1 if reader.may_be_slow else 4)
            values.append(reader.sort_value(content(search.view.value(search.index.key_of[document]))))
        return values

    def rank(self, value: SortValue, key: bytes, document: int) -> tuple[Any, ...]:
        """Return what sorts a row as best_by_value() does."""
        shown: object = 0 if value is None else value
        if self.is_descending:
            return 2 if value is None else 0 if isinstance(value, bytes) else 1, _Reversed((shown, key)), document
        return 2 if value is None else 1 if isinstance(value, bytes) else 0, shown, key, document

    def rank_of_hit(self, hit: Hit) -> tuple[Any, ...]:
        return self.rank(hit.value, hit.key, 0)

    def _numbers(self, matches: Matches) -> NumberIndex | None:
        field = None if self.reader is None else self.reader.field
        if field is None or field.kind != NUMERIC:
            return None
        numbers = matches.search.index.columns[field.position].index
        return numbers if isinstance(numbers, NumberIndex) else None


@final
class _Best:
    """Keeps the `count` documents with the highest ranks. Most others cost one comparison."""

    def __init__(self, search: Search, count: int) -> None:
        self._search: Search = search
        self._key_of: list[bytes] = search.index.key_of
        self._count: int = count
        self._kept: list[tuple[float, bytes, int]] = []
        # The last of the best so far, once there are enough.
        self._worst_rank: float = -math.inf
        self._worst_key: bytes = b""

    def offer(self, document: int, rank: float) -> None:
        self._search.step()
        if rank < self._worst_rank or (rank == self._worst_rank and self._key_of[document] > self._worst_key):
            return
        self._kept.append((-rank, self._key_of[document], document))
        if len(self._kept) >= 2 * self._count + 16:
            self._kept = sort_in_runs(self._kept)[: self._count]
            self._worst_rank, self._worst_key = -self._kept[-1][0], self._kept[-1][1]

    def in_order(self) -> list[int]:
        return [each[2] for each in sort_in_runs(self._kept)[: self._count]]


def ranks(order: Order | None, matches: Matches) -> list[tuple[Any, ...]]:
    """Return the rank (scans.py) of each match of a query without KNN."""
    key_of, documents = matches.search.index.key_of, list(matches.documents)
    if order is None:
        scores = matches.scores_of(matches.documents)
        return [(-scores.get(each, 0.0), key_of[each], each) for each in documents]
    values = order.values(matches, documents)
    return [order.rank(values[at], key_of[each], each) for at, each in enumerate(documents)]


def ranks_by_distance(name: bytes, matches: Matches) -> list[tuple[Any, ...]]:
    key_of, distances = matches.search.index.key_of, matches.search.distances[name]
    return [(distance_order(distances[each]), key_of[each], each) for each in matches.documents]


def best_by_score(matches: Matches, scores: dict[int, float], count: int) -> list[int]:
    """Return the first `count` documents of a query without KNN, in order."""
    best = _Best(matches.search, count)
    for document in matches.documents:
        best.offer(document, scores.get(document, 0.0))
    return best.in_order()


def best_by_length(matches: Matches, count: int) -> list[int]:
    """Do the same as best_by_score() with a single score, if Matches.is_ranked_by_length()."""
    first = matches.documents.min()
    is_scored = matches.scores_of(BitMap([first])).get(first, 0.0) > 0.0
    lengths = matches.search.index.lengths
    best = _Best(matches.search, count)
    for document in matches.documents:
        best.offer(document, -float(lengths[document]) if is_scored else 0.0)
    return best.in_order()


def best_by_score_and_distance(
    matches: Matches, scores: dict[int, float], distances: dict[int, float], count: int
) -> list[int]:
    key_of = matches.search.index.key_of
    rows = [(-scores.get(each, 0.0), distance_order(distances[each]), key_of[each], each) for each in matches.documents]
    return [row[3] for row in sort_in_runs(rows)[:count]]


def best_by_value(keys: list[bytes], values: list[SortValue], count: int, is_descending: bool) -> list[int]:
    """Return the places in `keys` and `values` of the first `count` rows, in order."""
    numbers: list[object] = []
    texts: list[object] = []
    others: list[object] = []
    for at, value in enumerate(values):
        PROGRESS.step()
        if value is None:
            others.append((0, keys[at], at))
        else:
            (texts if isinstance(value, bytes) else numbers).append((value, keys[at], at))
    places: list[int] = []
    for rows in [texts, numbers, others] if is_descending else [numbers, texts, others]:
        if rows and len(places) < count:
            places += [row[2] for row in _first(rows, count - len(places), is_descending)]
    return places


def in_order(hits: list[Hit], order: Order | None, count: int) -> list[Hit]:
    """Return the first `count` hits."""
    if order is None:
        return sort_in_runs(hits, by_score)[:count]
    places = best_by_value([hit.key for hit in hits], [hit.value for hit in hits], count, order.is_descending)
    return [hits[at] for at in places]


def nearest_hits(hits: list[Hit], count: int) -> list[Hit]:
    return hits if len(hits) <= count else sort_in_runs(hits, by_distance)[:count]


def _first(rows: list[Any], count: int, is_descending: bool) -> list[Any]:
    if len(rows) <= 16 * count:
        return sort_in_runs(rows, None, is_descending)[:count]
    return heapq.nlargest(count, rows) if is_descending else heapq.nsmallest(count, rows)


def by_score(hit: Hit) -> tuple[float, float, bytes]:
    return -hit.score, distance_order(hit.distance), hit.key


def by_distance(hit: Hit) -> tuple[float, bytes]:
    return distance_order(hit.distance), hit.key


def _without_nan(number: float) -> float | None:
    return None if math.isnan(number) else number
