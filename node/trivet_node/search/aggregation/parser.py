"""Parse the expressions of APPLY and FILTER, by precedence climbing.

From the weakest operator to the strongest:

    ||      &&      !      == != < <= > >=      + -      * / %      ^

Comparisons do not chain, and ^ groups to the right. A sign belongs to the number behind it, so -2^2 is 4, and there is
no minus before a property. Operands are numbers, inf, texts in either kind of quotes, NULL, @properties and calls.
"""

import re
from typing import Final, NamedTuple, final

from trivet_node.search.aggregation import expressions as nodes
from trivet_node.search.aggregation.expressions import Expression, Formula
from trivet_node.search.aggregation.functions import FUNCTIONS
from trivet_node.search.arguments import shown, unsupported
from trivet_wire.errors import CommandError

MAX_EXPRESSION_BYTES: Final = 65536
MAX_NESTING: Final = 128

_TOKEN: Final = re.compile(
    rb"""[\x00-\x20\x7f]*+(?:
      (?P<number>\d+(?:\.\d+)?(?:[eE][+-]?\d+)?|inf\b)
    | (?P<property>@(?:[\w\x80-\xff]|\\[^A-Za-z0-9])++)
    | (?P<symbol>[A-Za-z]\w*)
    | (?P<text>"(?:\\.|[^"\n])*+"|'(?:\\.|[^'\n])*+')
    | (?P<mark>[=!<>]=|&&|\|\||.)
    | (?P<end>\Z))""",
    re.VERBOSE | re.DOTALL,
)
# A backslash escapes punctuation and white space. Before anything else, it is a backslash.
_ESCAPE: Final = re.compile(rb"\\([!-/:-@\[-`{-~\s])")

_OR, _AND, _NOT, _COMPARISON, _SUM, _PRODUCT, _POWER = range(1, 8)
_STRENGTHS: Final[dict[bytes, int]] = {
    b"||": _OR,
    b"&&": _AND,
    **dict.fromkeys(nodes.COMPARISONS, _COMPARISON),
    **dict.fromkeys((b"+", b"-"), _SUM),
    **dict.fromkeys((b"*", b"/", b"%"), _PRODUCT),
    b"^": _POWER,
}


class _Token(NamedTuple):
    kind: str
    text: bytes
    offset: int


def parse_expression(text: bytes) -> Formula:
    """Parse an expression of FT.AGGREGATE, in which a missing property is an error. Raises CommandError."""
    return _Parser(text, missing_is_false=False).formula()


def parse_condition(text: bytes) -> Formula:
    """Parse the FILTER of FT.CREATE, in which a comparison with a missing property is false. Raises CommandError."""
    return _Parser(text, missing_is_false=True).formula()


def _tokens(text: bytes) -> list[_Token]:
    if len(text) > MAX_EXPRESSION_BYTES:
        raise CommandError(b"Expression exceeds the limit of %d bytes" % MAX_EXPRESSION_BYTES)
    tokens = []
    for found in _TOKEN.finditer(text):
        kind = found.lastgroup or "end"
        tokens.append(_Token(kind, found[kind], found.start(kind)))
        # The parser fails at a quote that is never closed. To look for the end of each would take quadratic time.
        if found[kind] in (b"", b'"', b"'"):
            break
    return tokens


