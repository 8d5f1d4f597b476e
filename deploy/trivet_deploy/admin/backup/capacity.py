"""Finds out whether a backup fits into the limits of its target, before a restore deletes or overwrites anything.

The size of a file says little, because it is compressed. So each key is measured as a node of Trivet would count it,
and added to the primary that will get it. For Redis and Valkey, the result is an estimate that is rather too high. This
takes a further pass over the files, which is left out if a target has no limits, or is a node with plenty of room.
"""

import contextlib
from typing import TYPE_CHECKING, Final

import trio
from librt.strings import BytesWriter
from rich.filesize import decimal

from trivet_deploy.admin.backup.contents import Contents, Existing, batches_by_owner, merged_catalog
from trivet_deploy.admin.backup.layout import Primary, Servers
from trivet_deploy.admin.backup.reporting import BackupError, Reporter
from trivet_deploy.tables import quoted_key
from trivet_node.keyspace.entries import entry_bytes, new_entry, packed_entry
from trivet_node.keyspace.segments import EXPIRY_BYTES, ROW_BYTES
from trivet_node.persistence.dump import dump_value, restore_value
from trivet_node.persistence.rdb_reader import Record
from trivet_node.search.catalog import INDEX
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.hashes import Hash
from trivet_node.values.sets import Set
from trivet_node.values.sizes import memory_bytes
from trivet_node.values.value import Value
from trivet_node.values.zsets import SortedSet
from trivet_wire.errors import CommandError

if TYPE_CHECKING:
    from trivet_node.search.index import Index

# The part of a key in the free places of a node's tables.
_TABLE_BYTES: Final = 8
# More than a node needs for a key, beside its name and its value.
_KEY_MAX_BYTES: Final = 320
_BULK_MIN_BYTES: Final = 2**20
_COLLECTIONS: Final = (Hash, ExpiringHash, Set, SortedSet)
# For the connections of the restore, with a batch of requests.
_CONNECTION_BYTES: Final = 128 * 1024
# What Redis 7.0 needs beyond Trivet. Its allocator rounds sizes up by as much as a quarter.
_REDIS_ROUNDING: Final = 1.25
_REDIS_KEY_BYTES: Final = 48
_REDIS_EXPIRY_BYTES: Final = 56
_REDIS_TABLE_MEMBER_BYTES: Final = 48
# All that Redis needs for a large sorted set and for each member, except the texts. Trivet's own size is no guide here,
# because Trivet stores each short member twice, with little overhead.
_REDIS_SKIPLIST_BYTES: Final = 800
_REDIS_SKIPLIST_MEMBER_BYTES: Final = 110
# It stays after a flush, and has no field in INFO: above all a histogram of latencies for each command.
_REDIS_UNLISTED_BYTES: Final = 512 * 1024
# An index is built for this many documents of a shard. Each further document counts as their average.
_SAMPLED_DOCUMENTS: Final = 5000
# These decide whether RESTORE keeps a collection in its compact form. The other form can need ten times the memory.
_ENCODING_SETTINGS: Final = (
    "hash-max-listpack-entries",
    "hash-max-listpack-value",
    "set-max-intset-entries",
    "zset-max-listpack-entries",
    "zset-max-listpack-value",
)


async def check_capacity(
    servers: Servers, layout: list[Primary], files: list[Contents], reporter: Reporter, existing: Existing
) -> None:
    """Raise BackupError if the files exceed `maxmemory` or `proto-max-bulk-len` of a primary. Raises OSError, too.

    Before a flush, a doubt is enough, because a failure would leave neither the old data nor the new.
    """
    shards = [_Shard(primary, await _settings(servers, primary), files, existing) for primary in layout]
    largest_bytes = max((contents.largest_value_bytes for contents in files), default=0)
    for shard in shards:
        if doubt := shard.doubt(files, largest_bytes):
            text = f"may not fit into {shard.primary.address}: {doubt}."
            if existing == "flush":
                raise BackupError(
                    f"the backup {text} Nothing was changed. Add --ignore-limits if you know that it fits."
                )
            reporter.notify(f"The backup {text}")
    if all(shard.surely_holds(files, largest_bytes) for shard in shards):
        return
    now_ms = await servers.now_ms(layout[0].address)
    reporter.begin("Measuring", sum(contents.size_bytes for contents in files))
    for parts in batches_by_owner(files, [primary.slots for primary in layout], now_ms, reporter):
        for shard, records in zip(shards, parts, strict=True):
            if records:
                await shard.add(servers, records)
        await trio.lowlevel.checkpoint()
    for shard in shards:
        if 0 < shard.limit_bytes < shard.needed_bytes():
            raise BackupError(
                f"the backup does not fit: {shard.primary.address} would need about {decimal(shard.needed_bytes())}, "
                f"but its maxmemory is {decimal(shard.limit_bytes)}. Nothing was changed. Raise maxmemory, or add "
                "--ignore-limits if you know that this estimate is too high."
            )


