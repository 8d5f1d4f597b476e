"""What REDUCE makes of the rows of a group.

A reducer gets the rows in the order of the pipeline, which is the same on every node, so that even a sum's rounding is.
Reducers of numbers skip values that are none. QUANTILE and COUNT_DISTINCTISH are exact, where RediSearch estimates.

A reducer has two halves, so that a large group can take turns. `extract` does the slow work, and gets the columns of
its properties and some places in them at a time. `reduce` gets all that `extract` has returned, in one list.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any, Final, TypeAlias

from trivet_node.search.aggregation.cells import ABSENT
from trivet_node.search.aggregation.values import Value, identity, members, plain, sort_key, to_number
from trivet_node.search.arguments import Arguments, shown, unsupported
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError

Extract: TypeAlias = Callable[[list[list[Value]], list[int]], list[Any]]
Reduce: TypeAlias = Callable[[list[Any], Random], Value]
# The properties that a reducer reads, and its halves.
_Parsed: TypeAlias = tuple[list[bytes], Extract, Reduce]

_MAX_SAMPLE: Final = 1000
_REFUSED: Final = (b"HLL", b"HLL_SUM", b"COLLECT")


@dataclass(frozen=True)
class Reducer:
    alias: bytes
    # The properties that it reads.
    names: list[bytes]
    extract: Extract
    reduce: Reduce


def _numbers(values: list[Value]) -> list[float]:
    return [number for value in values if (number := to_number(value)) is not None]


def _flattened(values: list[Value]) -> list[Value]:
    return [member for value in with_progress(values) for member in members(value)]


def _all_numbers(values: list[Value]) -> list[float]:
    """Return also the numbers in lists."""
    return [number for value in with_progress(_flattened(values)) if (number := to_number(value)) is not None]


def _total(numbers: list[float]) -> float:
    # sum() rounds differently from Python 3.12 on.
    total = 0.0
    for number in numbers:
        total += number
    return total if numbers else math.nan


def _deviation(numbers: list[float]) -> Value:
    """The standard deviation of a sample, by Welford's method."""
    if len(numbers) < 2:
        return 0.0
    mean, squares = numbers[0], 0.0
    for count, number in enumerate(numbers[1:], 2):
        distance = number - mean
        mean += distance / count
        squares += distance * (number - mean)
    return math.sqrt(squares / (len(numbers) - 1)) if squares >= 0 else math.nan


def _identified(values: list[Value]) -> list[tuple[object, Value]]:
    return [(identity(value), value) for value in with_progress(_flattened(values))]


def _distinct(pairs: list[tuple[object, Value]]) -> tuple[Value, ...]:
    first: dict[object, Value] = {}
    for key, value in with_progress(pairs):
        first.setdefault(key, value)
    return tuple(first.values())


def _identities(values: list[Value]) -> list[object]:
    return [identity(value) for value in values if value is not None]


def _count_distinct(identities: list[object]) -> Value:
    return float(len(set(with_progress(identities))))


_OF_VALUES: Final[dict[bytes, tuple[Callable[[list[Value]], list[Any]], Callable[[list[Any]], Value]]]] = {
    b"SUM": (_numbers, _total),
    b"AVG": (_numbers, lambda numbers: _total(numbers) / max(len(numbers), 1)),
    # NaN is neither less nor greater than the first number, so it never wins.
    b"MIN": (_numbers, lambda numbers: min([math.inf, *numbers])),
    b"MAX": (_numbers, lambda numbers: max([-math.inf, *numbers])),
    b"STDDEV": (_all_numbers, _deviation),
    b"COUNT_DISTINCT": (_identities, _count_distinct),
    b"COUNT_DISTINCTISH": (_identities, _count_distinct),
    b"TOLIST": (_identified, _distinct),
}


def _values(column: list[Value], places: list[int]) -> list[Value]:
    return [value for at in places if (value := column[at]) is not ABSENT]


def _ordered_numbers(columns: list[list[Value]], places: list[int]) -> list[float]:
    """Sorted pieces make the sorting of all numbers faster."""
    numbers = _all_numbers(_values(columns[0], places))
    return sort_in_runs([number for number in numbers if not math.isnan(number)])


