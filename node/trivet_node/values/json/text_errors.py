"""Say what is wrong with a text that the fast parser has refused, and where.

Clients compare these texts, so they are RedisJSON's, which come from serde_json. A position names the last byte that
was read.

The scanner needs seconds for a megabyte, and a text that is cut off has its error at the end. So patterns skip the runs
of values that are surely valid. They leave the rest to the scanner: deep nesting, huge numbers, and each error.
"""

import math
import re
from functools import cache
from typing import Final, NoReturn, final

from trivet_node.values.progress import PROGRESS


def _repeated(pattern: bytes) -> bytes:
    """Return a pattern for as many matches as there are, without backtracking.

    Before Python 3.11.5, as on Debian 12, `*+` keeps the bytes of an attempt that has failed midway. An alternative
    that always fails returns to the beginning of the attempt.
    """
    return b"(?:%b|(?!))*+" % pattern


_SPACE: Final = re.compile(rb"[ \t\r\n]*")
_VALID_CHARACTERS: Final = _repeated(
    rb'[^"\\\x00-\x1f]++|\\["\\/bfnrt]|\\u(?![dD][89a-fA-F])[0-9a-fA-F]{4}'
    rb"|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
)
_PLAIN: Final = re.compile(_VALID_CHARACTERS)
_DIGITS: Final = re.compile(rb"[0-9]*")
_HEX: Final = re.compile(rb"[0-9a-fA-F]{4}")
_WORDS: Final[dict[bytes, bytes]] = {b"t": b"true", b"f": b"false", b"n": b"null"}
_HIGH_SURROGATES: Final = range(0xD800, 0xDC00)
_LOW_SURROGATES: Final = range(0xDC00, 0xE000)
# A value in a run has at most so many levels. Each level doubles the length of the patterns.
_RUN_LEVELS: Final = 3
# A pattern reads at most so much between two reports of progress.
_RUN_BYTES: Final = 64 * 1024


def describe_error(text: bytes, max_depth: int) -> bytes:
    """Return the error reply for a text that is no JSON, or is nested too deeply."""
    scanner = _Scanner(text)
    try:
        scanner.document(max_depth)
    except ValueError as error:
        line = text.count(b"\n", 0, scanner.position) + 1
        column = scanner.position - text.rfind(b"\n", 0, scanner.position) - 1
        return f"{error} at line {line} column {column}".encode()
    return b"ERR invalid JSON"


@cache
def _run(is_object: bool) -> re.Pattern[bytes]:
    """Return the pattern for valid members of an object, or elements of an array, each with the comma behind it."""
    space, string = rb"[ \t\r\n]*+", b'"%b"' % _VALID_CHARACTERS
    name = string + space + b":" + space
    value = scalar = string + rb"|-?(?:0|[1-9]\d{0,99})(?:\.\d++)?(?:[eE](?:-\d++|\+?\d\d?))?|true|false|null"
    for _ in range(_RUN_LEVELS):
        elements = _repeated(rb"(?>%b)%b(?:,%b(?!\])|(?=\]))" % (value, space, space))
        members = _repeated(rb"%b(?>%b)%b(?:,%b(?!\})|(?=\}))" % (name, value, space, space))
        value = rb"%b|\[%b%b\]|\{%b%b\}" % (scalar, space, elements, space, members)
    return re.compile(_repeated(rb"%b%b(?>%b)%b," % (space, name if is_object else b"", value, space)))


