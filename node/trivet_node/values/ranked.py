"""Ranked pairs of score and member, for large sorted sets.

The pairs are in blocks of at most BLOCK_MAX (ranked_blocks.py). A binary search over the first scores of the blocks
finds the block, and a second search finds the pair in it. Members are compared only if scores are equal. Scores are
packed doubles, because most of the time goes to cache misses.

A Fenwick tree contains the number of pairs in the blocks. It gives the number of pairs before a block, and the block of
a rank, in logarithmic time. When a block was split or deleted, the next request for a rank builds the tree again, from
the packed lengths of the blocks. That happens at most once in some dozen changes.

Pairs are ordered by score, then by member. The ends of a range by score or member are converted to ranks: `rank(score,
b"")` is the number of pairs with a lower score, and `rank(score, member + b"\\0")` includes the member itself.
(Fenwick, "A new data structure for cumulative frequency tables"; Redis uses a skip list: zskiplist.)
"""

from typing import Final, final

from librt.vecs import append, extend, vec
from mypy_extensions import i64, mypyc_attr

from trivet_node.values.progress import PROGRESS
from trivet_node.values.ranked_blocks import PACKED_MAX_BYTES, Block, block_of
from trivet_wire.replies import RESP2, ReplyBuffer

BLOCK_MAX: Final = 128
# A block with fewer pairs is merged with its neighbor if they have at most FILL_SIZE together. With a higher limit,
# the next insertion could split them again.
_BLOCK_MIN: Final = 48
FILL_SIZE: Final = 96
# The memory of the structure without blocks.
_RANKED_BYTES: Final = 320


