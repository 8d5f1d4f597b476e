"""Restores a backup or plain RDB files.

1. Verify all files, and that the target can store their data: their types, their size, and the rights of the user.
2. Set a marker key that is named after the files. It permits the same restore again on a target that has data.
3. Load the functions on all primaries, send each key to the owner of its slot, and create the search indexes.
4. Wait for the replicas. If the layout has changed, a failover may have lost keys: repeat from step 2.
5. Delete the marker.

Each key gets its whole value at once, so a repetition does no harm. It leaves out the keys that a primary has
already, unless it has restarted, or its slots or its replication history have changed.
"""

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from trivet_deploy.admin.backup import loading, rights
from trivet_deploy.admin.backup.capacity import check_capacity
from trivet_deploy.admin.backup.contents import EVERYTHING, Choice, Contents, Existing, batches_by_owner, verify
from trivet_deploy.admin.backup.definitions import Definitions
from trivet_deploy.admin.backup.large_keys import LargeKeys
from trivet_deploy.admin.backup.layout import ALL_SLOTS, Primary, Servers
from trivet_deploy.admin.backup.loading import Loader
from trivet_deploy.admin.backup.manifest import verify_backup
from trivet_deploy.admin.backup.outcomes import Outcomes, State
from trivet_deploy.admin.backup.preview import Preview
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError
from trivet_deploy.model.info import SYNC
from trivet_node.persistence.dump import dump_value
from trivet_node.values.encoding_limits import EncodingLimits
from trivet_node.values.expiring_hash import ExpiringHash
from trivet_node.values.hashes import from_pairs
from trivet_node.values.json.documents import new_document
from trivet_wire.addresses import Address
from trivet_wire.connection import Argument
from trivet_wire.reply_parsing import entry_fields, info_fields
from trivet_wire.slots import key_slot
from trivet_wire.units import MS_PER_S

_POLL_S: Final = 0.1


@attrs.define
class Restored:
    keys: int = 0
    expired_keys: int = 0
    libraries: int = 0
    indexes: int = 0
    # The target had them already.
    kept_keys: int = 0


async def verify_sources(sources: Sequence[Path], reporter: Reporter, choice: Choice = EVERYTHING) -> list[Contents]:
    """Verify the directory of a backup, or RDB files. Raises BackupError and OSError."""
    if len(sources) == 1 and sources[0].is_dir():
        return await verify_backup(sources[0], reporter, choice)
    if not all(path.is_file() for path in sources):
        raise BackupError("give either one directory of a backup, or RDB files. The directories of nodes need --until")
    files = await verify([(path, ALL_SLOTS) for path in sources], reporter, choice)
    seen: set[int] = set()
    for contents in files:
        if seen & contents.used_slots:
            reporter.notify(
                f"{contents.path} shares slots with an earlier file. Of two equal keys, the later one stays."
            )
        seen |= contents.used_slots
    return files


