"""Runs FT.AGGREGATE in two halves.

A shard turns its matches into rows, and runs the steps that need no other shard: the leading APPLY and FILTER, and a
SORTBY or LIMIT behind them, of which it keeps all rows that may survive. It loads the fields that these steps do not
need only afterwards, for the rows that are left. The merge runs that SORTBY or LIMIT again, and all later steps.

If a GROUPBY follows and no other part will be merged, the part stays in columns (cells.py), which GROUPBY reads.

After a KNN query, a shard runs no step, because only the merge knows which rows are among the k nearest.

The methods that return Work do the same in turns (search/turns.py). Only a part reads documents, which can change
between two turns: a scan follows them (search/scans.py). The merge has rows of its own.
"""

from collections.abc import Callable
from functools import partial
from itertools import chain
from operator import itemgetter
from random import Random
from typing import TYPE_CHECKING, Any, Final, cast, final

from trivet_node.search import parts
from trivet_node.search.aggregation.cells import Cells, Row
from trivet_node.search.aggregation.columns import Columns
from trivet_node.search.aggregation.current_rows import CurrentCells, CurrentRows
from trivet_node.search.aggregation.loading import SCORE, Loader, cells_for
from trivet_node.search.aggregation.replies import write_in_turns
from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.steps import Arrange, Budget, Filter, Group, RowStep, Step, Table
from trivet_node.search.aggregation.syntax import Statement
from trivet_node.search.aggregation.values import in_order, sort_key
from trivet_node.search.definitions import IndexDefinition
from trivet_node.search.matching import Matches, find_matches, needed_fields
from trivet_node.search.query.parser import parse_query
from trivet_node.search.ranking import ranks_by_distance
from trivet_node.search.requests import Request
from trivet_node.search.scans import Leaders, find_leaders, following
from trivet_node.search.turns import Work, mapped_in_turns, release_in_turns, sorted_in_turns
from trivet_node.search.views import View
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError
from trivet_wire.replies import ReplyBuffer

if TYPE_CHECKING:
    from trivet_node.search.index import Index

# About the microseconds for a row on its way through a short pipeline.
_ROW_US: Final = 10
# In columns, a row takes about one for each step, and this many more if its document must be read.
_READ_US: Final = 2
# If a SORTBY or LIMIT keeps no more rows than this, a part that takes turns loads their other fields at its end.
_FEW_ROWS: Final = 2000
# Only GROUPBY draws random numbers, and no shard runs it.
_NO_DRAWS: Final = Random(0)
# The only lists in a part's rows are those of split(), because no shard runs GROUPBY.
_ROWS: Final[Any] = list[tuple[bytes, dict[bytes, float | bytes | tuple[bytes, ...] | Selection | None]]]


