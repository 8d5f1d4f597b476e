"""A segment is a small hash table with the keys whose codes lie in one range. key_table.py explains codes.

Each key has a row, and each of these columns has an element for it:

    entries    the key with its value
    codes      the code, and below it the counter of the usage record (usage.py)
    stamps     the time of the usage record in 32 bits: milliseconds after `base_ms`, or if negative, seconds before it
    expiries   the expiry time in Unix milliseconds, or NO_EXPIRY

While few keys have an expiry time, that column is empty, and a short list has their rows and times. So they need little
memory, and eviction and INFO find them without reading the other rows.

Rows have no gaps, because the last row takes the place of a deleted one. Expiry, eviction and SCAN search the numbers,
and need not load the entries. `base_ms` follows the clock at a distance of 11 to 25 days, so a usage record loses its
milliseconds only after that time.

`cells` finds the row of a code by linear probing. The lowest bits of the code select the first cell. A cell has the
row in these bits, and the next bits of the code above them. So a search rarely loads a wrong row.

Codes are no secret. A key whose code already has a cell is therefore found through a dict, whose hash clients cannot
predict. So no choice of keys makes a search longer than SEGMENT_KEYS cells and their deleted neighbors.
"""

from typing import Final, final

from librt.vecs import append, extend, pop, vec
from mypy_extensions import i16, i32, i64

from trivet_node.keyspace.entries import LargeEntry, entry_bytes, has_key, key_of
from trivet_node.keyspace.usage import COUNTER_BITS, COUNTER_MASK
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY
from trivet_node.values.sizes import recount_bytes
from trivet_wire.units import MS_PER_S

# A segment is split before it has more codes. Some are split earlier, or all would be full at the same time.
SEGMENT_KEYS: Final = 1200
_SPLIT_SPREAD: Final = 397
NO_ROW: Final = -1
# The memory of a row without its expiry time, and that of the time.
ROW_BYTES: Final = 8 + 8 + 4
EXPIRY_BYTES: Final = 8

_FREE: Final = -1
_DELETED: Final = -2
_CELL_BITS: Final = 0x7FFF
_CELL_BYTES: Final = 2
_STAMP_MAX: Final = 2**31 - 1
# `base_ms` is a multiple of this, so most segments have the same.
_ERA_MS: Final = 1_000_000_000
# The segment itself, the headers of its arrays, and its places in the table.
_SEGMENT_BYTES: Final = 544
_COLLISION_BYTES: Final = 128
_SPARE_ROWS: Final = 4
# Enough for a SCAN with the default count.
_EXPECTED_ROWS: Final = 32
# Expiry times get a column if more than one in so many rows has one. With half as many, they are listed again.
_ROWS_PER_LISTED: Final = 32
_LISTED_BYTES: Final = 4 + 8


