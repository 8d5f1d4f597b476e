"""Runs FT.HYBRID in two halves.

A rank means something only among all documents. So a shard fuses nothing: it contributes the first documents of both
its rankings, with their fields. The merge ranks these again, fuses the two rankings, and runs all steps.

Redis puts equal documents in the order of their writes, which a replica or another shard does not know. Here the
shorter key comes first, and then the smaller one, so that `doc:2` still comes before `doc:10`.
"""

import heapq
import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Any, Final, final

from trivet_node.search import parts
from trivet_node.search.aggregation.columns import Columns
from trivet_node.search.aggregation.loading import Loader
from trivet_node.search.aggregation.replies import write_fields
from trivet_node.search.aggregation.steps import ROW_BYTES, Apply, Arrange, Budget, Group, Row, Step, Table
from trivet_node.search.aggregation.syntax import Load
from trivet_node.search.aggregation.values import Fields, Selection
from trivet_node.search.arguments import shown
from trivet_node.search.definitions import FieldDefinition, IndexDefinition
from trivet_node.search.hybrid.syntax import Statement
from trivet_node.search.matching import distance_order, find_matches, needed_fields
from trivet_node.search.query import tree
from trivet_node.search.query.options import BM25STD_NORM
from trivet_node.search.query.parser import parse_query
from trivet_node.search.requests import Request
from trivet_node.search.views import View
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

_KEY: Final = b"__key"
_SCORE: Final = b"__score"
_DISTANCE: Final = b"__distance"
_PART: Final[Any] = tuple[
    dict[bytes, float], dict[bytes, float], list[tuple[bytes, dict[bytes, float | bytes | Selection | None]]]
]


@dataclass
class Candidates:
    """What a shard contributes. Each key with a score or a distance has a row."""

    scores: dict[bytes, float]
    distances: dict[bytes, float]
    rows: list[Row]


