"""cjson.decode(). (Redis: deps/lua/src/lua_cjson.c, version 2.1.0.)

No library for JSON reads this dialect. A string may have any bytes but NUL, also if they are no UTF-8. A number is
whatever strtod() of C takes, such as `0x1f`, `+1`, `01`, `1.`, `1e999` or `nan`. A NUL ends the text.
"""

import re
from typing import Final, final

from mypy_extensions import i64

from trivet_node.scripting.arguments import parse_number
from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.tables import STACK_MAX, TableBuilder

# A token of one character is that character's code. The others have the code of a character that can begin them.
_END: Final = 0
_STRING: Final = 34
_COMMA: Final = 44
_NUMBER: Final = 48
_COLON: Final = 58
_ARRAY: Final = 91
_ARRAY_END: Final = 93
_NULL: Final = 110
_BOOLEAN: Final = 116
_OBJECT: Final = 123
_OBJECT_END: Final = 125
# A token that has an error.
_INVALID: Final = -1
_NAMES: Final[dict[int, bytes]] = {
    _END: b"T_END",
    _STRING: b"T_STRING",
    _COMMA: b"T_COMMA",
    _NUMBER: b"T_NUMBER",
    _COLON: b"T_COLON",
    _ARRAY: b"T_ARR_BEGIN",
    _ARRAY_END: b"T_ARR_END",
    _NULL: b"T_NULL",
    _BOOLEAN: b"T_BOOLEAN",
    _OBJECT: b"T_OBJ_BEGIN",
    _OBJECT_END: b"T_OBJ_END",
}
_SPACE: Final = 32
_PLUS: Final = 43
_MINUS: Final = 45
_POINT: Final = 46
_ZERO: Final = 48
_NINE: Final = 57
_BACKSLASH: Final = 92
_E: Final = 101
_X: Final = 120
# The bit that makes a letter lowercase.
_LOWER: Final = 32
_UNINTERRUPTED_BYTES: Final = 65536
# In place of the number of an array's elements.
_IN_OBJECT: Final = -1

_ESCAPED: Final[dict[int, int]] = dict(zip(b'"\\/bfnrt', b'"\\/\b\f\n\r\t', strict=True))
# A pair of surrogates, or a character that is none.
_UNICODE: Final = re.compile(rb"\\u(?i:d[89ab][0-9a-f]{2})\\u(?i:d[c-f][0-9a-f]{2})|\\u(?i:(?!d[89a-f])[0-9a-f]{4})")
_INVALID_NUMBER: Final = re.compile(rb"\+|-?(?:0[x0-9]|inf|nan)", re.IGNORECASE)
_STRTOD: Final = re.compile(
    rb"[+-]?(?:0x(?:[0-9a-f]+\.?[0-9a-f]*|\.[0-9a-f]+)(?:p[+-]?[0-9]+)?"
    rb"|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:e[+-]?[0-9]+)?|infinity|inf|nan(?:\([0-9a-z_]*\))?)",
    re.IGNORECASE,
)


