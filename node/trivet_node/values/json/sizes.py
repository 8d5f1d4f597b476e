"""The memory of trees.

The figures follow CPython's layout, but depend only on the contents. So a primary and its replicas agree on whether a
document is too large, and an edit can correct a document's figure by a difference.

The parser gives equal short names one shared string. The names in small objects, which are mostly records, therefore
count as free. Those in large objects are mostly unique, and count in full.
"""

from typing import Any, Final

from mypy_extensions import i64

from trivet_node.values.allocation import LIST_BYTES, NUMBER_BYTES, REFERENCE_BYTES, allocated_bytes
from trivet_node.values.progress import PROGRESS

# An object with more members is no record.
RECORD_MEMBERS: Final = 32
_SHARED_NAME_LENGTH: Final = 32
_FIRST_SHARED: Final = -5
_LAST_SHARED: Final = 256
_ASCII_BYTES: Final = 49
_UNICODE_BYTES: Final = 76
_DICT_BYTES: Final = 64
_TABLE_BYTES: Final = 32
_ENTRY_BYTES: Final = 16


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
    # Most such strings need two bytes for a character, and the encoder leaves a copy in UTF-8 with them.
    return allocated_bytes(_UNICODE_BYTES + 2 * len(text)) + allocated_bytes(len(text.encode()))
