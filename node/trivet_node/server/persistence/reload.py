"""DEBUG RELOAD: load the snapshot on disk into the running node.

The snapshot is loaded into a separate keyspace first. If that fails, the present data is unchanged.
(Redis: debug.c, which empties the databases first, and exits if a key occurs twice.)
"""

from typing import Final

from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.keyspace.slot_migration import add_keys
from trivet_node.persistence.rdb_format import RdbError
from trivet_node.persistence.rdb_reader import KEEP_EXPIRED, RdbReader
from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.libraries import LibrarySet
from trivet_node.server.scripting.libraries import load_libraries
from trivet_node.server.state import Server

_KEYS_PER_STEP: Final = 100_000


def reload(server: Server, keeps_keys: bool, merges: bool) -> str:
    """Replace all data with the snapshot. Return an error text, empty if it worked.

    With `keeps_keys`, add the snapshot's keys to the present ones instead. If a key exists on both sides, that is an
    error, or with `merges` the snapshot's value replaces it. Nothing is propagated, but watched keys count as changed.
    """
    loaded = new_staging_keyspace(server.keyspace)
    # A replica keeps expired keys until its primary deletes them. Replicas and the append-only file need a DEL.
    keeps_expired = server.role.is_replica or server.propagation.enabled
    expired_before_ms = KEEP_EXPIRED if keeps_expired else int(server.keyspace.now_ms)
    try:
        with server.drivers.snapshots.open() as file:
            reader = RdbReader(
                file.read, loaded, server.encoding_limits, expired_before_ms, not server.debug.skips_checksums
            )
            while reader.step(_KEYS_PER_STEP):
                pass
        libraries = load_libraries(server, reader)
    except (OSError, RdbError) as error:
        return str(error)
    dirty = server.keyspace.dirty
    failure = (
        _add_to_present(server, loaded, libraries, merges) if keeps_keys else _replace_all(server, loaded, libraries)
    )
    if not failure:
        server.search.load(reader.aux_fields, server.log, adds=keeps_keys)
    server.keyspace.dirty = dirty
    return failure


def _replace_all(server: Server, loaded: Keyspace, libraries: LibrarySet) -> str:
    replace_databases(server.keyspace, loaded)
    server.scripts.libraries = libraries
    return ""


def _add_to_present(server: Server, loaded: Keyspace, libraries: LibrarySet, merges: bool) -> str:
    keyspace = server.keyspace
    for source in loaded.used_databases():
        target = keyspace.database(source.index)
        for key, _ in source.table.items():
            if not merges and target.find_raw(key) is not None:
                name = key.decode(errors="replace")
                return f"The key '{name}' exists in database {source.index} already. Add MERGE to replace it."
    try:
        server.scripts.libraries.join(libraries, merges)
    except ScriptError as error:
        return error.text.decode(errors="replace")
    add_keys(keyspace, loaded)
    return ""
