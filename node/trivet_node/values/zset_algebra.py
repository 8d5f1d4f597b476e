"""Unions, intersections and differences of sorted sets.

The inputs may also be sets. Their members have the score 1. If a result is NaN, it becomes 0: for example inf - inf.
A result is a list of members with their scores, in no certain order.

An input is read in parts, so the objects for its members stay in the processor's cache, and only those of the result
live longer. (Redis: t_zset.c zunionInterDiffGenericCommand.)
"""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.values import listpack, zset_packs
from trivet_node.values.doubles import score_at
from trivet_node.values.progress import PROGRESS, release, with_progress
from trivet_node.values.sets import Set
from trivet_node.values.zsets import SortedSet

# How the scores of a member are aggregated.
SUM: Final = 0
MIN: Final = 1
MAX: Final = 2
# The sum of the weights of the inputs that have the member. (Redis 8.8.)
COUNT: Final = 3

_SET_SCORE: Final = 1.0
_PART_MEMBERS: Final = 256
# For more lookups in a listpack, one pass that builds a dict is faster than a search for each.
_FEW_LOOKUPS: Final = 16
_PREPARED_MAX: Final = 8
_ITEMS_AT_ONCE: Final = 10_000


@final
@mypyc_attr(acyclic=True)
class Operand:
    """One input: a sorted set, a set, or neither if the key is missing. It can be read once."""

    def __init__(self, zset: SortedSet | None, plain_set: Set | None) -> None:
        self.weight: float = 1.0
        self.size: i64 = len(zset) if zset is not None else 0 if plain_set is None else len(plain_set)
        # The listpack of a small sorted set, else empty.
        self.pack: bytes = b"" if zset is None else zset.pack
        self._zset: SortedSet | None = zset
        self._set: Set | None = plain_set
        self._read: i64 = 0
        # The members of a set that are not read yet.
        self._unread: list[bytes] | None = None
        self._score_positions: dict[bytes, int] | None = None

    def expect_lookups(self, count: i64) -> None:
        """Prepare for up to `count` calls of has() or score()."""
        if count > _FEW_LOOKUPS and len(self.pack) != 0:
            PROGRESS.step_items(self.size)
            self._score_positions = zset_packs.score_positions(self.pack)

    def read_part(self, members: list[bytes], scores: list[float] | None) -> bool:
        """Replace the contents of the lists by the next members and their scores. Return False if none are left."""
        count = min(self.size - self._read, _PART_MEMBERS)
        if count == 0:
            return False
        members.clear()
        if scores is not None:
            scores.clear()
        if self._zset is not None:
            self._zset.collect(self._read, self._read + count, members, scores)
        elif self._set is not None:
            if self._unread is None:
                self._unread = self._set.members()
            members += self._unread[-count:]
            del self._unread[-count:]
            if scores is not None:
                scores += [_SET_SCORE] * int(count)
        self._read += count
        PROGRESS.step_items(count)
        return True

    def stop_reading(self) -> None:
        """Free the members that are not read, step by step."""
        if self._unread is not None:
            release(self._unread)

    def has(self, member: bytes) -> bool:
        PROGRESS.step()
        if self._score_positions is not None:
            return member in self._score_positions
        if self._zset is not None:
            return self._zset.has(member)
        return self._set is not None and self._set.has(member)

    def score(self, member: bytes) -> float | None:
        """Return the score of a member without the weight, or None if it is missing."""
        if self._zset is None:
            return _SET_SCORE if self.has(member) else None
        PROGRESS.step()
        if self._score_positions is None:
            return self._zset.score(member)
        at = self._score_positions.get(member, -1)
        return None if at < 0 else score_at(self.pack, at)

    def weighted(self, score: float, aggregate: i64) -> float:
        return self.weight if aggregate == COUNT else score * self.weight


def union(operands: list[Operand], aggregate: i64) -> list[tuple[bytes, float]]:
    if len(operands) == 1:
        return intersection(operands, aggregate)
    totals: dict[bytes, float] = {}
    members: list[bytes] = []
    scores: list[float] = []
    for operand in _by_size(operands):
        while operand.read_part(members, scores):
            for member, score in zip(members, scores):  # noqa: B905 (`strict` makes the compiled loop slow)
                weighted = _zero_if_nan(operand.weighted(score, aggregate))
                known = totals.get(member)
                totals[member] = weighted if known is None else _combine(known, weighted, aggregate)
    return _take_items(totals)


