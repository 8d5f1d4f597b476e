"""Keeps a primary readable while writes cannot be stored.

With `appendfsync always` or synchronous replication, no client may see a write that a crash could take back. The node
cannot undo such writes. So it closes the clients that wait for them, and refuses further writes, reads of their keys,
and reads that find keys by themselves, such as SCAN. It serves all other reads.

The members of a shard often share one disk, and a replica's file may be the first that cannot grow. The primary cannot
remove that member, because nobody can save the change. So it tries its own disk when a member reports a failure.
"""

from collections.abc import Callable
from typing import Final

from trivet_node.server.state import Server

_TRIAL_EVERY_MS: Final = 250


def follow(server: Server, close_held: Callable[[Server], None]) -> None:
    """Begin or end the hiding of unsaved writes. Call this after each attempt to write, before any output leaves."""
    aof, unsaved = server.aof, server.aof.unsaved
    reason = (aof.write_error() or _trial_error(server)) if server.held_replies.is_active else ""
    unsaved.has_member_failed = False
    if reason and not unsaved.reason:
        server.log.warning(
            f"Cannot store the latest writes: {reason}. Closing the clients that wait for them, and refusing writes "
            "and reads of their keys. Make room on the disk, or repair it."
        )
    if reason and not unsaved.are_hidden:
        close_held(server)
    unsaved.are_hidden = reason != "" and (unsaved.are_hidden or server.call_depth == 0)
    if reason != unsaved.reason:
        unsaved.reason = reason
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
    now_ms = server.stopwatch.clock.monotonic_ms()
    if now_ms < unsaved.next_trial_ms:
        return unsaved.reason
    unsaved.next_trial_ms = now_ms + _TRIAL_EVERY_MS
    return disk_error(server)
