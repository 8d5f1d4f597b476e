"""Restores a backup or plain RDB files.

1. Verify all files, and that the target can store their data: their types, their size, and the rights of the user.
2. Set a marker key that is named after the files. It permits the same restore again on a target that has data.
3. Load the functions on all primaries, send each key to the owner of its slot, and create the search indexes.
4. Wait for the replicas. If the layout has changed, a failover may have lost keys: repeat from step 2.
5. Delete the marker.

Each request replaces a whole key, so a repetition does no harm. A repetition leaves out the keys that a primary has
already, unless it has restarted, or its slots or its replication history have changed.
"""

import hashlib
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Literal

import attrs
import trio

from trivet_deploy.admin.backup import loading, rights
from trivet_deploy.admin.backup.capacity import check_capacity
from trivet_deploy.admin.backup.contents import Contents, batches_by_owner, merged_catalog, verify
from trivet_deploy.admin.backup.layout import ALL_SLOTS, Primary, Servers
from trivet_deploy.admin.backup.loading import Loader
from trivet_deploy.admin.backup.manifest import verify_backup
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError
from trivet_deploy.tables import key_text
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

# What happens if the target has data.
Existing = Literal["refuse", "replace", "flush"]
_LIBRARY_NAME: Final = re.compile(rb"name=\W?(\w+)", re.IGNORECASE)
_POLL_S: Final = 0.1


@attrs.define
class Restored:
    keys: int = 0
    expired_keys: int = 0
    libraries: int = 0
    indexes: int = 0


async def verify_sources(sources: Sequence[Path], reporter: Reporter) -> list[Contents]:
    """Verify the directory of a backup, or RDB files. Raises BackupError and OSError."""
    if len(sources) == 1 and sources[0].is_dir():
        return await verify_backup(sources[0], reporter)
    if not all(path.is_file() for path in sources):
        raise BackupError("give either one directory of a backup, or RDB files")
    files = await verify([(path, ALL_SLOTS) for path in sources], reporter)
    seen: set[int] = set()
    for contents in files:
        if seen & contents.used_slots:
            reporter.notify(
                f"{contents.path} shares slots with an earlier file. Of two equal keys, the later one stays."
            )
        seen |= contents.used_slots
    return files


