"""Ranked pairs of score and member, for large sorted sets.

The pairs are in blocks of at most BLOCK_MAX. A binary search over the first scores of the blocks finds the block, and
a second search finds the pair in it. Members are compared only if scores are equal. Scores are packed doubles, because
most of the time goes to cache misses.

A Fenwick tree contains the number of pairs in the blocks. It gives the number of pairs before a block, and the block of
a rank, in logarithmic time. When a block was split or deleted, the next request for a rank builds the tree again, from
the packed lengths of the blocks. That happens at most once in some dozen changes.

Pairs are ordered by score, then by member. The ends of a range by score or member are converted to ranks: `rank(score,
b"")` is the number of pairs with a lower score, and `rank(score, member + b"\\0")` includes the member itself.
(Fenwick, "A new data structure for cumulative frequency tables"; Redis uses a skip list: zskiplist.)
"""

from typing import Final, final

from librt.vecs import append, extend, pop, vec
from mypy_extensions import i64, mypyc_attr

from trivet_node.values.allocation import bytes_object_size
from trivet_node.values.progress import PROGRESS

BLOCK_MAX: Final = 128
# The table of scores has its own packed copy of a member up to this length. It shares and counts a longer one.
COPIED_MAX_BYTES: Final = 64
# A block with fewer pairs is merged with its neighbor if both fit into one.
_BLOCK_MIN: Final = 16
_FILL_SIZE: Final = 96
# A search in a block first looks at scores that are this far apart: one in each line of the processor's cache.
_STRIDE: Final = 8
# The memory of the structure without blocks, and of a block without pairs.
_RANKED_BYTES: Final = 320
_BLOCK_BYTES: Final = 200
# A score and a reference, with the spare room that their sequences have on average.
_PAIR_BYTES: Final = 20


@final
@mypyc_attr(acyclic=True)
class Block:
    """Neighboring pairs in order, as two parallel sequences. Only the structure with the same `owner` may change it."""

    def __init__(self, scores: vec[float], members: list[bytes], owner: object = None) -> None:
        self.scores: vec[float] = scores
        self.members: list[bytes] = members
        self.owner: object = owner

    def position(self, score: float, member: bytes) -> i64:
        """Return the number of pairs in the block before this one."""
        scores = self.scores
        length: i64 = len(scores)
        lower: i64 = 0
        upper: i64 = _STRIDE
        # The processor loads these scores in parallel. A binary search would wait for one cache miss after the other.
        at: i64 = _STRIDE - 1
        while at < length:
            other = scores[at]
            lower += _STRIDE * i64(other < score)
            upper += _STRIDE * i64(other <= score)
            at += _STRIDE
        upper = min(upper - 1, length)
        while lower < upper:
            middle = (lower + upper) >> 1
            other = scores[middle]
            if other < score or (other == score and self.members[middle] < member):
                lower = middle + 1
            else:
                upper = middle
        return lower

    def load(self) -> i64:
        """Make the processor load the block, which must not be empty. The result means nothing."""
        scores = self.scores
        last: i64 = len(scores) - 1
        return len(self.members) + i64(scores[last >> 2] < scores[last >> 1]) + i64(scores[last - (last >> 2)] < 0.0)

    def insert(self, position: i64, score: float, member: bytes) -> None:
        """Insert a pair at its position."""
        self.scores = _with_inserted(self.scores, position, score)
        self.members.insert(position, member)

    def pop(self, position: i64) -> bytes:
        """Remove one pair. Return its member."""
        self.scores, _ = pop(self.scores, position)
        return self.members.pop(position)

    def remove(self, start: i64, stop: i64) -> list[bytes]:
        """Remove the pairs from `start` to before `stop`. Return their members."""
        members = self.members
        removed = members[start:stop]
        del members[start:stop]
        self.scores = _with_removed(self.scores, start, stop)
        return removed

    def split(self, position: i64) -> "Block":
        """Remove the pairs from `position` on and return them as a new block."""
        upper = Block(self.scores[position:], self.members[position:], self.owner)
        self.scores = self.scores[:position]
        # A list that is shortened would keep its room.
        self.members = self.members[:position]
        return upper

    def merge(self, other: "Block") -> None:
        """Append the pairs of the next block."""
        scores = self.scores
        for score in other.scores:
            scores = append(scores, score)
        self.scores = scores
        self.members.extend(other.members)

    def copy(self, owner: object) -> "Block":
        return Block(self.scores[:], self.members.copy(), owner)


