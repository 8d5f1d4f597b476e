"""SCAN returns keys in the order of their codes, and its cursor stands for the next code.

A code depends only on the key. So a key that exists during the whole scan is returned exactly once, even if other keys
change. A cursor is also valid on a replica and after a restart.

In a cluster the codes of a slot are neighbors. If a pattern can match keys of only one slot, a search reads no others.
"""

import re
from typing import Final

from mypy_extensions import i64

from trivet_node.keyspace.entries import key_of, may_begin_with
from trivet_node.keyspace.key_table import CODE_END, SLOT_SHIFT, KeyTable
from trivet_node.keyspace.segments import Segment
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.progress import PROGRESS
from trivet_wire.glob import glob_match
from trivet_wire.slots import key_slot

# The cursor for code 0. Lower cursors come from releases with another order. Such a scan begins again, and so misses
# no key.
FIRST_CURSOR: Final = 1 << 42
_SPARE_KEYS: Final = 4
_WIDENING: Final = 4
# A character with a special meaning in a pattern, and a key up to the end of its hash tag.
_SPECIAL: Final = re.compile(rb"[*?[\\]")
_TAGGED: Final = re.compile(rb"[^{]*\{[^}]+\}")


def scan_keys(table: KeyTable, cursor: int, count: int, found: list[bytes], pattern: bytes = b"*") -> int:
    """Append about `count` keys from `cursor` on to `found`. Return the next cursor, 0 after the last key.

    Keys in slots where `pattern` cannot match are left out. The caller must compare the others with it.
    """
    start, end = _codes_of_pattern(table, pattern)
    code: i64 = min(max(int(start), cursor - FIRST_CURSOR), CODE_END)
    count += len(found)
    while code < end:
        PROGRESS.report()
        segment = table.segment_at(code)
        wanted = count - len(found)
        if wanted <= 0 and segment.size != 0:
            return FIRST_CURSOR + code
        code = _scan_segment(segment, code, min(end, segment.end), wanted, found)
    return 0


def _scan_segment(segment: Segment, start: i64, end: i64, count: int, found: list[bytes]) -> i64:
    """Append the first `count` keys from `start` to before `end`, and all with their codes. Return the next code."""
    size = segment.size
    if size == 0:
        return end
    wanted: i64 = min(count, int(size))
    # If the codes are spread evenly, this range has a few more keys than wanted. Hash tags can leave it empty.
    width = ((segment.end - segment.start) // size + 1) * (wanted + (wanted >> 2) + _SPARE_KEYS)
    while True:
        stop = min(start + width, end)
        codes, rows = _lowest_rows(segment, start, stop, wanted)
        if len(rows) >= wanted or stop == end:
            break
        width *= _WIDENING
    if len(rows) > wanted:
        stop = sorted(codes)[wanted - 1] + 1
    found.extend([key_of(segment.entries[row]) for row in rows if segment.code(row) < stop])
    return stop


def _lowest_rows(segment: Segment, start: i64, end: i64, count: i64) -> tuple[list[int], list[int]]:
    """Return codes and rows from `start` to before `end`: all, or at least those of the lowest `count` + 1 codes."""
    codes: list[int] = []
    rows: list[int] = []
    for row in range(segment.size):
        if segment.is_between(row, start, end):
            codes.append(segment.code(row))
            rows.append(row)
            if len(codes) > 3 * count + _SPARE_KEYS:
                codes = sorted(codes)[: count + 1]
                end = codes[count] + 1
    return codes, rows


def matching_keys(table: KeyTable, pattern: bytes, now_ms: i64) -> tuple[list[bytes], list[bytes]]:
    """Return all keys that match `pattern`: those that are alive at `now_ms`, and those that have expired."""
    alive: list[bytes] = []
    expired: list[bytes] = []
    prefix = _literal_prefix(pattern)
    matches_all = pattern == b"*"
    code, end = _codes_of_pattern(table, pattern)
    while code < end:
        PROGRESS.report()
        segment = table.segment_at(code)
        for row in range(segment.size):
            if segment.is_between(row, code, end) and may_begin_with(segment.entries[row], prefix):
                key = key_of(segment.entries[row])
                if matches_all or glob_match(pattern, key):
                    expires_at_ms = segment.expires_at_ms(row)
                    (alive if expires_at_ms == NO_EXPIRY or expires_at_ms >= now_ms else expired).append(key)
        code = segment.end
    return alive, expired


def _codes_of_pattern(table: KeyTable, pattern: bytes) -> tuple[i64, i64]:
    """Return the first code that a key which matches `pattern` can have, and the code behind the last."""
    if table.by_slot and pattern != b"*":
        prefix = _literal_prefix(pattern)
        if prefix == pattern or _TAGGED.match(prefix) is not None:
            slot = key_slot(prefix)
            return slot << SLOT_SHIFT, (slot + 1) << SLOT_SHIFT
    return 0, CODE_END


def _literal_prefix(pattern: bytes) -> bytes:
    special = _SPECIAL.search(pattern)
    return pattern if special is None else pattern[: special.start()]