def _quantile(share: float, numbers: list[float], _: Random) -> Value:
    """The smallest number that is at least as large as `share` of all."""
    return sort_in_runs(numbers)[max(math.ceil(share * len(numbers)) - 1, 0)] if numbers else math.nan


def _first_by(descending: bool, pairs: list[Any]) -> Any:
    """Return the pair of values whose second comes first."""
    candidates = [pair for pair in pairs if plain(pair[1]) is not None]
    best = max if descending else min
    return best(candidates, key=lambda pair: sort_key(pair[1]), default=pairs[0])


def _or_null(value: Value) -> Value:
    return None if value is ABSENT else value


def _sample(size: int, values: list[Value], random: Random) -> Value:
    return tuple(values if len(values) <= size else random.sample(values, size))


def _read_property(function: bytes, reader: Arguments) -> bytes:
    if not reader.remaining():
        raise CommandError(b"Missing arguments for " + function)
    return reader.text(function).removeprefix(b"@")


def _read_count(function: bytes, reader: Arguments) -> _Parsed:
    if reader.remaining():
        raise CommandError(b"Count accepts 0 values only")
    return [], lambda _, places: places, lambda places, _: float(len(places))


def _read_simple(function: bytes, reader: Arguments) -> _Parsed:
    name, (extract, reduce) = _read_property(function, reader), _OF_VALUES[function.upper()]
    return [name], lambda columns, places: extract(_values(columns[0], places)), lambda items, _: reduce(items)


def _read_quantile(function: bytes, reader: Arguments) -> _Parsed:
    name, share = _read_property(function, reader), reader.double(function)
    if not 0 <= share <= 1:
        raise CommandError(b"Percentage must be between 0.0 and 1.0")
    if reader.remaining() and not 1 <= reader.integer(b"<resolution>") <= _MAX_SAMPLE:
        raise CommandError(b"Invalid resolution")
    return [name], _ordered_numbers, partial(_quantile, share)


def _read_first_value(function: bytes, reader: Arguments) -> _Parsed:
    name = _read_property(function, reader)
    if not reader.accept(b"BY"):
        return [name], lambda columns, places: [columns[0][places[0]]], lambda values, _: _or_null(values[0])
    by = _read_property(function, reader)
    descending = not reader.accept(b"ASC") and reader.accept(b"DESC")
    first = partial(_first_by, descending)
    return (
        [name, by],
        lambda columns, places: [first([(columns[0][at], columns[1][at]) for at in places])],
        lambda pairs, _: _or_null(first(pairs)[0]),
    )


def _read_sample(function: bytes, reader: Arguments) -> _Parsed:
    name, size = _read_property(function, reader), reader.integer(b"<sample size>")
    if size > _MAX_SAMPLE:
        raise CommandError(b"Sample size too large")
    return [name], lambda columns, places: _values(columns[0], places), partial(_sample, size)


_READERS: Final[dict[bytes, Callable[[bytes, Arguments], _Parsed]]] = {
    **dict.fromkeys(_OF_VALUES, _read_simple),
    b"COUNT": _read_count,
    b"QUANTILE": _read_quantile,
    b"FIRST_VALUE": _read_first_value,
    b"RANDOM_SAMPLE": _read_sample,
}


def read_reducer(reader: Arguments) -> Reducer:
    """Read `function count argument ... [AS alias]`, which follows REDUCE. Raises CommandError."""
    function = reader.text(b"REDUCE")
    arguments = reader.counted(function)
    alias = reader.text(b"AS") if reader.accept(b"AS") else _generated_alias(function, arguments)
    if function.upper() in _REFUSED:
        raise unsupported(b"the reducer " + function.upper())
    if function.upper() not in _READERS:
        raise CommandError(b"No such reducer: " + shown(function))
    own = Arguments(arguments, 0)
    names, extract, reduce = _READERS[function.upper()](function, own)
    if own.remaining():
        raise unknown_argument(arguments[own.position], own.position, function)
    return Reducer(alias, names, extract, reduce)


def _generated_alias(function: bytes, arguments: list[bytes]) -> bytes:
    return (b"__generated_alias" + function + b",".join([argument.lstrip(b"@") for argument in arguments])).lower()


def unknown_argument(argument: bytes, position: int, place: bytes) -> CommandError:
    return CommandError(b"Unknown argument `%b` at position %d for %b" % (shown(argument), position, place))
