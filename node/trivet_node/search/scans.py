"""Evaluates a query in turns, while clients write in between.

A scan runs the ordinary query on one block of documents after the other, and keeps nothing that refers into the index.
The index notes each document that changes. After each pause, the scan forgets what it knows of these documents, and
runs the query on them again. So at its end, it has the matches of that one moment. All scores come from the statistics
that the scan has seen first, because otherwise each write would tell equal documents apart.

Two things would cost as much for each block as for the whole index, so they are prepared once: the words that a pattern
stands for, and the products of the query's vector with all others.

A subclass says what it keeps of a match. following() runs any work that uses scans.
"""

from abc import ABC, abstractmethod
from bisect import bisect_left, insort
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cache
from heapq import heappop, heappush
from math import inf
from typing import Any, Final, Generic, TypeAlias, TypeVar, cast, final

from pyroaring import BitMap

from trivet_node.search.finders import Search
from trivet_node.search.index import Index
from trivet_node.search.indexes.base import DistanceIndex, Products
from trivet_node.search.indexes.tags import TagIndex
from trivet_node.search.indexes.terms import Terms
from trivet_node.search.indexes.text import TextIndex
from trivet_node.search.matching import Matches, distance_order, evaluate
from trivet_node.search.query import tree
from trivet_node.search.query.patterns import Matcher
from trivet_node.search.scorers import Scorer
from trivet_node.search.turns import Work
from trivet_node.search.views import View

T = TypeVar("T")
# A smaller rank comes first. Its last item is the number of the document. With KNN, its first is distance_order().
Rank: TypeAlias = tuple[Any, ...]

# A block has at most this many documents, and fewer if they are long.
_BLOCK_MAX: Final = 256
_BLOCK_MIN: Final = 8
_WORDS_IN_A_BLOCK: Final = 65_536
# Each block pays for all nodes and tags of the query. A list of 10,000 tags must not be paid for 400 times.
_DOCUMENTS_FOR_A_NODE: Final = 4
_SORTED_INTO_BLOCKS_AT_ONCE: Final = 8192
_TAKEN_AT_ONCE: Final = 1024
_MEASURED_AT_ONCE: Final = 512
# Writes can keep bringing new documents among the leaders. After this many passes, the rest is completed at once.
_PASSES_MAX: Final = 4