@final
class _Scanner:
    """Reads a text up to its first error, and raises ValueError there."""

    def __init__(self, text: bytes) -> None:
        self._text: bytes = text
        self.position: int = 0

    def document(self, max_depth: int) -> None:
        self._value(self._token("a value"), max_depth)
        self._skip(_SPACE)
        if self._peek():
            self._fail_at_next("trailing characters")

    def _value(self, first: bytes, allowed: int) -> None:
        PROGRESS.step()
        if first in (b"[", b"{"):
            if allowed == 0:
                raise ValueError("recursion limit exceeded")
            self._container(first == b"{", allowed - 1)
        elif first == b'"':
            self._string()
        elif first == b"-" or first.isdigit():
            self._number(first)
        elif first in _WORDS:
            for letter in _WORDS[first][1:]:
                if self._take("a value")[0] != letter:
                    raise ValueError("expected ident")
        else:
            raise ValueError("expected value")

    def _container(self, is_object: bool, allowed: int) -> None:
        inside, closing = ("an object", b"}") if is_object else ("a list", b"]")
        token = self._token(inside)
        while token != closing:
            self._value(self._name(token) if is_object else token, allowed)
            token = self._token(inside)
            if token == b",":
                if allowed >= _RUN_LEVELS and len(self._text) > _RUN_BYTES:
                    self._skip_some(_run(is_object))
                token = self._token("a value")
                if token == closing:
                    raise ValueError("trailing comma")
            elif token != closing:
                raise ValueError(f"expected `,` or `{closing.decode()}`")

    def _name(self, first: bytes) -> bytes:
        """Read the name of a member and the colon. Return the first byte of the value."""
        if first != b'"':
            raise ValueError("key must be a string")
        self._string()
        if self._token("an object") != b":":
            raise ValueError("expected `:`")
        return self._token("a value")

    def _string(self) -> None:
        while True:
            while self._skip_some(_PLAIN):
                pass
            byte = self._take("a string")
            if byte == b'"':
                return
            if byte != b"\\":
                raise ValueError("control character (\\u0000-\\u001F) found while parsing a string")
            byte = self._take("a string")
            if byte == b"u":
                self._code_point()
            elif byte not in b'"\\/bfnrt':
                raise ValueError("invalid escape")

    def _code_point(self) -> None:
        code = self._hex()
        if code in _HIGH_SURROGATES:
            if self._take("a string") != b"\\" or self._take("a string") != b"u":
                raise ValueError("unexpected end of hex escape")
            if self._hex() in _LOW_SURROGATES:
                return
        elif code not in _LOW_SURROGATES:
            return
        raise ValueError("lone leading surrogate in hex escape")

    def _hex(self) -> int:
        digits = b"".join([self._take("a string") for _ in range(4)])
        if _HEX.fullmatch(digits) is None:
            raise ValueError("invalid escape")
        return int(digits, 16)

    def _number(self, first: bytes) -> None:
        begin = self.position - 1
        if (self._digit() if first == b"-" else first) == b"0" and self._peek().isdigit():
            self._fail_at_next("invalid number")
        self._skip(_DIGITS)
        if self._accept(b"."):
            self._digit()
            self._skip(_DIGITS)
        if self._accept(b"eE"):
            self._accept(b"+-")
            self._digit()
            self._skip(_DIGITS)
        if math.isinf(float(self._text[begin : self.position])):
            raise ValueError("number out of range")

    def _digit(self) -> bytes:
        digit = self._take("a value")
        if not digit.isdigit():
            raise ValueError("invalid number")
        return digit

    def _accept(self, choices: bytes) -> bool:
        is_next = self._peek() != b"" and self._peek() in choices
        self.position += is_next
        return is_next

    def _token(self, inside: str) -> bytes:
        self._skip(_SPACE)
        return self._take(inside)

    def _take(self, inside: str) -> bytes:
        byte = self._peek()
        if not byte:
            raise ValueError(f"EOF while parsing {inside}")
        self.position += 1
        return byte

    def _peek(self) -> bytes:
        return self._text[self.position : self.position + 1]

    def _skip(self, pattern: re.Pattern[bytes]) -> None:
        found = pattern.match(self._text, self.position)
        assert found is not None
        self.position = found.end()

    def _skip_some(self, pattern: re.Pattern[bytes]) -> int:
        """Return the number of bytes that the pattern has skipped, at most _RUN_BYTES."""
        found = pattern.match(self._text, self.position, self.position + _RUN_BYTES)
        assert found is not None
        skipped, self.position = found.end() - self.position, found.end()
        PROGRESS.step_bytes(skipped)
        return skipped

    def _fail_at_next(self, reason: str) -> NoReturn:
        self.position += 1
        raise ValueError(reason)
