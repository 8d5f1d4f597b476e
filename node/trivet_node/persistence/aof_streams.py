"""A stream with its consumer groups as commands. (Redis: aof.c rewriteStreamObject.)"""

import heapq
from collections.abc import Iterator
from typing import Final

from trivet_node.persistence.value_format import ELEMENTS_PER_COMMAND, in_groups
from trivet_node.values.progress import sort_in_runs, with_progress
from trivet_node.values.stream_groups import UNKNOWN_READ, Consumer, Pending
from trivet_node.values.stream_ids import LARGEST_ID, SMALLEST_ID, id_text
from trivet_node.values.streams import EntryCursor, Stream

# XSETID refuses larger numbers.
_ENTRIES_ADDED_MAX: Final = 2**63 - 1


def stream_commands(key: bytes, stream: Stream) -> Iterator[list[bytes]]:
    """Yield the commands that create a stream."""
    # XCLAIM ignores deleted entries. So those that are still pending are added, claimed and deleted again.
    missing: set[int] = set()
    for group in with_progress(stream.groups.values()):
        missing.update([entry_id for entry_id in with_progress(group.pending.keys()) if not stream.has(entry_id)])
    deleted = sort_in_runs(list(missing))
    if len(stream) == 0 and not deleted:
        # This creates the key without an entry.
        yield [b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]
    for entry_id, contents in heapq.merge(_entries(stream), [(each, [b"x", b"y"]) for each in with_progress(deleted)]):
        yield [b"XADD", key, id_text(entry_id), *contents]
    for name, group in stream.groups_by_name():
        last_id = id_text(group.last_id)
        yield [b"XGROUP", b"CREATE", key, name, last_id, b"ENTRIESREAD", b"%d" % max(group.entries_read, UNKNOWN_READ)]
        for consumer in group.consumers_by_name():
            yield from _consumer(key, name, consumer)
    if deleted:
        # Entries before the first one are trimmed: XSETID cannot set the ID that XDEL records back to 0-0.
        first_id = stream.edge_id(first=True, includes_deleted=False) if len(stream) != 0 else LARGEST_ID
        later = [id_text(each) for each in with_progress(deleted) if each > first_id]
        yield from in_groups([b"XDEL", key], iter([later]), ELEMENTS_PER_COMMAND)
        yield [b"XTRIM", key, b"MAXLEN", b"%d" % len(stream)]
    added = min(stream.entries_added, _ENTRIES_ADDED_MAX)
    counters = [b"ENTRIESADDED", b"%d" % added, b"MAXDELETEDID", id_text(stream.max_deleted_id)]
    yield [b"XSETID", key, id_text(stream.last_id()), *counters]


def _entries(stream: Stream) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the ID of each entry, with its fields and values."""
    cursor = EntryCursor(stream, SMALLEST_ID, LARGEST_ID, backwards=False)
    while cursor.next():
        yield cursor.entry_id(), cursor.pairs()


def _consumer(key: bytes, group: bytes, consumer: Consumer) -> Iterator[list[bytes]]:
    """Yield the commands that create a consumer with its pending entries."""
    entry_ids = consumer.pending.keys()
    if not entry_ids:
        yield [b"XGROUP", b"CREATECONSUMER", key, group, consumer.name]
    for entry_id in entry_ids:
        pending = consumer.pending.get(entry_id)
        assert isinstance(pending, Pending)
        times = [b"TIME", b"%d" % pending.delivered_ms, b"RETRYCOUNT", b"%d" % pending.deliveries]
        yield [b"XCLAIM", key, group, consumer.name, b"0", id_text(entry_id), *times, b"JUSTID", b"FORCE"]
