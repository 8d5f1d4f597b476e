"""Lets the clients that write in a loop share one fsync, which databases call a commit delay.

If each fsync began at the end of the last one, such clients would form two groups that take turns, and each write would
wait for two fsyncs. So the next write to the file waits until the writers of the last fsync have written again, but no
longer than that fsync has taken. It waits only if most writers came back in time after the fsync before. Clients that
pause between their writes would gain nothing from the delay.
"""

from typing import Final, final

from mypy_extensions import i64

# After a quicker fsync, a timer is too coarse, and the delay would cost more than it saves.
_DELAY_MIN_MS: Final = 2
_DELAY_MAX_MS: Final = 4


@final
class SharedSyncs:
    """Counts clients. A write is named by AofMachine.next_write, and times are monotonic."""

    def __init__(self) -> None:
        self.delay_end_ms: i64 = 0
        # The clients with writes in the buffer, in the running fsync, and in the last one.
        self._buffered: i64 = 0
        self._syncing: i64 = 0
        self._synced: i64 = 0
        self._synced_write: i64 = 0
        self._returned: i64 = 0
        self._is_worth_waiting: bool = False

    def add_writer(self, previous_write: i64, now_ms: i64) -> None:
        """Count a client at its first entry in the buffer. `previous_write` has had its last entry before that."""
        self._buffered += 1
        if previous_write == self._synced_write and now_ms < self.delay_end_ms:
            self._returned += 1

    def written(self) -> None:
        self._syncing, self._buffered = self._buffered, 0
        self._is_worth_waiting = False

    def sync_ended(self, write: i64, duration_ms: i64, now_ms: i64) -> None:
        self._is_worth_waiting = 2 * self._returned > self._synced
        self._synced, self._synced_write, self._returned = self._syncing, write, 0
        self.delay_end_ms = now_ms + (min(duration_ms, _DELAY_MAX_MS) if duration_ms >= _DELAY_MIN_MS else 0)

    def must_wait(self, now_ms: i64) -> bool:
        return self._is_worth_waiting and self._returned < self._synced and now_ms < self.delay_end_ms