@final
class _Parser:
    def __init__(self, text: bytes, missing_is_false: bool) -> None:
        self._tokens = _tokens(text)
        self._at = 0
        self._depth = 0
        self._open_calls = 0
        self._passes: dict[bytes, int] = {}
        self._missing_is_false = missing_is_false

    def formula(self) -> Formula:
        root = self._expression(_OR)
        if self._next().kind != "end":
            raise self._syntax_error()
        return Formula(root, len(self._tokens), self._passes)

    def _expression(self, weakest: int) -> Expression:
        """Parse up to the first operator that is weaker than `weakest`."""
        self._depth += 1
        if self._depth > MAX_NESTING:
            raise CommandError(b"Expression exceeds the limit of %d levels of nesting" % MAX_NESTING)
        left = self._negation() if self._accept(b"!") else self._operand()
        while (strength := self._next_strength()) >= weakest:
            left = self._operation(left, strength)
        self._depth -= 1
        return left

    def _negation(self) -> Expression:
        operand = self._expression(_NOT)
        return operand.operand if isinstance(operand, nodes.Not) else nodes.Not(operand)

    def _operation(self, left: Expression, strength: int) -> Expression:
        """Parse all operators of one strength that follow `left`, with their operands."""
        rest: list[tuple[bytes, Expression]] = []
        while self._next_strength() == strength:
            if rest and strength == _COMPARISON:
                raise self._syntax_error()
            rest.append((self._take().text, self._expression(min(strength + 1, _POWER))))
        if strength == _COMPARISON:
            return self._condition(nodes.Comparison(nodes.COMPARISONS[rest[0][0]], left, rest[0][1]))
        if strength in (_OR, _AND):
            operands = [left, *(operand for _, operand in rest)]
            return nodes.Logical(strength == _OR, [self._condition(operand) for operand in operands])
        return nodes.Arithmetic(left, [(nodes.ARITHMETIC[mark], operand) for mark, operand in rest])

    def _condition(self, node: Expression) -> Expression:
        may_miss = self._missing_is_false and isinstance(node, nodes.Comparison | nodes.Property)
        return nodes.FalseIfMissing(node) if may_miss else node

    def _operand(self) -> Expression:
        if self._accept(b"("):
            inner = self._expression(_OR)
            self._expect(b")")
            return inner
        kind = self._next().kind
        if kind == "text":
            return nodes.Literal(_ESCAPE.sub(rb"\1", self._take().text[1:-1]))
        if kind == "property":
            name = _ESCAPE.sub(rb"\1", self._take().text[1:])
            self._passes[name] = self._passes.get(name, 0) + 1 + self._open_calls
            return nodes.Property(name)
        return self._symbol() if kind == "symbol" else self._number()

    def _number(self) -> Expression:
        sign = self._take().text if self._next().text in (b"+", b"-") else b""
        if self._next().kind != "number":
            raise self._syntax_error()
        return nodes.Literal(float(sign + self._take().text))

    def _symbol(self) -> Expression:
        name = self._take().text
        if self._accept(b"("):
            return _call(name, self._arguments())
        if name != b"NULL":
            raise CommandError(b"Unknown symbol '%b'" % shown(name))
        return nodes.Literal(None)

    def _arguments(self) -> list[Expression]:
        if self._accept(b")"):
            return []
        self._open_calls += 1
        arguments = [self._expression(_OR)]
        while self._accept(b","):
            arguments.append(self._expression(_OR))
        self._open_calls -= 1
        self._expect(b")")
        return arguments

    def _next(self) -> _Token:
        return self._tokens[self._at]

    def _next_strength(self) -> int:
        return _STRENGTHS.get(self._next().text, 0)

    def _take(self) -> _Token:
        self._at += 1
        return self._tokens[self._at - 1]

    def _accept(self, mark: bytes) -> bool:
        is_next = self._next().text == mark
        if is_next:
            self._at += 1
        return is_next

    def _expect(self, mark: bytes) -> None:
        if not self._accept(mark):
            raise self._syntax_error()

    def _syntax_error(self) -> CommandError:
        token = self._next()
        if token.kind == "end" and self._at:
            token = self._tokens[self._at - 1]
        return CommandError(b"Syntax error at offset %d near '%b'" % (token.offset, shown(token.text)))


def _call(name: bytes, arguments: list[Expression]) -> Expression:
    lowered = name.lower()
    if lowered == b"exists":
        _check_count(name, arguments, 1, 1)
        return nodes.Exists(arguments[0])
    if lowered == b"case":
        _check_count(name, arguments, 3, 3)
        return nodes.Case(*arguments)
    if lowered == b"matched_terms":
        raise unsupported(b"the function matched_terms")
    if lowered not in FUNCTIONS:
        raise CommandError(b"Unknown function name '%b'" % shown(name))
    fewest, most, function = FUNCTIONS[lowered]
    _check_count(name, arguments, fewest, most)
    return nodes.Call(function, arguments)


def _check_count(name: bytes, arguments: list[Expression], fewest: int, most: int) -> None:
    if not fewest <= len(arguments) <= most:
        expected = b"%d" % most if fewest == most else b"between %d and %d" % (fewest, most)
        raise CommandError(b"Function '%b' expects %b arguments, but got %d" % (name, expected, len(arguments)))
