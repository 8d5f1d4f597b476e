"""Splits a query into tokens. The longest token wins: `1.5` and `-5` are numbers, `15a` is a word.

Punctuation that means nothing only separates tokens, so `a.b` is two words. Dialect 1 has no quoted text, but a token
for each quote, and neither wildcards nor comparisons.
"""

import re
from typing import Final, final

from trivet_wire.errors import CommandError

QUERY_BYTES_MAX: Final = 4 * 1024 * 1024
# Punctuation that means nothing counts too.
TOKENS_MAX: Final = 100_000
TOO_MANY_TOKENS: Final = b"ERR A query is limited to %d words and signs" % TOKENS_MAX

# The kind of a token of one character is that byte. The others follow.
BAR: Final = 124
OPEN: Final = 40
CLOSE: Final = 41
OPEN_BRACE: Final = 123
CLOSE_BRACE: Final = 125
OPEN_BRACKET: Final = 91
CLOSE_BRACKET: Final = 93
COLON: Final = 58
SEMICOLON: Final = 59
MINUS: Final = 45
TILDE: Final = 126
STAR: Final = 42
PERCENT: Final = 37
QUOTE: Final = 34
END: Final = 256
WORD: Final = 257
NUMBER: Final = 258
QUOTED: Final = 259
FIELD: Final = 260
PARAMETER: Final = 261
ARROW: Final = 262
COMPARISON: Final = 263
STARTS: Final = 264
ENDS: Final = 265
CONTAINS: Final = 266
WILD: Final = 267

_SPACE: Final = 32
_DOLLAR: Final = 36
_APOSTROPHE: Final = 39
_EQUALS: Final = 61
_AT: Final = 64
_BACKSLASH: Final = 92
_SMALL_W: Final = 119
_SINGLE: Final = b'|(){}[]:;-~*%"'
_NUMBER_STARTS: Final = b"0123456789+-.iI"

_ESCAPABLE: Final = rb"[\t-\r -/:-@\[-`{-~]"
_WORD: Final = re.compile(rb"(?:[0-9A-Za-z_\x80-\xff]++|\\%s)++" % _ESCAPABLE)
_ESCAPE: Final = re.compile(rb"\\(%s)" % _ESCAPABLE)
_OLD_NUMBER: Final = re.compile(rb"-?\d++(?:\.\d++)?(?:[Ee]-?\d++)?|[+-]?inf")
_NUMBER: Final = re.compile(rb"[+-]?(?:(?:\d++\.?\d*+|\.\d++)(?:[Ee][+-]?\d++)?|[iI][nN][fF])")
_QUOTED: Final = re.compile(rb""""(?:[^"\\]++|\\.)*+"|'(?:[^'\\]++|\\.)*+'""", re.DOTALL)
_COMPARISON: Final = re.compile(rb"\s*+([=!<>]=|[<>])\s*+(?:\+(?=\$)|(?=[+-]?(?:\.?\d|\$|[iI][nN][fF])))")


@final
class Token:
    """`text` keeps its escapes, but has no quotes, stars, `@` or `$`. It names a parameter if `is_parameter`."""

    def __init__(self, kind: int, text: bytes, offset: int, end: int) -> None:
        self.kind: int = kind
        self.text: bytes = text
        self.offset: int = offset
        self.end: int = end
        self.is_parameter: bool = kind == PARAMETER


def unescaped(text: bytes) -> bytes:
    return _ESCAPE.sub(rb"\1", text) if _BACKSLASH in text else text


def split_query(text: bytes, dialect: int) -> list[Token]:
    """Return the tokens, and END after them."""
    if len(text) > QUERY_BYTES_MAX:
        raise CommandError(b"ERR A query is limited to %d bytes" % QUERY_BYTES_MAX)
    return _Lexer(text, dialect == 1).split()


@final
class _Lexer:
    def __init__(self, text: bytes, is_old: bool) -> None:
        self._text: bytes = text
        self._is_old: bool = is_old
        # The quotes that nothing closes. To look for the end of each would take quadratic time.
        self._unclosed: list[int] = []

    def split(self) -> list[Token]:
        text = self._text
        tokens: list[Token] = []
        at = count = 0
        while at < len(text):
            if text[at] <= _SPACE:
                at += 1
                continue
            count += 1
            if count > TOKENS_MAX:
                raise CommandError(TOO_MANY_TOKENS)
            token = self._token(at)
            if token is None:
                at += 1
                continue
            tokens.append(token)
            at = token.end
            if token.kind == FIELD and not self._is_old and self._byte(at) != COLON:
                found = _COMPARISON.match(text, at)
                if found is not None:
                    tokens.append(Token(COMPARISON, found.group(1), found.start(1), found.end()))
                    at = found.end()
        # An error at the end names the last token.
        last = tokens[-1] if tokens else Token(END, b"", 0, 0)
        tokens.append(Token(END, last.text, last.offset, at))
        return tokens

    def _byte(self, at: int) -> int:
        return self._text[at] if at < len(self._text) else END

    def _token(self, at: int) -> Token | None:
        byte = self._text[at]
        if byte == _AT:
            return self._name(FIELD, at)
        if byte == _EQUALS:
            return Token(ARROW, b"=>", at, at + 2) if self._text.startswith(b"=>", at) else None
        token = self._value(at + 1 if byte == STAR else at)
        if token is not None:
            return self._with_stars(token, at)
        if byte not in _SINGLE:
            return None
        return Token(byte, self._text[at : at + 1], at, at + 1)

    def _with_stars(self, token: Token, at: int) -> Token:
        has_first = token.offset != at
        has_last = self._byte(token.end) == STAR
        if (has_first or has_last) and token.kind != WILD and not (self._is_old and token.is_parameter):
            token.kind = (CONTAINS if has_last else ENDS) if has_first else STARTS
            token.offset = at
            token.end += 1 if has_last else 0
        elif has_first:
            return Token(STAR, b"*", at, at + 1)
        return token

    def _value(self, at: int) -> Token | None:
        """Return the word, number, parameter, wildcard or quoted text that begins here."""
        byte = self._byte(at)
        if byte == _DOLLAR:
            return self._name(PARAMETER, at)
        if byte in (QUOTE, _APOSTROPHE):
            return self._quoted(at)
        wild = self._quoted(at + 1) if byte == _SMALL_W and self._byte(at + 1) in (QUOTE, _APOSTROPHE) else None
        if wild is not None and wild.text:
            token = Token(WILD, wild.text.removeprefix(b"$"), at, wild.end)
            token.is_parameter = wild.text.startswith(b"$")
            return token
        word = _WORD.match(self._text, at)
        if byte != END and byte in _NUMBER_STARTS:
            number = (_OLD_NUMBER if self._is_old else _NUMBER).match(self._text, at)
            if number is not None and (word is None or number.end() >= word.end()):
                return Token(NUMBER, number.group(), at, number.end())
        return None if word is None else Token(WORD, word.group(), at, word.end())

    def _name(self, kind: int, at: int) -> Token | None:
        found = _WORD.match(self._text, at + 1)
        return None if found is None else Token(kind, found.group(), at, found.end())

    def _quoted(self, at: int) -> Token | None:
        if self._is_old or self._text[at] in self._unclosed:
            return None
        found = _QUOTED.match(self._text, at)
        if found is None:
            self._unclosed.append(self._text[at])
            return None
        return Token(QUOTED, self._text[at + 1 : found.end() - 1], at, found.end())
