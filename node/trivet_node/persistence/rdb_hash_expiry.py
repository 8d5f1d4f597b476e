"""Hashes with expiring fields in RDB files: a listpack, or separate fields.

    HASH_METADATA      first expiry: 8, number of fields, then for each field: offset, field, value
    HASH_LISTPACK_EX   first expiry: 8, a listpack of field, value, expiry ...
    HASH_VALKEY        number of fields, then for each field: field, value, expiry: 8 (-1 for none); only read

The first expiry is the earliest expiry time of a field, in Unix milliseconds, little-endian. An offset is 0 if the
field does not expire, else its distance from the first expiry plus 1. The listpack is sorted by expiry time. Fields
that do not expire have 0 there and come last. (Redis 7.4: rdb.c, RDB_TYPE_HASH_METADATA and RDB_TYPE_HASH_LISTPACK_EX;
Valkey 9: RDB_TYPE_HASH_2.)
"""

from collections.abc import Iterator
from itertools import repeat
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.value_format import Loader, Step, write_buckets, write_text
from trivet_node.values import listpack
from trivet_node.values.buckets import Buckets
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import FIELD_EXPIRY_MAX_MS, ExpiringHash
from trivet_node.values.expiry_times import NEVER_MS, NO_EXPIRY
from trivet_node.values.hashes import Hash, from_pairs
from trivet_node.values.strings import parse_integer

HASH_METADATA: Final = 24
HASH_LISTPACK_EX: Final = 25
# 22 in files of Valkey: see VALKEY_TYPE.
HASH_VALKEY: Final = 0x116
# The latest expiry time in the format. (Redis: EB_EXPIRE_TIME_MAX.)
_EXPIRY_MAX_MS: Final = 2**48 - 2
_TRIPLET: Final = 3


def expiring_hash_rdb_type(value: ExpiringHash) -> i64:
    """Return the RDB type for a hash with expiring fields."""
    is_packed = value.hash.buckets is None and not listpack.has_disputed(value.hash.pack)
    return HASH_LISTPACK_EX if is_packed else HASH_METADATA


def write_expiring(sink: RdbSink, value: ExpiringHash, part: i64) -> i64:
    """Write a hash from `part` on. Return the next part, or DONE."""
    first_ms = value.expiry_times.first_ms()
    buckets = value.hash.buckets
    if part == 0:
        sink.raw(first_ms.to_bytes(8, "little"))
    if expiring_hash_rdb_type(value) == HASH_LISTPACK_EX:
        sink.string(_triplets(value))
        return DONE
    if part == 0:
        sink.length(len(value.hash))
    if buckets is not None:
        return write_buckets(sink, buckets, part, True, value.expiry_times)
    pairs = value.hash.pairs()
    for position in range(len(pairs)):
        write_text(sink, pairs, position, value.expiry_times)
    return DONE


def _triplets(value: ExpiringHash) -> bytes:
    texts = value.hash.pairs()
    values = dict(zip(texts[::2], texts[1::2], strict=True))
    entries: list[bytes] = []
    for field in sorted(value.expiry_times.due(NEVER_MS), key=value.expiry_times.get):
        entries += [field, values.pop(field), b"%d" % value.expiry_times.get(field)]
    for field, text in values.items():
        entries += [field, text, b"0"]
    return listpack.build(entries)


def read_expiring(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Hash | ExpiringHash:
    """Read a hash. Return a plain Hash if no field expires."""
    if rdb_type != HASH_LISTPACK_EX:
        loader = FieldLoader(rdb_type, source, limits)
        loader.run()
        return loader.result()
    _first_expiry_ms(source)
    expiry_times: dict[bytes, int] = {}
    hashed = _read_triplets(source, limits, expiry_times)
    if not expiry_times:
        return hashed
    created = ExpiringHash(hashed)
    for field, expires_at_ms in expiry_times.items():
        _put_expiry(created, field, expires_at_ms, source)
    return created


def _first_expiry_ms(source: RdbSource) -> int:
    first_ms = source.integer(8)
    if first_ms > _EXPIRY_MAX_MS:
        raise source.error("the first expiry time of a hash is too late")
    return first_ms


def _put_expiry(created: ExpiringHash, field: bytes, expires_at_ms: int, source: RdbSource) -> None:
    if expires_at_ms > _EXPIRY_MAX_MS:
        raise source.error("an expiry time of a field is too late")
    created.expiry_times.put(field, expires_at_ms)


def _read_triplets(source: RdbSource, limits: EncodingLimits, expiry_times: dict[bytes, int]) -> Hash:
    texts = listpack.texts(source.listpack())
    if len(texts) % _TRIPLET != 0:
        raise source.error("a hash has a field without a value or an expiry time")
    pairs: list[bytes] = []
    for index in range(0, len(texts), _TRIPLET):
        field = texts[index]
        pairs.append(field)
        pairs.append(texts[index + 1])
        expires_at_ms = parse_integer(texts[index + 2])
        if expires_at_ms is None or expires_at_ms < 0:
            raise source.error("an expiry time of a field is not a time")
        if expires_at_ms != 0:
            expiry_times[field] = expires_at_ms
    hashed = from_pairs(pairs, limits)
    if len(hashed) * _TRIPLET != len(texts):
        raise source.error("a hash has a field twice")
    return hashed


@final
class FieldLoader(Loader):
    """Reads a hash of separate fields. They have expiry times if the RDB type is HASH_METADATA or HASH_VALKEY."""

    def __init__(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> None:
        super().__init__(source, limits)
        self._rdb_type: int = rdb_type
        self._first_ms: int = 0
        self._created: ExpiringHash = ExpiringHash(Hash())
        self.value = self._created

    def result(self) -> Hash | ExpiringHash:
        """Return the hash, which may be empty. It is a plain Hash if no field expires."""
        if len(self._created.expiry_times) != 0:
            return self._created
        return self._created.hash

    def steps(self) -> Iterator[Step]:
        yield self._read_head
        yield from repeat(self._read_field, self.count)
        self.value = self.result() if self.count != 0 else None

    def _read_head(self) -> None:
        if self._rdb_type == HASH_METADATA:
            self._first_ms = _first_expiry_ms(self.source)
        self.read_count()
        if self.count > self.limits.hash_max_listpack_entries:
            self._created.hash.buckets = Buckets()

    def _read_field(self) -> None:
        source = self.source
        offset = source.length() if self._rdb_type == HASH_METADATA else 0
        expires_at_ms = self._first_ms + offset - 1 if offset != 0 else NO_EXPIRY
        field = source.string()
        text = source.string()
        if self._rdb_type == HASH_VALKEY:
            # Valkey accepts later times than the formats that this node writes.
            expires_at_ms = min(source.integer(8, signed=True), FIELD_EXPIRY_MAX_MS)
        if not self._created.hash.put(field, text, self.limits):
            raise source.error("a hash has a field twice")
        if expires_at_ms >= 0:
            _put_expiry(self._created, field, expires_at_ms, source)