@final
class JsonDecoder:
    """Decodes one text. `accepts_invalid`: it may have numbers that JSON forbids."""

    def __init__(self, text: bytes, builder: TableBuilder, depth_max: i64, accepts_invalid: bool) -> None:
        if len(text) >= 2 and (text[0] == 0 or text[1] == 0):
            raise ScriptError(b"JSON parser does not support UTF-16 or UTF-32")
        # With this end, no loop needs to check the length.
        self._text: bytes = text.partition(b"\0")[0] + b"\0"
        self._builder: TableBuilder = builder
        self._depth_max: i64 = depth_max
        self._accepts_invalid: bool = accepts_invalid
        # Where the last token or its error begins, where the token ends, and its value or its error.
        self._mark: i64 = 0
        self._position: i64 = 0
        self._value: object = None
        # For each table around the open one, the number of its elements so far, or _IN_OBJECT.
        self._outer: list[int] = []
        # Whether the last token has opened a table.
        self._is_first: bool = False
        # The number of values that Redis would have on its stack.
        self._stack_size: i64 = 1

    def decode(self) -> object:
        """Return the Lua value. Raises ScriptError or LuaMemoryError."""
        first = self._next()
        if first in (_STRING, _NUMBER, _BOOLEAN, _NULL):
            value = self._value
            self._read_end()
            return value
        count = self._read_value(first, 0)
        while self._outer:
            token = self._next()
            if token == (_OBJECT_END if count == _IN_OBJECT else _ARRAY_END):
                self._builder.add(None, self._builder.end, self._position)
                self._stack_size -= 2 if count == _IN_OBJECT else 1
                count = self._outer.pop()
                self._is_first = False
            elif self._is_first:
                count = self._read_value(token, count)
            elif token == _COMMA:
                count = self._read_value(self._next(), count)
            else:
                raise self._expected(b"comma or object end" if count == _IN_OBJECT else b"comma or array end", token)
        self._read_end()
        return self._builder.finish(self._position)

    def _read_end(self) -> None:
        token = self._next()
        if token != _END:
            raise self._expected(b"the end", token)

    def _read_value(self, token: i64, count: i64) -> i64:
        """Add the element that begins with `token` to a table with `count` elements. Return the open table's count."""
        key: object
        if count == _IN_OBJECT:
            if token != _STRING:
                raise self._expected(b"object key string", token)
            key = self._value
            token = self._next()
            if token != _COLON:
                raise self._expected(b"colon", token)
            token = self._next()
        else:
            count += 1
            key = count
        self._is_first = token in (_OBJECT, _ARRAY)
        if self._is_first:
            self._outer.append(count)
            self._stack_size += 2 if token == _OBJECT else 1
            if len(self._outer) > self._depth_max or self._stack_size >= STACK_MAX:
                shown = (len(self._outer), self._position)
                raise ScriptError(b"Found too many nested data structures (%d) at character %d" % shown)
            self._builder.add(key, self._builder.table, self._position)
            return _IN_OBJECT if token == _OBJECT else 0
        if token not in (_STRING, _NUMBER, _BOOLEAN, _NULL):
            raise self._expected(b"value", token)
        self._builder.add(key, self._value, self._position)
        return count

    def _next(self) -> i64:
        """Read a token, and return its kind."""
        text, at = self._text, self._position
        code: i64 = text[at]
        while code in (_SPACE, 10, 13, 9):
            at += 1
            code = text[at]
        self._mark = at
        if code == _STRING:
            return self._read_string(at + 1)
        if code in (_COMMA, _COLON, _ARRAY, _ARRAY_END, _OBJECT, _OBJECT_END, _END):
            self._position = at + 1
            return code
        if _ZERO <= code <= _NINE or code == _MINUS:
            return self._read_number(at)
        return self._read_word(at)

    def _read_word(self, at: i64) -> i64:
        text = self._text
        word = text[at : at + 4]
        if word == b"true":
            return self._found(_BOOLEAN, True, at + 4)
        if word == b"null":
            return self._found(_NULL, self._builder.null, at + 4)
        if text[at : at + 5] == b"false":
            return self._found(_BOOLEAN, False, at + 5)
        if self._accepts_invalid and _INVALID_NUMBER.match(text, at):
            return self._read_odd_number(at)
        return self._invalid(b"invalid token", at)

    def _read_string(self, begin: i64) -> i64:
        text = self._text
        quote: i64 = text.find(b'"', begin)
        value = text[begin:quote] if quote >= 0 else b"\\"
        return self._found(_STRING, value, quote + 1) if value.find(b"\\") < 0 else self._read_escaped(begin)

    def _read_escaped(self, at: i64) -> i64:
        """Read a string that has a backslash, or no end."""
        text = self._text
        value = bytearray()
        flush_at = at + _UNINTERRUPTED_BYTES
        while True:
            code: i64 = text[at]
            if code == _STRING:
                return self._found(_STRING, bytes(value), at + 1)
            if code == _END:
                return self._invalid(b"unexpected end of string", at)
            if at > flush_at:
                # The bytes of this string count for a later batch.
                self._builder.flush(self._mark)
                flush_at = at + _UNINTERRUPTED_BYTES
            if code != _BACKSLASH:
                begin = at
                while code not in (_STRING, _BACKSLASH, _END) and at <= flush_at:
                    at += 1
                    code = text[at]
                value += text[begin:at]
            elif escaped := _ESCAPED.get(text[at + 1]):
                value.append(escaped)
                at += 2
            elif match := _UNICODE.match(text, at):
                value += bytes.fromhex(match.group().replace(b"\\u", b"").decode()).decode("utf-16-be").encode()
                at = match.end()
            else:
                is_unicode = text.startswith(b"\\u", at)
                return self._invalid(b"invalid unicode escape code" if is_unicode else b"invalid escape code", at)

    def _read_number(self, begin: i64) -> i64:
        """Read a number that begins with a digit or a minus."""
        text = self._text
        first = begin + 1 if text[begin] == _MINUS else begin
        end = self._after_digits(first)
        if end == first or (text[first] == _ZERO and (end > first + 1 or text[end] | _LOWER == _X)):
            return self._read_odd_number(begin)
        if text[end] == _POINT:
            end = self._after_digits(end + 1)
        if text[end] | _LOWER == _E:
            first = end + 2 if text[end + 1] in (_PLUS, _MINUS) else end + 1
            if (last := self._after_digits(first)) > first:
                end = last
        return self._found(_NUMBER, float(text[begin:end]), end)

    def _read_odd_number(self, begin: i64) -> i64:
        """Read a number that does not begin as those of JSON do."""
        match = _STRTOD.match(self._text, begin)
        if match is None or (not self._accepts_invalid and _INVALID_NUMBER.match(self._text, begin)):
            return self._invalid(b"invalid number", begin)
        return self._found(_NUMBER, parse_number(match.group().partition(b"(")[0]), match.end())

    def _after_digits(self, at: i64) -> i64:
        text = self._text
        while _ZERO <= text[at] <= _NINE:
            at += 1
        return at

    def _found(self, token: i64, value: object, end: i64) -> i64:
        self._value, self._position = value, end
        return token

    def _invalid(self, reason: bytes, at: i64) -> i64:
        self._value, self._mark = reason, at
        return _INVALID

    def _expected(self, what: bytes, token: i64) -> ScriptError:
        found = _NAMES.get(token, self._value)
        return ScriptError(b"Expected %s but found %s at character %d" % (what, found, self._mark + 1))
