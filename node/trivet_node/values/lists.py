"""Lists: a short list is one listpack, and a longer one is a LongList (long_lists.py).

A list becomes long if its listpack exceeds two kilobytes, because each push copies the listpack. It becomes short again
if few values are left. OBJECT ENCODING is always "quicklist", as in Redis 7.0. `limit` is always the setting
list-max-listpack-size.
"""

from typing import Final, cast, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.values import listpack
from trivet_node.values.allocation import bytes_object_size, instance_bytes
from trivet_node.values.digests import LIST_TYPE, mix, mix_type
from trivet_node.values.list_nodes import Node
from trivet_node.values.long_lists import LongList, Search, long_list
from trivet_node.values.value import NOT_PACKED, PACKED_LIST, TypeName, Value

_SHORT_MAX_BYTES: Final = 2048
# A long list with this many values becomes short again, unless their total size is larger than the next constant.
_SHORTEN_LENGTH: Final = 16
_SHORTEN_MAX_BYTES: Final = 1024
# So many values fit into the processor's cache.
_EXTENDED_AT_ONCE: Final = 8192


@mypyc_attr(acyclic=True)
@final
class List(Value):
    """A list of strings. Indices count from 0 at the head."""

    def __init__(self) -> None:
        # The values of a short list; empty while the list is long.
        self.pack: bytes = listpack.EMPTY
        self.long: LongList | None = None

    def __len__(self) -> int:
        return self.length()

    def length(self) -> i64:
        long = self.long
        return listpack.count(self.pack) if long is None else long.length()

    def type_name(self) -> TypeName:
        return b"list"

    def encoding(self) -> bytes:
        return b"quicklist"

    def copy(self) -> "List":
        other = List()
        other.pack = self.pack
        if self.long is not None:
            other.long = self.long.copy()
        return other

    def memory_bytes(self) -> i64:
        long = self.long
        return _LIST_BYTES + (bytes_object_size(self.pack) if long is None else long.memory_bytes())

    def recount_bytes(self) -> i64:
        return self.memory_bytes() if self.long is None else _LIST_BYTES + self.long.recount_bytes()

    def part_lists(self) -> list[list[object]]:
        return [] if self.long is None else [cast("list[object]", self.long.nodes)]

    def packed(self) -> tuple[i64, bytes]:
        return PACKED_LIST if self.long is None else NOT_PACKED, self.pack

    def digest(self, start: int) -> int:
        found = mix_type(start, LIST_TYPE)
        for item in self.values(0, len(self)):
            found = mix(found, item)
        return found

    def push(self, value: bytes, at_head: bool, limit: i64) -> None:
        """Add a value at one end."""
        long = self.long
        if long is None:
            pack = self.pack
            if len(pack) + len(value) <= _SHORT_MAX_BYTES:
                self.pack = listpack.prepend(pack, value) if at_head else listpack.append(pack, value)
                return
            long = self._as_long()
            self.pack = listpack.EMPTY
            self.long = long
        long.push(value, at_head, limit)

    def extend(self, values: list[bytes], start: i64, at_head: bool, limit: i64) -> None:
        """Add the values from index `start` on at one end, one after the other."""
        while start < len(values) and self.long is None:
            self.push(values[start], at_head, limit)
            start += 1
        long = self.long
        while long is not None and start < len(values):
            long.extend(values[start : start + _EXTENDED_AT_ONCE], at_head, limit)
            start += _EXTENDED_AT_ONCE

    def pop(self, at_head: bool) -> bytes:
        """Remove and return the value at one end. The list must not be empty."""
        long = self.long
        if long is None:
            pack = self.pack
            at: i64 = listpack.FIRST if at_head else listpack.before(pack, listpack.end(pack))
            value = listpack.text(pack, at)
            self.pack = listpack.splice(pack, at, listpack.after(pack, at), b"", -1)
            return value
        value = long.pop(at_head)
        if long.length() == _SHORTEN_LENGTH:
            self._shorten(long)
        return value

    def drop(self, count: i64, at_head: bool) -> None:
        """Remove `count` values at one end. There must be at least `count`."""
        long = self.long
        if long is None:
            node = Node(self.pack, listpack.count(self.pack), False)
            if count == node.count:
                self.pack = listpack.EMPTY
            elif count > 0:
                node.cut(count, at_head)
                self.pack = node.data
            return
        long.drop(count, at_head)
        if long.length() <= _SHORTEN_LENGTH:
            self._shorten(long)

    def value(self, index: i64) -> bytes:
        """Return the value at `index`, which must exist."""
        long = self.long
        return listpack.text(self.pack, listpack.seek(self.pack, index)) if long is None else long.value(index)

    def values(self, start: i64, stop: i64) -> list[bytes]:
        """Return the values from `start` to before `stop`. Both must be valid."""
        long = self.long
        if long is not None:
            return long.values(start, stop)
        return Node(self.pack, 0, False).values(start, stop - start)

    def replace(self, index: i64, value: bytes, limit: i64) -> None:
        """Replace the value at `index`, which must exist."""
        long = self._as_long()
        long.replace(index, value, limit)
        self.store(long)

    def insert(self, pivot: bytes, value: bytes, behind: bool, limit: i64) -> bool:
        """Insert a value before or after the first one equal to `pivot`. Return whether there is one."""
        long = self._as_long()
        found = long.insert(pivot, value, behind, limit)
        if found:
            self.store(long)
        return found

    def remove(self, value: bytes, most: i64, from_tail: bool, limit: i64) -> i64:
        """Remove up to `most` values equal to `value`, searching from one end. Return the number removed."""
        long = self._as_long()
        removed = long.remove(value, most, from_tail, limit)
        if removed != 0:
            self.store(long)
            if self.long is not None and long.length() <= _SHORTEN_LENGTH:
                self._shorten(long)
        return removed

    def positions(self, search: Search) -> list[int]:
        """Return the indices of the values that `search` finds, in the order of the search."""
        return self._as_long().positions(search)

    def nodes(self, limit: i64) -> list[Node]:
        """Return the values as nodes, for RDB files. The caller must not change them."""
        return self._as_long().packed(limit).nodes

    def _as_long(self) -> LongList:
        """Return the values as a LongList. For a short list it is a temporary copy."""
        long = self.long
        if long is None:
            count = listpack.count(self.pack)
            return long_list([Node(self.pack, count, False)] if count > 0 else [])
        return long

    def store(self, long: LongList) -> None:
        """Replace the values by those of `long`. If they are small enough, store them as one listpack."""
        nodes = long.nodes
        if long.head or long.tail or len(nodes) > 1 or (nodes and not _is_short(nodes[0])):
            self.pack = listpack.EMPTY
            self.long = long
        else:
            self.pack = nodes[0].data if nodes else listpack.EMPTY
            self.long = None

    def _shorten(self, long: LongList) -> None:
        """Convert a long list to one listpack if it fits."""
        values = long.values(0, long.length())
        if sum([len(value) for value in values]) <= _SHORTEN_MAX_BYTES:
            self.pack = listpack.build(values)
            self.long = None


def from_values(values: list[bytes], limit: i64) -> List:
    """Return a list of values."""
    created = List()
    created.extend(values, 0, False, limit)
    return created


def from_nodes(nodes: list[Node]) -> List:
    """Return a list with the values of nodes from an RDB file. No node may be empty."""
    created = List()
    created.store(long_list(nodes))
    return created


def _is_short(node: Node) -> bool:
    return not node.is_plain and len(node.data) <= _SHORT_MAX_BYTES


_LIST_BYTES: Final = instance_bytes(List())
