"""Lists in RDB files: nodes, most of them listpacks. Older files have ziplists or separate elements.

(Redis 7.0: rdb.c, RDB_TYPE_LIST_QUICKLIST_2 and others.)
"""

from collections.abc import Iterator
from itertools import groupby
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.value_format import ELEMENTS_PER_COMMAND, Loader, Step, ValueFormat
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.list_nodes import Node
from trivet_node.values.lists import List, from_nodes, from_values

LIST: Final = 1
LIST_ZIPLIST: Final = 10
LIST_QUICKLIST: Final = 14
LIST_QUICKLIST_2: Final = 18
_PLAIN: Final = 1
_PACKED: Final = 2


@final
class ListFormat(ValueFormat[List]):
    def readable_types(self) -> list[int]:
        return [LIST, LIST_ZIPLIST, LIST_QUICKLIST, LIST_QUICKLIST_2]

    def rdb_type(self, value: List) -> i64:
        return LIST_QUICKLIST_2

    def write(self, sink: RdbSink, value: List, part: i64, limits: EncodingLimits) -> i64:
        """Write a list from node `part` on."""
        # Pack the ends only once: the limit, and so the number of nodes, can change between two parts.
        is_first = part == 0
        nodes = _undisputed(value.nodes(limits.list_max_listpack_size)) if is_first else sink.list_nodes
        if is_first:
            sink.length(len(nodes))
        while part < len(nodes):
            node = nodes[part]
            sink.length(_PLAIN if node.is_plain else _PACKED)
            sink.string(node.data)
            part += 1
            if sink.is_full():
                if is_first:
                    sink.list_nodes = [each.copy() for each in nodes]
                return part
        sink.list_nodes = []
        return DONE

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> List | None:
        value = _read_list(rdb_type, source, limits)
        return value if len(value) > 0 else None

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return _ListLoader(source, limits) if rdb_type == LIST_QUICKLIST_2 else None

    def commands(self, key: bytes, value: List) -> Iterator[list[bytes]]:
        for start in range(0, len(value), ELEMENTS_PER_COMMAND):
            yield [b"RPUSH", key, *value.values(start, min(start + ELEMENTS_PER_COMMAND, len(value)))]


def _undisputed(nodes: list[Node]) -> list[Node]:
    """Return the nodes with each disputed element (back_lengths.py) in a plain node of its own."""
    written: list[Node] = []
    for node in nodes:
        if node.is_plain or not listpack.has_disputed(node.data):
            written.append(node)
            continue
        for is_disputed, group in groupby(listpack.texts(node.data), listpack.is_disputed):
            texts = list(group)
            if is_disputed:
                written += [Node(text, 1, True) for text in texts]
            else:
                written.append(Node(listpack.build(texts), len(texts), False))
    return written


def _read_list(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> List:
    """Read a list. It may be empty."""
    limit = limits.list_max_listpack_size
    if rdb_type == LIST_ZIPLIST:
        return from_values(source.ziplist(), limit)
    length = source.length()
    if rdb_type == LIST_QUICKLIST_2:
        nodes: list[Node] = []
        while length > 0:
            _read_node(source, nodes)
            length -= 1
        return from_nodes(nodes)
    values: list[bytes] = []
    while length > 0:
        if rdb_type == LIST:
            values.append(source.string())
        else:
            values.extend(source.ziplist())
        length -= 1
    return from_values(values, limit)


def _read_node(source: RdbSource, nodes: list[Node]) -> None:
    """Read a node, and append it. Skip an empty one, which old versions of Redis wrote."""
    container = source.length()
    if container == _PLAIN:
        nodes.append(Node(source.string(), 1, True))
    elif container == _PACKED:
        pack = source.listpack()
        count = listpack.count(pack)
        if count > 0:
            nodes.append(Node(pack, count, False))
    else:
        raise source.error(f"a list has a node of the unknown kind {container}")


@final
class _ListLoader(Loader):
    def __init__(self, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self._nodes: list[Node] = []

    def steps(self) -> Iterator[Step]:
        yield from self.counted(self._read_node)
        self.value = from_nodes(self._nodes) if self._nodes else None

    def _read_node(self) -> None:
        _read_node(self.source, self._nodes)
