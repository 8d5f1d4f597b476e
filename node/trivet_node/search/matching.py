"""Evaluates a query on an index."""

import math
from typing import Final, cast, final

from pyroaring import BitMap

from trivet_node.search import finders, proximity
from trivet_node.search.finders import Finder, Search
from trivet_node.search.index import Index
from trivet_node.search.indexes.base import DistanceIndex
from trivet_node.search.indexes.numbers import NumberIndex
from trivet_node.search.indexes.places import PlaceIndex
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.indexes.text import record_of
from trivet_node.search.query import tree
from trivet_node.search.query.options import BM25STD
from trivet_node.search.query.tree import Nearest, Node, Query
from trivet_node.search.scorers import Scorer
from trivet_node.search.text_finders import TagFinder, pattern_finder, word_finder
from trivet_node.search.views import View

_MULTIPLIED_BYTES_IN_A_US: Final = 8000


@final
class Matches:
    """The documents that match. They are valid until the index changes. All lists have the same, arbitrary order."""

    def __init__(self, search: Search, query: Query, root: Finder, documents: BitMap) -> None:
        self.search: Search = search
        self.documents: BitMap = documents
        self._query: Query = query
        self._root: Finder = root

    def __len__(self) -> int:
        return len(self.documents)

    def keys(self) -> list[bytes]:
        key_of = self.search.index.key_of
        return [key_of[document] for document in self.documents]

    def scores(self) -> list[float]:
        scores = self.scores_of(self.documents)
        return [scores.get(document, 0.0) for document in self.documents]

    def distances(self, name: bytes) -> list[float | None]:
        """A document has None if it matches without the range of vectors that has this name."""
        distances = self.search.distances.get(name, {})
        return [distances.get(document) for document in self.documents]

    def is_ranked_by_length(self) -> bool:
        """Return whether either all scores are 0, or shorter documents have higher ones. Most filters are like this."""
        is_plain = self._query.scorer == BM25STD and self.search.index.has_neutral_scores()
        return is_plain and self._query.nearest is None and self._root.is_uniform()

    def scores_of(self, documents: BitMap) -> dict[int, float]:
        """Return the scores of some of the matches. One that the result lacks has the score 0."""
        scorer = self.search.scorer or Scorer(self.search.index, self._query.scorer)
        is_only_nearest = self._query.nearest is not None and isinstance(self._query.root, tree.Everything)
        sums: dict[int, float] = {} if is_only_nearest or not documents else self._root.scores(documents, scorer)
        if scorer.is_plain_sum():
            return sums
        parts = self._root.parts() if scorer.divides_by_distance else []
        scores: dict[int, float] = {}
        for document in documents:
            self.search.step(1 + (self.search.index.lengths[document] if scorer.divides_by_distance else 0))
            score = scorer.finish(sums.get(document, 0.0), document)
            scores[document] = score / self._distance(parts, document) if parts else score
        return scores

    def _distance(self, parts: list[Finder], document: int) -> int:
        words = self.search.positions(document)
        return proximity.distance([part.positions(document, words) for part in parts if document in part.found])


def find_matches(index: Index, query: Query, view: View, within: BitMap | None = None) -> Matches:
    """Search all documents, or only those `within`. Raises CommandError, for example if the time is up."""
    return evaluate(Search(index, view), query, within)


def evaluate(search: Search, query: Query, within: BitMap | None) -> Matches:
    root = _finder(search, query.root)
    documents = search.index.visible(root.find(within), search.view)
    if query.nearest is not None:
        documents = _nearest(search, query.nearest, documents)
    return Matches(search, query, root, documents)


def needed_fields(query: Query) -> int:
    """Return how many leading fields of the schema an index must have for a query."""
    return max(_last_field(query.root), -1 if query.nearest is None else query.nearest.field.position) + 1


def _last_field(node: Node) -> int:
    """Return the highest position of a field that a node reads, or -1."""
    positions: list[int] = [-1]
    if isinstance(node, (tree.Word, tree.Words)):
        positions.extend(node.positions)
    elif isinstance(node, (tree.And, tree.Or)):
        for child in node.children:
            positions.append(_last_field(child))
    elif isinstance(node, (tree.Not, tree.Maybe)):
        positions.append(_last_field(node.child))
    elif isinstance(node, (tree.Tags, tree.Range, tree.Circle, tree.Missing, tree.VectorRange)):
        positions.append(node.field.position)
    return max(positions)


def distance_order(distance: float) -> float:
    """Return a key for sorting that puts NaN last."""
    return math.inf if math.isnan(distance) else distance


def _nearest(search: Search, nearest: Nearest, documents: BitMap) -> BitMap:
    index = search.index
    vectors = cast(DistanceIndex, index.columns[nearest.field.position].index)
    within = None if len(documents) == len(index) else documents
    search.view.expect_work(len(documents) * len(nearest.blob) // _MULTIPLIED_BYTES_IN_A_US)
    distances = vectors.nearest(nearest.blob, nearest.count, within, search.check_time)
    search.distances[nearest.name] = distances
    if len(distances) <= nearest.count:
        return BitMap(list(distances))
    ranked = sorted([(distance_order(distance), index.key_of[each], each) for each, distance in distances.items()])
    return BitMap([ranked[at][2] for at in range(nearest.count)])


def _finder(search: Search, node: Node) -> Finder:
    if isinstance(node, tree.Word):
        return word_finder(search, node)
    if isinstance(node, tree.And):
        children = [_finder(search, child) for child in node.children]
        return finders.AndFinder(search, node, children, _phrase(search.index, node))
    if isinstance(node, tree.Or):
        return finders.OrFinder(search, node.weight, [_finder(search, child) for child in node.children])
    if isinstance(node, tree.Not):
        return finders.NotFinder(search, _finder(search, node.child))
    if isinstance(node, tree.Maybe):
        return finders.MaybeFinder(search, node.weight, _finder(search, node.child))
    return pattern_finder(search, node) if isinstance(node, tree.Words) else _filter_finder(search, node)


def _filter_finder(search: Search, node: Node) -> Finder:
    columns = search.index.columns
    if isinstance(node, tree.Tags):
        return TagFinder(search, node, cast(TagIndex, columns[node.field.position].index))
    if isinstance(node, tree.Range):
        return finders.RangeFinder(search, node, cast(NumberIndex, columns[node.field.position].index))
    if isinstance(node, tree.Circle):
        return finders.CircleFinder(search, node, cast(PlaceIndex, columns[node.field.position].index))
    if isinstance(node, tree.VectorRange):
        return finders.VectorRangeFinder(search, node, cast(DistanceIndex, columns[node.field.position].index))
    if isinstance(node, tree.Everything):
        return finders.EverythingFinder(search, node.weight, len(search.index))
    return finders.SetFinder(search, node.weight, _known_documents(search.index, node))


def _known_documents(index: Index, node: Node) -> BitMap:
    if isinstance(node, tree.Keys):
        return index.documents_of(node.keys)
    if isinstance(node, tree.Missing):
        return cast(BitMap, index.columns[node.field.position].missing)
    assert isinstance(node, tree.Nothing)
    return BitMap()


def _phrase(index: Index, node: tree.And) -> bytes:
    """Return what a record must contain for a phrase, or an empty string if the positions must decide."""
    if not node.is_phrase or len(index.texts) != 1:
        return b""
    words = [child.text for child in node.children if isinstance(child, tree.Word)]
    return record_of(words) if len(set(words)) == len(words) else b""
