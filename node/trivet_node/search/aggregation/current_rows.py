"""The rows of all documents that match, made in turns while clients write in between.

The index notes each key that changes. After each pause, the rows of these keys are made again from the current
documents, or removed. So when the last row is made, all rows show the data of that one moment. Only the scores of
unchanged documents keep the statistics of the first turn.
"""

from collections.abc import Callable
from itertools import islice
from operator import itemgetter
from random import Random
from typing import Final, final

from trivet_node.search.aggregation.steps import Arrange, Budget, Row, Table
from trivet_node.search.aggregation.values import Fields
from trivet_node.search.turns import Work, sorted_in_turns

_MADE_AT_ONCE: Final = 128


@final
class CurrentRows:
    """`find` returns a new row for each match among some keys, or among all for None. `complete` loads and filters."""

    def __init__(
        self, find: Callable[[list[bytes] | None], list[Row]], complete: Callable[[list[Row]], list[Row]]
    ) -> None:
        self._find = find
        self._complete = complete
        # The caller has the index note its changed keys here.
        self.changed: dict[bytes, None] = {}
        self.rows: dict[bytes, Fields] = {}
        # The keys whose rows were made again during the current pass. What that pass has of them is out of date.
        self._remade: dict[bytes, None] = {}

    def make_all(self) -> Work[None]:
        found = self._find(None)
        while found:
            rows = [row for row in found[-_MADE_AT_ONCE:] if row[0] not in self._remade]
            del found[-_MADE_AT_ONCE:]
            self.rows.update(self._complete(rows))
            yield
            self._follow_changes()

    def first(self, arrange: Arrange, budget: Budget, random: Random) -> Work[list[Row]]:
        """Return the rows that a SORTBY or LIMIT without an offset keeps of the rows as they are at the end."""
        self._remade = {}
        table = Table(list(self.rows.items()), 0)
        for _ in _put_in_order(table, arrange.order, budget, random):
            yield
            self._follow_changes()
        unchanged = islice(
            (row for row in table.rows if row[0] not in self._remade), min(arrange.limit, len(table.rows))
        )
        candidates = [*unchanged, *((key, self.rows[key]) for key in self._remade if key in self.rows)]
        table.rows = sorted(candidates, key=itemgetter(0))
        arrange.run(table, budget, random)
        return table.rows

    def _follow_changes(self) -> None:
        if self.changed:
            keys = list(self.changed)
            self._remade.update(self.changed)
            self.changed.clear()
            for key in keys:
                self.rows.pop(key, None)
            self.rows.update(self._complete(self._find(keys)))


def _put_in_order(table: Table, order: list[tuple[bytes, bool]], budget: Budget, random: Random) -> Work[None]:
    if order:
        yield from Arrange(order, 0, len(table.rows)).work(table, budget, random)
    else:
        table.rows = yield from sorted_in_turns(table.rows, itemgetter(0))
