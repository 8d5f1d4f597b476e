"""Which words or tags a pattern stands for. `?` and the edits of a fuzzy word count characters, not bytes."""

import re
from typing import Final, final

from trivet_node.search.query.tree import FUZZY, INFIX, PREFIX, SUFFIX, WILDCARD, Pattern
from trivet_wire.errors import CommandError

PATTERN_BYTES_MAX: Final = 1024
# As in RediSearch, a shorter prefix, suffix or infix matches nothing.
_AFFIX_BYTES_MIN: Final = 2
# Nothing can interrupt a match, whose steps may be as many as the product of both lengths.
_WILDCARD_STEPS_MAX: Final = 1 << 26
_WILD_PART: Final = re.compile(r"\\.|.", re.DOTALL)
_LITERAL_START: Final = re.compile(rb"[^*?\\]*")


def checked_pattern(kind: int, text: bytes, edits: int) -> Pattern:
    if len(text) > PATTERN_BYTES_MAX:
        raise CommandError(b"ERR A prefix, suffix, wildcard or fuzzy word is limited to %d bytes" % PATTERN_BYTES_MAX)
    return Pattern(kind, text, edits)


@final
class Matcher:
    """Tests words. All that fit begin with `start`. It is quickest if the words come in sorted order."""

    def __init__(self, pattern: Pattern) -> None:
        self._kind: int = pattern.kind
        self._text: bytes = pattern.text
        self.is_hopeless: bool = pattern.kind in (PREFIX, SUFFIX, INFIX) and len(pattern.text) < _AFFIX_BYTES_MIN
        self.start: bytes = pattern.text if pattern.kind == PREFIX else b""
        self._expression: re.Pattern[str] | None = None
        self._distance: _Distance | None = None
        if pattern.kind == WILDCARD:
            literal = _LITERAL_START.match(pattern.text)
            self.start = b"" if literal is None else literal.group()
            self._expression = _wildcard_expression(_letters(pattern.text))
        elif pattern.kind == FUZZY:
            self._distance = _Distance(_letters(pattern.text), pattern.edits)

    def fits(self, word: bytes) -> bool:
        if self._distance is not None:
            return len(word) > 0 and self._distance.is_near(_letters(word))
        if self._expression is not None:
            if len(word) * len(self._text) > _WILDCARD_STEPS_MAX:
                raise CommandError(b"ERR The wildcard is too long for a word or tag of %d bytes" % len(word))
            return self._expression.fullmatch(_letters(word)) is not None
        if self._kind == INFIX:
            return word.find(self._text) >= 0
        return word.startswith(self._text) if self._kind == PREFIX else word.endswith(self._text)


def _letters(text: bytes) -> str:
    return text.decode("utf-8", "surrogateescape")


def _wildcard_expression(wildcard: str) -> re.Pattern[str]:
    """The first place where a piece between two stars fits is as good as any, so the expression never goes back."""
    pieces = [""]
    for part in _WILD_PART.findall(wildcard):
        if part == "*":
            pieces.append("")
        else:
            pieces[-1] += "." if part == "?" else re.escape(part[-1])
    middle = "".join([f"(?>.*?{pieces[at]})" for at in range(1, len(pieces) - 1)])
    return re.compile(pieces[0] + middle + (".*" + pieces[-1] if len(pieces) > 1 else ""), re.DOTALL)


@final
class _Distance:
    """Levenshtein's table has a row for each letter of a word. A word reuses the rows of its common start."""

    def __init__(self, target: str, edits: int) -> None:
        self._target: list[int] = [ord(letter) for letter in target]
        self._edits: int = edits
        self._previous: str = ""
        self._rows: list[list[int]] = [list(range(len(target) + 1))]
        # No word that begins like this is near.
        self._hopeless: str = ""

    def is_near(self, word: str) -> bool:
        if abs(len(word) - len(self._target)) > self._edits or (self._hopeless and word.startswith(self._hopeless)):
            return False
        rows = self._rows
        common = 0
        while common < len(rows) - 1 and common < len(word) and word[common] == self._previous[common]:
            common += 1
        del rows[common + 1 :]
        self._previous = word
        for at in range(common, len(word)):
            rows.append(self._next_row(rows[-1], ord(word[at])))
            if min(rows[-1]) > self._edits:
                self._hopeless = word[: at + 1]
                return False
        return rows[-1][-1] <= self._edits

    def _next_row(self, above: list[int], letter: int) -> list[int]:
        left = above[0] + 1
        row = [left]
        for at, wanted in enumerate(self._target):
            replaced = above[at] if wanted == letter else above[at] + 1
            shorter = min(left, above[at + 1]) + 1
            left = min(replaced, shorter)
            row.append(left)
        return row
