"""Sorted sets: members with scores, ordered by score, then by member.

A small set is a listpack (zset_packs.py). A large one has two structures: `scores` maps members to scores, and `order`
ranks the pairs. A large set remains large, as in Redis. All ranges are converted to ranks from `start` to before
`stop`. (Redis: t_zset.c.)
"""

import math
from operator import itemgetter
from typing import Final, cast, final

from mypy_extensions import i64, mypyc_attr

from trivet_node.values import listpack, zset_packs
from trivet_node.values.allocation import bytes_object_size, instance_bytes
from trivet_node.values.buckets import Buckets
from trivet_node.values.digests import ZSET_TYPE, hash_of_digest, mix_pair, mix_type
from trivet_node.values.doubles import score_at
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.lex_range import LexRange
from trivet_node.values.progress import PROGRESS, release, sort_in_runs, with_progress
from trivet_node.values.ranked import Ranked
from trivet_node.values.ranked_blocks import Block, unpacked_block
from trivet_node.values.score_table import as_score, as_stored, table_of
from trivet_node.values.value import NOT_PACKED, PACKED_SORTED_SET, TypeName, Value
from trivet_wire.replies import format_double

# Results of add().
UNCHANGED: Final = 0
ADDED: Final = 1
UPDATED: Final = 2
_MEMBER: Final = itemgetter(0)
_SCORE: Final = itemgetter(1)
# Sorting this many members needs no report of progress.
_FEW_TIES: Final = 1000