@final
class Segment:
    """The keys with codes from `start` to before `end`."""

    def __init__(self, start: i64, end: i64) -> None:
        self.start: i64 = start
        self.end: i64 = end
        self.mask: i64 = 0
        self.cells: vec[i16] = vec[i16]([_FREE])
        self.entries: list[object] = []
        # The number of keys with an expiry time. What each read needs comes first, for the processor's cache.
        self.expiring: i64 = 0
        self.base_ms: i64 = -_ERA_MS
        self.stamps: vec[i32] = vec[i32]()
        self.expiries: vec[i64] = vec[i64]()
        self.listed_rows: vec[i32] = vec[i32]()
        self._listed_times: vec[i64] = vec[i64]()
        self.codes: vec[i64] = vec[i64]()
        self.size: i64 = 0
        # After which time active expiry must check the keys.
        self.check_at_ms: i64 = NEVER_MS
        # The memory of the entries, and of everything else.
        self.entry_bytes: i64 = 0
        self.overhead_bytes: i64 = 0
        # How many views the table had opened when it got this segment.
        self.generation: i64 = 0
        # How many more free cells may be used.
        self._cells_left: i64 = 0
        self._collisions: dict[bytes, int] | None = None

    def find(self, code: i64, key: bytes) -> i64:
        """Return the row of `key`, or NO_ROW."""
        mask = self.mask
        position = code & mask
        upper_bits = code & _CELL_BITS ^ position
        while True:
            cell: int = self.cells[position]
            row: i64 = upper_bits ^ cell
            if 0 <= row <= mask and has_key(self.entries[row], key):
                return row
            if cell == _FREE:
                return NO_ROW if self._collisions is None else self._collisions.get(key, NO_ROW)
            position = (position + 1) & mask

    def likely_row(self, code: i64) -> i64:
        """Return the first row that find() would load, or NO_ROW."""
        mask = self.mask
        position = code & mask
        cell: i64 = int(self.cells[position])
        while cell != _FREE:
            if cell | mask == code & _CELL_BITS | mask:
                return cell & mask
            position = (position + 1) & mask
            cell = int(self.cells[position])
        return NO_ROW

    def code(self, row: i64) -> i64:
        return self.codes[row] >> COUNTER_BITS

    def is_between(self, row: i64, start: i64, end: i64) -> bool:
        """Return whether the row has a code from `start` to before `end`."""
        # The processor could not predict the first of two comparisons.
        code = self.codes[row] >> COUNTER_BITS
        return (code - start) | (end - 1 - code) >= 0

    def expires_at_ms(self, row: i64) -> i64:
        if self.expiring == 0:
            return NO_EXPIRY
        if len(self.expiries) != 0:
            return self.expiries[row]
        place = self._listed_place(row)
        return NO_EXPIRY if place < 0 else self._listed_times[place]

    def usage(self, row: i64) -> i64:
        """Return the record of usage.py."""
        return self.used_at_ms(row) << COUNTER_BITS | self.codes[row] & COUNTER_MASK

    def set_usage(self, row: i64, usage: i64) -> None:
        self.codes[row] = self.codes[row] & ~COUNTER_MASK | usage & COUNTER_MASK
        self.set_used_at(row, usage >> COUNTER_BITS)

    def used_at_ms(self, row: i64) -> i64:
        """Return the time of the usage record."""
        stamp: i64 = int(self.stamps[row])
        return self.base_ms + (stamp if stamp >= 0 else stamp * MS_PER_S)

    def set_used_at(self, row: i64, time_ms: i64) -> None:
        """Set the time of the usage record. A time more than 68 years before `base_ms` counts as 68 years."""
        offset = time_ms - self.base_ms
        if offset < 0:
            offset = max(offset // MS_PER_S, -_STAMP_MAX)
        elif offset > _STAMP_MAX:
            self._move_base((time_ms // _ERA_MS - 1) * _ERA_MS)
            offset = time_ms - self.base_ms
        stamp: int = offset
        self.stamps[row] = stamp

    def is_full(self) -> bool:
        codes = self.size if self._collisions is None else self.size - len(self._collisions)
        return codes >= SEGMENT_KEYS - self.start % _SPLIT_SPREAD

    def add(self, code: i64, entry: object, expires_at_ms: i64, usage: i64) -> i64:
        """Append the row of a new key. Return the memory of its entry."""
        row = self.size
        if row == len(self.codes):
            self._resize_rows(row)
        if self._cells_left == 0 or self.mask < row <= _CELL_BITS:
            self._rebuild_cells(row)
        self.codes[row] = code << COUNTER_BITS | usage & COUNTER_MASK
        self.set_used_at(row, usage >> COUNTER_BITS)
        self.entries.append(entry)
        self.size += 1
        size = entry_bytes(entry)
        self.entry_bytes += size
        self._link(code, row)
        if expires_at_ms != NO_EXPIRY:
            self.set_expiry(row, expires_at_ms)
        return size

    def add_rows(self, source: "Segment", rows: list[int]) -> None:
        """Append rows of another segment."""
        if not rows:
            return
        self._resize_rows(self.size + len(rows))
        if source.base_ms > self.base_ms:
            self._move_base(source.base_ms)
        for row in rows:
            place = self.size
            self.codes[place] = source.codes[row]
            if source.base_ms == self.base_ms:
                self.stamps[place] = source.stamps[row]
            else:
                self.set_used_at(place, source.used_at_ms(row))
            self.entries.append(source.entries[row])
            self.size += 1
            if source.expiring != 0:
                self._store_expiry(place, source.expires_at_ms(row))
        for row in rows:
            self.entry_bytes += entry_bytes(source.entries[row])
        self.check_at_ms = min(self.check_at_ms, source.check_at_ms)
        self._rebuild_cells(self.size)

    def rows_between(self, start: i64, end: i64) -> list[int]:
        """Return find_rows() as a list."""
        return [int(row) for row in self.find_rows(start, end)]

    def find_rows(self, start: i64, end: i64) -> vec[i64]:
        """Return the rows with codes from `start` to before `end`. Each call of SCAN runs this loop."""
        lowest, highest = start << COUNTER_BITS, (end << COUNTER_BITS) - 1
        size = self.size
        rows = vec[i64](capacity=_EXPECTED_ROWS)
        row: i64 = 0
        for code in self.codes:
            # The processor could not predict the first of two comparisons. The column ends with spare rows.
            if (code - lowest) | (highest - code) >= 0 and row < size:
                rows = append(rows, row)
            row += 1  # noqa: SIM113 (enumerate() would count with Python's integers)
        return rows

    def set_expiry(self, row: i64, expires_at_ms: i64) -> None:
        """If `expiring` changes, `overhead_bytes` can change, too."""
        self._store_expiry(row, expires_at_ms)
        if expires_at_ms != NO_EXPIRY and (self.expiring == 1 or expires_at_ms < self.check_at_ms):
            self.check_at_ms = expires_at_ms

    def expiring_rows(self, limit: i64) -> vec[i32]:
        """Return up to `limit` rows that have an expiry time."""
        if len(self.expiries) == 0:
            return self.listed_rows[: min(limit, self.expiring)]
        rows = vec[i32]()
        for row in range(self.size):
            if len(rows) == limit:
                break
            if self.expiries[row] != NO_EXPIRY:
                rows = append(rows, i32(row))
        return rows

    def _store_expiry(self, row: i64, expires_at_ms: i64) -> None:
        if len(self.expiries) == 0:
            self._store_listed(row, expires_at_ms)
            return
        had_expiry = self.expiries[row] != NO_EXPIRY
        self.expiries[row] = expires_at_ms
        if expires_at_ms != NO_EXPIRY:
            self.expiring += not had_expiry
        elif had_expiry:
            self.expiring -= 1
            self._arrange_expiries()

    def _store_listed(self, row: i64, expires_at_ms: i64) -> None:
        place = self._listed_place(row)
        if place >= 0 and expires_at_ms != NO_EXPIRY:
            self._listed_times[place] = expires_at_ms
        elif place >= 0:
            self.expiring -= 1
            self.listed_rows[place] = self.listed_rows[self.expiring]
            self._listed_times[place] = self._listed_times[self.expiring]
            self.listed_rows, _ = pop(self.listed_rows)
            self._listed_times, __ = pop(self._listed_times)
            self.overhead_bytes -= _LISTED_BYTES
        elif expires_at_ms != NO_EXPIRY:
            self.expiring += 1
            self.listed_rows = append(self.listed_rows, i32(row))
            self._listed_times = append(self._listed_times, expires_at_ms)
            self.overhead_bytes += _LISTED_BYTES
            self._arrange_expiries()

    def _listed_place(self, row: i64) -> i64:
        """Return the place of a row in `listed_rows`, or -1."""
        for place in range(len(self.listed_rows)):
            if i64(self.listed_rows[place]) == row:
                return place
        return -1

    def _arrange_expiries(self) -> None:
        """Move the expiry times into the column if there are many, and into the list if there are few."""
        share = self.expiring * _ROWS_PER_LISTED
        if len(self.expiries) == 0 and share > len(self.codes):
            self.expiries = vec[i64]([NO_EXPIRY] * len(self.codes))
            for place in range(self.expiring):
                self.expiries[i64(self.listed_rows[place])] = self._listed_times[place]
            self.listed_rows, self._listed_times = vec[i32](), vec[i64]()
            self._measure()
        elif len(self.expiries) != 0 and 2 * share <= len(self.codes):
            self.listed_rows = self.expiring_rows(self.expiring)
            self._listed_times = vec[i64]([self.expiries[i64(row)] for row in self.listed_rows])
            self.expiries = vec[i64]()
            self._measure()

    def remove(self, row: i64) -> i64:
        """Delete a row. Return the memory of its entry."""
        if self.expiring != 0:
            self._store_expiry(row, NO_EXPIRY)
        size = entry_bytes(self.entries[row])
        self.entry_bytes -= size
        self._relink(row, NO_ROW)
        self.size -= 1
        last = self.size
        if row != last:
            self._relink(last, row)
            self.entries[row] = self.entries[last]
            self.codes[row] = self.codes[last]
            self.stamps[row] = self.stamps[last]
            if len(self.expiries) != 0:
                self.expiries[row] = self.expiries[last]
                self.expiries[last] = NO_EXPIRY
            elif (place := self._listed_place(last)) >= 0:
                self.listed_rows[place] = i32(row)
        self.entries.pop()
        if last + (last >> 2) + 2 * _SPARE_ROWS < len(self.codes):
            self._resize_rows(last)
            if last * 5 < self.mask:
                self._rebuild_cells(last)
        return size

    def middle(self) -> i64:
        """Return the roundest code that has keys on both sides. The segment must have two different codes."""
        first = self.code(0)
        differing: i64 = 0
        for row in range(self.size):
            differing |= first ^ self.code(row)
        shift: i64 = int(differing).bit_length() - 1
        return (first >> shift | 1) << shift

    def copy(self) -> "Segment":
        other = Segment(self.start, self.end)
        other.mask, other.cells, other._cells_left = self.mask, self.cells[:], self._cells_left
        other.size, other.codes, other.entries = self.size, self.codes[:], self.entries[:]
        other.stamps, other.base_ms, other.expiries = self.stamps[:], self.base_ms, self.expiries[:]
        other.listed_rows, other._listed_times = self.listed_rows[:], self._listed_times[:]
        other.expiring, other.check_at_ms = self.expiring, self.check_at_ms
        other.entry_bytes, other.overhead_bytes = self.entry_bytes, self.overhead_bytes
        other._collisions = None if self._collisions is None else self._collisions.copy()
        return other

    def check_invariants(self) -> None:
        linked = len([cell for cell in self.cells if cell >= 0])
        assert self.size == len(self.entries) == linked + len(self._collisions or {})
        assert self.size == len(self.rows_between(self.start, self.end))
        assert len([cell for cell in self.cells if cell == _FREE]) > self._cells_left >= 0
        assert len(self.stamps) == len(self.codes) and len(self.expiries) in (0, len(self.codes))
        assert self.expiring == len(
            [time_ms for time_ms in [*self.expiries, *self._listed_times] if time_ms != NO_EXPIRY]
        )
        expiring = [int(row) for row in range(self.size) if self.expires_at_ms(row) != NO_EXPIRY]
        assert self.expiring == len(expiring)
        assert sorted([int(row) for row in self.expiring_rows(self.size)]) == expiring
        assert len(self.listed_rows) == len(self._listed_times) == (0 if len(self.expiries) != 0 else self.expiring)
        assert self.entry_bytes == sum([int(entry_bytes(entry)) for entry in self.entries])
        for place, entry in enumerate(self.entries):
            assert self.find(self.code(place), key_of(entry)) == place
            if isinstance(entry, LargeEntry):
                assert entry.value_bytes == recount_bytes(entry.value), f"the size of {entry.key!r} is out of date"

    def _link(self, code: i64, row: i64) -> None:
        """Make find() return a row."""
        if row > _CELL_BITS:
            # Only keys with the same code make a segment so large.
            self._add_collision(row)
            return
        mask = self.mask
        position = code & mask
        deleted: i64 = -1
        cell: i64 = int(self.cells[position])
        while cell != _FREE:
            if cell == _DELETED:
                deleted = position
            elif cell | mask == code & _CELL_BITS | mask and self.code(cell & mask) == code:
                self._add_collision(row)
                return
            position = (position + 1) & mask
            cell = int(self.cells[position])
        if deleted < 0:
            self._cells_left -= 1
        else:
            position = deleted
        self.cells[position] = int(code & _CELL_BITS & ~mask | row)

    def _add_collision(self, row: i64) -> None:
        if self._collisions is None:
            self._collisions = {}
        self._collisions[key_of(self.entries[row])] = row
        self._measure()

    def _relink(self, row: i64, new_row: i64) -> None:
        """Make find() return `new_row`, which may be NO_ROW, for the key in `row`."""
        mask = self.mask
        position = self.code(row) & mask
        cell: i64 = int(self.cells[position])
        while cell != _FREE:
            if cell >= 0 and cell & mask == row:
                self.cells[position] = _DELETED if new_row == NO_ROW else int(cell & ~mask | new_row)
                return
            position = (position + 1) & mask
            cell = int(self.cells[position])
        assert self._collisions is not None
        if new_row == NO_ROW:
            del self._collisions[key_of(self.entries[row])]
            self._measure()
        else:
            self._collisions[key_of(self.entries[row])] = new_row

    def _resize_rows(self, rows: i64) -> None:
        """Make room for a few more than `rows` rows."""
        length = rows + (rows >> 4) + _SPARE_ROWS
        used = self.size
        spare = length - used
        self.codes = extend(extend(vec[i64](capacity=length), self.codes[:used]), vec[i64]([0] * spare))
        self.stamps = extend(extend(vec[i32](capacity=length), self.stamps[:used]), vec[i32]([0] * spare))
        if len(self.expiries) != 0:
            expiries = extend(vec[i64](capacity=length), self.expiries[:used])
            self.expiries = extend(expiries, vec[i64]([NO_EXPIRY] * spare))
        self._arrange_expiries()
        self._measure()

    def _move_base(self, base_ms: i64) -> None:
        """Count the stamps from a later time."""
        times_ms = vec[i64]([self.used_at_ms(row) for row in range(self.size)])
        self.base_ms = base_ms
        for row in range(self.size):
            self.set_used_at(row, times_ms[row])

    def _rebuild_cells(self, rows: i64) -> None:
        """Make cells for more than `rows` rows. Deleted cells become free."""
        count: i64 = 8
        while count * 5 < rows * 8 and count <= _CELL_BITS:
            count *= 2
        self.cells = vec[i16]([_FREE] * count)
        self.mask = count - 1
        self._cells_left = count - (count >> 2)
        self._collisions = None
        cells, codes, mask, upper_bits = self.cells, self.codes, self.mask, _CELL_BITS & -count
        for row in range(self.size):
            code = codes[row] >> COUNTER_BITS
            if cells[code & mask] == _FREE and row <= mask:
                cells[code & mask] = int(code & upper_bits | row)
                self._cells_left -= 1
            else:
                self._link(code, row)
        self._measure()

    def _measure(self) -> None:
        self.overhead_bytes = _SEGMENT_BYTES + len(self.codes) * ROW_BYTES + len(self.expiries) * EXPIRY_BYTES
        self.overhead_bytes += len(self.cells) * _CELL_BYTES + len(self.listed_rows) * _LISTED_BYTES
        if self._collisions is not None:
            self.overhead_bytes += len(self._collisions) * _COLLISION_BYTES
