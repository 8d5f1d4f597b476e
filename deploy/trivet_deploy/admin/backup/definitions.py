"""Restores what belongs to no key: function libraries, search indexes and their aliases.

Each primary gets the libraries. One primary gets the indexes, and tells the other shards. A target without search
still gets the keys, with a notice. But if only the user's rights are missing, the restore does not begin.
"""

import re
from typing import Final

from trivet_deploy.admin.backup.contents import Contents, Existing, merged_catalog
from trivet_deploy.admin.backup.layout import Primary, Servers
from trivet_deploy.admin.backup.reporting import BackupError, Reporter, TemporaryError
from trivet_deploy.admin.queries.runtime import Request
from trivet_deploy.tables import key_text
from trivet_wire.addresses import Address

_LIBRARY_NAME: Final = re.compile(rb"name=\W?(\w+)", re.IGNORECASE)
_CREATE: Final = b"FT.CREATE"


class Definitions:
    """The libraries and indexes of files. The async methods raise BackupError."""

    def __init__(self, servers: Servers, files: list[Contents], reporter: Reporter, existing: Existing) -> None:
        self._servers = servers
        self._reporter = reporter
        self._existing = existing
        self._alias_command = "FT.ALIASADD" if existing == "missing" else "FT.ALIASUPDATE"
        requests = merged_catalog(files).requests()
        # All by name: the code of each library, the FT.CREATE of each index, and the index behind each alias.
        self.libraries = _merged_libraries(files, reporter)
        self.indexes = {request[1]: request for request in requests if request[0] == _CREATE}
        self._aliases = {request[1]: request[2] for request in requests if request[0] != _CREATE}
        # The names that any attempt has written.
        self.loaded_libraries: set[bytes] = set()
        self.created_indexes: set[bytes] = set()

    async def trials(self, address: Address, unused_name: str) -> list[Request]:
        """Return requests that need the same rights as the real ones, but change nothing."""
        trials: list[Request] = [("FUNCTION", "LOAD", "")] if self.libraries else []
        if not self.indexes:
            return trials
        [names] = await self._servers.call_all(address, [("FT._LIST",)])
        if str(names).startswith("ERR unknown command"):
            for name in self.indexes:
                self._reporter.notify(f"The search index {key_text(name)} is not restored: {address} has no search.")
            self.indexes, self._aliases = {}, {}
            return trials
        trials += [("FT._LIST",), ("FT.CREATE", unused_name, "SCHEMA", "field", "NEVER")]
        if self._existing in ("refuse", "replace") and isinstance(names, list) and self.indexes.keys() & names:
            trials.append(("FT.DROPINDEX", unused_name))
        if self._aliases:
            trials.append((self._alias_command, unused_name, unused_name))
        return trials

    async def load_libraries(self, layout: list[Primary]) -> None:
        replace = () if self._existing == "missing" else ("REPLACE",)
        for name, code in self.libraries.items():
            for primary in layout:
                if await self._define(primary.address, ("FUNCTION", "LOAD", *replace, code)):
                    self.loaded_libraries.add(name)

    async def create_indexes(self, address: Address) -> None:
        aliases = [(name, (self._alias_command, name, index)) for name, index in self._aliases.items()]
        requests: list[tuple[bytes, Request]] = [*self.indexes.items(), *aliases]
        for name, request in requests:
            is_index = request[0] == _CREATE
            try:
                if is_index and self._existing != "missing" and name in await self._servers.call(address, "FT._LIST"):
                    await self._servers.call(address, "FT.DROPINDEX", name)
                if await self._define(address, request) and is_index:
                    self.created_indexes.add(name)
            except TemporaryError:
                raise
            except BackupError as error:
                kind = "search index" if is_index else "alias"
                self._reporter.notify(f"The {kind} {key_text(name)} is not restored: {error}")

    async def _define(self, address: Address, request: Request) -> bool:
        """Return False if the target keeps its own definition of that name."""
        try:
            await self._servers.call(address, *request)
        except BackupError as error:
            if self._existing == "missing" and "already exists" in str(error):
                return False
            raise
        return True


def _merged_libraries(files: list[Contents], reporter: Reporter) -> dict[bytes, bytes]:
    codes: dict[bytes, bytes] = {}
    for contents in files:
        for code in contents.libraries:
            name = match[1] if (match := _LIBRARY_NAME.search(code)) else code
            if codes.get(name, code) != code:
                reporter.notify(f"The library {key_text(name)} of {contents.path} replaces a different, earlier one.")
            codes[name] = code
    return codes
