"""Keeps the data of a replica that a full synchronization would lose.

A primary that has restarted with an old snapshot, or without data, has a lower offset than its replica. In Redis, the
replica then deletes the newer data. Here it first writes them to a file of their own. It does the same with data
that its primary never had, unless an operator has named that primary: a snapshot that someone has put in place, or the
data of a primary that an empty replica has replaced.
"""

import fnmatch
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from trivet_node.persistence.aux_fields import earlier_ids, snapshot_aux_fields
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.state import Server
from trivet_node.shell.large_files import write_in_steps
from trivet_wire.host.disk import Disk
from trivet_wire.host.host import Host
from trivet_wire.units import US_PER_S

_PREFIX: Final = "replaced"


def would_lose_data(server: Server, offset: int) -> bool:
    """Return whether the data is newer than a snapshot that begins at `offset` of the primary's stream."""
    replication = server.replication
    # The offsets of different shards say nothing about each other.
    is_comparable = replication.can_resume and not server.role.has_foreign_data()
    is_newer = is_comparable and replication.history.offset > offset
    return is_newer and server.config.replica_replaced_files > 0 and server.keyspace.size() > 0


def has_unrelated_data(server: Server, replication_id: bytes, aux_fields: dict[bytes, bytes]) -> bool:
    """Return whether the data share no history with this snapshot, and nobody has given them up."""
    replication = server.replication
    has_moved = server.role.has_foreign_data() and not replication.history.is_loaded
    if replication.is_given_up or replication.divergence or has_moved:
        return False
    if server.config.replica_replaced_files == 0 or server.keyspace.size() == 0:
        return False
    own = {replication.history.id, *dict(replication.history.earlier_ids())}
    return own.isdisjoint([replication_id, *dict(earlier_ids(aux_fields))])


async def keep_replaced_data(host: Host, server: Server, kind: str = "newer") -> None:
    """Write the present data to a new file, and delete the oldest files. Log the result, with `kind` of data."""
    path = host.disk.absolute(_new_name(server, host.unix_us()))
    offset = server.replication.history.offset
    try:
        await _write(host, server, path)
    except OSError as error:
        server.log.warning(f"This replica loses {kind} data than its primary has, and cannot keep them: {error}")
        return
    server.log.warning(
        f"This replica has {kind} data than its primary: up to offset {offset}. It must follow the primary now. Its "
        f"old data is kept in {path.name}"
    )
    server.replication.replaced_file = path.name
    _delete_oldest(host.disk, server, path.parent)


def _new_name(server: Server, now_us: int) -> str:
    """Return a name with the time. Nodes with different ports can share a folder."""
    moment = datetime.fromtimestamp(now_us / US_PER_S, UTC).strftime("%Y%m%d-%H%M%S-%f")
    return f"{_PREFIX}-{server.config.port}-{moment}.rdb"


def _delete_oldest(disk: Disk, server: Server, folder: Path) -> None:
    kept = server.config.replica_replaced_files
    for name in fnmatch.filter(disk.names(folder), f"{_PREFIX}-{server.config.port}-*.rdb")[:-kept]:
        disk.delete_in_background(folder / name)


async def _write(host: Host, server: Server, path: Path) -> None:
    memory_bytes = server.drivers.process.memory_info()["used_memory"]
    aux_fields = snapshot_aux_fields(server.replication, -1, int(server.keyspace.now_ms), memory_bytes)
    libraries = server.scripts.libraries.codes()
    writer = RdbWriter(server.keyspace, aux_fields, server.encoding_limits, WriterOptions(), libraries)
    with closing(writer):
        await write_in_steps(host, path, writer.chunks())
