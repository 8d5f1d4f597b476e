"""The rows of all documents that match, made in turns while clients write in between (search/scans.py)."""

from collections.abc import Callable
from itertools import islice
from operator import itemgetter
from random import Random
from typing import final

from trivet_node.search.aggregation.steps import Arrange, Budget, Row, Table, row_bytes
from trivet_node.search.aggregation.values import Fields
from trivet_node.search.index import Index
from trivet_node.search.matching import Matches
from trivet_node.search.query.tree import Query
from trivet_node.search.scans import Scan
from trivet_node.search.turns import Work, sorted_in_turns
from trivet_node.search.views import View


@final
class CurrentRows(Scan):
    """`make` returns the rows of those matches that pass the filters of the pipeline."""

    def __init__(
        self, index: Index, query: Query, view: View, make: Callable[[Matches], list[Row]], budget: Budget
    ) -> None:
        super().__init__(index, query, view)
        self._make = make
        self._budget = budget
        self._is_following = False
        self.rows: dict[bytes, Fields] = {}
        # The keys whose rows have changed while first() sorts. What it has of them is out of date.
        self._remade: dict[bytes, None] | None = None

    def add(self, matches: Matches) -> None:
        before_bytes = self._budget.spent_bytes
        rows = self._make(matches)
        if self._is_following:
            # Count only what forget() can give back, and so not the rows that a FILTER has dropped.
            self._budget.spent_bytes = before_bytes + sum(map(row_bytes, rows))
        self.rows.update(rows)
        if self._remade is not None:
            self._remade.update((key, None) for key, _ in rows)

    def follow(self) -> None:
        self._is_following = True
        super().follow()
        self._is_following = False

    def forget(self, document: int, key: bytes) -> None:
        if key in self.rows:
            self._budget.give_back((key, self.rows.pop(key)))
        if self._remade is not None:
            self._remade[key] = None

    def first(self, arrange: Arrange, random: Random) -> Work[list[Row]]:
        """Find all rows, and return those that a SORTBY or LIMIT without an offset keeps of them at the end."""
        yield from self.run()
        remade = self._remade = {}
        table = Table(list(self.rows.items()), 0)
        if arrange.order:
            yield from Arrange(arrange.order, 0, len(table.rows)).work(table, self._budget, random)
        else:
            table.rows = yield from sorted_in_turns(table.rows, itemgetter(0))
        unchanged = islice((row for row in table.rows if row[0] not in remade), min(arrange.limit, len(table.rows)))
        candidates = [*unchanged, *((key, self.rows[key]) for key in remade if key in self.rows)]
        table.rows = sorted(candidates, key=itemgetter(0))
        arrange.run(table, self._budget, random)
        return table.rows
