"""Load the keys of a pipeline, those of one request such as MGET, or those to evict, into the processor's cache.

A look-up in a large table waits for memory three times: for the cell, the row and the entry. Each short loop here
takes one of these steps for all keys, so that the processor waits for them at the same time. Only compiled code gains:
with a million keys, 10 to 15 percent of the CPU time of SET and GET.
"""

from typing import Final, final

from librt.vecs import append, vec
from mypy_extensions import i64

from trivet_node.keyspace.key_table import KeyTable
from trivet_node.keyspace.segments import NO_ROW, Segment
from trivet_wire.build import IS_COMPILED

# With more keys, the last ones would push the first ones out of the cache.
PREFETCHED_KEYS_MAX: Final = 1024
# To compute the code of a longer key twice takes more time than prefetching saves.
_KEY_MAX_BYTES: Final = 256
# A smaller table stays in the cache.
_TABLE_KEYS_MIN: Final = 10_000


def is_worth_prefetching(table: KeyTable) -> bool:
    return IS_COMPILED and table.size >= _TABLE_KEYS_MIN


@final
class Prefetcher:
    def __init__(self) -> None:
        self._codes: vec[i64] = vec[i64]()
        self._rows: vec[i64] = vec[i64]()
        # The compiler would leave out loads whose result is not stored.
        self._loaded: i64 = 0

    def load(self, table: KeyTable, keys: list[bytes], may_add: bool = False) -> None:
        """Load what the look-ups of `keys` need. `may_add`: also what a missing key needs."""
        if len(keys) > len(self._codes):
            self._codes, self._rows = vec[i64]([0] * len(keys)), vec[i64]([0] * len(keys))
        codes, rows = self._codes, self._rows
        count: i64 = 0
        loaded: i64 = 0
        for key in keys:
            if len(key) <= _KEY_MAX_BYTES:
                codes[count] = table.code_of(key)
                count += 1
        segments = vec[Segment](capacity=count)
        for index in range(count):
            segments = append(segments, table.segment_at(codes[index]))
        for index in range(count):
            segment = segments[index]
            position = codes[index] & segment.mask
            loaded ^= i64(segment.cells[position]) ^ len(segment.entries)
        for index in range(count):
            rows[index] = segments[index].likely_row(codes[index])
        if may_add:
            for index in range(count):
                segment = segments[index]
                if rows[index] == NO_ROW and (last := segment.size - 1) >= 0:
                    loaded ^= segment.code(last) ^ segment.expires_at_ms(last) ^ i64(segment.stamps[last])
                    loaded ^= segment.overhead_bytes ^ (segment.entries[last] is None)
        self._loaded = loaded
        self._load_rows(segments, rows)

    def load_for_removal(self, segments: vec[Segment], rows: vec[i64]) -> None:
        """Load what the removal of one row from each segment needs. That also moves the last row."""
        count: i64 = len(segments)
        for index in range(count):
            rows = append(rows, segments[index].size - 1)
            segments = append(segments, segments[index])
        self._load_rows(segments, rows)
        for index in range(2 * count):
            segment = segments[index]
            self._loaded ^= int(segment.cells[segment.code(rows[index]) & segment.mask])

    def _load_rows(self, segments: vec[Segment], rows: vec[i64]) -> None:
        count: i64 = len(segments)
        loaded: i64 = 0
        for index in range(count):
            if (row := rows[index]) != NO_ROW:
                loaded ^= segments[index].entries[row] is None
        for index in range(count):
            if (row := rows[index]) != NO_ROW:
                loaded ^= i64(segments[index].stamps[row])
                if len(segments[index].expiries) != 0:
                    loaded ^= segments[index].expiries[row]
        for index in range(count):
            if (row := rows[index]) != NO_ROW:
                entry = segments[index].entries[row]
                if isinstance(entry, bytes):
                    loaded ^= entry[-1]
        self._loaded ^= loaded
