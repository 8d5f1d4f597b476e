"""A position in the tokens of a query, and the values that tokens have once parameters are resolved."""

from typing import Final, final

from trivet_node.search.arguments import shown
from trivet_node.search.query import lexer, tree
from trivet_node.search.query.lexer import Token
from trivet_node.values.doubles import parse_double
from trivet_wire.errors import CommandError

# Each use of a parameter counts, because it makes a copy of the value.
RESOLVED_BYTES_MAX: Final = 16 * 1024 * 1024


def error_at(token: Token, problem: bytes = b"Syntax error") -> CommandError:
    return CommandError(b"%s at offset %d near %s" % (problem, token.offset, shown(token.text)))


def pattern_kind(token: Token) -> int:
    """Return the kind of Pattern that a token is, or -1."""
    if token.kind == lexer.STARTS:
        return tree.PREFIX
    if token.kind == lexer.ENDS:
        return tree.SUFFIX
    if token.kind == lexer.CONTAINS:
        return tree.INFIX
    return tree.WILDCARD if token.kind == lexer.WILD else -1


@final
class Tokens:
    def __init__(self, text: bytes, dialect: int, parameters: dict[bytes, bytes]) -> None:
        self.is_old: bool = dialect == 1
        self._tokens: list[Token] = lexer.split_query(text, dialect)
        self._parameters: dict[bytes, bytes] = parameters
        self._position: int = 0
        self._resolved_bytes: int = 0
        self.next: Token = self._tokens[0]

    def kind_after(self, count: int) -> int:
        """Return the kind of the token that comes `count` places after the next one."""
        at = self._position + count
        return self._tokens[at].kind if at < len(self._tokens) else lexer.END

    def take(self) -> Token:
        token = self.next
        if token.kind == lexer.END:
            raise error_at(token)
        self._position += 1
        self.next = self._tokens[self._position]
        return token

    def accept(self, kind: int) -> bool:
        if self.next.kind != kind:
            return False
        self.take()
        return True

    def expect(self, kind: int) -> Token:
        if self.next.kind != kind:
            raise error_at(self.next)
        return self.take()

    def is_at_term(self) -> bool:
        kind = self.next.kind
        return kind in (lexer.WORD, lexer.NUMBER, lexer.QUOTED) or (kind == lexer.PARAMETER and not self.is_old)

    def term(self) -> bytes:
        """Take a word, a number, quoted text or a parameter, and return its value with any escapes."""
        if not self.is_at_term():
            raise error_at(self.next)
        return self.value(self.take())

    def value(self, token: Token) -> bytes:
        if not token.is_parameter:
            return token.text
        if self.is_old:
            raise error_at(token)
        value = self._parameters.get(token.text)
        if value is None:
            raise CommandError(b"No such parameter `%s`" % shown(token.text))
        self._resolved_bytes += len(value)
        if self._resolved_bytes > RESOLVED_BYTES_MAX:
            raise CommandError(b"ERR The parameters that a query uses are limited to %d bytes" % RESOLVED_BYTES_MAX)
        return value

    def number(self) -> float:
        """Take a number or a parameter, with any minus signs before it."""
        sign = 1.0
        while self.accept(lexer.MINUS):
            sign = -sign
        if self.next.kind != lexer.PARAMETER:
            return sign * float(self.expect(lexer.NUMBER).text)
        token = self.take()
        number = parse_double(self.value(token))
        if number is None:
            raise self.invalid_number(token)
        return sign * number

    def bound(self) -> tuple[float, bool]:
        """Take an end of a range. Return it, and whether it is exclusive."""
        is_exclusive = self.accept(lexer.OPEN)
        if self.next.kind == lexer.PARAMETER and self.value(self.next).startswith(b"("):
            token = self.take()
            number = parse_double(self.value(token)[1:])
            if number is None:
                raise self.invalid_number(token)
            return number, True
        return self.number(), is_exclusive

    def invalid_number(self, token: Token) -> CommandError:
        value = shown(self.value(token))
        return CommandError(b"Invalid numeric value (%s) for parameter `%s`" % (value, shown(token.text)))
