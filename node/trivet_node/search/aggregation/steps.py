"""The steps of a pipeline. Each changes a table of rows in place, and charges its work to a budget.

Rows enter the pipeline in the order of their keys, or of their distances after a KNN query. Groups come in the order of
their first rows. So a result depends neither on the order of writes nor on how the keys are spread over shards.
"""

import itertools
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from operator import itemgetter
from random import Random
from typing import Any, Final, TypeAlias, final

from trivet_node.search.aggregation.expressions import Formula
from trivet_node.search.aggregation.reducers import Reducer
from trivet_node.search.aggregation.values import Fields, Value, identity, is_true, members, sort_key, value_bytes
from trivet_node.search.turns import Work, finished, sorted_in_turns
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

# The key of the row's document, which is empty for a group, and the row's fields.
Row: TypeAlias = tuple[bytes, Fields]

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


class Step(ABC):
    @abstractmethod
    def names(self) -> list[bytes]:
        """Return the properties that the step reads."""

    @abstractmethod
    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        """Raises CommandError."""

    def run(self, table: Table, budget: Budget, random: Random) -> None:
        """Do all the work without a pause."""
        finished(self.work(table, budget, random))


@dataclass
class Apply(Step):
    formula: Formula
    alias: bytes

    def names(self) -> list[bytes]:
        return self.formula.names

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        for _, fields in table.rows:
            budget.spend_on(self.formula, fields)
            value = fields[self.alias] = self.formula.root.result(fields)
            budget.spend(0, value_bytes(value))
            if budget.ends_piece():
                yield


@dataclass
class Filter(Step):
    formula: Formula

    def names(self) -> list[bytes]:
        return self.formula.names

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        kept = []
        for row in table.rows:
            budget.spend_on(self.formula, row[1])
            if is_true(self.formula.root.evaluate(row[1])):
                kept.append(row)
            if budget.ends_piece():
                yield
        table.total -= len(table.rows) - len(kept)
        table.rows = kept


@dataclass
class Rename(Step):
    """Lets a value take the place of another in the middle of the pipeline, although both were loaded at its start."""

    old: bytes
    new: bytes

    def names(self) -> list[bytes]:
        return [self.old]

    def work(self, table: Table, budget: Budget, random: Random) -> Work[None]:
        for _, fields in table.rows:
            if self.old in fields:
                fields[self.new] = fields.pop(self.old)
            budget.spend(1)
            if budget.ends_piece():
                yield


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
            rows = yield from sorted_in_turns(rows, itemgetter(0), reverse=self.order[-1][1])
            for name, descending in reversed(self.order):
                budget.spend(len(rows))
                rows = yield from _sorted_by(rows, name, descending)
        table.rows = rows[self.offset : self.offset + self.limit]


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
        rows: list[Row] = []
        groups = yield from self._groups(table.rows, budget)
        groups.reverse()
        while groups:
            values, group = groups.pop()
            fields: Fields = dict(zip(self.properties, values, strict=True))
            for reducer in self.reducers:
                items: list[Any] = []
                for start in range(0, len(group), _REDUCED_AT_ONCE):
                    some = group[start : start + _REDUCED_AT_ONCE]
                    items += reducer.extract(some)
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
        table.rows, table.total = rows, len(rows)

    def _groups(self, rows: list[Row], budget: Budget) -> Work[list[tuple[tuple[Value, ...], list[Fields]]]]:
        groups: dict[object, tuple[tuple[Value, ...], list[Fields]]] = {}
        for _, fields in rows:
            for values in _combinations(tuple(map(fields.get, self.properties))):
                key = tuple(map(identity, values))
                if key not in groups:
                    _check_group_count(len(groups) + 1)
                    budget.spend(1, ROW_BYTES + value_bytes(values))
                    groups[key] = (values, [])
                groups[key][1].append(fields)
                budget.spend(1 + len(values), 8)
                if budget.ends_piece():
                    yield
        return list(groups.values())


def _combinations(values: tuple[Value, ...]) -> Iterable[tuple[Value, ...]]:
    if tuple not in map(type, values):
        return (values,)
    choices = [members(value) or (None,) for value in values]
    _check_group_count(math.prod(map(len, choices)))
    return itertools.product(*choices)


def _check_group_count(count: int) -> None:
    if count > MAX_GROUPS:
        raise CommandError(b"Aggregate GROUPBY exceeded MAX_AGGREGATE_GROUPS limit of %d groups" % MAX_GROUPS)
