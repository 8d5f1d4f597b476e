"""A primary counts the bytes of its stream only while it has a backlog."""

from trivet_node.replication.history import new_replication_id
from trivet_node.server.persistence import aof
from trivet_node.server.state import Server


def count_offsets(server: Server) -> bool:
    """Create the backlog if there is none. Return whether it is new."""
    replication = server.replication
    if replication.backlog is not None:
        return False
    # Earlier writes were not counted. With the old ID, a replica's old offset could match by mistake.
    replication.history.start_new(new_replication_id(server.random))
    replication.create_backlog(server.config.repl_backlog_size)
    aof.record_point(server)
    return True
