"""Between JSON text and trees.

msgspec does the work, and is imported at first use. It writes strings and floats as RedisJSON does, so its compact
text is canonical: parsing and writing it again gives the same bytes. Of a repeated name, the first position and the
last value count. RedisJSON reads two kinds of integers as floats, `-0` and those beyond 64 bits. Texts that may have
one take a slower way.
"""

import json
import re
from collections.abc import Callable
from typing import Final, final

from mypy_extensions import i64

from trivet_node.values.json.errors import JsonError, decoded
from trivet_node.values.json.pieces import parse_in_pieces
from trivet_node.values.json.sizes import Allowance
from trivet_node.values.json.text_errors import describe_error
from trivet_node.values.json.trees import MAX_DEPTH, nests_deeper
from trivet_node.values.progress import PROGRESS, with_progress

# The limit on a reply that can be much larger than its document: by indentation, or by matches inside other matches.
MAX_REPLY_BYTES: Final = 128 * 1024 * 1024
REPLY_TOO_LARGE: Final = b"ERR the reply would be larger than 128 MB"

# In the shape of a text, digits are zeros, containers begin with a bracket, and all else before a number is a comma.
_SHAPE: Final = bytes.maketrans(b"123456789{:- \t\r\n", b"000000000[,,,,,,")
_LONG_DIGITS: Final = b"0" * 19
_NEGATIVE_ZERO: Final = re.compile(rb"-0(?![^\s,\]}])")
_INTEGER_MIN: Final = -(2**63)
_UNSIGNED_MAX: Final = 2**64 - 1
_LONG_TEXT_BYTES: Final = 64 * 1024
_AT_ONCE_MAX_BYTES: Final = 1024 * 1024


@final
class _Codec:
    """The functions of msgspec. The first call of either imports it."""

    def __init__(self) -> None:
        self.decode: Callable[[bytes], object] = self._first_decode
        self.encode: Callable[[object], bytes] = self._first_encode

    def _first_decode(self, text: bytes) -> object:
        self._load()
        return self.decode(text)

    def _first_encode(self, tree: object) -> bytes:
        self._load()
        return self.encode(tree)

    def _load(self) -> None:
        from msgspec.json import Decoder, Encoder  # noqa: PLC0415 (a node without documents does not need it)

        self.decode = Decoder().decode
        self.encode = Encoder().encode


_CODEC: Final = _Codec()


def parse_json(text: bytes, max_depth: int = MAX_DEPTH, allowance: Allowance | None = None) -> object:
    """Return the tree of a text from outside. Raises JsonError, also if a long text's tree outgrows `allowance`."""
    try:
        if len(text) > _AT_ONCE_MAX_BYTES:
            tree = parse_in_pieces(text, _parse_at_once, allowance=allowance)
        else:
            tree = _parse_at_once(text)
    except (ValueError, OverflowError, RecursionError):
        decoded(text)
        raise JsonError(describe_error(text, max_depth)) from None
    if len(text) > 2 * max_depth and text.count(b"[") + text.count(b"{") > max_depth and nests_deeper(tree, max_depth):
        raise JsonError(describe_error(text, max_depth))
    return tree


def _parse_at_once(text: bytes) -> object:
    tree = parse_canonical(text)
    if _has_long_integer(text.translate(_SHAPE)) or _NEGATIVE_ZERO.search(text) is not None:
        tree = json.loads(text, parse_int=_integer_or_float)
    return tree


def parse_canonical(text: bytes) -> object:
    """Return the tree of a text that json_text() has written."""
    tree = _CODEC.decode(text)
    if len(text) > _LONG_TEXT_BYTES:
        PROGRESS.report()
    return tree


def json_text(tree: object) -> bytes:
    """Return the compact text of a tree."""
    text = _CODEC.encode(tree)
    if len(text) > _LONG_TEXT_BYTES:
        PROGRESS.report()
    return text


def text_to_keep(text: bytes) -> bytes:
    """Return a copy of a result of json_text(), which itself occupies msgspec's buffer: up to half as much again."""
    return memoryview(text).tobytes()


def require_reply_room(values: list[object]) -> None:
    """Raise JsonError if the texts of values that may overlap are too long together."""
    if len(values) > 1:
        size = 0
        for value in values:
            PROGRESS.step()
            size += len(json_text(value))
            if size > MAX_REPLY_BYTES:
                raise JsonError(REPLY_TOO_LARGE)


def copy_tree(tree: object) -> object:
    """Return a tree that shares no container with `tree`."""
    PROGRESS.step()
    # Comprehensions would double the depth of the stack.
    if isinstance(tree, list):
        elements: list[object] = []
        for value in with_progress(tree):
            elements.append(copy_tree(value) if isinstance(value, (dict, list)) else value)
        return elements
    if isinstance(tree, dict):
        members: dict[str, object] = tree.copy()
        for name, value in with_progress(tree.items()):
            if isinstance(value, (dict, list)):
                members[name] = copy_tree(value)
        return members
    return tree


def utf8_length(string: str) -> int:
    return len(string) if string.isascii() else len(string.encode())


def _has_long_integer(shape: bytes) -> bool:
    """Return whether a text may have an integer with 19 digits or more."""
    if _LONG_DIGITS not in shape:
        return False
    return shape.startswith(_LONG_DIGITS) or b"," + _LONG_DIGITS in shape or b"[" + _LONG_DIGITS in shape


def _integer_or_float(digits: str) -> object:
    PROGRESS.step()
    if digits == "-0":
        return -0.0
    number = int(digits)
    return number if _INTEGER_MIN <= number <= _UNSIGNED_MAX else float(number)


@final
class Layout:
    """The options INDENT, NEWLINE and SPACE of JSON.GET."""

    def __init__(self) -> None:
        self.indent: bytes = b""
        self.newline: bytes = b""
        self.space: bytes = b""

    def text(self, tree: object) -> bytes:
        """Return the text of a tree in this layout. Raises JsonError if it is too long."""
        if not (self.indent or self.newline or self.space):
            return json_text(tree)
        text = bytearray()
        self._write(text, tree, 0)
        return bytes(text)

    def _write(self, text: bytearray, tree: object, level: i64) -> None:
        PROGRESS.step()
        if isinstance(tree, dict) and tree:
            before = b"{"
            for name, member in tree.items():
                self._begin_line(text, before, level + 1)
                text.extend(json_text(name) + b":" + self.space)
                self._write(text, member, level + 1)
                before = b","
            self._begin_line(text, b"", level)
            text.extend(b"}")
        elif isinstance(tree, list) and tree:
            before = b"["
            for element in tree:
                self._begin_line(text, before, level + 1)
                self._write(text, element, level + 1)
                before = b","
            self._begin_line(text, b"", level)
            text.extend(b"]")
        else:
            text.extend(json_text(tree))

    def _begin_line(self, text: bytearray, before: bytes, level: i64) -> None:
        if len(text) + len(self.newline) + len(self.indent) * level > MAX_REPLY_BYTES:
            raise JsonError(REPLY_TOO_LARGE)
        text.extend(before + self.newline + self.indent * int(level))
