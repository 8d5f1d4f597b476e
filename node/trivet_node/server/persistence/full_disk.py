"""Keeps a primary readable while writes cannot be stored. persistence/unsaved_writes.py has the reasons.

The members of a shard often share one disk, and a replica's file may be the first that cannot grow. The primary cannot
remove that member, because nobody can save the change. So it tries its own disk when a member reports a failure.
"""

from collections.abc import Callable

from trivet_node.clients.client import CLOSE_NOW, PRIMARY, REPLICA, SENTINEL
from trivet_node.persistence.aof import ALWAYS
from trivet_node.server.state import Server


def follow(server: Server, close_held: Callable[[Server], None]) -> None:
    """Begin or end the hiding of unsaved writes. Call this after each attempt to write, before any output leaves.

    `close_held` closes the clients whose output waits for synchronous replication.
    """
    aof, unsaved = server.aof, server.aof.unsaved
    is_strict = server.role.is_primary and (server.config.appendfsync == ALWAYS or server.held_replies.is_on)
    reason = (aof.write_error() or _trial_error(server)) if is_strict else ""
    unsaved.has_member_failed = False
    if reason and not unsaved.is_complete:
        _hide_writes(server, reason, close_held)
    elif unsaved.reason and not reason:
        unsaved.end()
        server.changes.report()


def disk_error(server: Server) -> str:
    """Return why this node cannot write to its disk; empty if it can. An idle node must try to find that out."""
    try:
        server.drivers.config.try_disk()
    except OSError as error:
        return error.strerror or str(error)
    return ""


def _trial_error(server: Server) -> str:
    unsaved = server.aof.unsaved
    if not server.held_replies.is_on or not (unsaved.has_member_failed or unsaved.reason):
        return ""
    return disk_error(server) if unsaved.take_trial(server.stopwatch.clock.monotonic_ms()) else unsaved.reason


def _hide_writes(server: Server, reason: str, close_held: Callable[[Server], None]) -> None:
    held, backlog, unsaved = server.held_replies, server.replication.backlog, server.aof.unsaved
    if not unsaved.reason:
        server.log.warning(
            f"Cannot store the latest writes: {reason}. Closing the clients that wait for them, and refusing writes "
            "and reads of their keys. Make room on the disk, or repair it."
        )
    writes: bytes | None = b"".join(server.aof.buffer.chunks())
    safe_offset = -1
    if held.is_on:
        close_held(server)
        safe_offset = held.acknowledgements.stored_offset(unsaved.stored_offset)
        writes = backlog.since(safe_offset + 1) if backlog is not None and backlog.has(safe_offset + 1) else None
    else:
        for client in list(server.clients.values()):
            if (len(client.reply) != 0 or client is server.caller) and client.flags & (
                PRIMARY | REPLICA | SENTINEL
            ) == 0:
                server.close_client(client, CLOSE_NOW)
    is_complete = server.call_depth == 0
    unsaved.begin(reason, writes, safe_offset if is_complete else -1, is_complete)
    server.changes.report()
