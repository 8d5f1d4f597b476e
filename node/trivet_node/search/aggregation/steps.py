"""The steps of a pipeline. Each changes a table of rows in place, and charges its work to a budget.

Rows enter the pipeline in the order of their keys, or of their distances after a KNN query. Groups come in the order of
their first rows. So a result depends neither on the order of writes nor on how the keys are spread over shards.
"""

import itertools
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from operator import itemgetter
from random import Random
from typing import Any, Final, final

from trivet_node.search.aggregation.cells import ABSENT, Cells, Row, cells_of
from trivet_node.search.aggregation.expressions import Formula
from trivet_node.search.aggregation.reducers import Reducer
from trivet_node.search.aggregation.values import (
    Fields,
    SortKey,
    Value,
    identity,
    is_true,
    members,
    sort_key,
    value_bytes,
)
from trivet_node.search.turns import Work, finished, release_in_turns, sorted_in_turns
from trivet_node.values.allocation import REFERENCE_BYTES
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

MAX_GROUPS: Final = 1_000_000
MAX_MEMORY_BYTES: Final = 512 << 20
_MAX_READ_BYTES: Final = 64 << 20
# A row without its values: the tuple and the dictionary.
ROW_BYTES: Final = 280
# SORTBY without MAX or LIMIT keeps so many rows.
_DEFAULT_LIMIT: Final = 10
# A unit of work takes about a microsecond.
_WORK_BETWEEN_CHECKS: Final = 1000
_BYTES_IN_A_UNIT: Final = 256
_REDUCED_AT_ONCE: Final = 1024
_COMPARED_AT_ONCE: Final = 2048


def row_bytes(row: Row) -> int:
    return ROW_BYTES + sum(len(name) + value_bytes(value) for name, value in row[1].items())


