"""One block of a large sorted set (ranked.py): neighboring pairs of score and member, without an object for each.

    scores   1.5      2.0      7.0          in the order of the pairs
    places   (6, 3)   (0, 3)   (9, 5)       the start and the length of each member in the text
    text     bobtomannemily                 the members in any order; "tom" was removed

A new member is appended to the text, and a removed one stays there, so no other place changes. When too many were
removed, the caller replaces the block by part(), which has only what is in use.

A member of more than PACKED_MAX_BYTES would make each copy of the text slow. It stays an object in `long_members`, and
its place is the complement of its index there. The table of scores shares that object, and counts its memory.
"""

from bisect import bisect_left, bisect_right
from typing import Final, final

from librt.strings import BytesWriter, read_i64_be
from librt.vecs import append, extend, pop, vec
from mypy_extensions import i32, i64, mypyc_attr

from trivet_node.values.allocation import LIST_BYTES, REFERENCE_BYTES
from trivet_wire.build import IS_COMPILED
from trivet_wire.replies import RESP2, ReplyBuffer, write_part

PACKED_MAX_BYTES: Final = 64
# The lowest bits of a place are the length, and the others the start.
_LENGTH_BITS: Final = 8
_LENGTH_MASK: Final = 255
# A vec would double its capacity. Those of a block grow by this many pairs.
_CAPACITY_STEP: Final = 16
# A block is wasteful if it has lost an eighth of its length and this many pairs.
_FEW_REMOVED: Final = 4
# A search first looks at scores that are this far apart: one in each line of the processor's cache.
_STRIDE: Final = 8
# The memory of an empty block with its entries in the arrays of Ranked, and of a score with its place.
_BLOCK_BYTES: Final = 264
_PAIR_BYTES: Final = 12


