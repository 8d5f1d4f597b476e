"""The rows of all documents that match, made in turns while clients write in between (search/scans.py)."""

import sys
from collections.abc import Callable
from itertools import islice
from operator import itemgetter
from random import Random
from typing import Final, final

from trivet_node.search.aggregation.cells import ABSENT, Cells, Row
from trivet_node.search.aggregation.steps import ROW_BYTES, Arrange, Budget, Table, row_bytes
from trivet_node.search.aggregation.values import Fields, value_bytes
from trivet_node.search.index import Index
from trivet_node.search.matching import Matches
from trivet_node.search.query.tree import Query
from trivet_node.search.scans import Scan, following
from trivet_node.search.turns import Work, sorted_in_turns
from trivet_node.search.views import View

_SPARE_ROWS: Final = 100


@final
class CurrentRows(Scan):
    """`make` returns the rows of those matches that pass the filters of the pipeline."""

    def __init__(
        self, index: Index, query: Query, view: View, make: Callable[[Matches], list[Row]], budget: Budget
    ) -> None:
        super().__init__(index, query, view)
        self._make = make
        self._budget = budget
        self.rows: dict[bytes, Fields] = {}
        # The keys whose rows have changed while first() sorts. What it has of them is out of date.
        self._remade: dict[bytes, None] | None = None

    def add(self, matches: Matches) -> None:
        before_bytes = self._budget.spent_bytes
        rows = self._make(matches)
        if self.is_following:
            # Count only what forget() can give back, and so not the rows that a FILTER has dropped.
            self._budget.spent_bytes = before_bytes + sum(map(row_bytes, rows))
        self.rows.update(rows)
        if self._remade is not None:
            self._remade.update((key, None) for key, _ in rows)

    def forget(self, document: int, key: bytes) -> None:
        if key in self.rows:
            self._budget.give_back((key, self.rows.pop(key)))
        if self._remade is not None:
            self._remade[key] = None

    def first(self, arrange: Arrange, random: Random) -> Work[list[Row]]:
        """Find all rows, and return those that a SORTBY or LIMIT without an offset keeps of them at the end."""
        yield from self.run()
        # Writes during the sort seldom change so many of the first rows that all must be sorted.
        for count in (2 * arrange.limit + _SPARE_ROWS, sys.maxsize):
            remade = self._remade = {}
            table = Table(list(self.rows.items()), 0)
            if arrange.order:
                yield from Arrange(arrange.order, 0, count).work(table, self._budget, random)
            else:
                table.rows = yield from sorted_in_turns(table.rows, itemgetter(0))
            unchanged = list(islice((row for row in table.rows if row[0] not in remade), arrange.limit))
            if len(unchanged) == arrange.limit or len(table.rows) != count or not arrange.order:
                break
        candidates = [*unchanged, *((key, self.rows[key]) for key in remade if key in self.rows)]
        table.rows = sorted(candidates, key=itemgetter(0))
        arrange.run(table, self._budget, random)
        return table.rows


@final
class CurrentCells(Scan):
    """Does the same as CurrentRows for a GROUPBY. A document that changes gets a new place."""

    def __init__(
        self, index: Index, query: Query, view: View, make: Callable[[Matches], Cells], budget: Budget
    ) -> None:
        super().__init__(index, query, view)
        self._make = make
        self._budget = budget
        self._cells = Cells([])
        self._places: dict[bytes, int] = {}

    def add(self, matches: Matches) -> None:
        before_bytes, start = self._budget.spent_bytes, len(self._cells.keys)
        made = self._make(matches)
        self._cells.extend(made)
        self._places.update(zip(map(made.keys.__getitem__, made.places), map(start.__add__, made.places), strict=True))
        if self.is_following:
            self._budget.spent_bytes = before_bytes + sum(self._bytes_at(start + at) for at in made.places)
            for at in set(range(len(made.keys))).difference(made.places):
                self._clear(start + at)

    def forget(self, document: int, key: bytes) -> None:
        if (at := self._places.pop(key, None)) is not None:
            self._budget.spent_bytes -= self._bytes_at(at)
            self._clear(at)

    def cells(self) -> Work[Cells]:
        """Find all rows, and put them in the order of their keys."""
        yield from following([self], self.run())
        cells = self._cells
        cells.places = yield from sorted_in_turns(list(self._places.values()), cells.keys.__getitem__)
        return cells

    def _bytes_at(self, at: int) -> int:
        return ROW_BYTES + sum(value_bytes(each[at]) for each in self._cells.columns.values() if each[at] is not ABSENT)

    def _clear(self, at: int) -> None:
        for values in self._cells.columns.values():
            values[at] = ABSENT
