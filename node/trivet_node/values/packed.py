"""Small collections without their objects: a kind, and the listpack or intset. The table of keys stores them so."""

from typing import Final

from mypy_extensions import i64

from trivet_node.values import intset
from trivet_node.values.hashes import Hash
from trivet_node.values.lists import List
from trivet_node.values.sets import Set
from trivet_node.values.value import (
    NOT_PACKED,
    PACKED_HASH,
    PACKED_INTSET,
    PACKED_LIST,
    PACKED_SET,
    PACKED_SORTED_SET,
    Value,
)
from trivet_node.values.zsets import SortedSet

# Each read copies the pack, and so does the first write after some time. A larger one would gain less than a quarter.
_PACK_MAX_BYTES: Final = 448
_EMPTY_MAX_BYTES: Final[i64] = len(intset.EMPTY)


def taken_apart(value: object) -> tuple[i64, bytes]:
    """Return the kind and the pack of a small collection, or NOT_PACKED. A pack has more than eight bytes."""
    if not isinstance(value, Value):
        return NOT_PACKED, b""
    kind, pack = value.packed()
    return kind if _EMPTY_MAX_BYTES < len(pack) <= _PACK_MAX_BYTES else NOT_PACKED, pack


def put_together(kind: i64, pack: bytes) -> object:
    """Return a new collection for the result of taken_apart()."""
    if kind == PACKED_HASH:
        fields = Hash()
        fields.pack = pack
        return fields
    if kind == PACKED_LIST:
        elements = List()
        elements.pack = pack
        return elements
    if kind == PACKED_SORTED_SET:
        return SortedSet(pack)
    assert kind in (PACKED_SET, PACKED_INTSET), "no class has this kind"
    members = Set()
    members.pack = pack
    members.is_intset = kind == PACKED_INTSET
    return members
