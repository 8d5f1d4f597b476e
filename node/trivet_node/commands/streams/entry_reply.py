"""Reply with entries of a stream. (Redis: t_stream.c streamReplyWithRange.)"""

from typing import final

from mypy_extensions import i64

from trivet_node.values import listpack
from trivet_node.values.progress import PROGRESS
from trivet_node.values.stream_ids import halves_text
from trivet_node.values.stream_node import NodeCursor
from trivet_node.values.streams import EntryCursor, Stream
from trivet_wire.replies import ReplyBuffer


def reply_range(reply: ReplyBuffer, stream: Stream, start: int, end: int, count: int, *, backwards: bool) -> None:
    """Append the entries from `start` to `end`, at most `count` unless it is 0."""
    entries = EntryReply(reply.protocol)
    walk = EntryCursor(stream, start, end, backwards=backwards)
    while (count == 0 or entries.number < count) and walk.next():
        PROGRESS.step()
        entries.add(walk.node)
    entries.append_to(reply)


@final
class EntryReply:
    """An array of entries, whose length is known only at the end."""

    def __init__(self, protocol: i64) -> None:
        self.number: i64 = 0
        self.elements: ReplyBuffer = ReplyBuffer()
        self.elements.protocol = protocol
        # The encoded field names of the last node: most of its entries have the same fields.
        self._node: NodeCursor | None = None
        self._fields: list[bytes] = []

    def add(self, node: NodeCursor, length: i64 = 2) -> None:
        """Add the present entry of a walk: its ID, then its fields and values. The caller adds further parts."""
        self.number += 1
        elements = self.elements
        elements.array(length)
        elements.bulk(halves_text(node.milliseconds, node.sequence))
        elements.array(2 * node.number)
        pack = node.pack
        at = node.content
        if not node.has_same_fields():
            for text in node.contents():
                elements.bulk(text)
            return
        if node is not self._node:
            self._node = node
            self._fields = [b"$%d\r\n%s\r\n" % (len(field), field) for field in node.master_fields()]
        for field in self._fields:
            elements.raw(field)
            elements.bulk(listpack.text(pack, at))
            at = listpack.after(pack, at)

    def add_with_deliveries(self, node: NodeCursor, idle_ms: int, deliveries: int) -> None:
        """Add an entry with the time since its last delivery, and the number of its earlier deliveries."""
        self.add(node, 4)
        self.elements.integer(idle_ms)
        self.elements.integer(deliveries)

    def add_text(self, text: bytes) -> None:
        self.number += 1
        self.elements.bulk(text)

    def append_to(self, reply: ReplyBuffer) -> None:
        reply.array(self.number)
        for part in self.elements.take_parts():
            reply.raw(part)


@final
class Quota:
    """How many entries and bytes the reply may have of one stream. 0 means no limit.

    The entry that reaches `size_bytes` is the last one, so there is always room for the first.
    """

    def __init__(self, count: i64, size_bytes: i64) -> None:
        self._count: i64 = count
        self._size_bytes: i64 = size_bytes

    def has_room(self, entries: EntryReply) -> bool:
        if self._count != 0 and entries.number >= self._count:
            return False
        return self._size_bytes == 0 or len(entries.elements) < self._size_bytes