class Restore:
    """A restore of verified files. `has_begun`: it may have changed the target. Raises BackupError and OSError.

    `origin` names the data in place of the files' checksums, for files that each run writes anew.
    """

    def __init__(
        self,
        servers: Servers,
        files: list[Contents],
        reporter: Reporter,
        existing: Existing,
        *,
        checks_limits: bool = True,
        origin: str | None = None,
    ) -> None:
        self.has_begun = False
        self.outcomes = Outcomes()
        self._servers = servers
        if any(contents.choice != EVERYTHING for contents in files):
            files = _only_keys(files, reporter)
        # Of two equal keys, that of the later file shall stay.
        self._files = files[::-1] if existing == "missing" else files
        self._reporter = reporter
        self._existing = existing
        self._checks_limits = checks_limits
        self._definitions = Definitions(servers, files, reporter, existing)
        # One for each primary of the latest attempt.
        self._loaders: list[Loader] = []
        digest = hashlib.sha256((origin or "".join(contents.sha256 for contents in files)).encode())
        if existing == "missing" or any(contents.choice != EVERYTHING for contents in files):
            # Its marker must not permit a restore that overwrites more.
            digest.update(repr((existing == "missing", [list(each.choice.patterns) for each in files])).encode())
            digest.update(
                b"".join(b"%a" % each.choice for each in files if each.choice.databases or each.choice.prefix)
            )
        self._marker = f"trivet:restoring:{digest.hexdigest()[:16]}".encode()
        self._large_keys: LargeKeys | None = None
        if any(contents.large_keys for contents in files):
            self._large_keys = LargeKeys(servers.options, self._marker, reporter, overwrites=existing != "missing")

    async def check(self, layout: list[Primary]) -> None:
        """Check the target without changing it."""
        flushes = self._existing == "flush"
        last_database = max((database for contents in self._files for database in contents.keys), default=0)
        for primary in layout:
            if primary.info["role"] != "master":
                raise BackupError(f"{primary.address} is a replica; give the address of its primary")
            await self._require(f"database {last_database}", primary.address, "SELECT", last_database)
            await self._servers.call(primary.address, "SELECT", 0)
            await rights.check_commands(self._servers, primary, self._files, self._marker, flushes=flushes)
            trials = await self._definitions.trials(primary.address, rights.probe_key(self._marker).decode())
            await rights.check_trials(self._servers, primary, trials)
            await self._check_pieces(primary)
        for name, sample in _newer_values().items():
            if any(type(sample) in contents.classes for contents in self._files):
                # This key has expired, so the server only decodes its value.
                probe, payload = rights.probe_key(self._marker), dump_value(sample, EncodingLimits(), False)
                await self._require(name, _owner(layout, probe), "RESTORE", probe, 1, payload, "ABSTTL")
        if self._existing == "refuse":
            await self._require_empty(layout)
        await rights.check_keys(self._servers, layout, self._files, self._reporter)
        if self._checks_limits:
            await check_capacity(self._servers, layout, self._files, self._reporter, self._existing)

    async def _check_pieces(self, primary: Primary) -> None:
        if self._large_keys and (
            refusal := await rights.refusal_of_pieces(self._servers, primary, self._files, self._large_keys)
        ):
            self._large_keys = None
            self._reporter.notify(
                "Each large key needs one request, which can delay clients or cause a failover, because "
                f"{primary.address} refuses to build it in pieces: {refusal}"
            )

    async def preview(self, layout: list[Primary]) -> list[str]:
        """Check the target, and return sentences that tell what would change. For Servers.retry()."""
        await self.check(layout)
        preview = Preview(self._servers, layout, self._existing)
        return await preview.lines(self._files, self._definitions, self._reporter)

    async def _require_empty(self, layout: list[Primary]) -> None:
        """The data of an interrupted restore of the same files are permitted."""
        if await self._servers.call(_owner(layout, self._marker), "EXISTS", self._marker):
            return
        for primary in layout:
            keys = sum(primary.key_counts().values())
            libraries = len(await self._servers.call(primary.address, "FUNCTION", "LIST"))
            if keys or libraries:
                raise BackupError(
                    f"the target is not empty: {primary.address} has {keys:,} keys and {libraries} function libraries. "
                    "--missing adds only what it lacks; --replace also overwrites what the files have; --flush deletes "
                    "all its data first."
                )

    async def attempt(self, layout: list[Primary]) -> Restored:
        """Write all data. For Servers.retry()."""
        if not self.has_begun:
            await self.check(layout)
            self.has_begun = True
        for loader in self._loaders:
            if not _has_kept_its_writes(loader.primary, layout):
                self.outcomes.doubted_slots |= loader.primary.slots
        self._loaders = [self._loader_for(primary) for primary in layout]
        # A server that has evicted the draft of a large key would do so at each attempt.
        self._require_no_evictions(layout)
        try:
            await self._prepare(layout)
            restored = await self._send_keys(layout)
        except TemporaryError:
            for loader in self._loaders:
                await loader.settle()
            raise
        finally:
            for loader in self._loaders:
                loader.close()
        self._require_no_evictions(await self._servers.confirm(layout))
        await self._servers.call(_owner(layout, self._marker), "DEL", self._marker)
        return restored

    def _require_no_evictions(self, layout: list[Primary]) -> None:
        for loader, after in zip(self._loaders, layout, strict=True):
            if (evicted := int(after.info["evicted_keys"]) - int(loader.primary.info["evicted_keys"])) > 0:
                advice = "raise its maxmemory" + (", and add --replace" if self._existing == "refuse" else "")
                raise BackupError(f"{after.address} has evicted {evicted:,} keys; {advice}")

    def _loader_for(self, primary: Primary) -> Loader:
        """Return the loader of the previous attempt if the primary surely has its keys still, else a new one."""
        for loader in self._loaders:
            if loader.primary == primary and loader.primary.info["master_replid"] == primary.info["master_replid"]:
                return loader
        outcomes = self.outcomes if self._existing == "missing" else None
        return Loader(primary, self._servers.options, outcomes, self._large_keys)

    async def _require(self, feature: str, address: Address, *request: Argument) -> None:
        try:
            await self._servers.call(address, *request)
        except TemporaryError:
            raise
        except BackupError as error:
            raise BackupError(f"the backup needs {feature}, but {error}") from error

    async def _prepare(self, layout: list[Primary]) -> None:
        if self._existing == "flush":
            for primary in [loader.primary for loader in self._loaders if loader.next_batch == 0]:
                await self._servers.call(primary.address, "FLUSHALL", "SYNC")
                await self._servers.call(primary.address, "FUNCTION", "FLUSH")
        await self._servers.call(
            _owner(layout, self._marker), "SET", self._marker, "unfinished: run trivet restore again"
        )
        await self._definitions.load_libraries(layout)

    async def _send_keys(self, layout: list[Primary]) -> Restored:
        keys = await self._send_files(layout)
        await self._definitions.create_indexes(layout[0].address)
        libraries, indexes = len(self._definitions.loaded_libraries), len(self._definitions.created_indexes)
        needs_offset = indexes or self._existing == "missing" or self._large_keys
        for primary, loader in zip(layout, self._loaders, strict=True):
            replicas = sum(entry["state"] == "online" for entry in _numbered(primary.info, "slave"))
            is_copied = await loader.finish(replicas)
            if not is_copied or (needs_offset and not await self._wait_for_offset(primary.address, replicas)):
                self._reporter.notify(f"A replica of {primary.address} lags. A failover now could lose restored data.")
        counts = self.outcomes.counts
        # Keys can have expired since an earlier attempt has counted them.
        keys = max(keys, counts.total())
        expired_keys = sum(contents.keys.total() for contents in self._files) - keys
        kept_keys = counts[State.KEPT] + counts[State.DIFFERENT]
        return Restored(keys - kept_keys, expired_keys, libraries, indexes, kept_keys)

    async def _wait_for_offset(self, address: Address, replicas: int) -> bool:
        """Return whether so many replicas have acknowledged in time all that the primary has written until now.

        WAIT covers only the writes of its own connection. A shard gets the indexes over the cluster bus, a large key
        has its own connection, and a loader that keeps existing keys may have written nothing on its latest one.
        """
        deadline_s = trio.current_time() + loading.REPLICAS_TIMEOUT_MS / MS_PER_S
        info = info_fields(await self._servers.call(address, "INFO", "replication"))
        offset = int(info["master_repl_offset"])
        while sum(int(entry["offset"]) >= offset for entry in _numbered(info, "slave")) < replicas:
            if trio.current_time() >= deadline_s:
                return False
            await trio.sleep(_POLL_S)
            info = info_fields(await self._servers.call(address, "INFO", "replication"))
        return True

    async def _send_files(self, layout: list[Primary]) -> int:
        """Return the number of keys, with those that an earlier attempt has sent."""
        now_ms = await self._servers.now_ms(layout[0].address)
        self._reporter.begin("Restoring", sum(contents.size_bytes for contents in self._files))
        batches = batches_by_owner(self._files, [primary.slots for primary in layout], now_ms, self._reporter)
        keys = 0
        for batch, parts in enumerate(batches):
            for loader, records in zip(self._loaders, parts, strict=True):
                keys += len(records)
                if loader.next_batch == batch:
                    await loader.send(records)
            await trio.lowlevel.checkpoint()
        return keys


