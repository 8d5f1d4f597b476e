"""The keys of a database, each with its value, expiry time and usage.

A key has a code of 46 bits: a hash, which in a cluster begins with the hash slot. The code is the same on all nodes.
The table is a list of segments in the order of their codes. A full segment is split, and a nearly empty one joins its
neighbor. So no step handles more than one or two segments, the keys of a slot lie together, and a code can be the
cursor of SCAN. Keys with the same code cannot be split: a client that constructs many makes their segment large.

A view keeps the segments of one moment for a snapshot. The table does not change these, but replaces them by copies.
"""

from bisect import bisect_right
from collections.abc import Iterator
from typing import Final, final

from librt.strings import read_i64_le
from librt.vecs import vec
from mypy_extensions import i64

from trivet_node.keyspace.entries import LargeEntry, entry_bytes, key_of, value_of
from trivet_node.keyspace.memory import MemoryUse
from trivet_node.keyspace.segments import EXPIRY_BYTES, NO_ROW, ROW_BYTES, SEGMENT_KEYS, Segment
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY
from trivet_node.values.sizes import memory_bytes
from trivet_wire.slots import SLOT_COUNT, key_slot

SLOT_SHIFT: Final = 32
_CODE_BITS: Final = 46
CODE_END: Final = 1 << _CODE_BITS
_FACTOR: Final = 0x1E3779B97F4A7C15
_BITS_62: Final = (1 << 62) - 1
_BITS_32: Final = (1 << 32) - 1
_SHORTCUTS_MAX: Final = 1 << 16
# A segment with fewer keys tries to join a neighbor.
_FEW_KEYS: Final = SEGMENT_KEYS // 8
_NO_SEGMENT: Final = Segment(0, 0)


def slots_between(slots: bytes, start: i64, end: i64) -> bytes:
    """Return the part of `slots`, a byte for each slot, that has the codes from `start` to before `end`."""
    return slots[int(start >> SLOT_SHIFT) : int((end - 1) >> SLOT_SHIFT) + 1]


def rows_in_slots(segment: Segment, slots: bytes, flag: int = 1) -> list[int]:
    """Return the rows whose slot has `flag` in `slots`."""
    return [int(row) for row in range(segment.size) if slots[segment.code(row) >> SLOT_SHIFT] == flag]


def _have_one_value(one: object, other: object) -> bool:
    return isinstance(one, LargeEntry) and isinstance(other, LargeEntry) and one.value is other.value


@final
class TableView:
    """The segments that a table had at one moment. The reader no longer needs codes below `position`."""

    def __init__(self, segments: list[Segment], starts: list[int], generation: i64, slots: bytes) -> None:
        self.segments: list[Segment] = segments
        self.starts: list[int] = starts
        self.generation: i64 = generation
        self.position: i64 = 0
        # 1 for each slot that the reader needs. If it is empty, the reader needs all.
        self.slots: bytes = slots
        # The approximate memory of what was copied for the reader: of all, and of what it has not read yet.
        self.kept_bytes: i64 = 0
        self.held_bytes: i64 = 0
        self._held_by_place: vec[i64] = vec[i64]([0] * len(segments))

    def place_of(self, code: i64) -> int:
        """Return the index of the segment that has `code`."""
        return bisect_right(self.starts, code) - 1

    def hold(self, place: i64, size_bytes: i64) -> None:
        """Count memory that the view needs until release() is called for the segment at `place`."""
        self.kept_bytes += size_bytes
        self.held_bytes += size_bytes
        self._held_by_place[place] = self._held_by_place[place] + size_bytes

    def release(self, place: i64) -> None:
        self.held_bytes -= self._held_by_place[place]
        self._held_by_place[place] = 0

    def keep(self, code: i64, entry: object) -> None:
        """Count an entry that the table is about to lose, if it is one of this view."""
        if self.needs(code, code + 1):
            place = self.place_of(code)
            segment = self.segments[place]
            row = segment.find(code, key_of(entry))
            if row != NO_ROW and segment.entries[row] is entry:
                self.hold(place, entry_bytes(entry))

    def needs(self, start: i64, end: i64) -> bool:
        """Return whether the reader still needs any code from `start` to before `end`."""
        return end > self.position and (not self.slots or 1 in slots_between(self.slots, start, end))