@final
@mypyc_attr(acyclic=True)
class Block:
    """Pairs in order. Only the structure with the same `owner` may change the block. It begins empty."""

    def __init__(self, capacity: i64, owner: object) -> None:
        self.scores: vec[float] = vec[float](capacity=capacity)
        self._places: vec[i32] = vec[i32](capacity=capacity)
        self._text: bytes = b""
        self._long_members: list[bytes] | None = None
        self._capacity: i64 = capacity
        self._removed: i64 = 0
        self.owner: object = owner
        # The result of count_bytes(). To read it needs no access to the text, which may not be in the cache.
        self.size_bytes: i64 = self.count_bytes()

    def count_bytes(self) -> i64:
        """Return the memory of the block, without the objects of long members."""
        total = _BLOCK_BYTES + _PAIR_BYTES * self._capacity + len(self._text)
        long_members = self._long_members
        return total if long_members is None else total + LIST_BYTES + REFERENCE_BYTES * len(long_members)

    def is_wasteful(self) -> bool:
        return self._removed > _FEW_REMOVED + (len(self.scores) >> 3)

    def member(self, position: i64) -> bytes:
        place: int = self._places[position]
        if place < 0:
            return self._long_member(place)
        start = place >> _LENGTH_BITS
        return self._text[start : start + (place & _LENGTH_MASK)]

    def collect(self, start: i64, stop: i64, members: list[bytes], scores: list[float] | None) -> None:
        """Append the pairs from `start` to before `stop` to two lists."""
        for position in range(start, stop):
            members.append(self.member(position))
            if scores is not None:
                scores.append(self.scores[position])

    def reply(self, reply: ReplyBuffer, position: i64, count: i64, step: i64, with_scores: bool) -> None:
        """Append `count` members, from `position` on in steps of 1 or -1. In RESP3, each pair is an array."""
        nested = with_scores and reply.protocol != RESP2
        text, places, scores = self._text, self._places, self.scores
        while count > 0:
            if nested:
                reply.array(2)
            place: int = places[position]
            start = place >> _LENGTH_BITS
            if place < 0:
                reply.bulk(self._long_member(place))
            else:
                reply.short_bulk_part(text, start, start + (place & _LENGTH_MASK))
            if with_scores:
                reply.double(scores[position])
            position += step
            count -= 1

    def compare(self, position: i64, member: bytes) -> i64:
        """Return a number below, at or above 0 if the member at `position` is before, equal to or after `member`."""
        place: int = self._places[position]
        if place < 0 or not IS_COMPILED:
            own = self.member(position)
            return -1 if own < member else 0 if own == member else 1
        text = self._text
        start: i64 = place >> _LENGTH_BITS
        length: i64 = place & _LENGTH_MASK
        other_length: i64 = len(member)
        common = min(length, other_length)
        at: i64 = 0
        while at + 8 <= common and read_i64_be(text, start + at) == read_i64_be(member, at):
            at += 8
        while at < common:
            byte: i64 = text[start + at]
            other: i64 = member[at]
            if byte != other:
                return byte - other
            at += 1
        return length - other_length

    def position(self, score: float, member: bytes, exists: bool = False) -> i64:
        """Return the number of pairs before this one. If it `exists`, a unique score saves a look at the text."""
        lower, upper = self._with_score(score)
        if exists:
            upper -= 1
        while lower < upper:
            middle = (lower + upper) >> 1
            if self.compare(middle, member) < 0:
                lower = middle + 1
            else:
                upper = middle
        return lower

    def _with_score(self, score: float) -> tuple[i64, i64]:
        """Return the number of lower scores, and of those that are lower or equal."""
        scores = self.scores
        if not IS_COMPILED:
            view = memoryview(scores)
            return bisect_left(view, score), bisect_right(view, score)
        length: i64 = len(scores)
        lower: i64 = 0
        upper: i64 = 0
        # The processor loads these scores in parallel. A binary search would wait for one cache miss after the other.
        at: i64 = _STRIDE - 1
        while at < length:
            other = scores[at]
            lower += _STRIDE * i64(other < score)
            upper += _STRIDE * i64(other <= score)
            at += _STRIDE
        while lower < length and scores[lower] < score:
            lower += 1
        upper = max(upper, lower)
        while upper < length and scores[upper] == score:
            upper += 1
        return lower, upper

    def load(self) -> i64:
        """Make the processor load the block, which must not be empty. The result means nothing."""
        if not IS_COMPILED:
            return 0
        scores, places = self.scores, self._places
        last: i64 = len(scores) - 1
        total = i64(places[last]) + i64(places[last >> 1]) + i64(scores[last - (last >> 2)] < 0.0)
        return total + i64(scores[last >> 2] < scores[last >> 1])

    def insert(self, score: float, member: bytes) -> i64:
        """Insert a new pair. Return its position."""
        if len(member) > PACKED_MAX_BYTES:
            place = self._add_long(member)
        else:
            place = _place(len(self._text), len(member))
            self._text = self._text + member  # Compiled, += is slower.
        if len(self.scores) == self._capacity:
            self._capacity += _CAPACITY_STEP
            self.scores = extend(vec[float](capacity=self._capacity), self.scores)
            self._places = extend(vec[i32](capacity=self._capacity), self._places)
        self.size_bytes = self.count_bytes()
        position = self.position(score, member)
        self._put(position, score, place)
        return position

    def move(self, member: bytes, old_score: float, score: float) -> None:
        """Give a member of the block another score."""
        position = self.position(old_score, member, True)
        self.scores, _score = pop(self.scores, position)
        self._places, place = pop(self._places, position)
        self._put(self.position(score, member), score, place)

    def _put(self, position: i64, score: float, place: i32) -> None:
        """Insert a score and a place, for which there is capacity."""
        scores, places = self.scores, self._places
        index: i64 = len(scores)
        if not IS_COMPILED and position < index:
            # A step for each pair is slow.
            capacity = self._capacity
            self.scores = extend(append(vec[float](scores[:position], capacity=capacity), score), scores[position:])
            self._places = extend(append(vec[i32](places[:position], capacity=capacity), place), places[position:])
            return
        scores = append(scores, score)
        places = append(places, place)
        # The lower bound lets the compiler drop its handling of negative indexes.
        while index > position >= 0:
            scores[index] = scores[index - 1]
            places[index] = places[index - 1]
            index -= 1
        scores[position] = score
        places[position] = place
        self.scores, self._places = scores, places

    def remove(self, start: i64, stop: i64) -> None:
        """Remove the pairs from `start` to before `stop`."""
        long_members = self._long_members
        self._removed += stop - start
        while stop > start:
            stop -= 1
            self.scores, _score = pop(self.scores, stop)
            self._places, place = pop(self._places, stop)
            if long_members is not None and place < 0:
                long_members[~int(place)] = b""

    def part(self, start: i64, stop: i64, owner: object) -> "Block":
        """Return a new block with the pairs from `start` to before `stop`."""
        block = Block(_capacity_for(stop - start), owner)
        text = BytesWriter()
        block._append_pairs(self, start, stop, text)
        return block._finished(text)

    def joined(self, upper: "Block", owner: object) -> "Block":
        """Return a new block with the pairs of this one and the next."""
        block = Block(_capacity_for(len(self.scores) + len(upper.scores)), owner)
        text = BytesWriter()
        block._append_pairs(self, 0, len(self.scores), text)
        block._append_pairs(upper, 0, len(upper.scores), text)
        return block._finished(text)

    def copy(self, owner: object) -> "Block":
        """Return an equal block of the same size. It shares the text, which never changes."""
        block = Block(self._capacity, owner)
        block.scores = extend(block.scores, self.scores)
        block._places = extend(block._places, self._places)
        block._text = self._text
        block._long_members = None if self._long_members is None else self._long_members[:]
        block._removed = self._removed
        block.size_bytes = self.size_bytes
        return block

    def _append_pairs(self, source: "Block", start: i64, stop: i64, text: BytesWriter) -> None:
        """Append pairs of another block to this new one, whose members so far are in `text`."""
        self.scores = extend(self.scores, source.scores[start:stop])
        places, old_text = self._places, source._text
        for old_place in source._places[start:stop]:
            place: int = old_place
            if place < 0:
                place = self._add_long(source._long_member(place))
            else:
                at, length = place >> _LENGTH_BITS, place & _LENGTH_MASK
                place = _place(len(text), length)
                write_part(text, old_text, at, at + length)
            places = append(places, place)
        self._places = places

    def _finished(self, text: BytesWriter) -> "Block":
        self._text = text.getvalue()
        self.size_bytes = self.count_bytes()
        return self

    def _add_long(self, member: bytes) -> int:
        """Store a long member. Return its place."""
        if self._long_members is None:
            self._long_members = []
        self._long_members.append(member)
        return -len(self._long_members)

    def _long_member(self, place: int) -> bytes:
        assert self._long_members is not None
        return self._long_members[~place]