def _has_kept_its_writes(former: Primary, layout: list[Primary]) -> bool:
    """Return whether the present primaries surely have all that `former` has acknowledged."""
    return former.info.get("replication_mode") == SYNC or any(
        (each.run_id, each.info["master_replid"]) == (former.run_id, former.info["master_replid"]) for each in layout
    )


def _owner(layout: list[Primary], key: bytes) -> Address:
    slot = int(key_slot(key))
    return next(primary.address for primary in layout if primary.slots >> slot & 1)


def _numbered(info: dict[str, str], prefix: str) -> list[dict[str, str]]:
    """Return the parts of the fields of INFO that have names such as `slave0` and `slave1`."""
    return [entry_fields(text) for name, text in info.items() if name.removeprefix(prefix).isdigit()]


def _only_keys(files: list[Contents], reporter: Reporter) -> list[Contents]:
    """Return the files without functions and indexes. Raises BackupError if no key is chosen."""
    choice = files[0].choice
    given = {"--match": choice.patterns, "--db": choice.databases, "--prefix": choice.prefix}
    options = " with ".join(name for name, value in given.items() if value)
    if not any(contents.keys for contents in files):
        unmatched = sum(contents.unmatched_keys.total() for contents in files)
        raise BackupError(f"{options} chooses none of the {unmatched:,} keys. Nothing was changed.")
    if any(contents.libraries or contents.search_entries for contents in files):
        reporter.notify(f"Because of {options}, the functions and search indexes of the target stay as they are.")
    return [attrs.evolve(contents, libraries=[], search_entries=[]) for contents in files]


def _newer_values() -> dict[str, object]:
    """Return a sample of each kind of value that Redis 7.0 lacks."""
    expiring = ExpiringHash(from_pairs([b"field", b"value"], EncodingLimits()))
    expiring.expiry_times.put(b"field", 2**45)
    return {"hashes with expiring fields": expiring, "JSON documents": new_document(None)}
