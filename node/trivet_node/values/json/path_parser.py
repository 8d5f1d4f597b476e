"""The grammar of paths, which is that of RedisJSON 8.8. Spaces may stand between any two tokens.

    path       = "$" steps
    steps      = [name | "*"] {"." (name | "*" | bracket) | ".." (name | "*" | bracket) | bracket}
    bracket    = "[" ("*" | slice | integer {"," integer} | string {"," string} | "?" any) "]"
    slice      = [integer] ":" [integer] [":" [positive integer]]
    any        = all {"||" all}
    all        = condition {"&&" condition}
    condition  = "(" any ")" | term [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") term]
    term       = ("@" | "$") steps | number | string | "true" | "false" | "null"

In a string, a backslash may only precede a backslash or the string's own kind of quote.
"""

import re
from typing import Final, NoReturn, final

from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.steps import (
    Children,
    Comparison,
    Condition,
    Constant,
    Descendants,
    Exists,
    Indices,
    Junction,
    Names,
    Slice,
    Step,
    Subpath,
    Term,
)
from trivet_node.values.progress import PROGRESS

MAX_FILTER_DEPTH: Final = 32
# Those of all open filters count together, because each takes room on the stack.
MAX_PARENTHESES_DEPTH: Final = 64

_TOO_DEEP: Final = b"ERR the %b of a path may be nested at most %d deep"
_SPACES: Final = re.compile(" *")
_NAME: Final = re.compile(r"[a-zA-Z0-9_`~+#%$^/:-]+")
_INTEGER: Final = re.compile(r"-?(?:[1-9][0-9]*|0)")
_POSITIVE: Final = re.compile(r"[1-9][0-9]*")
_NUMBER: Final = re.compile(r"-?(?:[1-9][0-9]*|0)(?:\.[0-9]+)?")
_STRING: Final = re.compile(r""""(?:[^"\\]|\\["\\])*+"|'(?:[^'\\]|\\['\\])*+'""")
_ESCAPE: Final = re.compile(r"\\(.)")
_OPERATOR: Final = re.compile(r"[<>]=?|==|!=|=~")
_WORD: Final = re.compile(r"true|false|null")
# Redis 8.10 has operators such as that in `@ in [1]`, which this grammar would take for the name of a member.
# Its `@-1` stays such a name, because programs may use it for the member "-1".
_NEWER_OPERATOR: Final = re.compile(r"[@$](?: +[a-z]+ +\[| +n?in\[)")
_WORDS: Final[dict[str, object]] = {"true": True, "false": False, "null": None}
# An index with more digits lies beyond every array.
_INDEX_DIGITS: Final = 15
_FAR: Final = 10**_INDEX_DIGITS
_INTEGER_DIGITS: Final = 20


