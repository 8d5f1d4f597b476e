"""Reads an RDB file with the reader of the nodes. Only one batch of keys is in memory at a time."""

import hashlib
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, Literal

import attrs
import trio

from trivet_deploy.admin.backup.reporting import BackupError, Reporter
from trivet_node.cluster.slots import slot_flags, slots_in
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import RdbReader, Record
from trivet_node.search.catalog import SEARCH_MARK, Catalog, Entry, decode_entries
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_node.values.sizes import memory_bytes
from trivet_wire.glob import glob_match
from trivet_wire.slots import key_slot

# What a restore does if the target has data. With "missing", it adds only what the target lacks.
Existing = Literal["refuse", "replace", "flush", "missing"]
# A batch ends after this many bytes of the file.
_BATCH_BYTES: Final = 64 * 1024


class RdbFile:
    """One pass over a file. The public attributes are set at the end of batches()."""

    def __init__(self, path: Path, reporter: Reporter) -> None:
        self.sha256 = ""
        self.libraries: list[bytes] = []
        self.search_entries: list[Entry] = []
        self.warnings: list[str] = []
        self._path = path
        self._reporter = reporter

    def batches(self) -> Iterator[list[Record]]:
        """Yield all keys, also expired ones. Raises BackupError and OSError."""
        digest = hashlib.sha256()
        with self._path.open("rb") as file:

            def read(count: int) -> bytes:
                data = file.read(count)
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
        self.sha256 = digest.hexdigest()
        self.warnings = reader.warnings
        self.libraries = [code for _, code in reader.libraries]
        entries = decode_entries(reader.aux_fields.get(SEARCH_MARK, b""))
        if entries is None:
            raise BackupError(f"{self._path} is damaged: the definitions of its search indexes are unreadable")
        self.search_entries = entries


@attrs.define
class Contents:
    """What a file has in `slots`. `keys` has their number for each database; `foreign_keys` are in other slots.

    With `patterns`, the keys that match none of them count only in `unmatched_keys`.
    """

    path: Path
    slots: int
    size_bytes: int
    patterns: Sequence[bytes] = ()
    sha256: str = ""
    unmatched_keys: Counter[int] = attrs.Factory(Counter)
    keys: Counter[int] = attrs.Factory(Counter)
    foreign_keys: int = 0
    used_slots: set[int] = attrs.Factory(set)
    libraries: list[bytes] = attrs.Factory(list)
    search_entries: list[Entry] = attrs.Factory(list)
    # The classes of the values.
    classes: set[type] = attrs.Factory(set)
    largest_value_bytes: int = 0

    def matching(self, records: list[Record]) -> list[Record]:
        # As for KEYS, `*` also stands for the empty key.
        if not self.patterns or b"*" in self.patterns:
            return records
        return [record for record in records if any(glob_match(pattern, record[1]) for pattern in self.patterns)]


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
    for contents in files:
        by_slot = {slot: number for number, slots in enumerate(owners) for slot in slots_in(slots & contents.slots)}
        file = RdbFile(contents.path, reporter)
        for batch in file.batches():
            parts: list[list[Record]] = [[] for _ in owners]
            for record in contents.matching(batch):
                owner, expires_at_ms = by_slot.get(key_slot(record[1])), record[3]
                if owner is not None and (expires_at_ms == NO_EXPIRY or expires_at_ms >= now_ms):
                    parts[owner].append(record)
            yield parts
        if file.sha256 != contents.sha256:
            raise BackupError(f"{contents.path} has changed since it was verified")


async def verify(files: list[tuple[Path, int]], reporter: Reporter, patterns: Sequence[bytes] = ()) -> list[Contents]:
    """Decode all values of files, which come with their slots. Raises BackupError and OSError."""
    found = [Contents(path, slots, path.stat().st_size, patterns) for path, slots in files]
    reporter.begin("Verifying", sum(contents.size_bytes for contents in found))
    for contents in found:
        file = RdbFile(contents.path, reporter)
        flags = slot_flags(contents.slots)
        for batch in file.batches():
            _count(contents, batch, flags)
            await trio.lowlevel.checkpoint()
        contents.sha256, contents.libraries = file.sha256, file.libraries
        contents.search_entries = file.search_entries
        for warning in file.warnings:
            reporter.notify(f"{contents.path}: {warning}")
    return found


def _count(contents: Contents, batch: list[Record], flags: bytes) -> None:
    slots = [key_slot(record[1]) for record in batch]
    own = [record for record, slot in zip(batch, slots, strict=True) if flags[slot]]
    contents.foreign_keys += len(batch) - len(own)
    contents.used_slots.update(slot for slot in set(slots) if flags[slot])
    if contents.patterns:
        contents.unmatched_keys.update(record[0] for record in own)
        own = contents.matching(own)
        contents.unmatched_keys.subtract(record[0] for record in own)
    contents.keys.update([record[0] for record in own])
    contents.largest_value_bytes = max([contents.largest_value_bytes, *(memory_bytes(record[2]) for record in own)])
    contents.classes.update({type(record[2]) for record in own})
