"""`--dry-run`: compares the files with the target, and tells what a restore would change. It sends only reads."""

from collections import defaultdict
from collections.abc import Mapping
from enum import Enum
from typing import Final

import trio

from trivet_deploy.admin.backup.contents import Contents, Existing, batches_by_owner, is_same_value
from trivet_deploy.admin.backup.definitions import Definitions
from trivet_deploy.admin.backup.layout import Primary, Servers
from trivet_deploy.admin.backup.reporting import Reporter, Tally
from trivet_node.persistence.rdb_reader import Record
from trivet_node.values.expiry_times import NO_EXPIRY
from trivet_wire.connection import Reply
from trivet_wire.reply_parsing import as_dict

# Replies of PEXPIRETIME.
_NO_SUCH_KEY: Final = -2
_LASTS: Final = -1
# The examples of deleted keys come from this many keys of each database. All names might not fit into the memory.
_SAMPLED_KEYS: Final = 1000


class _Change(Enum):
    ADD = "Would add {}"
    OVERWRITE = "Would overwrite {}"
    DELETE = "Would delete {}"
    KEEP = "Would keep the target's different version of {}"
    UNKNOWN = "Cannot tell, because the target does not let you read {}"
    SAME = "The target has the same version of {}"


class Preview:
    """One comparison. Raises BackupError and OSError."""

    def __init__(self, servers: Servers, layout: list[Primary], existing: Existing) -> None:
        self._servers = servers
        self._layout = layout
        self._flushes = existing == "flush"
        self._if_different = _Change.KEEP if existing == "missing" else _Change.OVERWRITE

    async def lines(self, files: list[Contents], definitions: Definitions, reporter: Reporter) -> list[str]:
        keys = await self._compare_keys(files, reporter)
        libraries = self._compare_named(definitions.libraries, await self._libraries())
        indexes = self._compare_named(definitions.indexes, await self._indexes())
        lines = [
            change.value.format(f"{tally.count:,} {noun}") + ("" if change is _Change.SAME else tally.examples()) + "."
            for change in _Change
            for noun, changes in (("keys", keys), ("function libraries", libraries), ("search indexes", indexes))
            if (tally := changes[change]).count
        ]
        compared = sum(tally.count for change, tally in keys.items() if change is not _Change.DELETE)
        if expired := sum(contents.keys.total() for contents in files) - compared:
            lines.append(f"Would leave out {expired:,} expired keys.")
        return lines

    async def _compare_keys(self, files: list[Contents], reporter: Reporter) -> dict[_Change, Tally]:
        changes: dict[_Change, Tally] = defaultdict(Tally)
        only_in_target = await self._some_keys() if self._flushes else set()
        now_ms = await self._servers.now_ms(self._layout[0].address)
        reporter.begin("Comparing", sum(contents.size_bytes for contents in files))
        for parts in batches_by_owner(files, [primary.slots for primary in self._layout], now_ms, reporter):
            for primary, records in zip(self._layout, parts, strict=True):
                expiries = await self._servers.call_for_keys(primary.address, records, "PEXPIRETIME")
                payloads = await self._servers.call_for_keys(primary.address, records, "DUMP")
                for record, expiry, payload in zip(records, expiries, payloads, strict=True):
                    changes[self._change_of(record, expiry, payload)].add(record[1], record[0])
                    only_in_target.discard(record[:2])
            await trio.lowlevel.checkpoint()
        if self._flushes:
            in_both = sum(tally.count for change, tally in changes.items() if change is not _Change.ADD)
            in_target = sum(sum(primary.key_counts().values()) for primary in self._layout)
            for database, key in sorted(only_in_target):
                changes[_Change.DELETE].add(key, database)
            changes[_Change.DELETE].count = max(len(only_in_target), in_target - in_both)
        return changes

    def _change_of(self, record: Record, expiry: Reply, payload: Reply) -> _Change:
        if expiry == _NO_SUCH_KEY or payload is None:
            return _Change.ADD
        if not isinstance(expiry, int) or not isinstance(payload, bytes):
            return _Change.UNKNOWN
        has_same_expiry = record[3] == (NO_EXPIRY if expiry == _LASTS else expiry)
        return _Change.SAME if has_same_expiry and is_same_value(record[2], payload) else self._if_different

    async def _some_keys(self) -> set[tuple[int, bytes]]:
        found: set[tuple[int, bytes]] = set()
        for primary in self._layout:
            for database in primary.key_counts():
                selected, reply, _ = await self._servers.call_all(
                    primary.address, [("SELECT", database), ("SCAN", 0, "COUNT", _SAMPLED_KEYS), ("SELECT", 0)]
                )
                if selected == b"OK" and isinstance(reply, list):
                    found.update((database, key) for key in reply[1])
        return found

    def _compare_named(
        self, ours: Mapping[bytes, object], theirs: Mapping[bytes, object] | None
    ) -> dict[_Change, Tally]:
        """`theirs` is None if the target does not tell."""
        changes: dict[_Change, Tally] = defaultdict(Tally)
        for name, definition in ours.items():
            if theirs is None or name not in theirs:
                changes[_Change.UNKNOWN if theirs is None else _Change.ADD].add(name)
            else:
                changes[_Change.SAME if theirs[name] == definition else self._if_different].add(name)
        if self._flushes and theirs:
            for name in sorted(theirs.keys() - ours.keys()):
                changes[_Change.DELETE].add(name)
        return changes

    async def _libraries(self) -> dict[bytes, object] | None:
        [reply] = await self._servers.call_all(self._layout[0].address, [("FUNCTION", "LIST", "WITHCODE")])
        if not isinstance(reply, list):
            return None
        return {each[b"library_name"]: each[b"library_code"] for each in map(as_dict, reply)}

    async def _indexes(self) -> dict[bytes, object] | None:
        """Only Trivet tells the definitions, so each index of another server counts as different."""
        names, requests = await self._servers.call_all(self._layout[0].address, [("FT._LIST",), ("FT._DUMP",)])
        known = {request[1]: request for request in requests} if isinstance(requests, list) else {}
        return {name: known.get(name) for name in names} if isinstance(names, list) else None
