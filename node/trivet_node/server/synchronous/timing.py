"""When the machine of synchronous replication needs a step, apart from the commands that call driver.advance().

A step is interpreted, and wake-ups are most of the processor time of an idle node. So a settled shard has a step only
after Server.changes has had a report, which happens at least once a second. An event or a deadline for which clients
wait gets a tick of its own, by Server.tick_soon() or SyncMachine.due_ms().
"""

from typing import Final

from trivet_node.server.state import Server

# While clients read, an answer is nearly always under way.
_LATE_MS: Final = 10


def is_step_due(server: Server) -> bool:
    """Return whether a tick must call driver.advance()."""
    return server.synchronous.settled_at != server.changes.count or server.held_replies.longest_late_ms() >= _LATE_MS


def is_watermark_due(server: Server) -> bool:
    """Return whether this node is a serving primary whose watermark lacks its version or its latest write."""
    record, known = server.synchronous.in_sync.configuration, server.synchronous.voting.watermark
    if not server.held_replies.is_serving or record is None or not record.members:
        return False
    history = server.replication.history
    is_current = known is not None and history.id.decode() in known.history_ids
    return known is None or not is_current or (known.version, known.offset) != (record.version, history.last_write)


def needs_ticks(server: Server) -> bool:
    """Return whether the mode is on, and has work that cannot wait for the rare ticks of an idle node."""
    held = server.held_replies
    if not held.is_on and server.config.replication_mode != "sync":
        return False
    is_due = is_step_due(server) or is_watermark_due(server)
    return is_due or held.acknowledgements.is_in_use(held.now_ms) or server.shutdown.is_waiting()
