"""Keeps a copy of the keys that a primary has loaded for slots that it does not own.

No client can read such keys, and the node deletes them if it has handed their slots over. After a crash they are only
outdated copies. But if an operator has put an older snapshot in place, they can be the only ones.
"""

import hashlib
import io
from contextlib import closing
from pathlib import Path
from typing import cast

from trivet_node.cluster.claims.ownership import outdated_slots
from trivet_node.cluster.slots import range_of_slots, slot_flags
from trivet_node.keyspace.slot_migration import count_keys
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.state import Server
from trivet_node.shell.large_files import write_in_steps
from trivet_wire.host.disk import Disk
from trivet_wire.host.host import Host
from trivet_wire.slots import SLOT_COUNT


async def keep_foreign_keys(host: Host, server: Server) -> bool:
    """Write such keys to a file, and log a warning. Return False if the node would delete keys without a copy."""
    if server.cluster is None or server.role.is_replica:
        return True
    state = server.cluster.state
    importing = sum(1 << slot for slot in state.table.importing)
    foreign = slot_flags(range_of_slots(0, SLOT_COUNT - 1) & ~state.shard_slots() & ~importing)
    count = count_keys(server.keyspace, foreign)
    if count == 0:
        return True
    event = f"Loaded {count} keys of slots that this node does not own"
    try:
        path = await _write(host, server, foreign)
    except OSError as error:
        would_delete = count_keys(server.keyspace, slot_flags(outdated_slots(state))) > 0
        outcome = "Exiting; make room in the directory and start again" if would_delete else "They are not served"
        server.log.warning(f"{event}, and cannot keep a copy: {error}. {outcome}.")
        return not would_delete
    server.log.warning(
        f"{event}. They are not served; a copy is kept in {path}. If the cluster lacks them, run "
        "`trivet restore --replace FILE HOST:PORT`, which also overwrites newer values. Otherwise delete the file."
    )
    return True


async def _write(host: Host, server: Server, slots: bytes) -> Path:
    """Return the new file. It is named after its contents, so that repeated starts do not fill the disk."""
    path = host.disk.absolute(f"foreign-{server.config.port}.rdb")
    with closing(RdbWriter(server.keyspace, [], server.encoding_limits, WriterOptions(slots=slots))) as writer:
        await write_in_steps(host, path, writer.chunks())
    return await host.wait_for_disk(lambda: _add_digest(host.disk, path))


def _add_digest(disk: Disk, path: Path) -> Path:
    with disk.open(path, "rb") as file:
        digest = hashlib.file_digest(cast(io.RawIOBase, file), "sha256").hexdigest()
    named = path.with_stem(f"{path.stem}-{digest[:16]}")
    disk.rename(path, named)
    return named
