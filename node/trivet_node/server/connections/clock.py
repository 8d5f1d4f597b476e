"""A test moves the time of day: by `test-clock-offset-ms`, or, for an embedded node, with a library such as freezegun.

The data follow by themselves, and links and other waits use the monotonic clock. But a test that skips an hour also
expects save points to come, and the timeouts of its own commands to end, such as those of BLPOP and CLIENT PAUSE.
"""

from trivet_node.server.state import Server
from trivet_wire.units import US_PER_MS


def follow_jump(server: Server, jump_ms: int) -> None:
    """Continue at a time of day that is `jump_ms` later, or earlier if it is negative."""
    server.set_time(server.keyspace.now_ms + jump_ms)
    server.snapshots.last_save_unix_ms = min(server.snapshots.last_save_unix_ms, int(server.keyspace.now_ms))
    if server.stopwatch.is_enabled:
        server.stopwatch.started_us += jump_ms * US_PER_MS
    if jump_ms > 0:
        shorten_waits(server, jump_ms)


def shorten_waits(server: Server, skipped_ms: int) -> None:
    """Let the time that a test has skipped count for the waits that clients can see."""
    server.blocking.shorten_timeouts(skipped_ms)
    server.pauses.shorten(skipped_ms)
    server.bookmarks.stray_until_ms -= skipped_ms
    server.snapshots.last_save_ms -= skipped_ms