def block_of(items: list[tuple[bytes, float]], start: i64, stop: i64, owner: object) -> Block:
    """Return a block with the members and scores from `start` to before `stop`, which are in order."""
    block = Block(_capacity_for(stop - start), owner)
    scores, places = block.scores, block._places
    text = BytesWriter()
    for index in range(start, stop):
        member, score = items[index]
        if len(member) > PACKED_MAX_BYTES:
            place = block._add_long(member)
        else:
            place = _place(len(text), len(member))
            text.write(member)
        scores = append(scores, score)
        places = append(places, place)
    block.scores, block._places = scores, places
    return block._finished(text)


def unpacked_block(members: list[bytes], scores: list[float]) -> Block:
    """Return a block for one search, which is not worth packing. All its members stay objects, as long ones do."""
    count: i64 = len(members)
    block = Block(0, None)
    block.scores = vec[float](scores)
    places = vec[i32](capacity=count)
    for index in range(count):
        place: int = ~index
        places = append(places, place)
    block._places, block._long_members = places, members
    return block


def _place(start: i64, length: i64) -> int:
    """Return a place. Places are `int`, because a conversion between i32 and i64 is a slow call if interpreted."""
    return start << _LENGTH_BITS | length


def _capacity_for(length: i64) -> i64:
    return (length + _CAPACITY_STEP - 1) & -_CAPACITY_STEP