def intersection(operands: list[Operand], aggregate: i64) -> list[tuple[bytes, float]]:
    others = _by_size(operands)
    first = others.pop(0)
    if first.size <= _FEW_LOOKUPS and _are_packed(operands):
        return _intersect_packs(first, others, aggregate)
    _expect_lookups(others, first.size)
    found: list[tuple[bytes, float]] = []
    members: list[bytes] = []
    scores: list[float] = []
    while first.read_part(members, scores):
        for member, score in zip(members, scores):  # noqa: B905 (as above)
            total = _zero_if_nan(first.weighted(score, aggregate))
            for operand in others:
                other = operand.score(member)
                if other is None:
                    break
                total = _combine(total, operand.weighted(other, aggregate), aggregate)
            else:
                found.append((member, total))
    return found


def _are_packed(operands: list[Operand]) -> bool:
    return all(len(operand.pack) != 0 for operand in operands)


def _intersect_packs(first: Operand, others: list[Operand], aggregate: i64) -> list[tuple[bytes, float]]:
    """Intersect listpacks. Equal members have equal entries, so only those of the result are decoded."""
    found: list[tuple[bytes, float]] = []
    pack = first.pack
    at: i64 = listpack.FIRST
    while at < listpack.end(pack):
        score_position = listpack.after(pack, at)
        entry = pack[at:score_position]
        total = _zero_if_nan(first.weighted(score_at(pack, score_position), aggregate))
        for operand in others:
            PROGRESS.step()
            other_at = listpack.find_encoded(operand.pack, entry, listpack.FIRST, 1)
            if other_at < 0:
                break
            other = score_at(operand.pack, other_at + len(entry))
            total = _combine(total, operand.weighted(other, aggregate), aggregate)
        else:
            found.append((listpack.text(pack, at), total))
        at = listpack.after(pack, score_position)
    return found


def intersection_size(operands: list[Operand], limit: int) -> int:
    """Return the number of members that all operands have. If `limit` is not 0, stop at that many."""
    others = _by_size(operands)
    first = others.pop(0)
    _expect_lookups(others, first.size)
    found = 0
    members: list[bytes] = []
    while first.read_part(members, None):
        for member in members:
            for operand in others:
                if not operand.has(member):
                    break
            else:
                found += 1
                if found == limit:
                    first.stop_reading()
                    return found
    return found


def difference(operands: list[Operand]) -> list[tuple[bytes, float]]:
    """Return the members that only the first operand has.

    They are looked up in large operands. Small operands are read instead, so many of them cost only their members.
    """
    first = operands[0]
    large = [operand for operand in operands[1:] if 2 * operand.size > first.size]
    small = [operand for operand in operands[1:] if 0 < 2 * operand.size <= first.size]
    _expect_lookups(large, first.size)
    found: list[tuple[bytes, float]] = []
    members: list[bytes] = []
    scores: list[float] = []
    while first.read_part(members, scores):
        for member, score in zip(members, scores):  # noqa: B905 (as above)
            for operand in large:
                if operand.has(member):
                    break
            else:
                found.append((member, score))
    if not small or not found:
        return found
    left = dict(with_progress(found))
    release(found)
    for operand in small:
        while operand.read_part(members, None):
            for member in members:
                left.pop(member, None)
    return _take_items(left)


def _expect_lookups(operands: list[Operand], count: i64) -> None:
    """Prepare the first few operands. The others get fewer lookups, and thousands of dicts would need much memory."""
    for index in range(min(len(operands), _PREPARED_MAX)):
        operands[index].expect_lookups(count)


def _by_size(operands: list[Operand]) -> list[Operand]:
    """Return a new list with the smaller operands first, as in Redis: sums of doubles depend on the order."""
    size: i64 = 0
    for operand in operands:
        if operand.size < size:
            return sorted(operands, key=_size_of)
        size = operand.size
    return operands[:]


def _size_of(operand: Operand) -> int:
    return operand.size


def _combine(one: float, other: float, aggregate: i64) -> float:
    if aggregate == MIN:
        return other if other < one else one
    if aggregate == MAX:
        return other if other > one else one
    return _zero_if_nan(one + other)


def _take_items(scores: dict[bytes, float]) -> list[tuple[bytes, float]]:
    """Return the items of a dict that nobody needs any more. A large one is emptied step by step."""
    if len(scores) <= _ITEMS_AT_ONCE:
        return list(scores.items())
    items = [scores.popitem() for _ in with_progress(range(len(scores)))]
    items.reverse()
    return items


def _zero_if_nan(value: float) -> float:
    """Return `value`, or 0 for NaN."""
    return value if value == value else 0.0  # noqa: PLR0124 (only NaN differs from itself)
