"""Sorted sets in RDB files: a listpack, or members with binary scores. Older files have ziplists or scores as text.

(Redis 7.0: rdb.c, RDB_TYPE_ZSET_2 and others, rdbLoadDoubleValue.)
"""

import math
import struct
from collections.abc import Iterator
from itertools import repeat
from typing import Final, final

from librt.strings import BytesWriter, read_f64_le, write_f64_le
from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.value_format import ELEMENTS_PER_COMMAND, Loader, Step, ValueFormat, in_groups
from trivet_node.values import listpack, zset_packs
from trivet_node.values.buckets import Buckets
from trivet_node.values.doubles import parse_double
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.progress import release
from trivet_node.values.ranked import FILL_SIZE, Ranked
from trivet_node.values.score_table import as_stored
from trivet_node.values.zsets import SortedSet, all_fit, from_items, from_listpack
from trivet_wire.replies import format_double

ZSET: Final = 3
ZSET_2: Final = 5
ZSET_ZIPLIST: Final = 12
ZSET_LISTPACK: Final = 17
_TEXT_NAN: Final = 253
_TEXT_INFINITY: Final = 254
_TEXT_MINUS_INFINITY: Final = 255
_TWICE: Final = "a sorted set has a member twice"


@final
class SortedSetFormat(ValueFormat[SortedSet]):
    def readable_types(self) -> list[int]:
        return [ZSET, ZSET_2, ZSET_ZIPLIST, ZSET_LISTPACK]

    def rdb_type(self, value: SortedSet) -> i64:
        return ZSET_LISTPACK if value.order is None and not listpack.has_disputed(value.pack) else ZSET_2

    def write(self, sink: RdbSink, value: SortedSet, part: i64, limits: EncodingLimits) -> i64:
        """Write a sorted set in descending order, after the first `part` members."""
        if self.rdb_type(value) == ZSET_LISTPACK:
            sink.string(value.pack)
            return DONE
        if part == 0:
            sink.length(len(value))
        order = value.order
        if order is None:
            for member, score in reversed(value.items()):
                sink.string(member)
                sink.raw(struct.pack("<d", score))
            return DONE
        left = order.size - part
        binary = BytesWriter()
        while left > 0:
            block, position = order.block_at(left - 1)
            while position >= 0:
                sink.string(block.member(position))
                binary.truncate(0)
                write_f64_le(binary, block.scores[position])
                sink.raw(binary.getvalue())
                position -= 1
                left -= 1
                if sink.is_full():
                    return order.size - left
        return DONE

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> SortedSet | None:
        value = _read_zset(rdb_type, source, limits)
        return value if len(value) > 0 else None

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return _SortedSetLoader(source, limits) if rdb_type == ZSET_2 else None

    def commands(self, key: bytes, value: SortedSet) -> Iterator[list[bytes]]:
        return in_groups([b"ZADD", key], _scores(value), 2 * ELEMENTS_PER_COMMAND)


def _scores(value: SortedSet) -> Iterator[list[bytes]]:
    """Yield the scores of a sorted set with their members in parts."""
    for start in range(0, len(value), ELEMENTS_PER_COMMAND):
        members: list[bytes] = []
        scores: list[float] = []
        value.collect(start, min(start + ELEMENTS_PER_COMMAND, len(value)), members, scores)
        yield [word for pair in zip(map(format_double, scores), members, strict=True) for word in pair]


def _read_zset(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> SortedSet:
    """Read a sorted set. It may be empty."""
    if rdb_type == ZSET_LISTPACK:
        return _from_pack(source.listpack(), source, limits)
    if rdb_type == ZSET_ZIPLIST:
        return _from_pack(listpack.build(source.ziplist()), source, limits)
    items = _items(rdb_type, source)
    created = from_items(items, limits)
    scores = created.scores
    if not (zset_packs.is_valid(created.pack) if scores is None else scores.size == len(items)):
        raise source.error(_TWICE)
    release(items)
    return created


def _from_pack(pack: bytes, source: RdbSource, limits: EncodingLimits) -> SortedSet:
    """Return the sorted set in a listpack. As in Redis, only the number of members can change its encoding here."""
    if not zset_packs.is_valid(pack):
        raise source.error("a listpack is no sorted set")
    created = from_listpack(pack)
    members: list[bytes] = []
    scores: list[float] = []
    created.collect(0, len(created), members, scores)
    for index in range(1, len(members)):
        before, score = scores[index - 1], scores[index]
        if before > score or (before == score and members[index - 1] > members[index]):
            raise source.error("a sorted set is not in order")
    return created if len(members) <= limits.zset_max_listpack_entries else from_items(created.items(), limits)


def _items(rdb_type: int, source: RdbSource) -> list[tuple[bytes, float]]:
    items: list[tuple[bytes, float]] = []
    length = source.length()
    while length > 0:
        items.append(_item(rdb_type, source))
        length -= 1
    return items


def _item(rdb_type: int, source: RdbSource) -> tuple[bytes, float]:
    member = source.string()
    score = _text_score(source) if rdb_type == ZSET else read_f64_le(source.take(8), 0)
    if math.isnan(score):
        raise source.error("a score is not a number")
    return member, score


def _text_score(source: RdbSource) -> float:
    length = source.byte()
    if length == _TEXT_INFINITY:
        return math.inf
    if length == _TEXT_MINUS_INFINITY:
        return -math.inf
    if length == _TEXT_NAN:
        return math.nan
    number = parse_double(source.take(int(length)))
    if number is None:
        raise source.error("a score is not a number")
    return number


@final
class _SortedSetLoader(Loader):
    """Servers write the members in descending order, so the blocks need no sorting."""

    def __init__(self, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self._scores: Buckets = Buckets()
        self._order: Ranked = Ranked()
        # The pairs of the next block, of which the last is the lowest so far, and those that were out of order.
        self._block: list[tuple[bytes, float]] = []
        self._strays: list[tuple[bytes, float]] = []

    def steps(self) -> Iterator[Step]:
        created = SortedSet(b"")
        created.scores, created.order = self._scores, self._order
        self.value = created
        yield from self.counted(self._read_member)
        if self.count == 0:
            self.value = None
            return
        self._end_block()
        self._order.end_loading()
        yield from repeat(self._insert_stray, len(self._strays))
        if self.count <= self.limits.zset_max_listpack_entries and all_fit(created.items(), self.limits):
            self.value = from_items(created.items(), self.limits)

    def _read_member(self) -> None:
        member, score = _item(ZSET_2, self.source)
        if not self._scores.put(member, as_stored(member, score)):
            raise self.source.error(_TWICE)
        if self._block:
            lowest_member, lowest = self._block[-1]
            if score > lowest or (score == lowest and member > lowest_member):
                self._strays.append((member, score))
                return
            if len(self._block) == FILL_SIZE:
                self._end_block()
        self._block.append((member, score))

    def _end_block(self) -> None:
        self._block.reverse()
        self._order.load_lower(self._block)
        self._block = []

    def _insert_stray(self) -> None:
        member, score = self._strays.pop()
        self._order.insert(score, member)