@final
class HybridRequest(Request[Candidates, Table]):
    def __init__(self, definition: IndexDefinition, statement: Statement) -> None:
        super().__init__(statement.options.timeout_ms)
        # The reply has this figure. A request has no clock, so its caller sets it.
        self.duration_ms = 0.0
        self._statement = statement
        vectors, fusion = statement.vectors, statement.fusion
        self._window = fusion.window
        self._text_query = _text_query(definition, statement)
        self._field = _vector_field(definition, vectors.field_name)
        self._vector_count = min(vectors.count, fusion.window) if vectors.radius is None else fusion.window
        self._vector_query = _vector_query(definition, statement, self._field, self._vector_count)
        self.needed_fields = max(needed_fields(self._text_query), needed_fields(self._vector_query))
        aliases = [name for name in (statement.text_alias, vectors.alias, fusion.alias) if name]
        _check_aliases(definition, aliases)
        yielded = list(dict.fromkeys([_KEY, _SCORE, *aliases]))
        loads = [step for step in statement.steps if isinstance(step, Load)]
        loaded = [pair for load in loads for pair in load.fields or ()]
        # `LOAD @__score AS rank` reads no document: it gives a further name to what the fusion yields.
        self._copies = {name: path for path, name in loaded if path in yielded and name not in yielded}
        columns = Columns(definition, [*yielded, *self._copies])
        for step in statement.steps:
            columns.add(step)
        self._loader = Loader(definition, statement.options.dialect, columns.sources, columns.loads_all)
        self._steps = _with_limit(columns.steps) if statement.has_default_limit else columns.steps
        self._names = list(columns.names)
        # Steps can always use the key and the score. The reply has them by default, or if the request names them.
        named = {*aliases, *(name for _, name in loaded), *(s.alias for s in self._steps if isinstance(s, Apply))}
        optional = {_KEY, _SCORE} if loads else {_SCORE} if fusion.alias else set()
        self._hidden = set() if columns.is_grouped else optional - named

    def run_part(self, index: "Index", view: View) -> Candidates:
        budget = Budget(view.check_time)
        key_of = index.key_of
        matches = find_matches(index, self._text_query, view)
        found = matches.scores_of(matches.documents)
        scores = _highest(((key_of[each], found.get(each, 0.0)) for each in matches.documents), self._window, budget)
        matches = find_matches(index, self._vector_query, view)
        found = matches.search.distances.get(_DISTANCE, {})
        # KNN measures all documents that tie with the last of the nearest, and the matches have only some of them.
        documents = matches.documents if self._vector_query.nearest is None else found
        distances = _lowest(((key_of[each], found[each]) for each in documents), self._vector_count, budget)
        rows: list[Row] = [(key, {}) for key in scores | distances]
        budget.spend(len(rows), len(rows) * ROW_BYTES)
        self._loader.load(rows, view, budget)
        return Candidates(scores, distances, rows)

    def encode_part(self, part: Candidates) -> bytes:
        return parts.encode((part.scores, part.distances, part.rows))

    def decode_part(self, data: bytes) -> Candidates:
        scores, distances, rows = parts.decode(data, _PART)
        if scores.keys() | distances.keys() != {key for key, _ in rows}:
            raise CommandError(parts.UNREADABLE)
        return Candidates(scores, distances, rows)

    def merge(self, parts: list[Candidates], check_time: Callable[[], None], random: Random) -> Table:
        budget = Budget(check_time)
        scores = _highest((pair for part in parts for pair in part.scores.items()), self._window, budget)
        best = max(scores.values(), default=0.0)
        if self._text_query.scorer == BM25STD_NORM and best > 0.0:
            scores = {key: score / best for key, score in scores.items()}
        distances = _lowest((pair for part in parts for pair in part.distances.items()), self._vector_count, budget)
        similarities = {key: _similarity(self._field, distance) for key, distance in distances.items()}
        loaded = dict(row for part in parts for row in part.rows)
        statement = self._statement
        rows: list[Row] = []
        for key, fused in self._fused(scores, similarities):
            fields: Fields = {_KEY: key, _SCORE: fused}
            for alias, score in (
                (statement.text_alias, scores.get(key)),
                (statement.vectors.alias, similarities.get(key)),
                (statement.fusion.alias, fused),
            ):
                if alias and score is not None:
                    fields[alias] = score
            fields |= {name: fields[path] for name, path in self._copies.items() if path in fields}
            budget.spend(len(fields), ROW_BYTES)
            rows.append((key, loaded[key] | fields))
        table = Table(rows, len(rows))
        for step in self._steps:
            step.run(table, budget, random)
        table.rows = [(key, self._shown(fields)) for key, fields in with_progress(table.rows)]
        return table

    def _fused(self, scores: dict[bytes, float], similarities: dict[bytes, float]) -> list[tuple[bytes, float]]:
        """Return each key of the two rankings with its combined score, the highest first."""
        fusion = self._statement.fusion
        fused: dict[bytes, float] = {}
        for ranking, weight in ((scores, fusion.alpha), (similarities, fusion.beta)):
            for rank, (key, score) in enumerate(ranking.items(), 1):
                share = weight * score if fusion.is_linear else 1.0 / (fusion.constant + rank)
                fused[key] = fused.get(key, 0.0) + share
        return sort_in_runs(list(fused.items()), _by_falling_value)

    def _shown(self, fields: Fields) -> Fields:
        """Return the named fields in the order in which the request has named them, and then those of LOAD *."""
        ordered = {name: fields[name] for name in self._names if name in fields} | fields
        return {name: value for name, value in ordered.items() if name not in self._hidden}

    def write_reply(self, reply: ReplyBuffer, result: Table) -> None:
        reply.map(4)
        reply.simple(b"total_results")
        reply.integer(result.total)
        reply.simple(b"results")
        reply.array(len(result.rows))
        for _, fields in result.rows:
            write_fields(reply, fields)
        reply.simple(b"warnings")
        reply.array(0)
        reply.simple(b"execution_time")
        reply.double(self.duration_ms)


