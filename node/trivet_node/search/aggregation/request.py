"""Runs FT.AGGREGATE in two halves.

A shard turns its matches into rows, and runs the steps that need no other shard: the leading APPLY and FILTER, and a
SORTBY or LIMIT behind them, of which it keeps all rows that may survive. It loads the fields that these steps do not
need only afterwards, for the rows that are left. The merge runs that SORTBY or LIMIT again, and all later steps.

After a KNN query, a shard runs no step, because only the merge knows which rows are among the k nearest.
"""

from collections.abc import Callable
from operator import itemgetter
from random import Random
from typing import TYPE_CHECKING, Any, Final, final

from trivet_node.search import parts
from trivet_node.search.aggregation.columns import Columns
from trivet_node.search.aggregation.loading import Loader
from trivet_node.search.aggregation.replies import write_table
from trivet_node.search.aggregation.steps import ROW_BYTES, Arrange, Budget, Group, Row, Step, Table
from trivet_node.search.aggregation.syntax import Statement
from trivet_node.search.aggregation.values import Fields, Selection, sort_key
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.matching import find_matches
from trivet_node.search.query.parser import parse_query
from trivet_node.search.requests import Request
from trivet_node.search.views import View
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

_SCORE: Final = b"__score"
# Only GROUPBY draws random numbers, and no shard runs it.
_NO_DRAWS: Final = Random(0)
# A part has the total and the rows. Its only lists are those of split(), because no shard runs GROUPBY.
_PART: Final[Any] = tuple[int, list[tuple[bytes, dict[bytes, float | bytes | tuple[bytes, ...] | Selection | None]]]]


@final
class AggregateRequest(Request[Table, Table]):
    def __init__(self, definition: IndexDefinition, statement: Statement) -> None:
        super().__init__(statement.options.timeout_ms)
        self.index_name = definition.name
        # None without WITHCURSOR. The caller keeps the cursors.
        self.cursor = statement.cursor
        self._adds_scores = statement.adds_scores
        self._query = parse_query(definition, statement.query, statement.options)
        columns = Columns(definition, self._query.distance_names + ([_SCORE] if self._adds_scores else []))
        for step in statement.steps:
            columns.add(step)
        self._names = list(columns.names)
        self._part_steps, self._merge_steps = (
            _divide(columns.steps) if self._query.nearest is None else ([], columns.steps)
        )
        self._early, self._late = _loaders(definition, statement.options.dialect, columns, self._part_steps)

    def run_part(self, index: "Index", view: View) -> Table:
        budget = Budget(view.check_time)
        rows = self._matching_rows(index, view, budget)
        table = Table(rows, len(rows))
        self._early.load(table.rows, view, budget)
        for step in self._part_steps:
            step.run(table, budget, _NO_DRAWS)
        self._late.load(table.rows, view, budget)
        return table

    def _matching_rows(self, index: "Index", view: View, budget: Budget) -> list[Row]:
        matches = find_matches(index, self._query, view)
        budget.spend(0, len(matches) * ROW_BYTES)
        rows: list[Row] = [(key, {}) for key in with_progress(matches.keys())]
        for name in self._query.distance_names:
            for (_, fields), distance in zip(with_progress(rows), matches.distances(name), strict=True):
                if distance is not None:
                    fields[name] = distance
        if self._adds_scores:
            for (_, fields), score in zip(with_progress(rows), matches.scores(), strict=True):
                fields[_SCORE] = score
        return sort_in_runs(rows, itemgetter(0))

    def encode_part(self, part: Table) -> bytes:
        return parts.encode((part.total, part.rows))

    def decode_part(self, data: bytes) -> Table:
        total, rows = parts.decode(data, _PART)
        if total < len(rows):
            raise CommandError(parts.UNREADABLE)
        return Table(rows, total)

    def merge(self, parts: list[Table], check_time: Callable[[], None], random: Random) -> Table:
        budget = Budget(check_time)
        table = self._joined(parts)
        for step in self._merge_steps:
            step.run(table, budget, random)
        table.rows = [(key, self._in_order(fields)) for key, fields in with_progress(table.rows)]
        return table

    def _joined(self, parts: list[Table]) -> Table:
        rows = sort_in_runs([row for part in parts for row in part.rows], itemgetter(0))
        nearest = self._query.nearest
        if nearest is None:
            return Table(rows, sum(part.total for part in parts))
        rows = sort_in_runs(rows, lambda row: sort_key(row[1].get(nearest.name)))[: nearest.count]
        return Table(rows, len(rows))

    def _in_order(self, fields: Fields) -> Fields:
        """Return the named fields in the order in which the pipeline has named them, and then those of LOAD *."""
        return {name: fields[name] for name in self._names if name in fields} | fields

    def write_reply(self, reply: ReplyBuffer, result: Table) -> None:
        write_table(reply, result)


def _divide(steps: list[Step]) -> tuple[list[Step], list[Step]]:
    """Return the steps of a shard, and those of the merge."""
    for at, step in enumerate(steps):
        if isinstance(step, Group):
            return steps[:at], steps[at:]
        if isinstance(step, Arrange):
            return [*steps[:at], step.for_part()], steps[at:]
    return steps, []


def _loaders(definition: IndexDefinition, dialect: int, columns: Columns, steps: list[Step]) -> tuple[Loader, Loader]:
    """Return the loaders that run before and after the steps of a shard. What GROUPBY would discard is not loaded."""
    needed_early = {name for step in steps for name in step.names()}
    needed = {name for step in columns.steps for name in step.names()} if columns.is_grouped else set(columns.sources)
    early = {name: source for name, source in columns.sources.items() if name in needed_early}
    late = {name: source for name, source in columns.sources.items() if name in needed and name not in early}
    loads_all = columns.loads_all and not columns.is_grouped
    return Loader(definition, dialect, early, False), Loader(definition, dialect, late, loads_all)


def parse_aggregate(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> AggregateRequest:
    """Parse a whole FT.AGGREGATE. Raises CommandError."""
    return AggregateRequest(definition, Statement(arguments, default_dialect))
