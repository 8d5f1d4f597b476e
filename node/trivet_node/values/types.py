"""Operations on values of any type: type name, encoding name, copy, and the parts for lazy freeing.

(Redis: TYPE, OBJECT ENCODING, COPY, lazyfree.c.)
"""

from typing import cast

from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import Hash
from trivet_node.values.lists import List
from trivet_node.values.sets import Set
from trivet_node.values.streams import Stream
from trivet_node.values.strings import string_encoding
from trivet_node.values.zsets import SortedSet


def type_name(value: object) -> bytes:
    """Return the name of a value's type for TYPE."""
    if isinstance(value, (bytes, int, bytearray)):
        return b"string"
    if isinstance(value, List):
        return b"list"
    if isinstance(value, (Hash, ExpiringHash)):
        return b"hash"
    if isinstance(value, Set):
        return b"set"
    if isinstance(value, SortedSet):
        return b"zset"
    if isinstance(value, Stream):
        return b"stream"
    raise TypeError(f"no value of a key: {value!r}")


def encoding_name(value: object) -> bytes:
    """Return the name of a value's encoding for OBJECT ENCODING."""
    if isinstance(value, List):
        return value.encoding()
    if isinstance(value, (Hash, ExpiringHash)):
        return value.encoding()
    if isinstance(value, Set):
        return value.encoding()
    if isinstance(value, SortedSet):
        return value.encoding()
    if isinstance(value, Stream):
        return value.encoding()
    encoding = string_encoding(value)
    if encoding is None:
        raise TypeError(f"no value of a key: {value!r}")
    return encoding


def copy_value(value: object) -> object:
    """Return an independent copy of a value."""
    if isinstance(value, List):
        return value.copy()
    if isinstance(value, (Hash, ExpiringHash)):
        return value.copy()
    if isinstance(value, Set):
        return value.copy()
    if isinstance(value, SortedSet):
        return value.copy()
    if isinstance(value, Stream):
        return value.copy()
    return bytearray(value) if isinstance(value, bytearray) else value


def part_lists(value: object) -> list[list[object]]:
    """Return the lists that contain the parts of a value; an empty list if it is a single object.

    To free a large value at once blocks the event loop. A caller that has these lists can free one part at a time.
    This does not read the parts, so it takes equally long for all values. (Redis: lazyfree.c.)
    """
    found: list[list[object]] = []
    if isinstance(value, (bytes, int, bytearray)):
        return found
    if isinstance(value, List):
        if value.long is not None:
            found.append(cast("list[object]", value.long.nodes))
    elif isinstance(value, (Hash, Set)):
        if value.buckets is not None:
            found.extend(value.buckets.part_lists())
    elif isinstance(value, SortedSet):
        if value.scores is not None and value.order is not None:
            found.extend(value.scores.part_lists())
            found.append(cast("list[object]", value.order.blocks))
    elif isinstance(value, Stream):
        found.extend(value.part_lists())
    elif isinstance(value, ExpiringHash):
        found.extend(value.expiry_times.part_lists())
        found.extend(part_lists(value.hash))
    return found