@final
@mypyc_attr(acyclic=True)
class SortedSet(Value):
    """A sorted set. from_listpack() and from_items() create it. No score is NaN."""

    def __init__(self, pack: bytes) -> None:
        # Empty if the set is large.
        self.pack: bytes = pack
        self.scores: Buckets | None = None
        self.order: Ranked | None = None

    def __len__(self) -> int:
        order = self.order
        return listpack.count(self.pack) >> 1 if order is None else order.size

    def type_name(self) -> TypeName:
        return b"zset"

    def encoding(self) -> bytes:
        return b"listpack" if self.order is None else b"skiplist"

    def copy(self) -> "SortedSet":
        other = SortedSet(self.pack)
        scores = self.scores
        order = self.order
        if scores is not None and order is not None:
            other.scores = scores.copy()
            other.order = order.copy()
        return other

    def memory_bytes(self) -> i64:
        scores = self.scores
        order = self.order
        if scores is None or order is None:
            return _SORTED_SET_BYTES + bytes_object_size(self.pack)
        return _SORTED_SET_BYTES + scores.memory_bytes() + order.memory_bytes()

    def recount_bytes(self) -> i64:
        if self.scores is None or self.order is None:
            return self.memory_bytes()
        return _SORTED_SET_BYTES + self.scores.recount_bytes() + self.order.recount_bytes()

    def part_lists(self) -> list[list[object]]:
        if self.scores is None or self.order is None:
            return []
        return [*self.scores.part_lists(), cast("list[object]", self.order.blocks)]

    def packed(self) -> tuple[i64, bytes]:
        return PACKED_SORTED_SET if self.order is None else NOT_PACKED, self.pack

    def digest(self, start: int) -> int:
        found = mix_type(start, ZSET_TYPE)
        for member, score in self.items():
            found ^= hash_of_digest(mix_pair(member, format_double(score)))
        return found

    def has(self, member: bytes) -> bool:
        scores = self.scores
        return zset_packs.find(self.pack, member) >= 0 if scores is None else scores.has(member)

    def score(self, member: bytes) -> float | None:
        """Return the score of a member, or None."""
        scores = self.scores
        if scores is None:
            at = zset_packs.find(self.pack, member)
            return None if at < 0 else score_at(self.pack, listpack.after(self.pack, at))
        stored = scores.get(member)
        return None if stored is None else as_score(stored)

    def add(self, member: bytes, score: float, limits: EncodingLimits) -> i64:
        """Set the score of a new or existing member. Return ADDED, UPDATED or UNCHANGED."""
        if self.scores is None:
            at = zset_packs.find(self.pack, member)
            if at >= 0:
                return self._update_packed(at, member, score)
            if fits(listpack.count(self.pack) + 2 >> 1, len(member), limits):
                self.pack = zset_packs.insert(self.pack, member, score)
                return ADDED
            self.unpack()
        scores = self.scores
        order = self.order
        assert scores is not None and order is not None
        # 0 and -0 are equal, but their bytes differ. The old one must stay.
        if score == 0.0 and self.score(member) == 0.0:
            return UNCHANGED
        stored = scores.exchange(member, as_stored(member, score))
        if stored is None:
            order.insert(score, member)
            return ADDED
        known = as_score(stored)
        if known == score:
            return UNCHANGED
        order.move(member, known, score)
        return UPDATED

    def reserve(self, more: i64) -> None:
        """Make room for `more` new members. Call trim() when they are stored."""
        if self.scores is not None:
            self.scores.reserve(more)

    def trim(self) -> None:
        """Undo a part of reserve() if there are fewer new members."""
        if self.scores is not None:
            self.scores.trim()

    def remove(self, member: bytes) -> bool:
        """Remove a member. Return whether it existed."""
        scores = self.scores
        order = self.order
        if scores is None or order is None:
            at = zset_packs.find(self.pack, member)
            if at >= 0:
                self.pack = zset_packs.remove(self.pack, at)
            return at >= 0
        stored = scores.get(member)
        if stored is None:
            return False
        scores.pop(member)
        order.remove(as_score(stored), member)
        return True

    def pop_end(self, from_highest: bool) -> tuple[bytes, float]:
        """Remove the lowest or the highest member, which must exist. Return it with its score."""
        scores = self.scores
        order = self.order
        if scores is None or order is None:
            pack = self.pack
            at = listpack.seek(pack, -2) if from_highest else listpack.seek(pack, 0)
            self.pack = zset_packs.remove(pack, at)
            return listpack.text(pack, at), score_at(pack, listpack.after(pack, at))
        member, score = order.pop_end(from_highest)
        scores.pop(member)
        return member, score

    def remove_ranks(self, start: i64, stop: i64) -> None:
        """Remove the members with ranks from `start` to before `stop`, which must exist."""
        scores = self.scores
        order = self.order
        if scores is None or order is None:
            self.pack = zset_packs.remove_ranks(self.pack, start, stop)
            return
        for member in order.remove_ranks(start, stop):
            PROGRESS.step()
            scores.pop(member)

    def rank(self, member: bytes) -> i64:
        """Return the rank of a member, or -1."""
        scores = self.scores
        order = self.order
        if scores is None or order is None:
            at = zset_packs.find(self.pack, member)
            return -1 if at < 0 else zset_packs.rank(self.pack, at)
        stored = scores.get(member)
        return -1 if stored is None else order.rank(as_score(stored), member, True)

    def rank_of_score(self, score: float, included: bool) -> i64:
        """Return the number of members with a lower score or, if `included`, with a lower or equal one."""
        order = self.order
        if order is None:
            return zset_packs.rank_of_score(self.pack, score, included)
        if not included:
            return order.rank(score, b"")
        return order.size if score == math.inf else order.rank(math.nextafter(score, math.inf), b"")

    def lex_ranks(self, wanted: LexRange, from_highest: bool) -> tuple[i64, i64]:
        """Return the ranks of the members in `wanted`. `from_highest` matters only if scores differ."""
        if wanted.is_empty:
            return 0, 0
        order = self.order
        if order is None:
            return zset_packs.lex_ranks(self.pack, wanted, from_highest)
        if order.size == 0:
            return 0, 0
        score = order.lowest_score()
        start: i64 = 0
        stop: i64 = order.size
        if not wanted.low_is_open:
            start = order.rank(score, wanted.low + b"\0" if wanted.excludes_low else wanted.low)
        if not wanted.high_is_open:
            stop = order.rank(score, wanted.high if wanted.excludes_high else wanted.high + b"\0")
        return start, stop

    def collect(self, start: i64, stop: i64, members: list[bytes], scores: list[float] | None) -> None:
        """Append the members with ranks from `start` to before `stop`, which must exist, and their scores if wanted."""
        order = self.order
        if order is None:
            zset_packs.collect(self.pack, start, stop, members, scores)
        else:
            order.collect(start, stop, members, scores)

    def block_at(self, rank: i64) -> tuple[Block, i64]:
        """Return a Block with the member of a rank, and its position in the block. A listpack is one block."""
        order = self.order
        if order is not None:
            return order.block_at(rank)
        members: list[bytes] = []
        scores: list[float] = []
        zset_packs.collect(self.pack, 0, len(self), members, scores)
        return unpacked_block(members, scores), rank

    def items(self) -> list[tuple[bytes, float]]:
        """Return all members with their scores, in order."""
        if self.order is None:
            return zset_packs.items(self.pack)
        members: list[bytes] = []
        scores: list[float] = []
        self.collect(0, len(self), members, scores)
        return list(zip(with_progress(members), scores, strict=True))

    def _update_packed(self, at: i64, member: bytes, score: float) -> i64:
        pack = self.pack
        if score_at(pack, listpack.after(pack, at)) == score:
            return UNCHANGED
        self.pack = zset_packs.update(pack, at, member, score)
        return UPDATED

    def unpack(self) -> None:
        """Convert to a large set."""
        if self.order is None:
            items = self.items()
            self._store_large(items, items)
            self.pack = b""

    def _store_large(self, items: list[tuple[bytes, float]], ordered: list[tuple[bytes, float]]) -> None:
        """Replace the contents by a large set. `ordered` has the same items, but is slower to read from memory."""
        order = Ranked()
        order.extend(ordered)
        self.scores = table_of(items)
        self.order = order


