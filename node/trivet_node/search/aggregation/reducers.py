"""What REDUCE makes of the rows of a group.

A reducer gets the rows in the order of the pipeline, which is the same on every node, so that even a sum's rounding is.
Reducers of numbers skip values that are none. QUANTILE and COUNT_DISTINCTISH are exact, where RediSearch estimates.
"""

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Final, TypeAlias

from trivet_node.search.aggregation.values import Fields, Value, identity, members, plain, sort_key, to_number
from trivet_node.search.arguments import Arguments, shown, unsupported
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_wire.errors import CommandError

Reduce: TypeAlias = Callable[[list[Fields], Random], Value]

_MAX_SAMPLE: Final = 1000
_REFUSED: Final = (b"HLL", b"HLL_SUM", b"COLLECT")


@dataclass(frozen=True)
class Reducer:
    alias: bytes
    # The properties that it reads.
    names: list[bytes]
    reduce: Reduce


def _numbers(values: Iterable[Value]) -> list[float]:
    return [number for value in values if (number := to_number(value)) is not None]


def _flattened(values: list[Value]) -> list[Value]:
    return [member for value in with_progress(values) for member in members(value)]


def _total(numbers: list[float]) -> float:
    # sum() rounds differently from Python 3.12 on.
    total = 0.0
    for number in numbers:
        total += number
    return total if numbers else math.nan


def _average(values: list[Value]) -> Value:
    numbers = _numbers(with_progress(values))
    return _total(numbers) / max(len(numbers), 1)


def _deviation(values: list[Value]) -> Value:
    """The standard deviation of a sample, by Welford's method."""
    numbers = _numbers(with_progress(_flattened(values)))
    if len(numbers) < 2:
        return 0.0
    mean, squares = numbers[0], 0.0
    for count, number in enumerate(numbers[1:], 2):
        distance = number - mean
        mean += distance / count
        squares += distance * (number - mean)
    return math.sqrt(squares / (len(numbers) - 1)) if squares >= 0 else math.nan


def _distinct(values: list[Value]) -> tuple[Value, ...]:
    first: dict[object, Value] = {}
    for value in with_progress(values):
        first.setdefault(identity(value), value)
    return tuple(first.values())


def _count_distinct(values: list[Value]) -> Value:
    return float(len(_distinct([value for value in values if value is not None])))


_OF_VALUES: Final[dict[bytes, Callable[[list[Value]], Value]]] = {
    b"SUM": lambda values: _total(_numbers(with_progress(values))),
    b"AVG": _average,
    # NaN is neither less nor greater than the first number, so it never wins.
    b"MIN": lambda values: min([math.inf, *_numbers(with_progress(values))]),
    b"MAX": lambda values: max([-math.inf, *_numbers(with_progress(values))]),
    b"STDDEV": _deviation,
    b"COUNT_DISTINCT": _count_distinct,
    b"COUNT_DISTINCTISH": _count_distinct,
    b"TOLIST": lambda values: _distinct(_flattened(values)),
}


def _column(rows: list[Fields], name: bytes) -> list[Value]:
    return [fields[name] for fields in rows if name in fields]


def _quantile(name: bytes, share: float, rows: list[Fields], _: Random) -> Value:
    """The smallest number that is at least as large as `share` of all."""
    numbers = [number for number in _numbers(with_progress(_flattened(_column(rows, name)))) if not math.isnan(number)]
    return sort_in_runs(numbers)[max(math.ceil(share * len(numbers)) - 1, 0)] if numbers else math.nan


def _first_by(name: bytes, by: bytes, descending: bool, rows: list[Fields], _: Random) -> Value:
    candidates = [fields for fields in rows if plain(fields.get(by)) is not None]
    best = max if descending else min
    return best(with_progress(candidates), key=lambda fields: sort_key(fields[by]), default=rows[0]).get(name)


def _sample(name: bytes, size: int, rows: list[Fields], random: Random) -> Value:
    values = _column(rows, name)
    return tuple(values if len(values) <= size else random.sample(values, size))


def _read_property(function: bytes, reader: Arguments) -> bytes:
    if not reader.remaining():
        raise CommandError(b"Missing arguments for " + function)
    return reader.text(function).removeprefix(b"@")


def _read_count(function: bytes, reader: Arguments) -> tuple[list[bytes], Reduce]:
    if reader.remaining():
        raise CommandError(b"Count accepts 0 values only")
    return [], lambda rows, _: float(len(rows))


def _read_simple(function: bytes, reader: Arguments) -> tuple[list[bytes], Reduce]:
    name, reduce = _read_property(function, reader), _OF_VALUES[function.upper()]
    return [name], lambda rows, _: reduce(_column(rows, name))


def _read_quantile(function: bytes, reader: Arguments) -> tuple[list[bytes], Reduce]:
    name, share = _read_property(function, reader), reader.double(function)
    if not 0 <= share <= 1:
        raise CommandError(b"Percentage must be between 0.0 and 1.0")
    if reader.remaining() and not 1 <= reader.integer(b"<resolution>") <= _MAX_SAMPLE:
        raise CommandError(b"Invalid resolution")
    return [name], partial(_quantile, name, share)


def _read_first_value(function: bytes, reader: Arguments) -> tuple[list[bytes], Reduce]:
    name = _read_property(function, reader)
    if not reader.accept(b"BY"):
        return [name], lambda rows, _: rows[0].get(name)
    by = _read_property(function, reader)
    descending = not reader.accept(b"ASC") and reader.accept(b"DESC")
    return [name, by], partial(_first_by, name, by, descending)


def _read_sample(function: bytes, reader: Arguments) -> tuple[list[bytes], Reduce]:
    name, size = _read_property(function, reader), reader.integer(b"<sample size>")
    if size > _MAX_SAMPLE:
        raise CommandError(b"Sample size too large")
    return [name], partial(_sample, name, size)


_READERS: Final[dict[bytes, Callable[[bytes, Arguments], tuple[list[bytes], Reduce]]]] = {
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
    names, reduce = _READERS[function.upper()](function, own)
    if own.remaining():
        raise unknown_argument(arguments[own.position], own.position, function)
    return Reducer(alias, names, reduce)


def _generated_alias(function: bytes, arguments: list[bytes]) -> bytes:
    return (b"__generated_alias" + function + b",".join(argument.lstrip(b"@") for argument in arguments)).lower()


def unknown_argument(argument: bytes, position: int, place: bytes) -> CommandError:
    return CommandError(b"Unknown argument `%b` at position %d for %b" % (shown(argument), position, place))