def _member_bytes(member: bytes) -> i64:
    return bytes_object_size(member) if len(member) <= COPIED_MAX_BYTES else 0


def _members_bytes(members: list[bytes]) -> i64:
    total: i64 = 0
    for member in members:
        total += _member_bytes(member)
    return total


def _with_inserted(numbers: vec[float], position: i64, number: float) -> vec[float]:
    """Return `numbers` with one more. The caller must not use the old object again."""
    numbers = append(numbers, number)
    index: i64 = len(numbers) - 1
    while index > position:
        numbers[index] = numbers[index - 1]
        index -= 1
    numbers[position] = number
    return numbers


def _with_removed(numbers: vec[float], start: i64, stop: i64) -> vec[float]:
    """Return `numbers` without those from `start` to before `stop`. The caller must not use the old object again."""
    length: i64 = len(numbers)
    left = stop - start
    index = stop
    while index < length:
        numbers[index - left] = numbers[index]
        index += 1
    while left > 0:
        numbers, _ = pop(numbers)
        left -= 1
    return numbers


@final
@mypyc_attr(acyclic=True)
class Ranked:
    """The pairs of a sorted set. Ranks count from 0. The caller ensures that each member occurs once."""

    def __init__(self) -> None:
        self.size: i64 = 0
        self._member_bytes: i64 = 0
        self._owner: object = object()
        # There is at least one block. Only a single block can be empty. The first score of the first block is not used.
        self.blocks: list[Block] = [Block(vec[float](), [], self._owner)]
        self._first_scores: vec[float] = vec[float]([0.0])
        self._lengths: vec[i64] = vec[i64]([0])
        self._sums: vec[i64] = vec[i64]()
        self._sums_are_valid: bool = False
        # The compiler would leave out loads whose result is not stored.
        self._loaded: i64 = 0

    def memory_bytes(self) -> i64:
        """Return the memory in constant time, without the members that the table of scores counts."""
        return _RANKED_BYTES + _BLOCK_BYTES * len(self.blocks) + _PAIR_BYTES * self.size + self._member_bytes

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every block."""
        total: i64 = _RANKED_BYTES
        for block in self.blocks:
            total += _BLOCK_BYTES + _PAIR_BYTES * len(block.members) + _members_bytes(block.members)
        return total

    def insert(self, score: float, member: bytes) -> None:
        """Insert a new pair."""
        self._member_bytes += _member_bytes(member)
        self._insert_into(self._find_block(score, member), score, member)

    def move(self, member: bytes, old_score: float, score: float) -> None:
        """Give an existing member another score."""
        blocks = self.blocks
        count: i64 = len(blocks)
        source = self._find_block(old_score, member)
        target = self._find_block(score, member)
        # Wait for the memory of both blocks at the same time.
        self._loaded = blocks[source].load() + blocks[target].load()
        # The table of scores may share the stored object.
        member = self._remove_from(source, old_score, member)
        self._insert_into(target if len(blocks) == count else self._find_block(score, member), score, member)

    def _insert_into(self, index: i64, score: float, member: bytes) -> None:
        block = self._own_block(index)
        position = block.position(score, member)
        block.insert(position, score, member)
        self.size += 1
        if position == 0:
            self._first_scores[index] = score
        self._add(index, 1)
        if len(block.members) > BLOCK_MAX:
            self._split_block(index)

    def extend(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add members with their scores, in order, to an empty structure."""
        length: i64 = len(pairs)
        start: i64 = 0
        while start < length:
            PROGRESS.step()
            part = pairs[start : start + _FILL_SIZE]
            if start == 0:
                self.blocks.clear()
                self._first_scores = vec[float]()
                self._lengths = vec[i64]()
            scores = vec[float]([score for _, score in part])
            self.blocks.append(Block(scores, [member for member, _ in part], self._owner))
            self._member_bytes += _members_bytes(self.blocks[-1].members)
            self._first_scores = append(self._first_scores, part[0][1])
            self._lengths = append(self._lengths, len(part))
            start += _FILL_SIZE
        self.size = length
        self._sums_are_valid = False

    def remove(self, score: float, member: bytes) -> None:
        """Remove an existing pair."""
        self._member_bytes -= _member_bytes(member)
        self._remove_from(self._find_block(score, member), score, member)

    def pop_end(self, from_highest: bool) -> tuple[bytes, float]:
        """Remove the first or the last pair, which must exist. Return its member and score."""
        index: i64 = len(self.blocks) - 1 if from_highest else 0
        scores = self.blocks[index].scores
        position: i64 = len(scores) - 1 if from_highest else 0
        score = scores[position]
        member = self._remove_at(index, position)
        self._member_bytes -= _member_bytes(member)
        return member, score

    def _remove_from(self, index: i64, score: float, member: bytes) -> bytes:
        return self._remove_at(index, self.blocks[index].position(score, member))

    def _remove_at(self, index: i64, position: i64) -> bytes:
        """Remove a pair from its block. Return the stored member object."""
        kept = self._own_block(index).pop(position)
        self.size -= 1
        self._add(index, -1)
        self._repair_block(index)
        return kept

    def rank(self, score: float, member: bytes) -> i64:
        """Return the number of pairs before this one, which need not exist."""
        index = self._find_block(score, member)
        return self._count_before(index) + self.blocks[index].position(score, member)

    def lowest_score(self) -> float:
        """Return the lowest score. The structure must not be empty."""
        return self.blocks[0].scores[0]

    def collect(self, start: i64, stop: i64, members: list[bytes], scores: list[float] | None) -> None:
        """Append the pairs with ranks from `start` to before `stop`, which must exist, to two lists."""
        if start >= stop:
            return
        index, position = self._locate(start)
        left = stop - start
        while left > 0:
            PROGRESS.step()
            block = self.blocks[index]
            end = min(position + left, len(block.members))
            members.extend(block.members[position:end])
            left -= end - position
            if scores is not None:
                packed = block.scores
                while position < end:
                    scores.append(packed[position])
                    position += 1
            index += 1
            position = 0

    def block_at(self, rank: i64) -> tuple[Block, i64]:
        """Return the block of a rank, which must exist, and the pair's position in it."""
        index, position = self._locate(rank)
        return self.blocks[index], position

    def remove_ranks(self, start: i64, stop: i64) -> list[bytes]:
        """Remove the pairs with ranks from `start` to before `stop`, which must exist. Return the members."""
        removed: list[bytes] = []
        if start >= stop:
            return removed
        first, position = self._locate(start)
        if stop - start == 1:
            removed.append(self._remove_at(first, position))
            self._member_bytes -= _members_bytes(removed)
            return removed
        index = first
        left = stop - start
        while left > 0:
            PROGRESS.step()
            block = self._own_block(index)
            end = min(position + left, len(block.members))
            part = block.remove(position, end)
            self._member_bytes -= _members_bytes(part)
            removed.extend(part)
            self._add(index, position - end)
            left -= end - position
            index += 1
            position = 0
        self.size -= stop - start
        self._drop_empty(first, index)
        self._repair_block(min(first, len(self.blocks) - 1))
        return removed

    def copy(self) -> "Ranked":
        """Return a copy. Each block is copied when one of the two structures changes it."""
        other = Ranked()
        other.size = self.size
        other._member_bytes = self._member_bytes
        other.blocks = self.blocks[:]
        other._first_scores = self._first_scores[:]
        other._lengths = self._lengths[:]
        self._owner = object()
        return other

    def _own_block(self, index: i64) -> Block:
        """Return a block that no other structure shares."""
        block = self.blocks[index]
        if block.owner is not self._owner:
            block = block.copy(self._owner)
            self.blocks[index] = block
        return block

    def _find_block(self, score: float, member: bytes) -> i64:
        """Return the index of the last block that begins at or before this pair; 0 if there is none."""
        first_scores = self._first_scores
        lower: i64 = 1
        upper: i64 = len(first_scores)
        while lower < upper:
            middle = (lower + upper) >> 1
            first = first_scores[middle]
            if first < score or (first == score and self.blocks[middle].members[0] <= member):
                lower = middle + 1
            else:
                upper = middle
        return lower - 1

    def _split_block(self, index: i64) -> None:
        """Split a block. If pairs are added in order, the first part remains nearly full."""
        position: i64 = _FILL_SIZE if index == len(self.blocks) - 1 else BLOCK_MAX >> 1
        upper = self.blocks[index].split(position)
        self.blocks.insert(index + 1, upper)
        self._first_scores = _with_inserted(self._first_scores, index + 1, upper.scores[0])
        self._lengths = extend(append(self._lengths[:index], position), self._lengths[index:])
        self._lengths[index + 1] = len(upper.members)
        self._sums_are_valid = False

    def _repair_block(self, index: i64) -> None:
        """After a removal, update the first score of a block, and merge the block if it is small."""
        block = self.blocks[index]
        length: i64 = len(block.members)
        if length != 0:
            self._first_scores[index] = block.scores[0]
        if length >= _BLOCK_MIN or len(self.blocks) == 1:
            return
        left = index - 1 if index > 0 else 0
        lower = self.blocks[left]
        upper = self.blocks[left + 1]
        if len(lower.members) + len(upper.members) <= BLOCK_MAX:
            lower = self._own_block(left)
            lower.merge(upper)
            self._first_scores[left] = lower.scores[0]
            self._lengths[left] = len(lower.members)
            self._delete_blocks(left + 1, left + 2)

    def _drop_empty(self, first: i64, last: i64) -> None:
        """Delete the empty blocks from `first` to before `last`."""
        if last - first == 1 and self.blocks[first].members:
            return
        if self.blocks[first].members:
            first += 1
        if self.blocks[last - 1].members:
            last -= 1
            self._first_scores[last] = self.blocks[last].scores[0]
        if last - first == len(self.blocks):
            first += 1
        self._delete_blocks(first, last)

    def _delete_blocks(self, first: i64, last: i64) -> None:
        if first < last:
            del self.blocks[first:last]
            self._first_scores = _with_removed(self._first_scores, first, last)
            self._lengths = extend(self._lengths[:first], self._lengths[last:])
            self._sums_are_valid = False

    def _update_sums(self) -> None:
        """Build the Fenwick tree. The sum at `i` is that of the last `i & -i` blocks among the first `i`."""
        length: i64 = len(self.blocks)
        sums = extend(vec[i64]([0]), self._lengths)
        index: i64 = 1
        while index <= length:
            parent = index + (index & -index)
            if parent <= length:
                sums[parent] += sums[index]
            index += 1
        self._sums = sums
        self._sums_are_valid = True

    def _add(self, block: i64, change: i64) -> None:
        """Count a change of the length of a block."""
        self._lengths[block] += change
        if not self._sums_are_valid:
            return
        sums = self._sums
        length: i64 = len(sums)
        index = block + 1
        while index < length:
            sums[index] += change
            index += index & -index

    def _count_before(self, block: i64) -> i64:
        """Return the number of pairs in all blocks before this one."""
        if block == 0:
            return 0
        if not self._sums_are_valid:
            self._update_sums()
        sums = self._sums
        total: i64 = 0
        index = block
        while index > 0:
            total += sums[index]
            index &= index - 1
        return total

    def _locate(self, rank: i64) -> tuple[i64, i64]:
        """Return the block of a rank, which must exist, and the pair's position in it."""
        if not self._sums_are_valid:
            self._update_sums()
        sums = self._sums
        length: i64 = len(sums)
        step: i64 = 1
        while step * 2 < length:
            step *= 2
        block: i64 = 0
        while step > 0:
            if block + step < length and sums[block + step] <= rank:
                block += step
                rank -= sums[block]
            step >>= 1
        return block, rank
