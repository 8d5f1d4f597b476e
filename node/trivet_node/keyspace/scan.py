"""SCAN returns keys in the order of their codes, and its cursor stands for the next code.

A code depends only on the key. So a key that exists during the whole scan is returned exactly once, even if other keys
change. A cursor is also valid on a replica and after a restart.

In a cluster the codes of a slot are neighbors. If a pattern can match keys of only one slot, a search reads no others.
"""

from typing import Final, final

from librt.vecs import append, vec
from mypy_extensions import i64, mypyc_attr

from trivet_node.keyspace.entries import key_begins_with, key_of, value_of, write_key
from trivet_node.keyspace.key_table import CODE_END, SLOT_SHIFT, KeyTable
from trivet_node.keyspace.segments import Segment
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS
from trivet_node.values.types import type_name
from trivet_wire.glob import glob_match, literal_prefix
from trivet_wire.replies import ReplyBuffer
from trivet_wire.slots import has_hash_tag, key_slot

# The cursor for code 0. Lower cursors come from releases with another order. Such a scan begins again, and so misses
# no key.
FIRST_CURSOR: Final = 1 << 42
_SPARE_KEYS: Final = 4
_WIDENING: Final = 4


@final
@mypyc_attr(acyclic=True)
class KeySearch:
    """Collects the keys that match a pattern, and have a type if one is given. It does not change the table.

    A key that matches the pattern and has expired before `now_ms` goes to `expired`, whatever its type.
    """

    def __init__(self, table: KeyTable, pattern: bytes, now_ms: i64, wanted_type: bytes | None = None) -> None:
        self._table: KeyTable = table
        self._pattern: bytes = pattern
        self._now_ms: i64 = now_ms
        self._type: bytes | None = wanted_type
        prefix = literal_prefix(pattern)
        self._prefix: bytes = prefix
        # Whether all keys with the prefix match, as for `user:*`.
        self._is_prefix_enough: bool = len(pattern) == len(prefix) + 1 and pattern.endswith(b"*")
        # The first code that a matching key can have, and the code behind the last.
        self._start: i64 = 0
        self._end: i64 = CODE_END
        if table.by_slot and (len(prefix) == len(pattern) or has_hash_tag(prefix)):
            self._start = key_slot(prefix) << SLOT_SHIFT
            self._end = self._start + (1 << SLOT_SHIFT)
        # Entries (entries.py), so that no key needs an object of its own.
        self.found: list[object] = []
        self.expired: list[bytes] = []
        # The number of keys that only their type has kept out of `found`.
        self.of_other_types: i64 = 0

    def read_all(self) -> None:
        code = self._start
        while code < self._end:
            PROGRESS.report()
            segment = self._table.segment_at(code)
            if code == segment.start and segment.end <= self._end:
                for row in range(segment.size):
                    self._read_row(segment, row)
            else:
                for row in segment.find_rows(code, self._end):
                    self._read_row(segment, row)
            code = segment.end

    def read_some(self, cursor: int, count: int) -> int:
        """Read about `count` keys from `cursor` on, whether they match or not. Return the next cursor, 0 at the end."""
        code: i64 = min(max(int(self._start), cursor - FIRST_CURSOR), CODE_END)
        left: i64 = min(count, int(self._table.size) + 1)
        while code < self._end:
            segment = self._table.segment_at(code)
            end = min(self._end, segment.end)
            if segment.size != 0:
                if left <= 0:
                    return FIRST_CURSOR + code
                rows, end = _lowest_rows(segment, code, end, left)
                for row in rows:
                    self._read_row(segment, row)
                left -= len(rows)
            PROGRESS.step_items(segment.size)
            code = end
        return 0

    def write_found(self, reply: ReplyBuffer) -> None:
        """Append the keys that were found to a reply, as an array."""
        reply.array(len(self.found))
        for entry in self.found:
            PROGRESS.step()
            write_key(entry, reply)

    def _read_row(self, segment: Segment, row: i64) -> None:
        entry = segment.entries[row]
        if len(self._prefix) != 0 and not key_begins_with(entry, self._prefix):
            return
        if not self._is_prefix_enough and not glob_match(self._pattern, key_of(entry)):
            return
        expires_at_ms = segment.expires_at_ms(row)
        if expires_at_ms != NO_EXPIRY and expires_at_ms < self._now_ms:
            self.expired.append(key_of(entry))
        elif self._type is None or type_name(value_of(entry)) == self._type:
            self.found.append(entry)
        else:
            self.of_other_types += 1


