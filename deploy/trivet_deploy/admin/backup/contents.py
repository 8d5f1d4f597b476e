"""Reads an RDB file with the reader of the nodes. Only one batch of keys is in memory at a time."""

import hashlib
import re
from collections import Counter
from collections.abc import Iterator
from operator import itemgetter
from pathlib import Path
from typing import Final, Literal

import attrs
import trio
import xxhash

from trivet_deploy.admin.backup.pieces import LARGE_BYTES, is_large
from trivet_deploy.admin.backup.reporting import BackupError, Reporter
from trivet_node.cluster.slots import ALL_SLOTS, slot_flags, slots_in
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.dump import dump_value, restore_value
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader, Record
from trivet_node.search.catalog import SEARCH_MARK, Catalog, Entry, decode_entries
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.sizes import memory_bytes
from trivet_node.values.types import mix_value, type_name
from trivet_wire.glob import glob_match
from trivet_wire.slots import key_slot

# What a restore does if the target has data. With "missing", it adds only what the target lacks.
Existing = Literal["refuse", "replace", "flush", "missing"]
# A batch ends after this many bytes of the file.
_BATCH_BYTES: Final = 192 * 1024
_LIMITS: Final = EncodingLimits()
WILDCARD: Final = re.compile(rb"[*?\[\\]")


@attrs.frozen
class Choice:
    """Which keys of the files a restore takes, and what it puts before their names. No patterns or databases: all."""

    patterns: tuple[bytes, ...] = ()
    databases: tuple[int, ...] = ()
    prefix: bytes = b""

    def among(self, records: list[Record]) -> list[Record]:
        if self.databases:
            records = [record for record in records if record[0] in self.databases]
        # As for KEYS, `*` also stands for the empty key.
        if self.patterns and b"*" not in self.patterns:
            globs = set(filter(WILDCARD.search, self.patterns))
            names = set(self.patterns) - globs
            names.update(record[1] for pattern in globs for record in records if glob_match(pattern, record[1]))
            records = [record for record in records if record[1] in names]
        if self.prefix:
            records = [(database, self.prefix + key, value, expiry) for database, key, value, expiry in records]
        return records


EVERYTHING: Final = Choice()


class RdbFile:
    """One pass over a file. The public attributes are set at the end of batches().

    `fingerprint` tells whether a later pass has read the same bytes. `sha256` takes longer, and so needs `hashes`.
    """

    def __init__(self, path: Path, reporter: Reporter, *, hashes: bool = True) -> None:
        self.fingerprint = b""
        self.sha256 = ""
        self.libraries: list[bytes] = []
        self.search_entries: list[Entry] = []
        self.warnings: list[str] = []
        self._path = path
        self._hashes = hashes
        self._reporter = reporter

    def batches(self) -> Iterator[list[Record]]:
        """Yield all keys, also expired ones. Raises BackupError and OSError."""
        digest, fingerprint = hashlib.sha256(), xxhash.xxh3_128()
        with self._path.open("rb") as file:

            def read(count: int) -> bytes:
                data = file.read(count)
                fingerprint.update(data)
                if self._hashes:
                    digest.update(data)
                self._reporter.advance(len(data))
                return data

            reader = RdbReader(read, Keyspace(1), EncodingLimits())
            more = True
            while more:
                batch: list[Record] = []
                try:
                    more = reader.read_records(batch, _BATCH_BYTES)
                except RdbError as error:
                    problem = "is not supported" if error.is_unsupported else "is damaged"
                    raise BackupError(f"{self._path} {problem}: {error}") from error
                yield batch
            if reader.source.take_buffered() or file.read(1):
                raise BackupError(f"{self._path} has further data after the end of its snapshot")
        self.fingerprint = fingerprint.digest()
        self.sha256 = digest.hexdigest() if self._hashes else ""
        self.warnings = reader.warnings
        self.libraries = [code for _, code in reader.libraries]
        entries = decode_entries(reader.aux_fields.get(SEARCH_MARK, b""))
        if entries is None:
            raise BackupError(f"{self._path} is damaged: the definitions of its search indexes are unreadable")
        self.search_entries = entries


@attrs.define
class Contents:
    """What a file has in `slots`. `keys` has their number for each database; `foreign_keys` are in other slots.

    The keys that `choice` leaves out count only in `unmatched_keys`.
    """

    path: Path
    slots: int
    size_bytes: int
    choice: Choice = EVERYTHING
    sha256: str = ""
    fingerprint: bytes = b""
    unmatched_keys: Counter[int] = attrs.Factory(Counter)
    keys: Counter[int] = attrs.Factory(Counter)
    foreign_keys: int = 0
    # Empty for the only file of all slots.
    used_slots: set[int] = attrs.Factory(set)
    libraries: list[bytes] = attrs.Factory(list)
    search_entries: list[Entry] = attrs.Factory(list)
    # The classes of the values.
    classes: set[type] = attrs.Factory(set)
    largest_value_bytes: int = 0
    # The name of one large key for each class of values.
    large_keys: dict[type, bytes] = attrs.Factory(dict)
    # The names of all keys, and the memory of their values.
    data_bytes: int = 0


