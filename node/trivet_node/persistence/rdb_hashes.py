"""Hashes in RDB files: a listpack, or separate fields and values. Older files have ziplists or zipmaps.

rdb_hash_expiry.py handles hashes with expiring fields, and rdb_hash_templates.py those with templates. As in Redis, a
small hash may have a field twice, but not in the older formats, and not if it is too large for a listpack. Then its
first value counts.
(Redis 7.0: rdb.c, RDB_TYPE_HASH, RDB_TYPE_HASH_LISTPACK and others.)
"""

from collections.abc import Iterator
from typing import Final, final

from mypy_extensions import i64

from trivet_node.persistence.rdb_format import DONE
from trivet_node.persistence.rdb_hash_expiry import (
    HASH_LISTPACK_EX,
    HASH_METADATA,
    HASH_VALKEY,
    FieldLoader,
    expiring_hash_rdb_type,
    read_expiring,
    write_expiring,
)
from trivet_node.persistence.rdb_hash_templates import PACKED_WITH_NAMES, SEPARATE_WITH_NAMES, read_with_names
from trivet_node.persistence.rdb_sink import RdbSink
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.persistence.value_format import (
    ELEMENTS_PER_COMMAND,
    Loader,
    ValueFormat,
    bucket_texts,
    in_groups,
    write_buckets,
)
from trivet_node.persistence.ziplist import MalformedPack
from trivet_node.persistence.zipmap import zipmap_texts
from trivet_node.values import listpack
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash, from_listpack, from_pairs
from trivet_node.values.progress import PROGRESS

HASH: Final = 4
HASH_ZIPMAP: Final = 9
HASH_ZIPLIST: Final = 13
HASH_LISTPACK: Final = 16
_TWICE: Final = "a hash has a field twice"


@final
class HashFormat(ValueFormat[Hash | ExpiringHash]):
    def readable_types(self) -> list[int]:
        plain = [HASH, HASH_ZIPMAP, HASH_ZIPLIST, HASH_LISTPACK]
        return [*plain, HASH_LISTPACK_EX, HASH_METADATA, HASH_VALKEY, PACKED_WITH_NAMES, SEPARATE_WITH_NAMES]

    def rdb_type(self, value: Hash | ExpiringHash) -> i64:
        if isinstance(value, ExpiringHash):
            return expiring_hash_rdb_type(value)
        return HASH_LISTPACK if value.buckets is None and not listpack.has_disputed(value.pack) else HASH

    def write(self, sink: RdbSink, value: Hash | ExpiringHash, part: i64, limits: EncodingLimits) -> i64:
        """Write a hash from `part` on."""
        if isinstance(value, ExpiringHash):
            return write_expiring(sink, value, part)
        if self.rdb_type(value) == HASH_LISTPACK:
            sink.string(value.pack)
            return DONE
        if part == 0:
            sink.length(len(value))
        buckets = value.buckets
        if buckets is None:
            for text in value.pairs():
                sink.string(text)
            return DONE
        return write_buckets(sink, buckets, part, True, None)

    def read(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Hash | ExpiringHash | None:
        value = _read_hash(rdb_type, source, limits)
        return value if len(value) > 0 else None

    def loader(self, rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Loader | None:
        return FieldLoader(rdb_type, source, limits) if rdb_type in (HASH, HASH_METADATA, HASH_VALKEY) else None

    def commands(self, key: bytes, value: Hash | ExpiringHash) -> Iterator[list[bytes]]:
        hashed = value if isinstance(value, Hash) else value.hash
        parts = iter([hashed.pairs()]) if hashed.buckets is None else bucket_texts(hashed.buckets, True)
        yield from in_groups([b"HMSET", key], parts, 2 * ELEMENTS_PER_COMMAND)
        if isinstance(value, ExpiringHash):
            for fields in iter([hashed.fields()]) if hashed.buckets is None else bucket_texts(hashed.buckets, False):
                PROGRESS.step()
                for field in fields:
                    expires_at_ms = value.expiry_times.get(field)
                    if expires_at_ms != NO_EXPIRY:
                        yield [b"HPEXPIREAT", key, b"%d" % expires_at_ms, b"FIELDS", b"1", field]


def _read_hash(rdb_type: int, source: RdbSource, limits: EncodingLimits) -> Hash | ExpiringHash:
    """Read a hash. It may be empty."""
    if rdb_type in (HASH_LISTPACK_EX, HASH_METADATA, HASH_VALKEY):
        return read_expiring(rdb_type, source, limits)
    if rdb_type == HASH_LISTPACK:
        return _read_listpack(source, limits)
    if rdb_type == HASH:
        return _read_pairs(source, limits)
    if rdb_type in (PACKED_WITH_NAMES, SEPARATE_WITH_NAMES):
        return read_with_names(rdb_type, source, limits)
    pairs = _zipmap(source) if rdb_type == HASH_ZIPMAP else source.ziplist()
    _check_values(len(pairs), source)
    _check_fields(pairs, source)
    # Redis checks the sizes of fields and values only in a zipmap.
    return from_pairs(pairs, limits) if rdb_type == HASH_ZIPMAP else from_listpack(listpack.build(pairs), limits)


def _read_listpack(source: RdbSource, limits: EncodingLimits) -> Hash:
    pack = source.listpack()
    length = int(listpack.count(pack))
    _check_values(length, source)
    if length // 2 > limits.hash_max_listpack_entries:
        _check_fields(listpack.texts(pack), source)
    return from_listpack(pack, limits)


def _read_pairs(source: RdbSource, limits: EncodingLimits) -> Hash | ExpiringHash:
    length = source.length()
    if length <= limits.hash_max_listpack_entries:
        pairs = [source.string() for _ in range(2 * length)]
        if max([len(text) for text in pairs], default=0) <= limits.hash_max_listpack_value:
            return from_listpack(listpack.build(pairs), limits)
        _check_fields(pairs, source)
        return from_pairs(pairs, limits)
    loader = FieldLoader(HASH, source, limits)
    loader.run_after_count(length)
    return loader.result()


def _zipmap(source: RdbSource) -> list[bytes]:
    try:
        return zipmap_texts(source.string())
    except MalformedPack as error:
        raise source.error(str(error)) from None


def _check_values(length: int, source: RdbSource) -> None:
    """Check the number of fields and values."""
    if length % 2 != 0:
        raise source.error("a hash has a field without a value")


def _check_fields(pairs: list[bytes], source: RdbSource) -> None:
    """Check that no field is there twice."""
    if len(set(pairs[::2])) * 2 != len(pairs):
        raise source.error(_TWICE)
