"""Sets in RDB files: an intset, a listpack, or separate members. (Redis 7.0: rdb.c, RDB_TYPE_SET and others.)"""

from collections.abc import Iterator
from itertools import repeat
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.value_format import (
    ELEMENTS_PER_COMMAND,
    Loader,
    Step,
    ValueFormat,
    bucket_texts,
    in_groups,
    write_buckets,
)
from trivet_node.values import intset, listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.sets import Set, from_intset, from_members

SET: Final = 2
SET_INTSET: Final = 11
# Of Redis 7.2.
SET_LISTPACK: Final = 20
# A larger set is built while it is read, so that the source can report progress.
_AT_ONCE_MAX: Final = 16384
_TWICE: Final = "a set has a member twice"


@final
class SetFormat(ValueFormat[Set]):
    def readable_types(self) -> list[int]:
        return [SET, SET_INTSET, SET_LISTPACK]

    def rdb_type(self, value: Set) -> i64:
        return SET_INTSET if value.is_intset else SET

    def write(self, sink: RdbSink, value: Set, part: i64, limits: EncodingLimits) -> i64:
        """Write a set from `part` on."""
        if value.is_intset:
            sink.string(value.pack)
            return DONE
        if part == 0:
            sink.length(len(value))
        buckets = value.buckets
        if buckets is None:
            for member in value.members():
                sink.string(member)
            return DONE
        return write_buckets(sink, buckets, part, False, None)

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Set | None:
        value = _read_set(rdb_type, source, limits)
        return value if len(value) > 0 else None

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return _SetLoader(source, limits) if rdb_type == SET else None

    def commands(self, key: bytes, value: Set) -> Iterator[list[bytes]]:
        parts = iter([value.members()]) if value.buckets is None else bucket_texts(value.buckets, False)
        return in_groups([b"SADD", key], parts, ELEMENTS_PER_COMMAND)


def _read_set(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Set:
    """Read a set. It may be empty."""
    most = limits.set_max_intset_entries
    if rdb_type == SET_INTSET:
        pack = source.string()
        if pack == intset.EMPTY:
            return Set()
        if not intset.is_valid(pack):
            raise source.error("an intset is malformed")
        return from_intset(pack, most)
    if rdb_type == SET_LISTPACK:
        created = Set()
        for member in listpack.texts(source.listpack()):
            _add(created, member, source, most)
        return created
    length = source.length()
    if length <= _AT_ONCE_MAX:
        created = from_members([source.string() for _ in range(length)], most)
        if len(created) != length:
            raise source.error(_TWICE)
        return created
    loader = _SetLoader(source, limits)
    loader.run_after_count(length)
    return loader.created


def _add(created: Set, member: bytes, source: RdbSource, most: i64) -> None:
    if not created.add(member, most):
        raise source.error(_TWICE)


@final
class _SetLoader(Loader):
    def __init__(self, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self.created: Set = Set()

    def steps(self) -> Iterator[Step]:
        yield self.read_count
        if self.count > self.limits.set_max_intset_entries:
            self.created.leave_intset()
        self.value = self.created if self.count != 0 else None
        yield from repeat(self._read_member, self.count)

    def _read_member(self) -> None:
        _add(self.created, self.source.string(), self.source, self.limits.set_max_intset_entries)
