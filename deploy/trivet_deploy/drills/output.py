"""Finds errors in the output of an application, in any language. Alone, they never fail a drill.

Languages agree on the shape of a stack trace: a line with the error, and frames that are indented or numbered. Python
prints the error below its frames, and most others above them.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

import attrs

from trivet_deploy.drills.recording import Line

_ERROR: Final = re.compile(
    r"(?i:(error|exception)\b|\b(panic|fatal|critical|failed|refused|timed out|i/o timeout|broken pipe|reset by peer))"
    r"|(?i:connection (is |was )?(lost|closed))|\b(ERR|EOF|ECONN\w+|EPIPE|READONLY|NOSCRIPT|NOAUTH|CLUSTERDOWN)\b"
)
# Compose begins each line with the name of a container.
_SERVICE: Final = re.compile(r"^[\w.-]+[-_]\d+ +\|( |$)")
_FRAME: Final = re.compile(r"\s|$|#\d+ |Stack trace:|goroutine \d|Caused by: ")
# After these lines, the error is still to come.
_OPENING: Final = re.compile(r"Traceback \(most|Exception in thread [^\"]*:$|terminated with exception|^Process \S+:$")
_CHAINED: Final = re.compile(r"During handling of the above|The above exception was")
_UNCAUGHT: Final = re.compile(
    r"(?im)exception in thread|terminated with exc|^process \S+:$|uncaught|unhandled|panic|\bcritical\b"
)
_STOPPED_BY_DRILL: Final = re.compile(r"SIGTERM|SystemExit")
_CLASS: Final = re.compile(r"\b[A-Z]\w+(Error|Exception)[:(].*")
# The recording cuts long lines, so a JSON log may lack its end.
_JSON_MESSAGE: Final = re.compile(r'(?i)"(?:msg|message|event|err|error)"\s*:\s*("(?:[^"\\]|\\.)+")')
_MESSAGE_MAX: Final = 120
_WORD: Final = re.compile(r"[a-z]{3,}")
_NUMBER: Final = re.compile(r"\d+")
# The drill notes a fault, and sees that work has stopped, a little later than the application can.
_EARLY_S: Final = 1.0


@attrs.frozen
class PrintedError:
    """`trace` has the lines that belong to the error, if any."""

    line: Line
    trace: list[str]


def is_about_error(text: str) -> bool:
    return any(pattern.search(text) for pattern in (_ERROR, _OPENING)) or text[:1].isspace()


def find_errors(output: Sequence[Line]) -> list[PrintedError]:
    return [each for each in _errors(output) if not _STOPPED_BY_DRILL.search(each.line.text)]


def is_uncaught(error: PrintedError) -> bool:
    return any(_UNCAUGHT.search(text) for text in (error.line.text, *error.trace))


def message_of(line: Line) -> str:
    """Return the beginning of an error, without the time and the logger's name before its class."""
    text = line.text
    if text.startswith("{"):
        with suppress(ValueError):
            text = ": ".join(dict.fromkeys(map(json.loads, _JSON_MESSAGE.findall(text)))) or text
    text = (found[0] if (found := _CLASS.search(text)) else text).strip()
    return text if len(text) <= _MESSAGE_MAX else f"{text[: _MESSAGE_MAX - 3]}..."


def likely_error(errors: Sequence[PrintedError], since_s: float = -math.inf, activity: str = "") -> Line | None:
    """Return the error that has most likely ended an activity at `since_s`, or None if none was printed.

    The parts that survive print errors at the same time. So an uncaught error comes first, then one that mentions the
    activity, then one with a trace, then the most frequent, and then the earliest. No error is too late, as it may have
    waited in a buffer.
    """
    words = set(_WORD.findall(activity.lower()))
    later = [each for each in errors if each.line.time_s >= since_s - _EARLY_S]
    # Times and ports differ between the repetitions of one error.
    repeats = Counter(_NUMBER.sub("", each.line.text) for each in later)

    def rank(error: PrintedError) -> tuple[bool, int, bool, int]:
        text = "\n".join([error.line.text, *error.trace]).lower()
        mentions = len(words.intersection(_WORD.findall(text)))
        return is_uncaught(error), mentions, any(error.trace), repeats[_NUMBER.sub("", error.line.text)]

    return max(later, key=rank).line if later else None


def _errors(output: Sequence[Line]) -> Iterator[PrintedError]:
    error: Line | None = None
    trace: list[str] = []
    for line in (attrs.evolve(each, text=_SERVICE.sub("", each.text)) for each in output):
        if _CHAINED.match(line.text):
            error = None
        elif _FRAME.match(line.text):
            if error or trace:
                trace.append(line.text)
        elif error and not trace and line.text.startswith("Traceback (most"):
            # A logger has only announced the error, which follows the frames.
            trace, error = [error.text, line.text], None
        else:
            if error:
                yield PrintedError(error, trace)
                error, trace = None, []
            if _OPENING.search(line.text):
                trace.append(line.text)
            # The name of a class, such as queue.Empty, need not sound like an error.
            elif _ERROR.search(line.text) or (trace and re.match(r"(\w+\.)*[A-Z][a-z]\w+(:|$)", line.text)):
                error = line
    if error:
        yield PrintedError(error, trace)
