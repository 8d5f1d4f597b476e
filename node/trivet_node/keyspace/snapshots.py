"""The keys as they were at one moment, while commands go on changing them.

A snapshot reads a view of the table, one segment after the other. The view keeps the entries and expiry times. But
commands change collections and some strings in place. Before that, the database calls preserve(), which copies the
value. So a snapshot needs memory only for what changes before it is read.

Large collections share their parts with their copy until one of the two changes them. Of long strings, preserve_part()
stores only what a command overwrites. So a change never copies a whole large value.
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.keyspace.entries import LargeEntry, key_of, value_of
from trivet_node.keyspace.key_table import KeyTable, TableView, rows_in_slots
from trivet_node.keyspace.lazyfree import LazyFree
from trivet_node.keyspace.segments import NO_ROW, Segment
from trivet_node.values.preserved_string import PIECE_BYTES, PreservedString
from trivet_node.values.types import copy_value

# The approximate memory of a preserved key: its entry in a dict and, for a collection, the copied object.
_ENTRY_BYTES: Final = 100
# Takes the place of a segment that was read.
_READ: Final = Segment(0, 0)


@final
class DatabaseSnapshot:
    """The keys of one database at one moment.

    next_segment() opens the next segment. `keys` are its keys. The other methods take a position in `keys`.
    """

    def __init__(self, index: int, table: KeyTable, slots: bytes) -> None:
        """`slots` has 1 for each slot whose keys are needed. If it is empty, all are."""
        self.index: int = index
        self.table: KeyTable = table
        self.size: int = table.size
        self.expiring: int = table.expiring
        self.keys: list[bytes] = []
        self.view: TableView = table.open_view(slots)
        # The open segment, its place in the view, and the rows of `keys`. All segments before it were read.
        self._segment: Segment = _READ
        self._place: int = -1
        self._rows: list[int] = []
        # The copied values, by the place of their segment and their row.
        self._preserved: dict[int, dict[int, object]] = {}
        # The long strings in `_preserved` with their places, by the id() of the bytearray that commands change. RENAME
        # and MOVE can give this bytearray to another key.
        self._long_strings: dict[int, tuple[int, PreservedString]] = {}

    def preserve(self, code: i64, key: bytes) -> None:
        """Copy the value of `key` before it changes in place."""
        view = self.view
        if not view.needs(code, code + 1):
            return
        place = view.place_of(code)
        row = int(view.segments[place].find(code, key))
        if row == NO_ROW:
            return
        value = value_of(view.segments[place].entries[row])
        if isinstance(value, bytes):
            # It cannot change, and the view keeps its entry.
            return
        preserved = self._preserved.setdefault(place, {})
        if row in preserved:
            return
        view.hold(place, _ENTRY_BYTES)
        if isinstance(value, bytearray) and len(value) > PIECE_BYTES:
            long_string = PreservedString(value)
            self._long_strings[id(value)] = (place, long_string)
            preserved[row] = long_string
        else:
            preserved[row] = copy_value(value)
            view.hold(place, len(value) if isinstance(value, bytearray) else 0)

    def preserve_part(self, text: bytearray, start: int, stop: int) -> None:
        """Store the bytes of a long string from `start` to before `stop`, before a command overwrites them."""
        if id(text) in self._long_strings:
            place, long_string = self._long_strings[id(text)]
            self.view.hold(place, long_string.preserve(start, stop))

    def next_segment(self) -> bool:
        """Open the next segment with keys. Return False after the last one."""
        view = self.view
        self._close_segment()
        while self._place + 1 < len(view.segments):
            self._place += 1
            self._segment = segment = view.segments[self._place]
            if view.needs(segment.start, segment.end):
                self._rows = rows_in_slots(segment, view.slots) if view.slots else list(range(int(segment.size)))
                self.keys = [key_of(segment.entries[row]) for row in self._rows]
                if self.keys:
                    return True
            self._close_segment()
        return False

    def value(self, position: i64) -> object:
        """Return the value of a key. A long string that commands can change in place is a PreservedString."""
        row = self._rows[position]
        entry = self._segment.entries[row]
        if not isinstance(entry, LargeEntry):
            return value_of(entry)
        value = entry.value
        if isinstance(value, bytearray) and len(value) > PIECE_BYTES:
            # Commands may change it before the caller has read all pieces.
            self.preserve(self._segment.code(row), entry.key)
        preserved = self._preserved.get(self._place)
        return value if preserved is None else preserved.get(row, value)

    def expires_at_ms(self, position: i64) -> int:
        """Return the expiry time of a key in Unix milliseconds, or NO_EXPIRY."""
        return self._segment.expires_at_ms(self._rows[position])

    def usage(self, position: i64) -> i64:
        """Return the record of usage.py for a key."""
        return self._segment.usage(self._rows[position])

    def close(self, lazyfree: LazyFree) -> None:
        """End the snapshot. What it has not read is freed in small steps."""
        table = self.table
        table.views.remove(self.view)
        replaced = [old for old in self.view.segments if table.segment_at(old.start) is not old]
        lazyfree.discard_parts([[values] for values in self._preserved.values() if values], 0)
        lazyfree.discard_copies(replaced, self.view.held_bytes)
        self.view.segments, self._preserved, self._long_strings = [], {}, {}
        # A table that was flushed meanwhile must not outlive its segments in `lazyfree`.
        self.table, self._segment = KeyTable(False, table.memory), _READ

    def _close_segment(self) -> None:
        """Release the memory of the open segment."""
        if self._segment is _READ:
            return
        for value in self._preserved.pop(self._place, {}).values():
            if isinstance(value, PreservedString):
                del self._long_strings[id(value.text)]
        self.view.release(self._place)
        self.view.position = self._segment.end
        self.view.segments[self._place] = self._segment = _READ
        self.keys = []


@final
class KeyspaceSnapshot:
    """The keys of all databases at one moment. databases.end_snapshot() must follow."""

    def __init__(self, databases: list[DatabaseSnapshot], has_field_expiry_times: bool) -> None:
        self.databases: list[DatabaseSnapshot] = databases
        self.has_field_expiry_times: bool = has_field_expiry_times

    def size(self) -> int:
        """Return the number of keys."""
        return sum([database.size for database in self.databases])

    def preserved_bytes(self) -> int:
        """Return the approximate size of all old values that were stored."""
        return sum([int(database.view.kept_bytes) for database in self.databases])
