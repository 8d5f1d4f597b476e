"""Small sorted sets: a listpack of member, score, member, score ... ordered by score, then by member.

All functions are pure. Positions are those of members in the listpack. Ranks count pairs from 0.
(Redis: t_zset.c, "Listpack-backed sorted set API".)
"""

from typing import Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from trivet_node.values import listpack
from trivet_node.values.doubles import parse_double, score_at, score_entry
from trivet_node.values.lex_range import LexRange

_END: Final = 0xFF


def find(pack: bytes, member: bytes) -> i64:
    """Return the position of a member, or -1."""
    return listpack.find(pack, member, listpack.FIRST, 1)


def insert(pack: bytes, member: bytes, score: float) -> bytes:
    """Return the listpack with a new member."""
    at = _insert_position(pack, member, score)
    return listpack.splice(pack, at, at, listpack.encoded(member) + score_entry(score), 2)


def update(pack: bytes, at: i64, member: bytes, score: float) -> bytes:
    """Return the listpack with a different score for the member at a position."""
    score_position = listpack.after(pack, at)
    stop = listpack.after(pack, score_position)
    pair = pack[at:score_position] + score_entry(score)
    return listpack.move(pack, at, stop, _insert_position(pack, member, score), pair)


def remove(pack: bytes, at: i64) -> bytes:
    """Return the listpack without the pair at a position."""
    return listpack.splice(pack, at, _next_pair(pack, at), b"", -2)


def remove_ranks(pack: bytes, start: i64, stop: i64) -> bytes:
    """Return the listpack without the pairs from `start` to before `stop`, which must exist."""
    first = _at_rank(pack, start)
    last = first
    left = stop - start
    while left > 0:
        last = _next_pair(pack, last)
        left -= 1
    return listpack.splice(pack, first, last, b"", (start - stop) * 2)


def collect(pack: bytes, start: i64, stop: i64, members: list[bytes], scores: list[float] | None) -> None:
    """Append the members from `start` to before `stop`, which must exist, and their scores to two lists."""
    if start >= stop:
        return
    at = _at_rank(pack, start)
    left = stop - start
    while left > 0:
        members.append(listpack.text(pack, at))
        at = listpack.after(pack, at)
        if scores is not None:
            scores.append(score_at(pack, at))
        at = listpack.after(pack, at)
        left -= 1


def items(pack: bytes) -> list[tuple[bytes, float]]:
    """Return all members with their scores."""
    found: list[tuple[bytes, float]] = []
    at: i64 = listpack.FIRST
    while pack[at] != _END:
        score_position = listpack.after(pack, at)
        found.append((listpack.text(pack, at), score_at(pack, score_position)))
        at = listpack.after(pack, score_position)
    return found


def score_positions(pack: bytes) -> dict[bytes, int]:
    """Return the position of each member's score."""
    found: dict[bytes, int] = {}
    at: i64 = listpack.FIRST
    while pack[at] != _END:
        score_position = listpack.after(pack, at)
        found[listpack.text(pack, at)] = score_position
        at = listpack.after(pack, score_position)
    return found


def build(ordered: list[tuple[bytes, float]]) -> bytes:
    """Return a listpack of members with their scores, which are in order."""
    entries = BytesWriter()
    for member, score in ordered:
        listpack.write_entry(entries, member)
        entries.write(score_entry(score))
    at: i64 = listpack.FIRST
    return listpack.splice(listpack.EMPTY, at, at, entries.getvalue(), 2 * len(ordered))


def is_valid(pack: bytes) -> bool:
    """Return whether a valid listpack is a sorted set: pairs of distinct members and numeric scores."""
    seen: set[bytes] = set()
    at: i64 = listpack.FIRST
    while pack[at] != _END:
        seen.add(listpack.text(pack, at))
        at = listpack.after(pack, at)
        if pack[at] == _END or not _is_score(pack, at):
            return False
        at = listpack.after(pack, at)
    return len(seen) * 2 == listpack.count(pack)


def rank(pack: bytes, at: i64) -> i64:
    """Return the rank of the member at a position."""
    found: i64 = 0
    position: i64 = listpack.FIRST
    while position < at:
        position = _next_pair(pack, position)
        found += 1
    return found


def rank_of_score(pack: bytes, score: float, included: bool) -> i64:
    """Return the number of pairs with a lower score or, if `included`, with a lower or equal one."""
    found: i64 = 0
    at: i64 = listpack.FIRST
    while pack[at] != _END:
        at = listpack.after(pack, at)
        other = score_at(pack, at)
        if other > score or (other == score and not included):
            return found
        found += 1
        at = listpack.after(pack, at)
    return found


def lex_ranks(pack: bytes, wanted: LexRange, from_highest: bool) -> tuple[i64, i64]:
    """Return the ranks of a range by member: its start, and the end behind it.

    Such ranges are meant for equal scores. If scores differ, the result is still that of Redis: from the near end, skip
    members up to the first one in the range, and stop at the first one beyond its far end.
    """
    members: list[bytes] = []
    size = listpack.count(pack) >> 1
    collect(pack, 0, size, members, None)
    if size == 0 or not wanted.is_above_low(members[size - 1]) or not wanted.is_below_high(members[0]):
        return 0, 0
    return _walk_down(members, wanted) if from_highest else _walk_up(members, wanted)


def _walk_up(members: list[bytes], wanted: LexRange) -> tuple[i64, i64]:
    size: i64 = len(members)
    start: i64 = 0
    while start < size and not wanted.is_above_low(members[start]):
        start += 1
    stop = start
    while stop < size and wanted.is_below_high(members[stop]):
        stop += 1
    return start, stop


def _walk_down(members: list[bytes], wanted: LexRange) -> tuple[i64, i64]:
    stop: i64 = len(members)
    while stop > 0 and not wanted.is_below_high(members[stop - 1]):
        stop -= 1
    start = stop
    while start > 0 and wanted.is_above_low(members[start - 1]):
        start -= 1
    return start, stop


def _insert_position(pack: bytes, member: bytes, score: float) -> i64:
    """Return the position for a new pair."""
    at: i64 = listpack.FIRST
    while pack[at] != _END:
        score_position = listpack.after(pack, at)
        other = score_at(pack, score_position)
        if other > score or (other == score and listpack.text(pack, at) > member):
            return at
        at = listpack.after(pack, score_position)
    return at


def _next_pair(pack: bytes, at: i64) -> i64:
    return listpack.after(pack, listpack.after(pack, at))


def _at_rank(pack: bytes, wanted: i64) -> i64:
    """Return the position of the pair with a rank, or of the end byte."""
    at = listpack.seek(pack, wanted * 2)
    return at if at >= 0 else listpack.end(pack)


def _is_score(pack: bytes, at: i64) -> bool:
    return listpack.is_integer(pack, at) or parse_double(listpack.text(pack, at)) is not None