def fits(members: i64, longest: i64, limits: EncodingLimits) -> bool:
    """Return whether a set with `members` members, the longest of `longest` bytes, can be a listpack."""
    return members <= limits.zset_max_listpack_entries and longest <= limits.zset_max_listpack_value


def all_fit(items: list[tuple[bytes, float]], limits: EncodingLimits) -> bool:
    """Return whether a set of these members and scores can be a listpack."""
    if not fits(len(items), 0, limits):
        return False
    longest: i64 = 0
    for member, _score in items:
        longest = max(longest, i64(len(member)))
    return fits(0, longest, limits)


def from_listpack(pack: bytes) -> SortedSet:
    """Return the sorted set for a listpack that zset_packs.is_valid() accepts."""
    return SortedSet(pack)


def from_items(items: list[tuple[bytes, float]], limits: EncodingLimits) -> SortedSet:
    """Return a set for distinct members with scores, in any order."""
    PROGRESS.step_items(len(items))
    ordered = in_order(items)
    if all_fit(items, limits):
        return SortedSet(zset_packs.build(ordered))
    large = SortedSet(b"")
    large._store_large(items, ordered)
    release(ordered)
    return large


def in_order(items: list[tuple[bytes, float]]) -> list[tuple[bytes, float]]:
    """Return members with scores, sorted by score and then by member. Python compares tuples much more slowly."""
    if _is_in_order(items):
        return items[:]
    ordered = sort_in_runs(items, _SCORE)
    start = stop = 0
    previous = 0.0
    for _member, score in ordered:
        PROGRESS.step()
        if score != previous:
            _sort_ties(ordered, start, stop)
            start, previous = stop, score
        stop += 1
    _sort_ties(ordered, start, stop)
    return ordered


def _is_in_order(items: list[tuple[bytes, float]]) -> bool:
    previous_member, previous = b"", -math.inf
    for member, score in items:
        PROGRESS.step()
        if score < previous or (score == previous and member < previous_member):
            return False
        previous_member, previous = member, score
    return True


def _sort_ties(items: list[tuple[bytes, float]], start: int, stop: int) -> None:
    if stop - start > _FEW_TIES:
        ties = items[start:stop]
        ordered = sort_in_runs(ties, _MEMBER)
        release(ties)
        items[start:stop] = ordered
        release(ordered)
    elif stop - start > 1:
        items[start:stop] = sorted(items[start:stop])


_SORTED_SET_BYTES: Final = instance_bytes(SortedSet(b""))