@final
class _Expansion:
    """The words or tags of one field that fit one pattern."""

    def __init__(self, field: TextIndex | TagIndex, pattern: tree.Pattern) -> None:
        self._field = field
        self._matcher = Matcher(pattern)
        self._fits = cache(self._matcher.fits)
        # In sorted order. A list is complete only for the documents that have not changed during the scan.
        self.by_block: dict[int, list[bytes]] = {}

    def fill(self, block_size: int, search: Search) -> Work[None]:
        terms, matcher = self._field.terms, self._matcher
        lowest, work = matcher.start, 0
        while not matcher.is_hopeless and (some := terms.next_from(matcher.start, lowest)):
            lowest = some[-1] + b"\0"
            fitting = list(filter(matcher.fits, some))
            search.count_expansions(len(fitting))
            for term in fitting:
                documents = terms.documents(term) or BitMap()
                for block in {document // block_size for document in documents}:
                    self.by_block.setdefault(block, []).append(term)
                work += len(documents)
                if work > _SORTED_INTO_BLOCKS_AT_ONCE:
                    work = 0
                    yield
            search.check_time()
            yield

    def in_documents(self, documents: BitMap) -> list[bytes]:
        if self._matcher.is_hopeless:
            return []
        terms: set[bytes] = set()
        for document in documents:
            terms.update(self._field.terms_of(document))
        return sorted(filter(self._fits, terms))


class Scan(ABC):
    def __init__(self, index: Index, query: tree.Query, view: View) -> None:
        self._index = index
        self._query = query
        self._view = view
        self._scorer = Scorer(index, query.scorer)
        nodes = tree.nodes_of(query.root)
        self._expansions = {
            (field.terms, pattern): _Expansion(field, pattern) for field, pattern in _patterns(index, nodes)
        }
        self._vector_nodes = [
            node for node in (*nodes, query.nearest) if isinstance(node, tree.VectorRange | tree.Nearest)
        ]
        self._products: list[Products] = []
        for_length = _WORDS_IN_A_BLOCK * len(index) // max(1, index.total_length)
        self._block_size = max(_BLOCK_MIN, min(_BLOCK_MAX, for_length), _DOCUMENTS_FOR_A_NODE * sum(map(_width, nodes)))
        # If set, run() visits only these keys. The view must hide all others.
        self.only_keys: list[bytes] | None = None
        self._changed: dict[int, bytes] = {}
        # The documents that have changed since the scan began. follow() has dealt with them.
        self._followed = BitMap()
        # Whether add() gets documents that have changed.
        self.is_following = False

    @abstractmethod
    def add(self, matches: Matches) -> None:
        """Keep what is needed of further matches. With KNN, they are not yet limited to the nearest."""

    @abstractmethod
    def forget(self, document: int, key: bytes) -> None:
        """Drop what add() may have kept of a document, which had this key at that time."""

    def begin(self, stack: ExitStack) -> None:
        """Let the index note its changes until the stack is closed."""
        self._index.watchers[id(self)] = self._changed
        stack.callback(self._index.watchers.pop, id(self))
        for node in self._vector_nodes:
            self._products.append(self._vectors(node).prepare(node.blob))
            stack.callback(self._products[-1].close)

    def run(self) -> Work[None]:
        """Find all matches."""
        search, size = Search(self._index, self._view), self._block_size
        for expansion in self._expansions.values():
            yield from expansion.fill(size, search)
        for products in self._products:
            while products.advance():
                search.check_time()
                yield
        wanted = self._index.documents if self.only_keys is None else self._index.documents_of(self.only_keys)
        # Documents with higher numbers are new, so follow() finds them.
        for start in range(0, len(self._index.key_of), size):
            documents = (BitMap(range(start, start + size)) & wanted) - self._followed
            if documents:
                self._add_block(start // size, documents)
                yield

    def follow(self) -> None:
        """Take the changes since the last call. The index must be up to date."""
        if not self._changed:
            return
        documents = BitMap(self._changed)
        for document, key in self._changed.items():
            self.forget(document, key)
        self._changed.clear()
        self._followed |= documents
        self.is_following = True
        self.add(self.matches_among(documents & self._index.documents))
        self.is_following = False

    def matches_among(self, documents: BitMap) -> Matches:
        """Run the query on some documents. With KNN, measure all that pass the filter."""
        nearest = self._query.nearest
        if nearest is not None:
            name, nearest = nearest.name, tree.Nearest(nearest.field, nearest.blob, len(self._index.key_of) << 20)
            nearest.name = name
        return self._matches(nearest, documents, lambda expansion: expansion.in_documents(documents))

    def _add_block(self, block: int, documents: BitMap) -> None:
        self.add(self._filtered(block, documents))

    def _filtered(self, block: int, documents: BitMap) -> Matches:
        return self._matches(None, documents, lambda expansion: expansion.by_block.get(block, []))

    def _matches(
        self, nearest: tree.Nearest | None, documents: BitMap, terms_of: Callable[[_Expansion], list[bytes]]
    ) -> Matches:
        def known_terms(terms: Terms, pattern: tree.Pattern) -> list[bytes]:
            return terms_of(self._expansions[terms, pattern])

        query, search = self._query, Search(self._index, self._view)
        search.known_terms, search.scorer = known_terms, self._scorer
        search.check_time()
        return evaluate(search, tree.Query(query.root, nearest, query.distance_names, query.scorer), documents)

    def _vectors(self, node: tree.VectorRange | tree.Nearest) -> DistanceIndex:
        return cast(DistanceIndex, self._index.columns[node.field.position].index)


@final
class Leaders(Scan, Generic[T]):
    """The first `count` matches, and an item for each of those in `window`, such as its fields.

    `rank` and `complete` return a result for each of some matches, in their order. `discard` gets each item whose
    document changes. With KNN, `count` must not exceed k.

    Every match has a rank, because any leader can be deleted. The ranks wait in a heap, so only the first are sorted.
    With KNN, the matches are measured as they are needed, the nearest first.
    """

    def __init__(
        self,
        index: Index,
        query: tree.Query,
        view: View,
        *,
        count: int,
        rank: Callable[[Matches], list[Rank]],
        complete: Callable[[Matches], list[T]],
        discard: Callable[[T], None] | None = None,
        window: slice = slice(None),
    ) -> None:
        super().__init__(index, query, view)
        self._count = count
        self._rank = rank
        self._complete = complete
        self._discard = discard
        self._window = slice(*window.indices(count))
        self._ranks: dict[int, Rank] = {}
        # Each current rank is in one of these two. The heap also has ranks that are out of date.
        self._heap: list[Rank] = []
        self._first: list[Rank] = []
        # The matches of KNN without a rank. They are all farther than the bound.
        self._unmeasured = BitMap()
        self._bound = -inf
        self._items: dict[int, T] = {}
        # The documents that the current pass must still complete.
        self._lacking: list[int] = []
        self._passes = 0
        # Each change gives the heap more work. A piece must do that too, or steady writes could keep it from ending.
        self._new_changes = 0
        self._is_settled = False

    def total(self) -> int:
        """Return the number of all matches, or of the nearest. settle() must just have returned True."""
        return len(self._ranks) if self._query.nearest is None else min(len(self._first), self._count)

    def items(self) -> list[T]:
        """Return the items in order. settle() must just have returned True."""
        return [self._items[rank[-1]] for rank in self._first[self._window]]

    def add(self, matches: Matches) -> None:
        self._is_settled = False
        ranks, heap = self._rank(matches) if len(matches) else [], self._heap
        self._ranks.update(zip(matches.documents, ranks, strict=True))
        for rank in ranks:
            heappush(heap, rank)

    def forget(self, document: int, key: bytes) -> None:
        self._is_settled = False
        self._new_changes += 1
        self._unmeasured.discard(document)
        item = self._items.pop(document, None)
        if item is not None and self._discard is not None:
            self._discard(item)
        rank = self._ranks.pop(document, None)
        if rank is not None:
            at = bisect_left(self._first, rank)
            if at < len(self._first) and self._first[at] is rank:
                del self._first[at]

    def settle(self) -> bool:
        """Do a piece of the work that follows run(). Return whether the result is there, until the next change."""
        if not self._is_settled:
            self._view.check_time()
            self._is_settled = self._take_first() and self._complete_some()
        return self._is_settled

    def _add_block(self, block: int, documents: BitMap) -> None:
        if self._query.nearest is None:
            super()._add_block(block, documents)
        else:
            self._unmeasured |= self._filtered(block, documents).documents

    def _take_first(self) -> bool:
        """Move some ranks out of the heap. Return whether no other match belongs among the first."""
        heap, first = self._heap, self._first
        if self._count == 0:
            return True
        size, self._new_changes = _TAKEN_AT_ONCE + 2 * self._new_changes, 0
        for _ in range(size):
            last = first[self._count - 1] if len(first) >= self._count else None
            is_wanted = bool(heap) and (last is None or heap[0] < last)
            if is_wanted and (not self._unmeasured or heap[0][0] <= self._bound):
                rank = heappop(heap)
                if self._ranks.get(rank[-1]) is rank:
                    insort(first, rank, len(first) if not first or first[-1] < rank else 0)
            elif self._unmeasured and (last is None or last[0] > self._bound):
                self._measure_nearest()
                return False
            else:
                return True
        return False

    def _measure_nearest(self) -> None:
        nearest = self._query.nearest
        assert nearest is not None
        count = min(_MEASURED_AT_ONCE, 2 * self._count)
        found = self._vectors(nearest).nearest(nearest.blob, count, self._unmeasured, self._view.check_time)
        if len(found) < count:
            # The others have no vector.
            self._unmeasured = BitMap()
        else:
            self._unmeasured -= BitMap(found)
            self._bound = sorted(map(distance_order, found.values()))[count - 1]
        self.add(self.matches_among(BitMap(found)))

    def _complete_some(self) -> bool:
        """Return whether the whole window has its items."""
        is_new_pass = not self._lacking
        if is_new_pass:
            self._lacking = [rank[-1] for rank in self._first[self._window] if rank[-1] not in self._items]
            self._passes += bool(self._lacking)
        size = len(self._lacking) if self._passes > _PASSES_MAX else self._block_size
        documents = BitMap([each for each in self._lacking[-size:] if each in self._ranks])
        del self._lacking[-size:]
        if documents:
            matches = self.matches_among(documents)
            self._items.update(zip(matches.documents, self._complete(matches), strict=True))
        return is_new_pass and not self._lacking


def following(scans: list[Scan], work: Work[T]) -> Work[T]:
    """Do the work, and let the scans follow the index after each of its pauses."""
    result: T
    with ExitStack() as stack:
        for scan in scans:
            scan.begin(stack)
        try:
            while True:
                next(work)
                yield
                for scan in scans:
                    scan.follow()
        except StopIteration as end:
            result = end.value
    return result


def find_leaders(*all_leaders: Leaders[Any]) -> Work[None]:
    """Return at a moment when all of them have their result."""

    def work() -> Work[None]:
        for leaders in all_leaders:
            yield from leaders.run()
        while not all(leaders.settle() for leaders in all_leaders):
            yield

    return following(list(all_leaders), work())


def _patterns(index: Index, nodes: list[tree.Node]) -> Iterator[tuple[TextIndex | TagIndex, tree.Pattern]]:
    for node in nodes:
        if isinstance(node, tree.Words):
            yield from ((text, node.pattern) for text in index.texts if text.field.position in node.positions)
        elif isinstance(node, tree.Tags):
            yield from ((cast(TagIndex, index.columns[node.field.position].index), each) for each in node.patterns)


def _width(node: tree.Node) -> int:
    """Return how many lookups a node costs, however few documents are in question."""
    if isinstance(node, tree.Tags):
        return 1 + len(node.tags)
    return len(node.keys) if isinstance(node, tree.Keys) else 1
