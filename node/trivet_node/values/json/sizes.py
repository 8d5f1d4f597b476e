"""The memory of trees, and its limits.

The figures follow CPython's layout, but depend only on the contents. So a primary and its replicas agree on whether a
document is too large, and an edit can correct a document's figure by a difference.

The parser gives equal short names one shared string. The names in small objects, which are mostly records, therefore
count as free. Those in large objects are mostly unique, and count in full.
"""

from typing import Any, Final, final

from mypy_extensions import i64

from trivet_node.values.allocation import LIST_BYTES, NUMBER_BYTES, REFERENCE_BYTES, allocated_bytes
from trivet_node.values.json.errors import JsonError
from trivet_node.values.json.trees import MAX_DEPTH, MAX_LOADED_DEPTH
from trivet_node.values.progress import PROGRESS

# An object with more members is no record.
RECORD_MEMBERS: Final = 32
_SHARED_NAME_LENGTH: Final = 32
_FIRST_SHARED: Final = -5
_LAST_SHARED: Final = 256
_ASCII_BYTES: Final = 49
_UNICODE_BYTES: Final = 72
_DICT_BYTES: Final = 64
_TABLE_BYTES: Final = 32
_ENTRY_BYTES: Final = 16

MAX_DOCUMENT_BYTES: Final = 512 * 1024 * 1024
TOO_LARGE: Final = b"ERR the document would need more than 512 MB of memory"
OVER_MAXMEMORY: Final = b"OOM the JSON values would need more memory than 'maxmemory' allows"
UNLIMITED: Final = 1 << 60
# No tree needs more memory for a byte of its text. The worst is `{"":{"":...}}`, with about 40.
MOST_BYTES_PER_TEXT_BYTE: Final = 48


@final
class Allowance:
    """The limits of one command: for all its values together, and for each document.

    A tree can need forty times the memory of its text, and a path can store one value in many places. So the check of
    maxmemory before a command is not enough: 60 MB of `[[],[],...]` would become 1.4 GB. A command is therefore refused
    if its values alone need more than maxmemory, and the parser stops soon after it has built that much. A smaller
    value may take the node beyond maxmemory, as that of SET may.
    """

    def __init__(self, command_bytes: int, document_bytes: int) -> None:
        self._left_bytes: int = command_bytes
        self.document_bytes: int = document_bytes
        self.depth: int = MAX_LOADED_DEPTH if document_bytes == UNLIMITED else MAX_DEPTH

    def value_bytes(self) -> int:
        """Return the memory that the next value may need."""
        return min(self._left_bytes, self.document_bytes)

    def require(self, size_bytes: int) -> None:
        """Raise JsonError if a value of this size exceeds a limit."""
        if size_bytes > self._left_bytes:
            raise JsonError(OVER_MAXMEMORY)
        if size_bytes > self.document_bytes:
            raise JsonError(TOO_LARGE)

    def spend(self, size_bytes: int) -> None:
        """Like require(), and leave that much less for the command's further values."""
        self.require(size_bytes)
        self._left_bytes -= size_bytes


def tree_bytes(tree: object) -> i64:
    """Return the memory of a tree, by visiting all its values."""
    PROGRESS.step()
    if isinstance(tree, str):
        return _string_bytes(tree)
    if isinstance(tree, float):
        return NUMBER_BYTES
    if isinstance(tree, int):
        return 0 if _FIRST_SHARED <= tree <= _LAST_SHARED else NUMBER_BYTES
    if isinstance(tree, list):
        size: i64 = LIST_BYTES + REFERENCE_BYTES * len(tree)
        for element in tree:
            size += tree_bytes(element)
        return size
    if isinstance(tree, dict):
        size = _object_bytes(tree)
        for member in tree.values():
            size += tree_bytes(member)
        return size
    return 0


def member_bytes(members: dict[str, Any], name: str) -> i64:
    """Return by how much an object is larger with its member `name` than without it, apart from the member's value."""
    count: i64 = len(members)
    size = table_bytes(count) - table_bytes(count - 1)
    if count > RECORD_MEMBERS or not _is_shared(name):
        size += _string_bytes(name)
    if count == RECORD_MEMBERS + 1:
        for other in members:
            if other != name and _is_shared(other):
                size += _string_bytes(other)
    return size


def most_member_bytes(name: str) -> i64:
    """Return about the most that a further member adds to a small object, apart from its value."""
    return table_bytes(1) + _string_bytes(name)


def table_bytes(count: i64) -> i64:
    """Return the memory of a dict without its keys and values. Its slots double when two thirds are used."""
    if count == 0:
        return _DICT_BYTES
    slots: i64 = 8
    while slots * 2 // 3 < count:
        slots *= 2
    index_bytes: i64 = 1 if slots < 1 << 8 else 2 if slots < 1 << 16 else 4
    return _DICT_BYTES + allocated_bytes(_TABLE_BYTES + slots * index_bytes + slots * 2 // 3 * _ENTRY_BYTES)


def joining_bytes(container: Any, rest: Any, mark: str) -> i64:
    """Return what to add to the sum of their tree_bytes() if `container` takes over the values of `rest`.

    The first value of `rest` is left out, and in an object it has the name `mark`. All other names must be new.
    """
    if isinstance(container, list):
        return -LIST_BYTES - REFERENCE_BYTES
    if len(container) <= RECORD_MEMBERS:
        joined = container | rest
        del joined[mark]
        return _object_bytes(joined) - _object_bytes(container) - _object_bytes(rest)
    size = table_bytes(len(container) + len(rest) - 1) - table_bytes(len(container)) - _string_bytes(mark)
    for name in rest:
        size += _string_bytes(name)
    return size - _object_bytes(rest)


def _object_bytes(members: dict[str, Any]) -> i64:
    size = table_bytes(len(members))
    is_record = len(members) <= RECORD_MEMBERS
    for name in members:
        if not (is_record and _is_shared(name)):
            PROGRESS.step()
            size += _string_bytes(name)
    return size


def _is_shared(name: str) -> bool:
    return len(name) <= _SHARED_NAME_LENGTH and name.isascii()


def _string_bytes(text: str) -> i64:
    if text.isascii():
        return allocated_bytes(_ASCII_BYTES + len(text))
    # The encoder leaves a copy in UTF-8 with such a string. Both end with a zero.
    own_bytes: i64 = allocated_bytes(_UNICODE_BYTES + _character_bytes(text) * (len(text) + 1))
    return own_bytes + allocated_bytes(len(text.encode()) + 1)


def _character_bytes(text: str) -> i64:
    """Return the memory of each character, which the widest decides: one emoji makes all of them need four bytes."""
    if len(text.encode("latin-1", "ignore")) == len(text):
        return 1
    # UTF-16 begins with a mark of two bytes, and needs four for just these widest characters.
    return 2 if len(text.encode("utf-16")) == 2 * len(text) + 2 else 4
