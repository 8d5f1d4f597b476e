"""Nodes of long lists: neighboring values in a listpack of some kilobytes.

`limit` is the setting list-max-listpack-size. It is a number of entries, or -1 to -5 for 4, 8, 16, 32 and 64 KiB. A
value that would fill a node alone is stored unpacked. (Redis: quicklist.c.)
"""

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64, mypyc_attr

from trivet_node.values import listpack
from trivet_node.values.allocation import REFERENCE_BYTES, bytes_object_size, instance_bytes
from trivet_node.values.progress import PROGRESS

# The size limit of a node if the setting is a number of entries.
_NODE_BYTES: Final = 8192
_SMALLEST_NODE_BYTES: Final = 4096
_LARGEST_STEP: Final = 5
# A node may always have this many entries, because a smaller node costs more than it saves.
_NODE_ENTRIES_MIN: Final = 32
# The largest overhead of an entry: its head, and the length behind it.
_AROUND_ENTRY: Final = 10


@mypyc_attr(acyclic=True)
@final
class Node:
    """A listpack of `count` values or, if `is_plain`, one unpacked value.

    `first_position` is the position of its first value, relative to a fixed point of the list (long_lists.py).
    """

    def __init__(self, data: bytes, count: i64, is_plain: bool) -> None:
        self.data: bytes = data
        self.count: i64 = count
        self.is_plain: bool = is_plain
        self.first_position: i64 = 0

    def copy(self) -> "Node":
        other = Node(self.data, self.count, self.is_plain)
        other.first_position = self.first_position
        return other

    def memory_bytes(self) -> i64:
        return _NODE_OBJECT_BYTES + bytes_object_size(self.data)

    def value(self, index: i64) -> bytes:
        """Return the value at `index`, which must exist."""
        return self.data if self.is_plain else listpack.text(self.data, listpack.seek(self.data, index))

    def values(self, start: i64, count: i64) -> list[bytes]:
        """Return `count` values from `start` on. They must exist."""
        found: list[bytes] = []
        self.extend(found, start, count)
        return found

    def extend(self, found: list[bytes], start: i64, count: i64) -> None:
        """Append the result of values() to `found`."""
        data = self.data
        if self.is_plain:
            found.append(data)
            return
        at = listpack.seek(data, start)
        while count > 0:
            head: i64 = data[at]
            if head & 0xC0 == 0x80:
                # Most values are short strings. Read them without function calls.
                behind = at + 1 + (head & 0x3F)
                found.append(data[at + 1 : behind])
                at = behind + 1
            else:
                found.append(listpack.text(data, at))
                at = listpack.after(data, at)
            count -= 1

    def matches(self, value: bytes, most: i64, from_tail: bool) -> list[int]:
        """Return the indices of the first `most` values equal to `value`, in the order of the search."""
        if self.is_plain:
            return [0] if self.data == value else []
        entry = listpack.encoded(value)
        return self._last_matches(entry, most) if from_tail else self._first_matches(entry, most)

    def _first_matches(self, entry: bytes, most: i64) -> list[int]:
        data = self.data
        found: list[int] = []
        index: i64 = 0
        cursor: i64 = listpack.FIRST
        while len(found) < most:
            at = listpack.find_encoded(data, entry, cursor)
            if at < 0:
                break
            while cursor <= at:
                cursor = listpack.after(data, cursor)
                index += 1
            found.append(index - 1)
        return found

    def _last_matches(self, entry: bytes, most: i64) -> list[int]:
        data = self.data
        found: list[int] = []
        length: i64 = len(entry)
        index = self.count
        behind = listpack.end(data)
        while index > 0:
            index -= 1
            at = listpack.before(data, behind)
            if behind - at == length and listpack.has_at(data, at, entry):
                found.append(index)
                if len(found) == most:
                    break
            behind = at
        return found

    def replace(self, index: i64, value: bytes, limit: i64) -> bool:
        """Replace the value at `index`. Return False if the new one does not fit."""
        if self.is_plain:
            return False
        start = listpack.seek(self.data, index)
        return self._splice(start, listpack.after(self.data, start), value, 0, limit)

    def insert(self, index: i64, value: bytes, limit: i64) -> bool:
        """Insert a value before `index`. Return False if it does not fit."""
        if self.is_plain:
            return False
        at = listpack.end(self.data) if index == self.count else listpack.seek(self.data, index)
        return self._splice(at, at, value, 1, limit)

    def _splice(self, start: i64, stop: i64, value: bytes, change: i64, limit: i64) -> bool:
        entry = listpack.encoded(value)
        if not _fits(len(self.data) - (stop - start) + len(entry), self.count + change, limit):
            return False
        self.data = listpack.splice(self.data, start, stop, entry, change)
        self.count += change
        return True

    def remove(self, indices: list[int]) -> None:
        """Remove the values at these ascending indices."""
        if self.is_plain:
            self.count = 0
            return
        data = self.data
        index: i64 = indices[0]
        start = listpack.seek(data, index)
        cursor = start
        pieces: list[bytes] = []
        for removed in indices:
            at = listpack.skip(data, cursor, removed - index)
            pieces.append(data[cursor:at])
            cursor = listpack.after(data, at)
            index = removed + 1
        self.count -= len(indices)
        self.data = listpack.splice(data, start, cursor, b"".join(pieces), -len(indices))

    def cut(self, count: i64, at_head: bool) -> None:
        """Remove `count` values at one end, but not all."""
        data = self.data
        if at_head:
            self.data = listpack.splice(data, listpack.FIRST, listpack.seek(data, count), b"", -count)
            self.first_position += count
        else:
            self.data = listpack.splice(data, listpack.seek(data, -count), listpack.end(data), b"", -count)
        self.count -= count


