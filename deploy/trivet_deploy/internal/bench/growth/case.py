"""A case of the growth benchmark, and how its text becomes requests.

The text is quoted as in a shell, and ` ; ` separates requests. Each operation of a pipeline has its own values for:

    $k, $k2      two keys of the scene, which share half of their members    $new       a key that does not exist
    $m, $ms      a member of $k, and five members                            $x, $xs    the same, but not in $k
    $p, $s       the position of $m, and its score                           $v         a value of the scene's kind
    $first, $last, $low, $high    the members at both ends of $k, and their scores
    $n, $i       the size of the scene, and the number of the operation
    $reply       the operation's reply in the step before; $reply_end is the last element of that reply
    $script      a script with one GET; $sha is its digest

A `$` that no letter follows is itself, as in the JSON path `$.name`. Before a letter, write `$$` for it.
"""

import re
import shlex
from collections.abc import Mapping, Sequence
from enum import Enum, auto
from functools import cache
from itertools import groupby
from typing import Final

import attrs

from trivet_wire.connection import encode_request

# A list stands for several arguments. Each character stands for one byte.
Words = Mapping[str, str | list[str]]
_PLACEHOLDER: Final = re.compile(r"\$(\$|[a-z]\w*)")


class Operation(Enum):
    """What the cost of a case refers to."""

    REQUESTS = auto()
    # All calls until the cursor, which is $reply, is 0 again.
    WHOLE_SCAN = auto()
    IDLE_SECOND = auto()
    # One element of the scene, which the server removes by itself after the requests.
    EXPIRY = auto()


@attrs.frozen
class Case:
    """Only `run` is measured. `before` and `undo` run around it, so that the data keep their size.

    `power` is the power of the scene's size in the documented complexity, without logarithms. It is 0 for `HGET`, and
    also for `HMGET`, whose N is the number of arguments. `pipeline` fixes the number of operations that are sent at
    once, if the cost depends on it.
    """

    run: str
    undo: str = ""
    before: str = ""
    power: int = 0
    operation: Operation = Operation.REQUESTS
    label: str = ""
    pipeline: int = 0

    @property
    def name(self) -> str:
        return self.label or _PLACEHOLDER.sub(r"\1", self.run)


@cache
def requests_of(text: str) -> Sequence[Sequence[str]]:
    """Return the words of each request, with their placeholders."""
    return [list(words) for is_end, words in groupby(shlex.split(text), ";".__eq__) if not is_end]


def encode(text: str, words: Words) -> bytes:
    """Return the requests of one operation."""
    encoded = b""
    for request in requests_of(text):
        arguments: list[str] = []
        for word in request:
            value = word if "$" not in word else _filled(word, words)
            arguments += [value] if isinstance(value, str) else value
        encoded += encode_request([argument.encode("latin-1") for argument in arguments])
    return encoded


def _filled(word: str, words: Words) -> str | list[str]:
    if whole := _PLACEHOLDER.fullmatch(word):
        return words[whole[1]] if whole[1] != "$" else "$"
    return _PLACEHOLDER.sub(lambda found: str(_filled(found[0], words)), word)