async def _settings(servers: Servers, primary: Primary) -> dict[str, int]:
    """Return the settings that the check needs, as far as the server tells them."""
    names = ("proto-max-bulk-len", *_ENCODING_SETTINGS)
    replies = await servers.call_all(primary.address, [("CONFIG", "GET", name) for name in names])
    return {name: int(one[1]) for name, one in zip(names, replies, strict=True) if isinstance(one, list) and one}


def _changed_encodings(settings: dict[str, int]) -> EncodingLimits | None:
    """Return a server's limits; None if they are the defaults, with which the files are read."""
    limits, is_changed = EncodingLimits(), False
    for name in settings.keys() & _ENCODING_SETTINGS:
        attribute = name.replace("-", "_")
        is_changed |= getattr(limits, attribute) != settings[name]
        setattr(limits, attribute, settings[name])
    return limits if is_changed else None


class _Shard:
    """The memory of one primary during the restore."""

    def __init__(self, primary: Primary, settings: dict[str, int], files: list[Contents], existing: Existing) -> None:
        flushes = existing == "flush"
        self.primary = primary
        self.limit_bytes = self._field("maxmemory")
        self._settings = settings
        self._bulk_max_bytes = settings.get("proto-max-bulk-len", 512 * 2**20)
        self._encodings = _changed_encodings(settings) if self.limit_bytes else None
        self._is_trivet = "trivet_version" in primary.info
        self._overwrites = existing in ("refuse", "replace") and bool(primary.key_counts())
        self._skips_existing = existing == "missing"
        self._indexes = _sampled_indexes(files) if self.limit_bytes else []
        self._writer = BytesWriter()
        self._old_index_bytes = 0 if flushes else self._field("mem_search_indexes")
        if flushes:
            kept = ("used_memory_startup", "used_memory_scripts", "mem_clients_normal", "mem_replication_backlog")
            self._used_bytes = sum(map(self._field, kept)) + (0 if self._is_trivet else _REDIS_UNLISTED_BYTES)
        else:
            self._used_bytes = self._field("used_memory") - self._field("mem_not_counted_for_evict")
        self._peak_bytes = self._used_bytes
        self._sent_bytes = 0
        self._largest_bytes = 0

    def _field(self, name: str) -> int:
        return int(self.primary.info.get(name, 0))

    def doubt(self, files: list[Contents], largest_bytes: int) -> str | None:
        """Return why the check cannot tell whether the files fit."""
        if "maxmemory" not in self.primary.info:
            return "its INFO does not tell its maxmemory"
        needed = ["proto-max-bulk-len"] if 2 * largest_bytes > _BULK_MIN_BYTES else []
        if self.limit_bytes and any(issubclass(each, _COLLECTIONS) for contents in files for each in contents.classes):
            needed += _ENCODING_SETTINGS
        if unknown := [name for name in needed if name not in self._settings]:
            return f"that depends on settings such as {unknown[0]}, which it does not tell; allow CONFIG GET"
        if self.limit_bytes and len(self._indexes) < len(merged_catalog(files).living(INDEX)):
            return "this installation cannot measure the search indexes; install trivet[search]"
        return None

    def surely_holds(self, files: list[Contents], largest_bytes: int) -> bool:
        """Return whether the files fit even at their worst, so that no key needs measuring."""
        shared = [each for each in files if each.choice.prefix or each.slots & self.primary.slots]
        worst_bytes = sum(each.data_bytes + each.keys.total() * _KEY_MAX_BYTES for each in shared)
        worst_bytes += self.needed_bytes() + self._field("repl_backlog_size") + largest_bytes
        is_known = self._is_trivet and self._encodings is None and not self._indexes
        has_room = not self.limit_bytes or (is_known and worst_bytes < self.limit_bytes)
        return has_room and not self._may_refuse(largest_bytes)

    def _may_refuse(self, value_bytes: int) -> bool:
        """Return whether a value with this much memory can be too large for a request."""
        return 2 * value_bytes > self._bulk_max_bytes

    def needed_bytes(self) -> int:
        backlog_room = max(0, self._field("repl_backlog_size") - self._field("repl_backlog_histlen"))
        backlog_bytes = min(backlog_room, self._sent_bytes) * self._field("repl_backlog_active")
        index_bytes = max(0, sum(index.needed_bytes() for index in self._indexes) - self._old_index_bytes)
        # A server has the request for a key in memory beside the value.
        return self._peak_bytes + backlog_bytes + index_bytes + self._largest_bytes + _CONNECTION_BYTES

    async def add(self, servers: Servers, records: list[Record]) -> None:
        """Count keys that the primary will get. Raises BackupError for one that it would refuse."""
        kept = [0] * len(records)
        if self._skips_existing:
            kept = await servers.call_for_keys(self.primary.address, records, "EXISTS")
        for (database, key, value, expires_at_ms), exists in zip(records, kept, strict=True):
            self._check_length(key, value)
            size_bytes = self._key_bytes(key, value, expires_at_ms != NO_EXPIRY)
            if exists != 1:
                self._used_bytes += size_bytes
                self._sent_bytes += size_bytes
            self._largest_bytes = max(self._largest_bytes, size_bytes)
            for index in self._indexes if database == 0 else ():
                index.add(key, value)
        if self._overwrites and self.limit_bytes:
            self._used_bytes -= await self._overwritten_bytes(servers, records)
        self._peak_bytes = max(self._peak_bytes, self._used_bytes)

    def _check_length(self, key: bytes, value: object) -> None:
        if not self._may_refuse(memory_bytes(value)):
            return
        length = len(value if isinstance(value, bytes) else dump_value(value, EncodingLimits(), False))
        if length > self._bulk_max_bytes:
            raise BackupError(
                f"the key {quoted_key(key)} has {length:,} bytes, but proto-max-bulk-len of "
                f"{self.primary.address} is {self._bulk_max_bytes:,}. Nothing was changed. Raise that setting."
            )

    def _key_bytes(self, key: bytes, value: object, expires: bool) -> int:
        if self._encodings is not None and isinstance(value, _COLLECTIONS):
            value = restore_value(dump_value(value, EncodingLimits(), False), self._encodings)
        size_bytes = int(entry_bytes(packed_entry(new_entry(key, value, self._writer), self._writer)))
        if self._is_trivet:
            return size_bytes + ROW_BYTES + _TABLE_BYTES + expires * EXPIRY_BYTES
        return _redis_bytes(key, value, size_bytes) + _REDIS_KEY_BYTES + expires * _REDIS_EXPIRY_BYTES

    async def _overwritten_bytes(self, servers: Servers, records: list[Record]) -> int:
        """Return the memory that the primary now uses for these keys. A key counts as 0 if the server does not tell."""
        replies = await servers.call_for_keys(self.primary.address, records, "MEMORY", "USAGE")
        return sum(reply + _TABLE_BYTES for reply in replies if isinstance(reply, int))