def merged_catalog(files: list[Contents]) -> Catalog:
    """Return the newest definition of each search index and alias in the files."""
    catalog = Catalog(keeps_tombstones=True)
    for contents in files:
        catalog.store(catalog.newer_among(contents.search_entries))
    return catalog


def batches_by_owner(
    files: list[Contents], owners: list[int], now_ms: int, reporter: Reporter
) -> Iterator[list[list[Record]]]:
    """Yield the keys that a restore writes: for each batch, one list for each set of slots in `owners`.

    Foreign, unmatched and expired keys are left out, but each pass has the same number of batches.
    Raises BackupError and OSError.
    """
    by_slot = {slot: number for number, slots in enumerate(owners) for slot in slots_in(slots)}
    for contents in files:
        file, flags = RdbFile(contents.path, reporter, hashes=False), slot_flags(contents.slots)
        for batch in file.batches():
            chosen = contents.choice.among(_in_slots(batch, flags) if contents.foreign_keys else batch)
            living = _living(chosen, now_ms, ExpiringHash in contents.classes)
            if owners == [ALL_SLOTS]:
                yield [living]
                continue
            parts: list[list[Record]] = [[] for _ in owners]
            for record in living:
                if (owner := by_slot.get(key_slot(record[1]))) is not None:
                    parts[owner].append(record)
            yield parts
        if file.fingerprint != contents.fingerprint:
            raise BackupError(f"{contents.path} has changed since it was verified")


async def verify(files: list[tuple[Path, int]], reporter: Reporter, choice: Choice = EVERYTHING) -> list[Contents]:
    """Decode all values of files, which come with their slots. Raises BackupError and OSError."""
    found = [Contents(path, slots, path.stat().st_size, choice) for path, slots in files]
    reporter.begin("Verifying", sum(contents.size_bytes for contents in found))
    for contents in found:
        file = RdbFile(contents.path, reporter)
        flags = None if len(files) == 1 and contents.slots == ALL_SLOTS else slot_flags(contents.slots)
        for batch in file.batches():
            _count(contents, batch, flags)
            await trio.lowlevel.checkpoint()
        contents.sha256, contents.libraries = file.sha256, file.libraries
        contents.fingerprint, contents.search_entries = file.fingerprint, file.search_entries
        for warning in file.warnings:
            reporter.notify(f"{contents.path}: {warning}")
    return found


def _living(records: list[Record], now_ms: int, has_expiring_fields: bool) -> list[Record]:
    if has_expiring_fields:
        return [record for record in records if not has_expired(record, now_ms)]
    return [record for record in records if record[3] >= now_ms or record[3] == NO_EXPIRY]


def has_expired(record: Record, now_ms: int) -> bool:
    """A restore must not write such a key, because that would delete the target's key of the same name."""
    _, _, value, expires_at_ms = record
    if expires_at_ms != NO_EXPIRY and expires_at_ms < now_ms:
        return True
    return isinstance(value, ExpiringHash) and value.all_expired(now_ms)


def _in_slots(records: list[Record], flags: bytes) -> list[Record]:
    return [record for record in records if flags[key_slot(record[1])]]


def _count(contents: Contents, batch: list[Record], flags: bytes | None) -> None:
    """`flags` are those of the file's slots, or None if the slots of its keys do not matter."""
    own = batch
    if flags is not None:
        slots = list(filter(flags.__getitem__, map(key_slot, map(itemgetter(1), batch))))
        own = batch if len(slots) == len(batch) else _in_slots(batch, flags)
        contents.foreign_keys += len(batch) - len(own)
        contents.used_slots.update(slots)
    if contents.choice != EVERYTHING:
        contents.unmatched_keys.update(record[0] for record in own)
        own = contents.choice.among(own)
        contents.unmatched_keys.subtract(record[0] for record in own)
    if own:
        values = list(map(itemgetter(2), own))
        sizes = list(map(memory_bytes, values))
        largest_bytes = max(sizes)
        contents.keys.update(map(itemgetter(0), own))
        contents.largest_value_bytes = max(contents.largest_value_bytes, largest_bytes)
        contents.data_bytes += sum(sizes) + len(b"".join(map(itemgetter(1), own)))
        contents.classes.update(map(type, values))
        if largest_bytes > LARGE_BYTES:
            contents.large_keys.update((type(value), key) for _, key, value, _ in own if is_large(value))


def is_same_value(value: object, payload: bytes) -> bool:
    """Compare a value with the reply to DUMP, which can have another encoding and another order of members."""
    try:
        other = restore_value(payload, _LIMITS)
    except RdbError:
        return False
    if other is None:
        return False
    if dump_value(value, _LIMITS, False) == dump_value(other, _LIMITS, False):
        return True
    # A digest covers neither the groups of a stream nor the expiry times of fields.
    has_full_digest = type_name(value) in (b"list", b"set", b"zset", b"hash") and not isinstance(value, ExpiringHash)
    return has_full_digest and mix_value(0, value) == mix_value(0, other)