@final
class Budget:
    """Limits the time and the memory of one half of a request. Memory that a step frees is not given back."""

    def __init__(self, check_time: Callable[[], None], memory_bytes: int = MAX_MEMORY_BYTES) -> None:
        self._check_time = check_time
        self._limit_bytes = memory_bytes
        self.spent_bytes = 0
        self._work = 0
        self._has_ended_piece = False

    def spend(self, work: int, size_bytes: int = 0) -> None:
        """Raises CommandError if the time or the memory is used up."""
        self.spent_bytes += size_bytes
        if self.spent_bytes > self._limit_bytes:
            raise CommandError(b"ERR The rows of the aggregation exceed the limit of %d bytes" % self._limit_bytes)
        self._work += work + size_bytes // _BYTES_IN_A_UNIT
        if self._work >= _WORK_BETWEEN_CHECKS:
            self.check_time()

    def spend_on_cells(self, rows: int, columns: int) -> None:
        """Pay for the cells that ROW_BYTES does not cover. They take memory even if they stay empty."""
        self.spend(0, rows * max(0, columns * REFERENCE_BYTES - ROW_BYTES))

    def give_back(self, row: Row) -> None:
        """Take back the memory of a row whose document has changed. Otherwise steady writes would use up the limit."""
        self.spent_bytes -= row_bytes(row)

    def check_time(self) -> None:
        self._work = 0
        self._has_ended_piece = True
        PROGRESS.report()
        self._check_time()

    def ends_piece(self) -> bool:
        """Return True about once in a millisecond of work. A step then yields."""
        has_ended, self._has_ended_piece = self._has_ended_piece, False
        return has_ended

    def spend_on(self, formula: Formula, fields: Fields) -> None:
        """Pay for an evaluation before it begins, because nothing interrupts it."""
        read_bytes = formula.read_bytes(fields)
        if read_bytes > _MAX_READ_BYTES:
            raise CommandError(b"ERR An expression would read more than %d bytes of one row" % _MAX_READ_BYTES)
        self.spend(formula.token_count + read_bytes // _BYTES_IN_A_UNIT)


@dataclass
class Table:
    rows: list[Row]
    # The number of documents or groups, less those that FILTER has dropped. LIMIT and MAX do not lower it.
    total: int
    # Takes the place of `rows` on the way from the only part to a GROUPBY.
    cells: Cells | None = None


class Step:
    def names(self) -> list[bytes]:
        """Return the properties that the step reads."""
        raise NotImplementedError

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        """Raises CommandError."""
        raise NotImplementedError

    def run(self, table: Table, budget: Budget, random: Random) -> None:
        """Do all the work without a pause."""
        finished(self.work(table, budget, random))


class RowStep(Step):
    """A step that looks at one row at a time."""

    def change(self, fields: Fields, budget: Budget) -> bool:
        """Return whether the row stays."""
        raise NotImplementedError

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        kept = []
        for row in table.rows:
            if self.change(row[1], budget):
                kept.append(row)
            if budget.ends_piece():
                yield
        table.total -= len(table.rows) - len(kept)
        table.rows = kept

    def run_on(self, cells: Cells, budget: Budget) -> None:
        read = [(name, cells.column(name)) for name in self.names()]
        name = self.alias if isinstance(self, (Apply, Rename)) else b""
        written = cells.column(name) if isinstance(self, (Apply, Rename)) else None
        fields: Fields = {}
        kept = []
        for at in cells.places:
            for each, values in read:
                if values[at] is ABSENT:
                    fields.pop(each, None)
                else:
                    fields[each] = values[at]
            if self.change(fields, budget):
                kept.append(at)
            if written is not None:
                written[at] = fields.pop(name, written[at])
        cells.places = kept


@dataclass
class Apply(RowStep):
    formula: Formula
    alias: bytes

    def names(self) -> list[bytes]:
        return self.formula.names

    def change(self, fields: Fields, budget: Budget) -> bool:
        budget.spend_on(self.formula, fields)
        value = fields[self.alias] = self.formula.root.result(fields)
        budget.spend(0, value_bytes(value))
        return True


@dataclass
class Filter(RowStep):
    formula: Formula

    def names(self) -> list[bytes]:
        return self.formula.names

    def change(self, fields: Fields, budget: Budget) -> bool:
        budget.spend_on(self.formula, fields)
        return is_true(self.formula.root.evaluate(fields))


@dataclass
class Rename(RowStep):
    """Lets a value take the place of another in the middle of the pipeline, although both were loaded at its start."""

    old: bytes
    alias: bytes

    def names(self) -> list[bytes]:
        return [self.old]

    def change(self, fields: Fields, budget: Budget) -> bool:
        if self.old in fields:
            fields[self.alias] = fields.pop(self.old)
        budget.spend(1)
        return True


@dataclass
class Arrange(Step):
    """SORTBY and LIMIT. Between two GROUPBY they form one step, which stands where the first of them stands.

    Rows that lack a property come last in either direction. Ties go by the key, in the direction of the last property.
    """

    # Each property, and whether its order is descending.
    order: list[tuple[bytes, bool]] = field(default_factory=list)
    offset: int = 0
    limit: int = _DEFAULT_LIMIT

    def names(self) -> list[bytes]:
        return [name for name, _ in self.order]

    def for_part(self) -> "Arrange":
        """Return the step that keeps all rows of one shard that this step may keep of all shards."""
        return Arrange(self.order, 0, self.offset + self.limit)

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        rows = table.rows
        if self.order and self.limit:
            if self.offset + self.limit < min(len(rows), _COMPARED_AT_ONCE):
                budget.spend(len(rows))
                rows = yield from _contenders(rows, self.offset + self.limit, *self.order[0])
            rows = yield from sorted_in_turns(rows, itemgetter(0), reverse=self.order[-1][1])
            for name, descending in reversed(self.order):
                budget.spend(len(rows))
                rows = yield from _sorted_by(rows, name, descending)
        table.rows = rows[self.offset : self.offset + self.limit]


def _contenders(rows: list[Row], count: int, name: bytes, descending: bool) -> Work[list[Row]]:
    """Drop most of the rows that this property alone puts behind the first `count`, so that they need no sorting."""
    kept: list[Row] = []
    first: list[SortKey] = []
    # The last of the first `count` so far.
    edge: SortKey | None = None
    for start in range(0, len(rows), _COMPARED_AT_ONCE):
        for row in rows[start : start + _COMPARED_AT_ONCE]:
            if name in row[1]:
                key = sort_key(row[1][name])
                if edge is None or (key >= edge if descending else key <= edge):
                    first.append(key)
                    kept.append(row)
            elif edge is None:
                kept.append(row)
            if len(first) > 2 * count:
                first = sorted(first, reverse=descending)[:count]
                edge = first[-1]
        yield
    return kept


def _sorted_by(rows: list[Row], name: bytes, descending: bool) -> Work[list[Row]]:
    having = [row for row in rows if name in row[1]]
    yield
    lacking = [row for row in rows if name not in row[1]] if len(having) < len(rows) else []
    return (yield from sorted_in_turns(having, lambda row: sort_key(row[1][name]), descending)) + lacking


@dataclass
class Group(Step):
    """GROUPBY. A missing property counts as null. A row with a list joins one group for each member."""

    properties: list[bytes]
    reducers: list[Reducer]

    def names(self) -> list[bytes]:
        return self.properties + [name for reducer in self.reducers for name in reducer.names]

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        cells = table.cells
        if cells is None:
            cells = yield from self._cells_of(table.rows, budget)
        groups = yield from self._groups(cells, budget)
        groups.reverse()
        inputs = [(reducer, [cells.column(name) for name in reducer.names]) for reducer in self.reducers]
        rows: list[Row] = []
        while groups:
            fields, places = groups.pop()
            for reducer, columns in inputs:
                items: list[Any] = []
                for start in range(0, len(places), _REDUCED_AT_ONCE):
                    some = places[start : start + _REDUCED_AT_ONCE]
                    items += reducer.extract(columns, some)
                    budget.spend(len(some))
                    if budget.ends_piece():
                        yield
                value = fields[reducer.alias] = reducer.reduce(items, random)
                budget.spend(1 + len(items), value_bytes(value))
                if budget.ends_piece():
                    yield
            rows.append((b"", fields))
            budget.spend(1)
            if budget.ends_piece():
                yield
        table.rows, table.total, table.cells = rows, len(rows), None
        for values in cells.columns.values():
            yield from release_in_turns(values)

    def _cells_of(self, rows: list[Row], budget: Budget) -> Work[Cells]:
        names, cells = list(dict.fromkeys(self.names())), Cells([])
        budget.spend_on_cells(len(rows), len(names))
        size = 1 + _COMPARED_AT_ONCE // (1 + len(names))
        for start in range(0, len(rows), size):
            cells.extend(cells_of(rows[start : start + size], names))
            cells.places.extend(range(start, len(cells.keys)))
            budget.check_time()
            yield
        return cells

    def _groups(self, cells: Cells, budget: Budget) -> Work[list[tuple[Fields, list[Any]]]]:
        """Return the properties of each group, and the places of its rows."""
        groups = _Groups(self.properties, budget)
        columns = [cells.column(name) for name in self.properties]
        # As an int, each place would become a new object in its group.
        places: list[Any] = cells.places
        for at in places:
            if not _has_list(columns, at):
                groups.join(columns, at, at)
            else:
                choices = [members(column[at]) or (None,) for column in columns]
                _check_group_count(math.prod(map(len, choices)))
                for values in itertools.product(*choices):
                    groups.join([[value] for value in values], 0, at)
                    if budget.ends_piece():
                        yield
            if budget.ends_piece():
                yield
        return list(zip(groups.fields, groups.places.values(), strict=True))


@final
class _Groups:
    def __init__(self, properties: list[bytes], budget: Budget) -> None:
        self._properties = properties
        self._budget = budget
        self.fields: list[Fields] = []
        self.places: dict[object, list[object]] = {}

    def join(self, columns: list[list[Value]], row: int, place: object) -> None:
        """Add a place to the group whose properties are in this row of `columns`."""
        key = identity(columns[0][row]) if len(columns) == 1 else tuple([identity(each[row]) for each in columns])
        places = self.places.get(key)
        if places is None:
            _check_group_count(len(self.places) + 1)
            values = tuple([None if each[row] is ABSENT else each[row] for each in columns])
            self._budget.spend(1, ROW_BYTES + value_bytes(values))
            self.fields.append(dict(zip(self._properties, values, strict=True)))
            places = self.places[key] = []
        places.append(place)
        self._budget.spend(1 + len(columns), 8)


def _has_list(columns: list[list[Value]], at: int) -> bool:
    return any(isinstance(column[at], tuple) for column in columns)


def _check_group_count(count: int) -> None:
    if count > MAX_GROUPS:
        raise CommandError(b"Aggregate GROUPBY exceeded MAX_AGGREGATE_GROUPS limit of %d groups" % MAX_GROUPS)
