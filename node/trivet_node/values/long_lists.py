"""Long lists: packed nodes, as in Redis' quicklist, with a short Python list of values at each end.

    head (the first value last)  |  node node node ... node  |  tail (the last value last)

Pushes and pops change only `head` and `tail`. When one of them is full, its inner half is packed into the outermost
node. When it is empty, it is refilled from that node. So packing is needed only once in many pushes, and a long list
needs nearly as little memory as in Redis.

Each node stores the position of its first value. Positions decrease with pushes at the head and increase with pushes at
the tail, so a binary search finds the node for an index. After a change in the middle, the nodes between it and the
nearer end get new positions. So LREM, LINSERT and LPOS cost no more than their search.
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.values.allocation import LIST_BYTES, REFERENCE_BYTES, bytes_object_size, instance_bytes
from trivet_node.values.list_nodes import Node, merge_nodes, merge_small_nodes, pack_nodes
from trivet_node.values.progress import PROGRESS, with_progress

# When `head` or `tail` has _END_MAX values, only the outer _END_KEPT remain. An empty one is refilled to that number.
_END_MAX: Final = 64
_END_KEPT: Final = 32


@final
class Search:
    """The options of LPOS: find values equal to `value`, from the head or the tail.

    Skip the first `skip` matches, return up to `most`, and compare only `within` values.
    """

    def __init__(self, value: bytes, skip: i64, most: i64, within: i64, from_tail: bool) -> None:
        self.value: bytes = value
        self.skip: i64 = skip
        self.most: i64 = most
        self.within: i64 = within
        self.from_tail: bool = from_tail


@mypyc_attr(acyclic=True)
@final
class LongList:
    """The values of a long list. `limit` is always the setting list-max-listpack-size."""

    def __init__(self) -> None:
        self.head: list[bytes] = []
        self.nodes: list[Node] = []
        self.tail: list[bytes] = []
        # The memory of the nodes, and of the values at the ends.
        self._bytes: i64 = 0

    def memory_bytes(self) -> i64:
        return _LONG_LIST_BYTES + self._bytes

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every node."""
        return _LONG_LIST_BYTES + _loose_bytes(self.head) + _nodes_bytes(self.nodes) + _loose_bytes(self.tail)

    def length(self) -> i64:
        return len(self.head) + self._packed_length() + len(self.tail)

    def copy(self) -> "LongList":
        other = LongList()
        other.head = self.head[:]
        other.nodes = [node.copy() for node in self.nodes]
        other.tail = self.tail[:]
        other._bytes = self._bytes
        return other

    def push(self, value: bytes, at_head: bool, limit: i64) -> None:
        """Add a value at one end."""
        end_values = self.head if at_head else self.tail
        end_values.append(value)
        self._bytes += _value_bytes(value)
        if len(end_values) >= _END_MAX:
            self._pack(at_head, _END_KEPT, limit)

    def extend(self, values: list[bytes], at_head: bool, limit: i64) -> None:
        """Add values at one end, one after the other."""
        end_values = self.head if at_head else self.tail
        end_values.extend(values)
        self._bytes += _loose_bytes(values)
        if len(end_values) >= _END_MAX:
            self._pack(at_head, _END_KEPT, limit)
            PROGRESS.report()

    def pop(self, at_head: bool) -> bytes:
        """Remove and return the value at one end. The list must not be empty."""
        end_values = self.head if at_head else self.tail
        if not end_values and self.nodes:
            self._refill(at_head)
            end_values = self.head if at_head else self.tail
        value = end_values.pop() if end_values else (self.tail if at_head else self.head).pop(0)
        self._bytes -= _value_bytes(value)
        return value

    def drop(self, count: i64, at_head: bool) -> None:
        """Remove `count` values at one end. There must be at least `count`."""
        outer = self.head if at_head else self.tail
        dropped = min(count, i64(len(outer)))
        self._bytes -= _loose_bytes(outer[i64(len(outer)) - dropped :])
        del outer[i64(len(outer)) - dropped :]
        count = self._drop_nodes(count - dropped, at_head)
        if count > 0 and self.nodes:
            self._refill(at_head)
            self.drop(count, at_head)
        elif count > 0:
            inner = self.tail if at_head else self.head
            self._bytes -= _loose_bytes(inner[:count])
            del inner[:count]

    def value(self, index: i64) -> bytes:
        """Return the value at `index`, which must exist."""
        end_values: i64 = len(self.head)
        if index < end_values:
            return self.head[end_values - 1 - index]
        index -= end_values
        packed = self._packed_length()
        if index >= packed:
            return self.tail[index - packed]
        node = self.nodes[self._find_node(index)]
        return node.value(self._index_in_node(node, index))

    def values(self, start: i64, stop: i64) -> list[bytes]:
        """Return the values from `start` to before `stop`. Both must be valid."""
        end_values: i64 = len(self.head)
        found = self.head[end_values - min(stop, end_values) : end_values - min(start, end_values)]
        found.reverse()
        packed = self._packed_length()
        start = max(start - end_values, 0)
        stop = max(stop - end_values, 0)
        if start < min(stop, packed):
            self._extend(found, start, min(stop, packed))
        if stop > packed:
            found.extend(self.tail[max(start - packed, 0) : stop - packed])
        return found

    def replace(self, index: i64, value: bytes, limit: i64) -> None:
        """Replace the value at `index`, which must exist."""
        end_values: i64 = len(self.head)
        packed = self._packed_length()
        if index < end_values:
            self._replace_loose(self.head, end_values - 1 - index, value)
        elif index - end_values >= packed:
            self._replace_loose(self.tail, index - end_values - packed, value)
        else:
            number = self._find_node(index - end_values)
            node = self.nodes[number]
            index_in_node = self._index_in_node(node, index - end_values)
            before = node.memory_bytes()
            if node.replace(index_in_node, value, limit):
                self._bytes += node.memory_bytes() - before
            else:
                values = node.values(0, node.count)
                values[index_in_node] = value
                self._repack(number, values, limit)

    def _replace_loose(self, end_values: list[bytes], index: i64, value: bytes) -> None:
        self._bytes += _value_bytes(value) - _value_bytes(end_values[index])
        end_values[index] = value

    def insert(self, pivot: bytes, value: bytes, behind: bool, limit: i64) -> bool:
        """Insert a value before or after the first one equal to `pivot`. Return whether there is one."""
        found = _loose_matches(self.head, pivot, 1, True)
        if found:
            self._insert_loose(True, found[0] + (0 if behind else 1), value, limit)
            return True
        for number, node in enumerate(self.nodes):
            found = node.matches(pivot, 1, False)
            if found:
                self._insert_packed(number, found[0] + (1 if behind else 0), value, limit)
                return True
        found = _loose_matches(self.tail, pivot, 1, False)
        if found:
            self._insert_loose(False, found[0] + (1 if behind else 0), value, limit)
        return len(found) != 0

    def _insert_loose(self, at_head: bool, index: i64, value: bytes, limit: i64) -> None:
        end_values = self.head if at_head else self.tail
        end_values.insert(index, value)
        self._bytes += _value_bytes(value)
        if len(end_values) >= _END_MAX:
            self._pack(at_head, _END_KEPT, limit)

    def _insert_packed(self, number: i64, index: i64, value: bytes, limit: i64) -> None:
        node = self.nodes[number]
        before = node.memory_bytes()
        if node.insert(index, value, limit):
            self._bytes += node.memory_bytes() - before
            self._replace_nodes(number, number + 1, [node])
        else:
            values = node.values(0, node.count)
            values.insert(index, value)
            self._repack(number, values, limit)

    def remove(self, value: bytes, most: i64, from_tail: bool, limit: i64) -> i64:
        """Remove up to `most` values equal to `value`, searching from one end. Return the number removed."""
        removed = self._remove_loose(self.tail if from_tail else self.head, value, most, True)
        if removed < most:
            removed += self._remove_packed(value, most - removed, from_tail, limit)
        if removed < most:
            removed += self._remove_loose(self.head if from_tail else self.tail, value, most - removed, False)
        return removed

    def _remove_loose(self, end_values: list[bytes], value: bytes, most: i64, inwards: bool) -> i64:
        found = _loose_matches(end_values, value, most, inwards)
        if not inwards:
            found.reverse()
        for index in found:
            self._bytes -= _value_bytes(end_values.pop(index))
        return len(found)

    def _remove_packed(self, value: bytes, most: i64, from_tail: bool, limit: i64) -> i64:
        nodes = self.nodes
        count: i64 = len(nodes)
        left = most
        # The first and the last node that have changed.
        lowest = count
        highest: i64 = -1
        for passed in range(count):
            number = count - 1 - passed if from_tail else passed
            node = nodes[number]
            found = node.matches(value, left, from_tail)
            if found:
                if from_tail:
                    found.reverse()
                before = node.memory_bytes()
                node.remove(found)
                self._bytes += node.memory_bytes() - before
                lowest, highest = min(lowest, number), max(highest, number)
                left -= len(found)
                if left == 0:
                    break
        if left != most:
            start, stop = max(lowest - 1, 0), min(highest + 2, count)
            self._replace_nodes(start, stop, merge_small_nodes(nodes[start:stop], limit))
        return most - left

    def positions(self, search: Search) -> list[int]:
        """Return the indices of the values that `search` finds, in the order of the search."""
        from_tail = search.from_tail
        length = self.length()
        within = min(search.within, length)
        wanted = min(search.skip, length) + min(search.most, length)
        outer, inner = (self.tail, self.head) if from_tail else (self.head, self.tail)
        # How many values the search has passed before each match.
        distances = [len(outer) - 1 - index for index in _loose_matches(outer, search.value, wanted, True)]
        passed: i64 = len(outer)
        for number in range(len(self.nodes)):
            if passed >= within or len(distances) == wanted:
                break
            node = self.nodes[-1 - number if from_tail else number]
            for index in node.matches(search.value, wanted - len(distances), from_tail):
                distances.append(passed + (node.count - 1 - index if from_tail else index))
            passed += node.count
        if passed < within:
            for index in _loose_matches(inner, search.value, wanted - len(distances), False):
                distances.append(passed + index)
        last = int(length) - 1
        return [last - each if from_tail else each for each in distances[min(search.skip, length) :] if each < within]

    def packed(self, limit: i64) -> "LongList":
        """Return the values with empty ends, and leave this list as it is.

        The two lists share nodes, so the caller must not change the result.
        """
        if not self.head and not self.tail:
            return self
        other = LongList()
        other.head = self.head[:]
        other.nodes = self.nodes[:]
        other.tail = self.tail[:]
        other._bytes = self._bytes
        other.pack_ends(limit)
        return other

    def pack_ends(self, limit: i64) -> None:
        """Pack all values of `head` and `tail` into nodes."""
        if self.head:
            self._pack(True, 0, limit)
        if self.tail:
            self._pack(False, 0, limit)

    def _packed_length(self) -> i64:
        nodes = self.nodes
        if not nodes:
            return 0
        last = nodes[-1]
        return last.first_position + last.count - nodes[0].first_position

    def _find_node(self, index: i64) -> i64:
        """Return the number of the node with the packed value at `index`."""
        nodes = self.nodes
        position = nodes[0].first_position + index
        low: i64 = 0
        high: i64 = len(nodes)
        while high - low > 1:
            middle = (low + high) >> 1
            if nodes[middle].first_position <= position:
                low = middle
            else:
                high = middle
        return low

    def _index_in_node(self, node: Node, index: i64) -> i64:
        """Return the index inside `node` of the packed value at `index`."""
        return index - (node.first_position - self.nodes[0].first_position)

    def _extend(self, found: list[bytes], start: i64, stop: i64) -> None:
        """Append the packed values from `start` to before `stop`."""
        number = self._find_node(start)
        while start < stop:
            node = self.nodes[number]
            index_in_node = self._index_in_node(node, start)
            count = min(node.count - index_in_node, stop - start)
            node.extend(found, index_in_node, count)
            PROGRESS.step_items(count)
            start += count
            number += 1

    def _pack(self, at_head: bool, kept: i64, limit: i64) -> None:
        """Pack the values of `head` or `tail`, without the `kept` outermost ones."""
        end_values = self.head if at_head else self.tail
        count = len(end_values) - kept
        values = end_values[:count]
        del end_values[:count]
        self._bytes -= _loose_bytes(values)
        if at_head:
            values.reverse()
            self._prepend_nodes(pack_nodes(values, limit), limit)
        else:
            self._append_nodes(pack_nodes(values, limit), limit)

    def _prepend_nodes(self, created: list[Node], limit: i64) -> None:
        nodes = self.nodes
        position: i64 = nodes[0].first_position if nodes else 0
        for node in created[::-1]:
            position -= node.count
            node.first_position = position
        merged = merge_nodes(created[-1], nodes[0], limit) if nodes else None
        if merged is not None:
            self._bytes += merged.memory_bytes() - nodes[0].memory_bytes()
            nodes[0] = merged
            created.pop()
        self._bytes += _nodes_bytes(created)
        nodes[0:0] = created

    def _append_nodes(self, created: list[Node], limit: i64) -> None:
        nodes = self.nodes
        position: i64 = nodes[-1].first_position + nodes[-1].count if nodes else 0
        for node in created:
            node.first_position = position
            position += node.count
        merged = merge_nodes(nodes[-1], created[0], limit) if nodes else None
        if merged is not None:
            self._bytes += merged.memory_bytes() - nodes[-1].memory_bytes()
            nodes[-1] = merged
            created.pop(0)
        self._bytes += _nodes_bytes(created)
        nodes.extend(created)

    def _refill(self, at_head: bool) -> None:
        """Refill an empty `head` or `tail` from the outermost node."""
        node = self.nodes[0 if at_head else -1]
        count = min(node.count, _END_KEPT)
        values = node.values(0 if at_head else node.count - count, count)
        if at_head:
            values.reverse()
            self.head = values
        else:
            self.tail = values
        self._bytes += _loose_bytes(values)
        if count == node.count:
            self._bytes -= self.nodes.pop(0 if at_head else -1).memory_bytes()
        else:
            self._cut(node, count, at_head)

    def _cut(self, node: Node, count: i64, at_head: bool) -> None:
        self._bytes -= node.memory_bytes()
        node.cut(count, at_head)
        self._bytes += node.memory_bytes()

    def _drop_nodes(self, count: i64, at_head: bool) -> i64:
        """Remove up to `count` packed values at one end. Return how many values remain to be removed.

        If few remain, the caller refills the end and removes them there.
        """
        nodes = self.nodes
        whole: i64 = 0
        while whole < len(nodes):
            node = nodes[whole if at_head else -1 - whole]
            if node.count > count:
                break
            count -= node.count
            self._bytes -= node.memory_bytes()
            whole += 1
        if at_head:
            del nodes[:whole]
        else:
            del nodes[len(nodes) - whole :]
        if count > _END_KEPT and nodes:
            self._cut(nodes[0 if at_head else -1], count, at_head)
            return 0
        return count

    def _repack(self, number: i64, values: list[bytes], limit: i64) -> None:
        """Replace a node by nodes for `values`, one for each half, so that they have room."""
        half = len(values) >> 1
        self._replace_nodes(number, number + 1, pack_nodes(values[:half], limit) + pack_nodes(values[half:], limit))

    def _replace_nodes(self, start: i64, stop: i64, new: list[Node]) -> None:
        """Put `new` in the place of the nodes from `start` to before `stop`. Set positions up to the nearer end."""
        nodes = self.nodes
        self._bytes += _nodes_bytes(new) - _nodes_bytes(nodes[start:stop])
        nodes[start:stop] = new
        stop = start + len(new)
        position: i64 = 0
        if start < len(nodes) - stop:
            position = nodes[stop].first_position
            while stop > 0:
                stop -= 1
                position -= nodes[stop].count
                nodes[stop].first_position = position
            return
        if start > 0:
            position = nodes[start - 1].first_position + nodes[start - 1].count
        for node in nodes[start:]:
            node.first_position = position
            position += node.count

    def update_positions(self) -> None:
        """Set `first_position` of all nodes, and count their memory again."""
        self._bytes = self.recount_bytes() - _LONG_LIST_BYTES
        position: i64 = 0
        for node in self.nodes:
            node.first_position = position
            position += node.count


_LONG_LIST_BYTES: Final = instance_bytes(LongList()) + 3 * LIST_BYTES


def _value_bytes(value: bytes) -> i64:
    return bytes_object_size(value) + REFERENCE_BYTES


def _loose_bytes(values: list[bytes]) -> i64:
    total: i64 = 0
    for value in with_progress(values):
        total += _value_bytes(value)
    return total


def _loose_matches(end_values: list[bytes], value: bytes, most: i64, inwards: bool) -> list[int]:
    """Return the indices of the first `most` values of `head` or `tail` that equal `value`, in the search's order."""
    found: list[int] = []
    count: i64 = len(end_values)
    for passed in range(count):
        if len(found) == most:
            break
        index = count - 1 - passed if inwards else passed
        if end_values[index] == value:
            found.append(index)
    return found


def _nodes_bytes(nodes: list[Node]) -> i64:
    total: i64 = 0
    for node in nodes:
        total += node.memory_bytes()
    return total


def long_list(nodes: list[Node]) -> LongList:
    """Return a list with the values of nodes. No node may be empty."""
    created = LongList()
    created.nodes = nodes
    created.update_positions()
    return created
