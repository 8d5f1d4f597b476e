"""Reads the arguments of the search commands, with the errors of RediSearch."""

import re
from typing import Final, final

from trivet_node.values.doubles import parse_double
from trivet_wire.errors import CommandError

MISSING: Final = b"Expected an argument, but none provided"
WRONG_TYPE: Final = b"Could not convert argument to expected type"
OUT_OF_BOUNDS: Final = b"Value is outside acceptable bounds"
UNKNOWN: Final = b"Unknown argument"

_INTEGER: Final = re.compile(rb"[+-]?\d{1,19}")
_LARGEST: Final = 2**63 - 1
_SHOWN_BYTES: Final = 128


def shown(text: bytes) -> bytes:
    """Return as much of an argument as an error repeats."""
    return text[:_SHOWN_BYTES]


def unsupported(name: bytes) -> CommandError:
    """Return the error for a feature of RediSearch that would change the result, and that Trivet does not have."""
    return CommandError(b"ERR Trivet does not support " + shown(name))


def bad_arguments(name: bytes, reason: bytes) -> CommandError:
    return CommandError(b"Bad arguments for %s: %s" % (shown(name), reason))


def parse_integer(text: bytes) -> int | None:
    """Return the signed 64-bit integer in `text`, or None."""
    if len(text) < 19 and text.isdigit():
        return int(text)
    if _INTEGER.fullmatch(text) is None or abs(int(text)) > _LARGEST:
        return None
    return int(text)


@final
class Arguments:
    """A position in the arguments of a command. `name` is always the option that an error names."""

    def __init__(self, items: list[bytes], position: int) -> None:
        self.items: list[bytes] = items
        self.position: int = position

    def remaining(self) -> int:
        return len(self.items) - self.position

    def peek(self) -> bytes:
        """Return the next argument in upper case without taking it; an empty string at the end."""
        return self.items[self.position].upper() if self.position < len(self.items) else b""

    def accept(self, word: bytes) -> bool:
        """Take the next argument if it is `word`, which is in upper case."""
        if self.peek() != word:
            return False
        self.position += 1
        return True

    def text(self, name: bytes) -> bytes:
        if self.position >= len(self.items):
            raise bad_arguments(name, MISSING)
        self.position += 1
        return self.items[self.position - 1]

    def integer(self, name: bytes, smallest: int = 0) -> int:
        number = parse_integer(self.text(name))
        if number is None:
            raise bad_arguments(name, WRONG_TYPE)
        if number < smallest:
            raise bad_arguments(name, OUT_OF_BOUNDS)
        return number

    def double(self, name: bytes) -> float:
        number = parse_double(self.text(name))
        if number is None:
            raise bad_arguments(name, WRONG_TYPE)
        return number

    def counted(self, name: bytes) -> list[bytes]:
        """Take a count, and return that many arguments."""
        count = self.integer(name)
        if count > self.remaining():
            raise bad_arguments(name, MISSING)
        self.position += count
        return self.items[self.position - count : self.position]
