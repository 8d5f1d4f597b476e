"""RDB snapshots of a server, in memory."""

import io

from trivet_node.keyspace.keyspace import Keyspace
from trivet_node.persistence.aux_fields import history_point, snapshot_aux_fields
from trivet_node.persistence.rdb_reader import RdbReader
from trivet_node.persistence.rdb_writer import RdbWriter, WriterOptions
from trivet_node.server.failover import roles
from trivet_node.server.state import Server


def snapshot_of(server: Server) -> bytes:
    """Return the RDB file that the server would write now."""
    created_ms = int(server.keyspace.now_ms)
    aux_fields = snapshot_aux_fields(server.replication, server.propagation.selected, created_ms, 0)
    aux_fields += server.search.aux_fields()
    libraries = server.scripts.libraries.codes()
    writer = RdbWriter(server.keyspace, aux_fields, server.encoding_limits, WriterOptions(), libraries)
    return b"".join(writer.chunks())


def read_snapshot(server: Server, keyspace: Keyspace, snapshot: bytes) -> RdbReader:
    """Load a snapshot into `keyspace`. Return the reader, which has its other fields."""
    reader = RdbReader(io.BytesIO(snapshot).read, keyspace, server.encoding_limits)
    while reader.step(10):
        pass
    return reader


def start_from(server: Server, snapshot: bytes) -> None:
    """Load a snapshot, and continue its replication history, as a node does that finds its snapshot file."""
    point = history_point(read_snapshot(server, server.keyspace, snapshot).aux_fields)
    assert point is not None
    roles.resume_history(server, point)