_NODE_OBJECT_BYTES: Final = instance_bytes(Node(b"", 0, False)) + REFERENCE_BYTES


def merge_nodes(first: Node, second: Node, limit: i64) -> Node | None:
    """Return one node with the values of two neighbors, or None if they do not fit."""
    count = first.count + second.count
    entries_bytes: i64 = len(second.data) - listpack.FIRST - 1
    if first.is_plain or second.is_plain or not _fits(len(first.data) + entries_bytes, count, limit):
        return None
    entries = second.data[listpack.FIRST : listpack.FIRST + entries_bytes]
    at = listpack.end(first.data)
    node = Node(listpack.splice(first.data, at, at, entries, second.count), count, False)
    node.first_position = first.first_position
    return node


def merge_small_nodes(nodes: list[Node], limit: i64) -> list[Node]:
    """Return the nodes without empty ones, and with neighbors merged if that leaves room.

    Without room, an insertion and a removal in turn would split and merge a node each time.
    """
    kept: list[Node] = []
    for node in nodes:
        if node.count == 0:
            continue
        merged: Node | None = None
        if kept:
            size: i64 = len(kept[-1].data) + len(node.data)
            count = kept[-1].count + node.count
            if _fits(size + (size >> 3), count + (count >> 3), limit):
                merged = merge_nodes(kept[-1], node, limit)
        if merged is None:
            kept.append(node)
        else:
            kept[-1] = merged
    return kept


def pack_nodes(values: list[bytes], limit: i64) -> list[Node]:
    """Return nodes with these values. Their positions are not set."""
    nodes: list[Node] = []
    out = BytesWriter()
    count: i64 = 0
    for value in values:
        PROGRESS.step()
        is_plain = _is_too_large(value, limit)
        if count != 0 and (is_plain or not _fits(len(out) + len(value) + _AROUND_ENTRY, count + 1, limit)):
            nodes.append(_packed(out, count))
            out = BytesWriter()
            count = 0
        if is_plain:
            nodes.append(Node(value, 1, True))
        else:
            listpack.write_entry(out, value)
            count += 1
    if count != 0:
        nodes.append(_packed(out, count))
    return nodes


def _packed(out: BytesWriter, count: i64) -> Node:
    entries = out.getvalue()
    return Node(listpack.splice(listpack.EMPTY, listpack.FIRST, listpack.FIRST, entries, count), count, False)


def _is_too_large(value: bytes, limit: i64) -> bool:
    return len(value) >= _bytes_limit(limit)


def _fits(size: i64, count: i64, limit: i64) -> bool:
    """Return whether a node may have this size and number of entries."""
    return size <= _bytes_limit(limit) and (limit < 0 or count <= max(limit, _NODE_ENTRIES_MIN))


def _bytes_limit(limit: i64) -> i64:
    return _NODE_BYTES if limit >= 0 else _SMALLEST_NODE_BYTES << (min(-limit, _LARGEST_STEP) - 1)