@final
class CodeRange:
    """Steps through the keys from one cursor to before another, in the order of their codes.

    As in SCAN, the cursor 0 stands for both ends. The table must not change meanwhile.
    """

    def __init__(self, table: KeyTable, cursor: int, end_cursor: int) -> None:
        self._table: KeyTable = table
        # The first code behind those of `_rows`.
        self._unread: i64 = _code_at(cursor)
        self._end: i64 = CODE_END if end_cursor == 0 else _code_at(end_cursor)
        self._segment: Segment = table.segment_at(0)
        # The remaining rows of the segment, the next one last.
        self._rows: list[int] = []
        self._code: i64 = -1
        # The current key.
        self.entry: object = b""
        self.expires_at_ms: i64 = NO_EXPIRY

    def advance(self, should_stop: bool) -> bool:
        """Go to the next key, or return False. It stops only between codes, because a cursor stands for a code."""
        while len(self._rows) == 0:
            if self._unread >= self._end:
                return False
            self._segment = segment = self._table.segment_at(self._unread)
            self._rows = sorted(segment.rows_between(self._unread, self._end), key=segment.code, reverse=True)
            self._unread = min(segment.end, self._end)
            PROGRESS.step_items(segment.size)
        row: i64 = self._rows.pop()
        code = self._segment.code(row)
        if should_stop and code != self._code:
            self._unread, self._rows = code, []
            return False
        self._code, self.entry, self.expires_at_ms = code, self._segment.entries[row], self._segment.expires_at_ms(row)
        return True

    def has_expired(self, now_ms: i64) -> bool:
        return self.expires_at_ms != NO_EXPIRY and self.expires_at_ms < now_ms

    def cursor(self) -> int:
        """Return the cursor of the first key that was not read, after advance() has returned False."""
        return 0 if self._unread >= CODE_END else FIRST_CURSOR + int(self._unread)


def _code_at(cursor: int) -> i64:
    return min(max(0, cursor - FIRST_CURSOR), int(CODE_END))


def _lowest_rows(segment: Segment, start: i64, end: i64, count: i64) -> tuple[vec[i64], i64]:
    """Return the rows of the lowest `count` codes from `start` to before `end`, and the code behind them.

    Keys with the same code stay together, because a cursor cannot stand between them. The segment must not be empty.
    """
    count = min(count, segment.size)
    # If the codes are spread evenly, this range has a few more keys than wanted. Hash tags can leave it empty.
    width = ((segment.end - segment.start) // segment.size + 1) * (count + (count >> 2) + _SPARE_KEYS)
    while True:
        stop = min(start + width, end)
        rows = segment.find_rows(start, stop)
        if len(rows) >= count or stop == end:
            break
        width *= _WIDENING
    if len(rows) <= count:
        return rows, stop
    codes = vec[i64](capacity=len(rows))
    for row in rows:
        codes = append(codes, segment.code(row))
    stop = _select(codes, count - 1) + 1
    lowest = vec[i64](capacity=count)
    for row in rows:
        if segment.code(row) < stop:
            lowest = append(lowest, row)
    return lowest, stop


def _select(codes: vec[i64], rank: i64) -> i64:
    """Return sorted(codes)[rank], in linear time on average. The codes change their order. (Hoare's quickselect.)"""
    low: i64 = 0
    high: i64 = len(codes) - 1
    while low < high:
        pivot = codes[rank]
        left, right = low, high
        while left <= right:
            while codes[left] < pivot:
                left += 1
            while codes[right] > pivot:
                right -= 1
            if left <= right:
                codes[left], codes[right] = codes[right], codes[left]
                left += 1
                right -= 1
        if right < rank:
            low = left
        if rank < left:
            high = right
    return codes[rank]