class Restore:
    """A restore of verified files. `has_begun`: it may have changed the target. Raises BackupError and OSError."""

    def __init__(
        self,
        servers: Servers,
        files: list[Contents],
        reporter: Reporter,
        existing: Existing,
        *,
        checks_limits: bool = True,
    ) -> None:
        self.has_begun = False
        self._servers = servers
        self._files = files
        self._reporter = reporter
        self._existing = existing
        self._checks_limits = checks_limits
        self._libraries = _merged_libraries(files, reporter)
        # One for each primary of the latest attempt.
        self._loaders: list[Loader] = []
        digest = hashlib.sha256("".join(contents.sha256 for contents in files).encode())
        self._marker = f"trivet:restoring:{digest.hexdigest()[:16]}".encode()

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
        for name, sample in _newer_values().items():
            if any(type(sample) in contents.classes for contents in self._files):
                # This key has expired, so the server only decodes its value.
                probe, payload = rights.probe_key(self._marker), dump_value(sample, EncodingLimits(), False)
                await self._require(name, _owner(layout, probe), "RESTORE", probe, 1, payload, "ABSTTL")
        if self._existing == "refuse":
            await self._require_empty(layout)
        await rights.check_keys(self._servers, layout, self._files, self._reporter)
        if self._checks_limits:
            await check_capacity(self._servers, layout, self._files, self._reporter, flushes=flushes)

    async def _require_empty(self, layout: list[Primary]) -> None:
        """The data of an interrupted restore of the same files are permitted."""
        if await self._servers.call(_owner(layout, self._marker), "EXISTS", self._marker):
            return
        for primary in layout:
            keys = sum(int(entry["keys"]) for entry in _numbered(primary.info, "db"))
            libraries = len(await self._servers.call(primary.address, "FUNCTION", "LIST"))
            if keys or libraries:
                raise BackupError(
                    f"the target is not empty: {primary.address} has {keys:,} keys and {libraries} function libraries. "
                    "--flush deletes all its data first; --replace overwrites only what the backup has."
                )

    async def attempt(self, layout: list[Primary]) -> Restored:
        """Write all data. For Servers.retry()."""
        if not self.has_begun:
            await self.check(layout)
            self.has_begun = True
        self._loaders = [self._loader_for(primary) for primary in layout]
        try:
            await self._prepare(layout)
            restored = await self._send_keys(layout)
        finally:
            for loader in self._loaders:
                loader.close()
        for loader, after in zip(self._loaders, await self._servers.confirm(layout), strict=True):
            if (evicted := int(after.info["evicted_keys"]) - int(loader.primary.info["evicted_keys"])) > 0:
                raise BackupError(
                    f"{after.address} has evicted {evicted:,} keys; raise its maxmemory, and add --replace"
                )
        await self._servers.call(_owner(layout, self._marker), "DEL", self._marker)
        return restored

    def _loader_for(self, primary: Primary) -> Loader:
        """Return the loader of the previous attempt if the primary surely has its keys still, else a new one."""
        for loader in self._loaders:
            if loader.primary == primary and loader.primary.info["master_replid"] == primary.info["master_replid"]:
                return loader
        return Loader(primary, self._servers.options)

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
        for primary in layout:
            for code in self._libraries:
                await self._servers.call(primary.address, "FUNCTION", "LOAD", "REPLACE", code)

    async def _send_keys(self, layout: list[Primary]) -> Restored:
        keys = await self._send_files(layout)
        expired_keys = sum(contents.keys.total() for contents in self._files) - keys
        restored = Restored(keys, expired_keys, len(self._libraries))
        await self._create_indexes(layout[0].address, restored)
        for primary, loader in zip(layout, self._loaders, strict=True):
            replicas = sum(entry["state"] == "online" for entry in _numbered(primary.info, "slave"))
            if not await loader.finish(replicas):
                self._reporter.notify(f"A replica of {primary.address} lags. A failover now would lose keys.")
            elif restored.indexes and not await self._wait_for_offset(primary.address, replicas):
                self._reporter.notify(f"A replica of {primary.address} lags. A failover now could lose search indexes.")
        return restored

    async def _wait_for_offset(self, address: Address, replicas: int) -> bool:
        """Return whether so many replicas have acknowledged in time all that the primary has written until now.

        WAIT covers only the writes of its own connection, and a shard gets the indexes over the cluster bus.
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

    async def _create_indexes(self, address: Address, restored: Restored) -> None:
        """In a cluster, one node tells all shards. A target without search still gets the keys."""
        for request in merged_catalog(self._files).requests():
            is_index = request[0] == b"FT.CREATE"
            try:
                if is_index and request[1] in await self._servers.call(address, "FT._LIST"):
                    await self._servers.call(address, "FT.DROPINDEX", request[1])
                await self._servers.call(address, *request)
            except TemporaryError:
                raise
            except BackupError as error:
                kind = "search index" if is_index else "alias"
                self._reporter.notify(f"The {kind} {key_text(request[1])} is not restored: {error}")
            else:
                restored.indexes += is_index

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
                    for record in records:
                        loader.add(*record)
                    await loader.send()
            await trio.lowlevel.checkpoint()
        return keys


def _owner(layout: list[Primary], key: bytes) -> Address:
    slot = int(key_slot(key))
    return next(primary.address for primary in layout if primary.slots >> slot & 1)


def _numbered(info: dict[str, str], prefix: str) -> list[dict[str, str]]:
    """Return the parts of the fields of INFO that have names such as `db0` and `db1`."""
    return [entry_fields(text) for name, text in info.items() if name.removeprefix(prefix).isdigit()]


def _merged_libraries(files: list[Contents], reporter: Reporter) -> list[bytes]:
    codes: dict[bytes, bytes] = {}
    for contents in files:
        for code in contents.libraries:
            name = match[1] if (match := _LIBRARY_NAME.search(code)) else code
            if codes.get(name, code) != code:
                reporter.notify(f"The library {key_text(name)} of {contents.path} replaces a different, earlier one.")
            codes[name] = code
    return list(codes.values())


def _newer_values() -> dict[str, object]:
    """Return a sample of each kind of value that Redis 7.0 lacks."""
    expiring = ExpiringHash(from_pairs([b"field", b"value"], EncodingLimits()))
    expiring.expiry_times.put(b"field", 2**45)
    return {"hashes with expiring fields": expiring, "JSON documents": new_document(None)}
