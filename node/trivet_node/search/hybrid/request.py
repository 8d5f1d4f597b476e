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
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any, Final, final

import msgspec

from trivet_node.search import parts
from trivet_node.search.aggregation.cells import Row
from trivet_node.search.aggregation.columns import Columns
from trivet_node.search.aggregation.loading import SCORE, Loader, cells_for
from trivet_node.search.aggregation.replies import write_fields
from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.steps import ROW_BYTES, Apply, Arrange, Budget, Group, Step, Table
from trivet_node.search.aggregation.syntax import Load
from trivet_node.search.aggregation.values import Fields, in_order
from trivet_node.search.arguments import shown
from trivet_node.search.definitions import FieldDefinition, IndexDefinition
from trivet_node.search.hybrid.syntax import Statement
from trivet_node.search.matching import Matches, distance_order, find_matches, needed_fields
from trivet_node.search.query import tree
from trivet_node.search.query.options import BM25STD_NORM
from trivet_node.search.query.parser import parse_query
from trivet_node.search.requests import Request
from trivet_node.search.scans import Leaders, Rank, find_leaders
from trivet_node.search.turns import Work, mapped_in_turns, sorted_in_turns
from trivet_node.search.views import View
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

_KEY: Final = b"__key"
_DISTANCE: Final = b"__distance"
# About the microseconds for a candidate, from the ranking to the reply.
_CANDIDATE_US: Final = 12
# The scores, the distances and the rows.
_PART: Final[Any] = tuple[dict[bytes, float], dict[bytes, float], list[msgspec.Raw]]
_ROWS: Final[Any] = list[tuple[bytes, dict[bytes, float | bytes | Selection | None]]]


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
        yielded = list(dict.fromkeys([_KEY, SCORE, *aliases]))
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
        optional = {_KEY, SCORE} if loads else {SCORE} if fusion.alias else set()
        self._hidden = set() if columns.is_grouped else optional - named

    def run_part(self, index: "Index", view: View) -> Candidates:
        budget = Budget(view.check_time)
        key_of = index.key_of
        view.expect_work((min(self._window, len(index)) + min(self._vector_count, len(index))) * _CANDIDATE_US)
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
        self._loader.load(rows, index, view, budget)
        return Candidates(scores, distances, rows)

    def part_in_turns(self, index: "Index", view: View) -> Work[Candidates]:
        budget = Budget(view.check_time)

        def complete(values_of: Callable[[Matches], list[float]], matches: Matches) -> list[tuple[Row, float]]:
            rows = cells_for(matches, [], False, budget).rows()
            self._loader.load(rows, index, view, budget)
            return list(zip(rows, values_of(matches), strict=True))

        by_text, by_vector = (
            Leaders(
                index,
                query,
                view,
                count=count,
                rank=partial(_ranks, values, order),
                complete=partial(complete, values),
                discard=lambda item: budget.give_back(item[0]),
            )
            for query, count, values, order in (
                (self._text_query, self._window, Matches.scores, _by_falling_value),
                (self._vector_query, self._vector_count, _distances, _by_rising_value),
            )
        )
        yield from find_leaders(by_text, by_vector)
        scored, measured = by_text.items(), by_vector.items()
        rows = {row[0]: row for row, _ in scored + measured}
        yield
        scores, distances = ({row[0]: value for row, value in pairs} for pairs in (scored, measured))
        return Candidates(scores, distances, list(rows.values()))

    def encode_in_turns(self, part: Candidates) -> Work[bytes]:
        return parts.encode((part.scores, part.distances, (yield from parts.encode_items(part.rows))))

    def decode_in_turns(self, data: bytes) -> Work[Candidates]:
        scores, distances, items = parts.decode(data, _PART)
        rows = yield from parts.decode_items(items, _ROWS)
        if scores.keys() | distances.keys() != {key for key, _ in rows}:
            raise CommandError(parts.UNREADABLE)
        return Candidates(scores, distances, rows)

    def merge_in_turns(self, parts: list[Candidates], check_time: Callable[[], None], random: Random) -> Work[Table]:
        budget = Budget(check_time)
        pairs = yield from sorted_in_turns([pair for part in parts for pair in part.scores.items()], _by_falling_value)
        scores = dict(pairs[: self._window])
        best = max(scores.values(), default=0.0)
        if self._text_query.scorer == BM25STD_NORM and best > 0.0:
            scores = {key: score / best for key, score in scores.items()}
        pairs = yield from sorted_in_turns(
            [pair for part in parts for pair in part.distances.items()], _by_rising_value
        )
        similarities = {key: _similarity(self._field, distance) for key, distance in pairs[: self._vector_count]}
        loaded = dict(row for part in parts for row in part.rows)
        statement = self._statement

        def row_of(pair: tuple[bytes, float]) -> Row:
            key, fused = pair
            fields: Fields = {_KEY: key, SCORE: fused}
            for alias, score in (
                (statement.text_alias, scores.get(key)),
                (statement.vectors.alias, similarities.get(key)),
                (statement.fusion.alias, fused),
            ):
                if alias and score is not None:
                    fields[alias] = score
            fields |= {name: fields[path] for name, path in self._copies.items() if path in fields}
            budget.spend(len(fields), ROW_BYTES)
            return key, loaded[key] | fields

        rows = yield from mapped_in_turns((yield from self._fused(scores, similarities)), row_of)
        table = Table(rows, len(rows))
        for step in self._steps:
            yield from step.work(table, budget, random)
        table.rows = yield from mapped_in_turns(table.rows, lambda row: (row[0], self._shown(row[1])))
        return table

    def _fused(self, scores: dict[bytes, float], similarities: dict[bytes, float]) -> Work[list[tuple[bytes, float]]]:
        """Return each key of the two rankings with its combined score, the highest first."""
        fusion = self._statement.fusion
        fused: dict[bytes, float] = {}
        for ranking, weight in ((scores, fusion.alpha), (similarities, fusion.beta)):
            for rank, (key, score) in enumerate(ranking.items(), 1):
                share = weight * score if fusion.is_linear else 1.0 / (fusion.constant + rank)
                fused[key] = fused.get(key, 0.0) + share
            yield
        return (yield from sorted_in_turns(list(fused.items()), _by_falling_value))

    def _shown(self, fields: Fields) -> Fields:
        """Return the named fields in the order in which the request has named them, and then those of LOAD *."""
        return {name: value for name, value in in_order(fields, self._names).items() if name not in self._hidden}

    def write_in_turns(self, reply: ReplyBuffer, result: Table) -> Work[None]:
        """The caller must append the last item, the duration in milliseconds, because a request has no clock."""
        reply.map(4)
        reply.simple(b"total_results")
        reply.integer(result.total)
        reply.simple(b"results")
        reply.array(len(result.rows))
        yield from mapped_in_turns(result.rows, lambda row: write_fields(reply, row[1]))
        reply.simple(b"warnings")
        reply.array(0)
        reply.simple(b"execution_time")

    def rows_in(self, part_or_result: Any) -> list[Any]:
        holder: Candidates | Table = part_or_result
        return holder.rows


def parse_hybrid(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> HybridRequest:
    """Parse a whole FT.HYBRID. Raises CommandError."""
    return HybridRequest(definition, Statement(arguments, default_dialect))


def _text_query(definition: IndexDefinition, statement: Statement) -> tree.Query:
    query = _query_without_vectors(definition, statement.text, statement, b"SEARCH")
    # As in Redis, a tag only filters here. In FT.SEARCH it also adds to the score.
    for node in tree.nodes_of(query.root):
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
    if query.nearest is not None or any(isinstance(node, tree.VectorRange) for node in tree.nodes_of(query.root)):
        raise CommandError(b"Vector expressions are not allowed in FT.HYBRID " + clause)
    return query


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
        if aliases.count(name) > 1 or name in (_KEY, SCORE):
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


def _distances(matches: Matches) -> list[float]:
    distances = matches.search.distances[_DISTANCE]
    return [distances[document] for document in matches.documents]


def _ranks(
    values_of: Callable[[Matches], list[float]], order: Callable[[tuple[bytes, float]], Rank], matches: Matches
) -> list[Rank]:
    pairs = zip(matches.keys(), values_of(matches), strict=True)
    return [(*order(pair), document) for pair, document in zip(pairs, matches.documents, strict=True)]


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