@final
class PathParser:
    """Parses one path that begins with `$`."""

    def __init__(self, text: str) -> None:
        self._text: str = text
        self._position: int = 1
        self._open_filters: int = 0
        self._open_parentheses: int = 0

    def parse(self) -> list[Step]:
        steps = self._steps()
        if self._position < len(self._text):
            self._fail("'.', '..', '[' or the end of the path")
        return steps

    def _steps(self) -> list[Step]:
        steps: list[Step] = []
        first = self._name_or_star()
        if first is not None:
            steps.append(first)
        while True:
            if self._accept("["):
                steps.append(self._bracket())
            elif self._accept(".."):
                steps += [Descendants(), self._after_dot()]
            elif self._accept("."):
                steps.append(self._after_dot())
            else:
                return steps

    def _name_or_star(self) -> Step | None:
        name = self._match(_NAME)
        if name:
            return Names([name])
        return Children(None) if self._accept("*") else None

    def _after_dot(self) -> Step:
        step = self._name_or_star()
        if step is not None:
            return step
        if not self._accept("["):
            self._fail("<string>, '*'")
        return self._bracket()

    def _bracket(self) -> Step:
        step: Step
        if self._accept("*"):
            step = Children(None)
        elif self._accept("?"):
            step = Children(self._filter())
        elif self._text.startswith(("'", '"'), self._position):
            names = [self._string()]
            while self._accept(","):
                names.append(self._string())
            step = Names(names)
        else:
            step = self._slice_or_indices()
        self._expect("]")
        return step

    def _slice_or_indices(self) -> Step:
        first = self._match(_INTEGER)
        if self._accept(":"):
            stop = self._match(_INTEGER)
            stride = self._match(_POSITIVE) if self._accept(":") else ""
            return Slice(_index(first or "0"), _index(stop) if stop else _FAR, _index(stride or "1"))
        if not first:
            self._fail("'<number>', '<string>', '*', ['start:end:steps'], '[?(filter_expression)]'")
        indices = [_index(first)]
        while self._accept(","):
            indices.append(_index(self._require(_INTEGER, "'<number>'")))
        return Indices(indices)

    def _filter(self) -> Condition:
        self._open_filters += 1
        if self._open_filters > MAX_FILTER_DEPTH:
            raise JsonError(_TOO_DEEP % (b"filters", MAX_FILTER_DEPTH))
        condition = self._any()
        self._open_filters -= 1
        return condition

    def _any(self) -> Condition:
        parts = [self._all()]
        while self._accept("||"):
            parts.append(self._all())
        return parts[0] if len(parts) == 1 else Junction(parts, False)

    def _all(self) -> Condition:
        parts = [self._condition()]
        while self._accept("&&"):
            parts.append(self._condition())
        return parts[0] if len(parts) == 1 else Junction(parts, True)

    def _condition(self) -> Condition:
        if self._accept("("):
            self._open_parentheses += 1
            if self._open_parentheses > MAX_PARENTHESES_DEPTH:
                raise JsonError(_TOO_DEEP % (b"parentheses", MAX_PARENTHESES_DEPTH))
            inner = self._any()
            self._open_parentheses -= 1
            self._expect(")")
            return inner
        left = self._term()
        operator = self._match(_OPERATOR)
        return Comparison(left, operator, self._term()) if operator else Exists(left)

    def _term(self) -> Term:
        if self._match(_NEWER_OPERATOR):
            raise JsonError(b"ERR Trivet has no operators such as 'in' in the filters of a path")
        if self._accept("@"):
            return Subpath(self._steps(), False)
        if self._accept("$"):
            return Subpath(self._steps(), True)
        if self._text.startswith(("'", '"'), self._position):
            return Constant(self._string())
        word = self._match(_WORD)
        if word:
            return Constant(_WORDS[word])
        number = self._require(_NUMBER, "'@', '$', '<number>', <string>, true, false, null")
        if "." in number or len(number) > _INTEGER_DIGITS:
            return Constant(float(number))
        return Constant(int(number))

    def _string(self) -> str:
        inner = self._require(_STRING, "<string>")[1:-1]
        return _ESCAPE.sub(r"\1", inner) if "\\" in inner else inner

    def _accept(self, token: str) -> bool:
        self._skip_spaces()
        if not self._text.startswith(token, self._position):
            return False
        PROGRESS.step()
        self._position += len(token)
        return True

    def _expect(self, token: str) -> None:
        if not self._accept(token):
            self._fail(f"'{token}'")

    def _match(self, pattern: re.Pattern[str]) -> str:
        """Read a token, and return it. Return an empty string if another one follows."""
        self._skip_spaces()
        found = pattern.match(self._text, self._position)
        if found is None:
            return ""
        self._position = found.end()
        return found.group()

    def _require(self, pattern: re.Pattern[str], expected: str) -> str:
        token = self._match(pattern)
        if not token:
            self._fail(expected)
        return token

    def _skip_spaces(self) -> None:
        if self._text.startswith(" ", self._position):
            spaces = _SPACES.match(self._text, self._position)
            assert spaces is not None
            self._position = spaces.end()

    def _fail(self, expected: str) -> NoReturn:
        position = len(self._text[: self._position].encode())
        reason = f"Error at position {position}: expected one of the following: {expected}"
        raise JsonError(f"Error occurred at position {position}, {reason}".encode())


def _index(digits: str) -> int:
    if len(digits) > _INDEX_DIGITS:
        return -_FAR if digits[0] == "-" else _FAR
    return int(digits)