def parse_hybrid(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> HybridRequest:
    """Parse a whole FT.HYBRID. Raises CommandError."""
    return HybridRequest(definition, Statement(arguments, default_dialect))


def _text_query(definition: IndexDefinition, statement: Statement) -> tree.Query:
    query = _query_without_vectors(definition, statement.text, statement, b"SEARCH")
    # As in Redis, a tag only filters here. In FT.SEARCH it also adds to the score.
    for node in _nodes(query.root):
        if isinstance(node, tree.Tags):
            node.weight = 0.0
    return query


def _vector_query(definition: IndexDefinition, statement: Statement, field: FieldDefinition, count: int) -> tree.Query:
    clause = statement.vectors
    text = b"*" if clause.filter is None else clause.filter
    root = _query_without_vectors(definition, text, statement, b"VSIM FILTER").root
    blob = _blob(field, clause.vector, statement.options.parameters)
    if clause.radius is None:
        nearest = tree.Nearest(field, blob, count)
        nearest.name = _DISTANCE
        return tree.Query(root, nearest, [_DISTANCE], statement.options.scorer)
    within = tree.VectorRange(field, blob, clause.radius)
    within.name = _DISTANCE
    return tree.Query(tree.And([root, within]), None, [_DISTANCE], statement.options.scorer)


def _query_without_vectors(definition: IndexDefinition, text: bytes, statement: Statement, clause: bytes) -> tree.Query:
    query = parse_query(definition, text, statement.options)
    if query.nearest is not None or any(isinstance(node, tree.VectorRange) for node in _nodes(query.root)):
        raise CommandError(b"Vector expressions are not allowed in FT.HYBRID " + clause)
    return query


def _nodes(root: tree.Node) -> Iterator[tree.Node]:
    waiting = [root]
    while waiting:
        node = waiting.pop()
        yield node
        if isinstance(node, tree.And | tree.Or):
            waiting += node.children
        elif isinstance(node, tree.Not | tree.Maybe):
            waiting.append(node.child)


def _vector_field(definition: IndexDefinition, name: bytes) -> FieldDefinition:
    field = definition.field(name)
    if field is None:
        raise CommandError(b"Unknown field `%b`" % shown(name))
    if field.vector is None:
        raise CommandError(b"Expected a VECTOR field `%b`" % shown(name))
    return field


def _blob(field: FieldDefinition, given: bytes, parameters: dict[bytes, bytes]) -> bytes:
    blob = parameters.get(given[1:]) if given.startswith(b"$") else given
    if blob is None:
        raise CommandError(b"No such parameter `%b`" % shown(given[1:]))
    assert field.vector is not None
    if len(blob) != field.vector.blob_bytes():
        problem = b"query vector blob size (%d) does not match index's expected size (%d)."
        raise CommandError(
            b"Error parsing vector similarity query: " + problem % (len(blob), field.vector.blob_bytes())
        )
    return blob


def _check_aliases(definition: IndexDefinition, aliases: list[bytes]) -> None:
    for name in aliases:
        if definition.field(name) is not None:
            raise CommandError(b"Property `%b` already exists in schema" % shown(name))
        if aliases.count(name) > 1 or name in (_KEY, _SCORE):
            raise CommandError(b"Property `%b` specified more than once" % shown(name))


def _with_limit(steps: list[Step]) -> list[Step]:
    """Add the default LIMIT, unless a SORTBY or LIMIT follows the last GROUPBY."""
    deciding = [step for step in steps if isinstance(step, Arrange | Group)]
    return steps if deciding and isinstance(deciding[-1], Arrange) else [*steps, Arrange()]


def _similarity(field: FieldDefinition, distance: float) -> float:
    """Return a score that falls with the distance: 1 for the same vector, and 0 for the opposite or the farthest."""
    assert field.vector is not None
    if math.isnan(distance):
        return 0.0
    return 1.0 / (1.0 + distance) if field.vector.metric == b"L2" else 1.0 - distance / 2.0


def _highest(pairs: Iterable[tuple[bytes, float]], count: int, budget: Budget) -> dict[bytes, float]:
    return dict(heapq.nsmallest(count, _paid(pairs, budget), _by_falling_value))


def _lowest(pairs: Iterable[tuple[bytes, float]], count: int, budget: Budget) -> dict[bytes, float]:
    return dict(heapq.nsmallest(count, _paid(pairs, budget), _by_rising_value))


def _paid(pairs: Iterable[tuple[bytes, float]], budget: Budget) -> Iterator[tuple[bytes, float]]:
    for pair in pairs:
        budget.spend(1)
        yield pair


def _by_falling_value(pair: tuple[bytes, float]) -> tuple[float, int, bytes]:
    return distance_order(-pair[1]), len(pair[0]), pair[0]


def _by_rising_value(pair: tuple[bytes, float]) -> tuple[float, int, bytes]:
    return distance_order(pair[1]), len(pair[0]), pair[0]