@final
@mypyc_attr(acyclic=True)
class Ranked:
    """The pairs of a sorted set. Ranks count from 0. The caller ensures that each member occurs once."""

    def __init__(self) -> None:
        self.size: i64 = 0
        self._owner: object = object()
        # There is at least one block. Only a single block can be empty. The first score of the first block is not used.
        self.blocks: list[Block] = [Block(0, self._owner)]
        self._block_bytes: i64 = self.blocks[0].size_bytes
        self._first_scores: vec[float] = vec[float]([0.0])
        self._lengths: vec[i64] = vec[i64]([0])
        self._sums: vec[i64] = vec[i64]()
        self._sums_are_valid: bool = False
        # The compiler would leave out loads whose result is not stored.
        self._loaded: i64 = 0

    def memory_bytes(self) -> i64:
        """Return the memory in constant time, without the long members, which the table of scores counts."""
        return _RANKED_BYTES + self._block_bytes

    def recount_bytes(self) -> i64:
        """Return what memory_bytes() must be, by visiting every block."""
        total: i64 = _RANKED_BYTES
        for block in self.blocks:
            total += block.count_bytes()
        return total

    def insert(self, score: float, member: bytes) -> None:
        """Insert a new pair."""
        self._insert_into(self._find_block(score, member), score, member)

    def move(self, member: bytes, old_score: float, score: float) -> None:
        """Give an existing member another score."""
        blocks = self.blocks
        count: i64 = len(blocks)
        source = self._find_block(old_score, member)
        target = self._find_block(score, member)
        if source == target:
            block = self._own_block(source)
            block.move(member, old_score, score)
            self._first_scores[source] = block.scores[0]
            return
        block = blocks[source]
        # Wait for the memory of both blocks at the same time.
        self._loaded = block.load() + blocks[target].load()
        position = block.position(old_score, member, True)
        if len(member) > PACKED_MAX_BYTES:
            # Keep the object that the table of scores shares.
            member = block.member(position)
        self._remove_at(source, position)
        self._insert_into(target if len(blocks) == count else self._find_block(score, member), score, member)

    def _insert_into(self, index: i64, score: float, member: bytes) -> None:
        block = self._own_block(index)
        size_bytes = block.size_bytes
        if block.insert(score, member) == 0:
            self._first_scores[index] = score
        self._block_bytes += block.size_bytes - size_bytes
        self.size += 1
        self._add(index, 1)
        if len(block.scores) > BLOCK_MAX:
            self._split_block(index)

    def extend(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add members with their scores, in order, to an empty structure."""
        length: i64 = len(pairs)
        if length != 0:
            self._delete_blocks(0, 1)
        start: i64 = 0
        while start < length:
            PROGRESS.step_items(FILL_SIZE)
            stop = min(start + FILL_SIZE, length)
            block = block_of(pairs, start, stop, self._owner)
            self.blocks.append(block)
            self._block_bytes += block.size_bytes
            self._first_scores = append(self._first_scores, block.scores[0])
            self._lengths = append(self._lengths, stop - start)
            start = stop
        self.size = length

    def load_lower(self, pairs: list[tuple[bytes, float]]) -> None:
        """Add a block of at most FILL_SIZE pairs in order, which are lower than all others. Call end_loading() then.

        Until that call the blocks are in reverse order, because an insertion at the front would move all of them.
        """
        if self.size == 0:
            self._delete_blocks(0, 1)
        block = block_of(pairs, 0, len(pairs), self._owner)
        self.blocks.append(block)
        self._block_bytes += block.size_bytes
        self.size += len(pairs)

    def end_loading(self) -> None:
        """Make the structure usable after at least one load_lower()."""
        self.blocks.reverse()
        for block in self.blocks:
            self._first_scores = append(self._first_scores, block.scores[0])
            self._lengths = append(self._lengths, len(block.scores))

    def remove(self, score: float, member: bytes) -> None:
        """Remove an existing pair."""
        index = self._find_block(score, member)
        self._remove_at(index, self.blocks[index].position(score, member, True))

    def pop_end(self, from_highest: bool) -> tuple[bytes, float]:
        """Remove the first or the last pair, which must exist. Return its member and score."""
        index: i64 = len(self.blocks) - 1 if from_highest else 0
        block = self.blocks[index]
        position: i64 = len(block.scores) - 1 if from_highest else 0
        pair = block.member(position), block.scores[position]
        self._remove_at(index, position)
        return pair

    def _remove_at(self, index: i64, position: i64) -> None:
        self._own_block(index).remove(position, position + 1)
        self.size -= 1
        self._add(index, -1)
        self._repair_block(index)

    def rank(self, score: float, member: bytes, exists: bool = False) -> i64:
        """Return the number of pairs before this one. That is faster if the caller knows that the pair `exists`."""
        index = self._find_block(score, member)
        return self._count_before(index) + self.blocks[index].position(score, member, exists)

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
            block = self.blocks[index]
            end = min(position + left, len(block.scores))
            block.collect(position, end, members, scores)
            PROGRESS.step_items(end - position)
            left -= end - position
            index += 1
            position = 0

    def reply(self, reply: ReplyBuffer, start: i64, stop: i64, from_highest: bool, with_scores: bool) -> None:
        """Append an array of the members with ranks from `start` to before `stop`, without an object for each.

        With scores, the array is flat in RESP2, and consists of pairs in RESP3.
        """
        left = max(stop - start, 0)
        reply.array(left * 2 if with_scores and reply.protocol == RESP2 else left)
        while left > 0:
            block, position = self.block_at(start + left - 1 if from_highest else stop - left)
            count = min(left, position + 1 if from_highest else len(block.scores) - position)
            block.reply(reply, position, count, -1 if from_highest else 1, with_scores)
            PROGRESS.step_items(count)
            left -= count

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
        index = first
        left = stop - start
        while left > 0:
            block = self.blocks[index]
            length: i64 = len(block.scores)
            end = min(position + left, length)
            block.collect(position, end, removed, None)
            # A block that loses all its pairs is deleted below.
            if end - position < length:
                self._own_block(index).remove(position, end)
            self._add(index, position - end)
            PROGRESS.step_items(end - position)
            left -= end - position
            index += 1
            position = 0
        self.size -= stop - start
        self._repair_range(first, index)
        return removed

    def copy(self) -> "Ranked":
        """Return a copy. Each block is copied when one of the two structures changes it."""
        other = Ranked()
        other.size = self.size
        other._block_bytes = self._block_bytes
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
            if first < score or (first == score and self.blocks[middle].compare(0, member) <= 0):
                lower = middle + 1
            else:
                upper = middle
        return lower - 1

    def _split_block(self, index: i64) -> None:
        """Split a block. If pairs are added in order, the first part remains nearly full."""
        position: i64 = FILL_SIZE if index == len(self.blocks) - 1 else BLOCK_MAX >> 1
        block = self.blocks[index]
        upper = block.part(position, len(block.scores), self._owner)
        self._replace_block(index, block.part(0, position, self._owner))
        self.blocks.insert(index + 1, upper)
        self._block_bytes += upper.size_bytes
        scores, lengths, at = self._first_scores, self._lengths, index + 1
        self._first_scores = extend(append(scores[:at], upper.scores[0]), scores[at:])
        self._lengths = extend(append(lengths[:at], len(upper.scores)), lengths[at:])
        self._sums_are_valid = False

    def _replace_block(self, index: i64, block: Block) -> None:
        """Put a block in the place of another. If their lengths differ, the caller must make the sums invalid."""
        self._block_bytes += block.size_bytes - self.blocks[index].size_bytes
        self.blocks[index] = block
        self._lengths[index] = len(block.scores)
        if len(block.scores) != 0:
            self._first_scores[index] = block.scores[0]

    def _repair_block(self, index: i64) -> None:
        """After a removal, merge a small block, rebuild a wasteful one, and update the first score."""
        block = self.blocks[index]
        length: i64 = len(block.scores)
        if length != 0:
            self._first_scores[index] = block.scores[0]
        if length < _BLOCK_MIN and len(self.blocks) > 1:
            left: i64 = index - 1 if index > 0 else 0
            if length == 0 or self._lengths[left] + self._lengths[left + 1] <= FILL_SIZE:
                self._replace_block(left, self.blocks[left].joined(self.blocks[left + 1], self._owner))
                self._delete_blocks(left + 1, left + 2)
                return
        if block.is_wasteful():
            self._replace_block(index, block.part(0, length, self._owner))

    def _repair_range(self, first: i64, stop: i64) -> None:
        """After removals from the blocks from `first` to before `stop`, delete the empty ones, and repair the others.

        Only the two blocks at the ends can have pairs left.
        """
        if self.size == 0:
            self._replace_block(0, Block(0, self._owner))
            self._delete_blocks(1, stop)
            return
        keeps_first = self._lengths[first] != 0
        keeps_last = stop - first > 1 and self._lengths[stop - 1] != 0
        self._delete_blocks(first + i64(keeps_first), stop - i64(keeps_last))
        if keeps_last:
            self._repair_block(first + i64(keeps_first))
        if keeps_first:
            self._repair_block(first)

    def _delete_blocks(self, first: i64, last: i64) -> None:
        if first < last:
            for index in range(first, last):
                self._block_bytes -= self.blocks[index].size_bytes
            del self.blocks[first:last]
            self._first_scores = extend(self._first_scores[:first], self._first_scores[last:])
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