@final
class AggregateRequest(Request[Table, Table]):
    def __init__(self, definition: IndexDefinition, arguments: list[bytes], default_dialect: int) -> None:
        statement = Statement(arguments, default_dialect)
        super().__init__(statement.options.timeout_ms)
        self.definition = definition
        # A cursor sends them to the shards again for each read.
        self.arguments = arguments
        self.cursor = statement.cursor
        self._adds_scores = statement.adds_scores
        self._query = parse_query(definition, statement.query, statement.options)
        self.needed_fields = needed_fields(self._query)
        self.dialect = statement.options.dialect
        self.defers_rows = False
        self._keys: list[bytes] | None = None
        columns = self._columns = Columns(
            definition, self._query.distance_names + ([SCORE] if self._adds_scores else [])
        )
        for step in statement.steps:
            columns.add(step)
        self._names = list(columns.names)
        self._part_steps, self._merge_steps = (
            _divide(columns.steps) if self._query.nearest is None else ([], columns.steps)
        )
        self._early, self._late = self._loaders(columns.steps if columns.is_grouped else None)

    def defer_rows(self) -> None:
        """Let a cursor keep only keys, if each row comes from one document. See rows_of() and rows_from().

        The steps up to the last FILTER, SORTBY or LIMIT still run now, because they decide on the keys and the total.
        """
        if self.cursor is None or self._columns.is_grouped or self._query.nearest is not None:
            return
        steps = self._columns.steps
        count = max((at + 1 for at, step in enumerate(steps) if isinstance(step, Filter | Arrange)), default=0)
        self.defers_rows = True
        self._part_steps, self._merge_steps = _divide(steps[:count])
        self._early, self._late = self._loaders(steps[:count])

    def rows_of(self, index: "Index", view: View, keys: list[bytes]) -> list[Row]:
        """Return the finished rows of those keys that match now, in the same order."""
        budget = Budget(view.check_time)
        found = dict(self._rows(find_matches(index, self._query, view, index.documents_of(keys)), budget))
        loader = Loader(self.definition, self.dialect, self._columns.sources, self._columns.loads_all)
        steps = [step for step in self._columns.steps if not isinstance(step, Arrange)]
        table = Table([(key, found[key]) for key in keys if key in found], 0)
        loader.load(table.rows, index, view, budget)
        _run(steps, table, budget)
        return [self._in_order(row) for row in with_progress(table.rows)]

    def limit_to(self, keys: list[bytes]) -> None:
        """Let a shard's part have only these keys, for rows_from()."""
        self._keys = keys

    def rows_from(self, parts: list[Table], keys: list[bytes], check_time: Callable[[], None]) -> list[Row]:
        """Do the same as rows_of() with the parts of all shards."""
        budget = Budget(check_time)
        found = dict(row for part in parts for row in part.rows)
        table = Table([(key, found[key]) for key in keys if key in found], 0)
        _run([step for step in _divide(self._columns.steps)[1] if not isinstance(step, Arrange)], table, budget)
        return [self._in_order(row) for row in table.rows]

    def _loaders(self, steps: list[Step] | None) -> tuple[Loader, Loader]:
        """Return the loaders that run before and after the steps of a shard. With `steps`, only for what those read."""
        sources = self._columns.sources
        needed_early = {name for step in self._part_steps for name in step.names()}
        needed = set(sources) if steps is None else {name for step in steps for name in step.names()}
        early = {name: source for name, source in sources.items() if name in needed_early}
        late = {name: source for name, source in sources.items() if name in needed and name not in early}
        loads_all = self._columns.loads_all and steps is None
        return (
            Loader(self.definition, self.dialect, early, False),
            Loader(self.definition, self.dialect, late, loads_all),
        )

    def run_part(self, index: "Index", view: View) -> Table:
        budget = Budget(view.check_time)
        matches = find_matches(index, self._query, view, None if self._keys is None else index.documents_of(self._keys))
        if self._stays_in_cells(view):
            reads = self._early.reads_documents(index) or self._late.reads_documents(index)
            view.expect_work(len(matches) * (1 + len(self._part_steps) + (_READ_US if reads else 0)))
            cells = self._cells(view, budget, matches, sorts=True)
            return Table([], len(cells.places), cells)
        view.expect_work(len(matches) * _ROW_US)
        rows = sort_in_runs(self._rows(matches, budget), itemgetter(0))
        table = Table(rows, len(rows))
        self._early.load(rows, index, view, budget)
        _run(self._part_steps, table, budget)
        self._late.load(table.rows, index, view, budget)
        return table

    def part_in_turns(self, index: "Index", view: View) -> Work[Table]:
        budget, nearest = Budget(view.check_time), self._query.nearest
        if self._keys is not None:
            view = view.limited_to(self._keys)
        if self._stays_in_cells(view):
            cells = yield from CurrentCells(
                index, self._query, view, partial(self._cells, view, budget), budget
            ).cells()
            return Table([], len(cells.places), cells)
        row_steps = [step for step in self._part_steps if not isinstance(step, Arrange)]
        arrange = next((step for step in self._part_steps if isinstance(step, Arrange)), None)
        keeps_few = arrange is not None and arrange.limit <= _FEW_ROWS

        def make(matches: Matches) -> list[Row]:
            table = Table(self._rows(matches, budget), len(matches))
            self._early.load(table.rows, index, view, budget)
            _run(row_steps, table, budget)
            if not keeps_few:
                self._late.load(table.rows, index, view, budget)
            return table.rows

        rows: list[Row] = []
        if nearest is not None:
            rank = partial(ranks_by_distance, nearest.name)
            leaders = Leaders(
                index, self._query, view, count=nearest.count, rank=rank, complete=make, discard=budget.give_back
            )
            yield from find_leaders(leaders)
            rows = yield from sorted_in_turns(leaders.items(), itemgetter(0))
            return Table(rows, len(rows))
        current = CurrentRows(index, self._query, view, make, budget)
        current.only_keys = self._keys
        if arrange is not None and keeps_few:
            rows = yield from following([current], current.first(arrange, _NO_DRAWS))
            self._late.load(rows, index, view, budget)
        else:
            yield from following([current], current.run())
        unsorted = list(current.rows.items())
        current.rows.clear()
        table = Table(rows, len(unsorted))
        if not keeps_few:
            table.rows = yield from sorted_in_turns(unsorted, itemgetter(0))
            if arrange is not None:
                yield from arrange.work(table, budget, _NO_DRAWS)
        yield from release_in_turns(unsorted)
        return table

    def _rows(self, matches: Matches, budget: Budget) -> list[Row]:
        return cells_for(matches, self._query.distance_names, self._adds_scores, budget).rows()

    def _stays_in_cells(self, view: View) -> bool:
        is_grouped = bool(self._merge_steps) and isinstance(self._merge_steps[0], Group)
        return is_grouped and view.is_only_part and self._query.nearest is None

    def _cells(self, view: View, budget: Budget, matches: Matches, sorts: bool = False) -> Cells:
        """Load the matches, and run the steps of the part. `sorts`: in the order of their keys."""
        cells = cells_for(matches, self._query.distance_names, self._adds_scores, budget)
        budget.spend_on_cells(len(matches), len(self._columns.sources) + len(self._part_steps))
        index, documents = matches.search.index, matches.documents.to_array()
        if sorts:
            cells.places = sort_in_runs(cells.places, cells.keys.__getitem__)
        self._early.fill(cells, documents, index, view, budget)
        for step in self._part_steps:
            cast(RowStep, step).run_on(cells, budget)
        self._late.fill(cells, documents, index, view, budget)
        return cells

    def encode_in_turns(self, part: Table) -> Work[bytes]:
        return parts.encode((part.total, (yield from parts.encode_items(part.rows))))

    def decode_in_turns(self, data: bytes) -> Work[Table]:
        total, items = parts.decode(data, parts.ROWS)
        if total < len(items):
            raise CommandError(parts.UNREADABLE)
        return Table((yield from parts.decode_items(items, _ROWS)), total)

    def merge_in_turns(self, parts: list[Table], check_time: Callable[[], None], random: Random) -> Work[Table]:
        budget = Budget(check_time)
        table = yield from self._joined(parts)
        for step in self._merge_steps:
            before = table.rows
            yield from step.work(table, budget, random)
            if table.rows is not before:
                yield from release_in_turns(before)
        if not self.defers_rows:
            before = table.rows
            table.rows = yield from mapped_in_turns(before, self._in_order)
            yield from release_in_turns(before)
        return table

    def _joined(self, parts: list[Table]) -> Work[Table]:
        rows = list(chain.from_iterable(part.rows for part in parts))
        # A single part is in the order of its keys, or of the SORTBY that the merge begins with.
        if len(parts) > 1:
            rows = yield from sorted_in_turns(rows, itemgetter(0))
        nearest = self._query.nearest
        if nearest is None:
            return Table(rows, sum(part.total for part in parts), parts[0].cells if parts else None)
        rows = yield from sorted_in_turns(rows, lambda row: sort_key(row[1].get(nearest.name)))
        return Table(rows[: nearest.count], min(len(rows), nearest.count))

    def _in_order(self, row: Row) -> Row:
        """Put the named fields in the order in which the pipeline has named them, before those of LOAD *."""
        return row[0], in_order(row[1], self._names)

    def write_in_turns(self, reply: ReplyBuffer, result: Table) -> Work[None]:
        return write_in_turns(reply, result)

    def rows_in(self, part_or_result: Any) -> list[Any]:
        table: Table = part_or_result
        return table.rows


def _divide(steps: list[Step]) -> tuple[list[Step], list[Step]]:
    """Return the steps of a shard, and those of the merge."""
    for at, step in enumerate(steps):
        if isinstance(step, Group):
            return steps[:at], steps[at:]
        if isinstance(step, Arrange):
            return [*steps[:at], step.for_part()], steps[at:]
    return steps, []


def _run(steps: list[Step], table: Table, budget: Budget) -> None:
    for step in steps:
        step.run(table, budget, _NO_DRAWS)


def parse_aggregate(definition: IndexDefinition, arguments: list[bytes], default_dialect: int = 1) -> AggregateRequest:
    """Parse a whole FT.AGGREGATE. Raises CommandError."""
    return AggregateRequest(definition, arguments, default_dialect)
