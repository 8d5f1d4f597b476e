"""The tree of an expression. Each node evaluates itself on the fields of a row, or raises CommandError.

Arithmetic is that of IEEE 754 and never fails: 1/0 is infinity, and 0/0 is NaN. Conditions give 1 or 0.
A run of operators, such as a+b-c or a||b||c, is one node, so that only nesting makes a tree deep.
"""

import math
import operator
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from trivet_node.search.aggregation.values import (
    Fields,
    Plain,
    Value,
    are_equal,
    compare,
    is_true,
    plain,
    to_number,
    value_bytes,
)
from trivet_wire.errors import CommandError

_NO_VALUE: Final = b"Could not find the value for a parameter name, consider using EXISTS if applicable for "


class MissingValue(CommandError):
    """An expression needs a property that the row lacks."""


def _divide(dividend: float, divisor: float) -> float:
    return dividend / divisor if divisor else dividend * math.copysign(math.inf, divisor)


def _remainder(dividend: float, divisor: float) -> float:
    return math.fmod(dividend, divisor) if divisor and not math.isinf(dividend) else math.nan


def _power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except (OverflowError, ValueError):
        if base < 0 and not exponent.is_integer():
            return math.nan
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


ARITHMETIC: Final[dict[bytes, Callable[[float, float], float]]] = {
    b"+": operator.add,
    b"-": operator.sub,
    b"*": operator.mul,
    b"/": _divide,
    b"%": _remainder,
    b"^": _power,
}
COMPARISONS: Final[dict[bytes, Callable[[Plain, Plain], bool]]] = {
    b"==": are_equal,
    b"!=": lambda left, right: not are_equal(left, right),
    b"<": lambda left, right: compare(left, right) < 0,
    b"<=": lambda left, right: compare(left, right) <= 0,
    b">": lambda left, right: compare(left, right) > 0,
    b">=": lambda left, right: compare(left, right) >= 0,
}


class Expression:
    def evaluate(self, fields: Fields) -> Plain:
        raise NotImplementedError

    def result(self, fields: Fields) -> Value:
        """Return what APPLY stores."""
        return self.evaluate(fields)


@dataclass(frozen=True)
class Literal(Expression):
    value: Plain

    def evaluate(self, fields: Fields) -> Plain:
        return self.value


@dataclass(frozen=True)
class Property(Expression):
    name: bytes

    def evaluate(self, fields: Fields) -> Plain:
        return plain(self.result(fields))

    def result(self, fields: Fields) -> Value:
        try:
            return fields[self.name]
        except KeyError:
            raise MissingValue(_NO_VALUE + self.name) from None


@dataclass(frozen=True)
class Arithmetic(Expression):
    """Applies operators from left to right."""

    first: Expression
    rest: list[tuple[Callable[[float, float], float], Expression]]

    def evaluate(self, fields: Fields) -> Plain:
        number = _operand(self.first.evaluate(fields))
        for calculate, operand in self.rest:
            number = calculate(number, _operand(operand.evaluate(fields)))
        return number


def _operand(value: Plain) -> float:
    number = to_number(value)
    if number is None:
        raise CommandError(b"Could not convert value to a number")
    return number


@dataclass(frozen=True)
class Comparison(Expression):
    holds: Callable[[Plain, Plain], bool]
    left: Expression
    right: Expression

    def evaluate(self, fields: Fields) -> Plain:
        return float(self.holds(self.left.evaluate(fields), self.right.evaluate(fields)))


@dataclass(frozen=True)
class Logical(Expression):
    """|| ends at the first true operand, and && at the first false one."""

    ends_at: bool
    operands: list[Expression]

    def evaluate(self, fields: Fields) -> Plain:
        for operand in self.operands:
            if is_true(operand.evaluate(fields)) == self.ends_at:
                return float(self.ends_at)
        return float(not self.ends_at)


@dataclass(frozen=True)
class Not(Expression):
    operand: Expression

    def evaluate(self, fields: Fields) -> Plain:
        return float(not is_true(self.operand.evaluate(fields)))


@dataclass(frozen=True)
class Call(Expression):
    function: Callable[[list[Plain]], Plain]
    arguments: list[Expression]

    def evaluate(self, fields: Fields) -> Plain:
        return self.function([argument.evaluate(fields) for argument in self.arguments])


@dataclass(frozen=True)
class Exists(Expression):
    """exists(): only a missing property does not exist. Null does."""

    operand: Expression

    def evaluate(self, fields: Fields) -> Plain:
        if isinstance(self.operand, Property):
            return float(self.operand.name in fields)
        self.operand.evaluate(fields)
        return 1.0


@dataclass(frozen=True)
class Case(Expression):
    """case(): evaluates only the branch that the condition chooses."""

    condition: Expression
    if_true: Expression
    if_false: Expression

    def evaluate(self, fields: Fields) -> Plain:
        return (self.if_true if is_true(self.condition.evaluate(fields)) else self.if_false).evaluate(fields)


@dataclass(frozen=True)
class FalseIfMissing(Expression):
    operand: Expression

    def evaluate(self, fields: Fields) -> Plain:
        try:
            return self.operand.evaluate(fields)
        except MissingValue:
            return 0.0


@dataclass(frozen=True)
class Formula:
    """A whole expression, with measures of the work for one row."""

    root: Expression
    token_count: int
    # For each property: how often its value may be read, by an operator or by one of the functions around it.
    passes: dict[bytes, int]

    @property
    def names(self) -> list[bytes]:
        """The properties that the expression uses, in the order of the text."""
        return list(self.passes)

    def read_bytes(self, fields: Fields) -> int:
        """Return at most how many bytes of a row an evaluation reads and copies."""
        size_bytes = 0
        for name, count in self.passes.items():
            size_bytes += count * value_bytes(fields.get(name))
        return size_bytes

    def accepts(self, fields: Fields) -> bool:
        """Return whether the expression is true. If it fails, it is not."""
        try:
            return is_true(self.root.evaluate(fields))
        except CommandError:
            return False