def _redis_bytes(key: bytes, value: object, trivet_bytes: int) -> int:
    """Return the estimate for a key and its value in Redis, without their place in the database."""
    if isinstance(value, SortedSet) and value.encoding() == b"skiplist":
        members: list[bytes] = []
        value.collect(0, len(value), members, None)
        text_bytes = int((len(key) + sum(map(len, members))) * _REDIS_ROUNDING)
        return _REDIS_SKIPLIST_BYTES + len(members) * _REDIS_SKIPLIST_MEMBER_BYTES + text_bytes
    table_members = len(value) if isinstance(value, Value) and value.encoding() == b"hashtable" else 0
    return int(trivet_bytes * _REDIS_ROUNDING) + table_members * _REDIS_TABLE_MEMBER_BYTES


class _SampledIndex:
    def __init__(self, index: "Index") -> None:
        self._index = index
        self._documents = 0

    def add(self, key: bytes, value: object) -> None:
        if isinstance(value, Value) and self._index.definition.covers(key):
            self._documents += 1
            if self._documents <= _SAMPLED_DOCUMENTS:
                self._index.put(key, value.hash if isinstance(value, ExpiringHash) else value)

    def needed_bytes(self) -> int:
        return self._index.used_bytes() * max(self._documents, _SAMPLED_DOCUMENTS) // _SAMPLED_DOCUMENTS


def _sampled_indexes(files: list[Contents]) -> list[_SampledIndex]:
    """Return the search indexes of the files that this installation can build."""
    indexes = []
    for entry in merged_catalog(files).living(INDEX):
        with contextlib.suppress(ImportError, CommandError):
            from trivet_node.search.definitions import parse_create  # noqa: PLC0415 (few backups have an index)
            from trivet_node.search.index import Index  # noqa: PLC0415 (needs the extra "search")

            indexes.append(_SampledIndex(Index(parse_create(entry.words))))
    return indexes