@final
class KeyTable:
    """seek() selects a key. The methods that take no key then read or change that one."""

    def __init__(self, by_slot: bool, memory: MemoryUse) -> None:
        self.by_slot: bool = by_slot
        self.memory: MemoryUse = memory
        self.segments: list[Segment] = [Segment(0, CODE_END)]
        self._starts: list[int] = [0]
        # For the first bits of a code, the segment that was found last.
        self._shortcuts: vec[Segment] = vec[Segment]([_NO_SEGMENT])
        self._shortcut_shift: i64 = _CODE_BITS
        # The number of keys: all, those with an expiry time, and with `by_slot` those of each slot.
        self.size: i64 = 0
        self.expiring: i64 = 0
        self.slot_sizes: vec[i64] = vec[i64]([0] * (SLOT_COUNT if by_slot else 0))
        # The segments in which a key has an expiry time.
        self.expiring_segments: dict[Segment, None] = {}
        # The table's part of `memory`.
        self.used_bytes: i64 = 0
        self._overhead_bytes: i64 = 0
        # After which time active expiry must begin a pass, and at which code the present pass continues.
        self.check_at_ms: i64 = NEVER_MS
        self.check_position: i64 = CODE_END
        self.views: list[TableView] = []
        self._generation: i64 = 0
        # The selected key, and its place. A command often seeks the same object several times.
        self._key: bytes | None = None
        self.code: i64 = 0
        self.segment: Segment = _NO_SEGMENT
        self.row: i64 = NO_ROW

    def code_of(self, key: bytes) -> i64:
        """Cursors depend on the result, so it must stay the same in all releases."""
        mixed: i64 = len(key)
        position = mixed - 8
        if position < 0:
            for index in range(position + 8):
                mixed = mixed << 8 | key[index]
            mixed = mixed * _FACTOR & _BITS_62
        else:
            # Eight bytes at a time, from the end. The last step may read some bytes again.
            mixed = mixed * _FACTOR & _BITS_62
            while position > 0:
                mixed ^= read_i64_le(key, position)
                mixed = (mixed ^ (mixed >> 32 & _BITS_32)) * _FACTOR & _BITS_62
                position -= 8
            mixed ^= read_i64_le(key, 0)
            mixed = (mixed ^ (mixed >> 32 & _BITS_32)) * _FACTOR & _BITS_62
        mixed = ((mixed ^ mixed >> 32) * _FACTOR & _BITS_62) >> 16
        return key_slot(key) << SLOT_SHIFT | mixed & _BITS_32 if self.by_slot else mixed

    def segment_at(self, code: i64) -> Segment:
        shortcut = code >> self._shortcut_shift
        segment = self._shortcuts[shortcut]
        if not segment.start <= code < segment.end:
            segment = self.segments[self._place_of(code)]
            self._shortcuts[shortcut] = segment
        return segment

    def seek(self, key: bytes) -> bool:
        """Select `key`. Return whether it exists."""
        if key is not self._key:
            self._key = key
            self.code = code = self.code_of(key)
            shortcut = code >> self._shortcut_shift
            segment = self._shortcuts[shortcut]
            if not segment.start <= code < segment.end:
                segment = self.segment_at(code)
            self.segment = segment
            self.row = segment.find(code, key)
        return self.row != NO_ROW

    def seek_row(self, segment: Segment, row: i64) -> bytes:
        """Select the key in a row, and return it."""
        key = key_of(segment.entries[row])
        self._key, self.code, self.segment, self.row = key, segment.code(row), segment, row
        return key

    def entry(self) -> object:
        return self.segment.entries[self.row]

    def expires_at_ms(self) -> i64:
        return self.segment.expires_at_ms(self.row)

    def usage(self) -> i64:
        return self.segment.usage(self.row)

    def set_usage(self, usage: i64) -> None:
        """Views see this change, too. Otherwise reads would copy segments."""
        self.segment.set_usage(self.row, usage)

    def add(self, entry: object, expires_at_ms: i64, usage: i64) -> None:
        """Store the selected key, which does not exist."""
        if self.segment.is_full():
            key = self._key
            self.cut(self.segment.middle())
            self._key, self.segment = key, self.segment_at(self.code)
        segment = self._writable()
        self.row = segment.size
        overhead = segment.overhead_bytes
        size = segment.add(self.code, entry, expires_at_ms, usage)
        self._add_counts(segment, 1, expires_at_ms != NO_EXPIRY, size, segment.overhead_bytes - overhead)
        if self.by_slot:
            self.slot_sizes[self.code >> SLOT_SHIFT] += 1

    def update(self, entry: object, expires_at_ms: i64) -> None:
        """Change the selected key, which exists."""
        row = self.row
        assert row != NO_ROW
        segment = self._writable() if self.views else self.segment
        old = segment.entries[row]
        if entry is not old:
            if self.views and not _have_one_value(old, entry):
                for view in self.views:
                    view.keep(self.code, old)
            if not (isinstance(entry, bytes) and isinstance(old, bytes) and len(entry) == len(old)):
                self._add_entry_bytes(entry_bytes(entry) - entry_bytes(old))
            segment.entries[row] = entry
        if expires_at_ms != NO_EXPIRY or segment.expiring != 0:
            overhead, expiring = segment.overhead_bytes, segment.expiring
            segment.set_expiry(row, expires_at_ms)
            if segment.expiring != expiring or segment.check_at_ms < self.check_at_ms:
                self._add_counts(segment, 0, segment.expiring - expiring, 0, segment.overhead_bytes - overhead)

    def measure(self) -> None:
        """Count the memory of the selected key again, after a change in place."""
        entry = self.entry()
        if isinstance(entry, LargeEntry):
            size = memory_bytes(entry.value)
            self._add_entry_bytes(size - entry.value_bytes)
            entry.value_bytes = size

    def remove(self) -> None:
        """Delete the selected key, which exists."""
        assert self.row != NO_ROW
        segment = self._writable()
        for view in self.views:
            view.keep(self.code, self.entry())
        overhead, expiring = segment.overhead_bytes, segment.expiring
        size = segment.remove(self.row)
        self._add_counts(segment, -1, segment.expiring - expiring, -size, segment.overhead_bytes - overhead)
        self.row = NO_ROW
        if self.by_slot:
            self.slot_sizes[self.code >> SLOT_SHIFT] -= 1
        if segment.size < _FEW_KEYS and len(self.segments) > 1:
            self._join(segment)

    def items(self) -> Iterator[tuple[bytes, object]]:
        """Yield all keys with their values, expired or not. The table must not change meanwhile."""
        for segment in self.segments:
            for entry in segment.entries:
                yield key_of(entry), value_of(entry)

    def some_expiry_times(self, count: int) -> list[int]:
        """Return `count` expiry times, or all if there are fewer."""
        found: list[int] = []
        for segment in self.expiring_segments:
            for row in segment.expiring_rows(count - len(found)):
                found.append(segment.expires_at_ms(int(row)))
            if len(found) == count:
                break
        return found

    def overhead_bytes(self) -> int:
        """Return the part of `used_bytes` that is not in keys and values."""
        return self._overhead_bytes

    def key_bytes(self, key: bytes) -> int:
        """Return the memory of a key with its value and its row; 0 if it does not exist."""
        if not self.seek(key):
            return 0
        return entry_bytes(self.entry()) + ROW_BYTES + (0 if self.expires_at_ms() == NO_EXPIRY else EXPIRY_BYTES)

    def count_in(self, memory: MemoryUse) -> None:
        """Count the table as a part of another keyspace."""
        self.memory.add(-self.used_bytes)
        self.memory = memory
        memory.add(self.used_bytes)

    def open_view(self, slots: bytes) -> TableView:
        """Return the present segments. The caller must remove the view from `views` at the end."""
        view = TableView(self.segments[:], self._starts[:], self._generation, slots)
        self._generation += 1
        self.views.append(view)
        return view

    def cut(self, code: i64) -> None:
        """Make a segment begin at `code`."""
        if code != CODE_END and (segment := self.segment_at(code)).start != code:
            halves = [Segment(segment.start, code), Segment(code, segment.end)]
            for half in halves:
                half.add_rows(segment, segment.rows_between(half.start, half.end))
            self.replace(halves)

    def _join(self, segment: Segment) -> None:
        """Join a segment and a neighbor, if they have few keys."""
        for code in (segment.start - 1, segment.end):
            if 0 <= code < CODE_END and (other := self.segment_at(code)).size + segment.size <= SEGMENT_KEYS // 2:
                joined = Segment(min(segment.start, other.start), max(segment.end, other.end))
                joined.add_rows(segment, segment.rows_between(0, CODE_END))
                joined.add_rows(other, other.rows_between(0, CODE_END))
                self.replace([joined])
                return

    def replace(self, segments: list[Segment]) -> None:
        """Put neighboring segments in the place of those with the same codes. The caller updates `slot_sizes`."""
        first, stop = self._place_of(segments[0].start), self._place_of(segments[-1].end - 1) + 1
        for old in self.segments[first:stop]:
            self._count(old, -1)
            self.expiring_segments.pop(old, None)
            for shortcut in range(old.start >> self._shortcut_shift, ((old.end - 1) >> self._shortcut_shift) + 1):
                self._shortcuts[shortcut] = _NO_SEGMENT
        for new in segments:
            new.generation = self._generation
            self._count(new, 1)
        self.segments[first:stop] = segments
        self._starts[first:stop] = [int(new.start) for new in segments]
        self._key, self.segment = None, _NO_SEGMENT
        wanted = min(2 * len(self.segments), _SHORTCUTS_MAX)
        if not wanted <= len(self._shortcuts) <= 4 * wanted:
            bits = (wanted - 1).bit_length()
            self._shortcuts = vec[Segment]([_NO_SEGMENT] * (1 << bits))
            self._shortcut_shift = _CODE_BITS - bits

    def check_invariants(self) -> None:
        segments = self.segments
        assert self._starts == [int(segment.start) for segment in segments]
        assert [*self._starts, CODE_END] == [0, *[int(segment.end) for segment in segments]]
        assert set(self._shortcuts) <= {_NO_SEGMENT, *segments}
        assert self.size == sum([int(segment.size) for segment in segments])
        assert self.expiring == sum([int(segment.expiring) for segment in segments])
        assert set(self.expiring_segments) == {segment for segment in segments if segment.expiring != 0}
        assert self._overhead_bytes == sum([int(segment.overhead_bytes) for segment in segments])
        assert self.used_bytes == self._overhead_bytes + sum([int(segment.entry_bytes) for segment in segments])
        slot_sizes = [0] * SLOT_COUNT
        for segment in segments:
            segment.check_invariants()
            assert segment.expiring == 0 or segment.check_at_ms >= self.check_at_ms or segment.end > self.check_position
            for row, entry in enumerate(segment.entries):
                assert segment.code(row) == self.code_of(key_of(entry))
                slot_sizes[segment.code(row) >> SLOT_SHIFT] += 1
        assert not self.by_slot or slot_sizes == list(self.slot_sizes)

    def _place_of(self, code: i64) -> int:
        return bisect_right(self._starts, code) - 1

    def _writable(self) -> Segment:
        """Return the segment of the selected key. If a view needs it, replace it by a copy first."""
        for view in self.views:
            if self.segment.generation <= view.generation and view.needs(self.segment.start, self.segment.end):
                view.hold(view.place_of(self.code), self.segment.overhead_bytes)
                key, segment = self._key, self.segment.copy()
                self.replace([segment])
                self._key, self.segment = key, segment
        return self.segment

    def _count(self, segment: Segment, sign: i64) -> None:
        """Add a segment to the sums, or subtract it if `sign` is -1."""
        self._add_counts(
            segment,
            sign * segment.size,
            sign * segment.expiring,
            sign * segment.entry_bytes,
            sign * segment.overhead_bytes,
        )

    def _add_counts(self, segment: Segment, keys: i64, expiring: i64, entries_bytes: i64, overhead_bytes: i64) -> None:
        """Add the changes of a segment to the sums."""
        self.size += keys
        if expiring != 0:
            self.expiring += expiring
            if segment.expiring == expiring:
                self.expiring_segments[segment] = None
            elif segment.expiring == 0:
                del self.expiring_segments[segment]
        self._overhead_bytes += overhead_bytes
        self.used_bytes += entries_bytes + overhead_bytes
        self.memory.add(entries_bytes + overhead_bytes)
        if segment.check_at_ms < self.check_at_ms and segment.expiring != 0:
            self.check_at_ms = segment.check_at_ms

    def _add_entry_bytes(self, difference: i64) -> None:
        if difference != 0:
            self.segment.entry_bytes += difference
            self.used_bytes += difference
            self.memory.add(difference)
