"""Save points and the state of the node's snapshots. Pure: the shell writes the files.

    due(now_ms, dirty)      return the save point (`save seconds changes`) that is reached
    started() ended()       a background save has started or ended
    saved()                 a save in the foreground has succeeded
    must_be_replaced        True after FLUSHALL, until the next snapshot
    lacks_history           True from history_started() on, until the next snapshot

`dirty` is the keyspace's counter of changes. After a failure, due() waits 5 s. (Redis: serverCron, BGSAVE, LASTSAVE,
INFO persistence.)
"""

from typing import Final, final

from trivet_node.changes import Changes
from trivet_wire.units import MS_PER_S

_RETRY_MS: Final = 5000
NOT_YET: Final = -1


@final
class ChildProgress:
    """Progress of the snapshot that is written, for this node or its replicas; all 0 if there is none."""

    def __init__(self) -> None:
        self.keys_total: int = 0
        self.keys_done: int = 0
        # The approximate size of the old values of keys that have changed since. INFO calls it copy-on-write.
        self.copied_bytes: int = 0
        self.copied_peak_bytes: int = 0
        self._reported_ms: int = 0

    def begin(self, keys_total: int) -> None:
        """Reset the fields for a new snapshot with `keys_total` keys."""
        self.keys_total = keys_total
        self.keys_done = 0
        self.copied_bytes = 0
        self.copied_peak_bytes = 0
        self._reported_ms = 0

    def report(self, keys_done: int, copied_bytes: int, now_ms: int) -> None:
        """Record the progress."""
        self.keys_done = keys_done
        self.copied_bytes = copied_bytes
        self.copied_peak_bytes = max(self.copied_peak_bytes, copied_bytes)
        self._reported_ms = now_ms

    def age_s(self, now_ms: int) -> int:
        """Return the seconds since the last progress report."""
        return (now_ms - self._reported_ms) // MS_PER_S if self._reported_ms else 0


@final
class SnapshotState:
    """Snapshot state of one node. Times are monotonic milliseconds. Durations are seconds, or NOT_YET."""

    def __init__(self, points: tuple[tuple[int, int], ...], now_ms: int, unix_ms: int, changes: Changes) -> None:
        # The pairs (seconds, changes) of the setting `save`.
        self.points: tuple[tuple[int, int], ...] = points
        self.in_progress: bool = False
        # The latest background save only records the replication history. Redis would not have begun it.
        self.is_for_history: bool = False
        # BGSAVE SCHEDULE: start a background save as soon as possible.
        self.scheduled: bool = False
        # FLUSHALL has deleted keys that are still in the snapshot on disk. After a crash they would return.
        self.must_be_replaced: bool = False
        # Replicas share the replication history, but the snapshot on disk does not name it yet.
        self.lacks_history: bool = False
        self.last_succeeded: bool = True
        self.last_save_ms: int = now_ms
        self.last_save_unix_ms: int = unix_ms
        self.last_duration_s: int = NOT_YET
        self.count: int = 0
        self._changes: Changes = changes
        self.child: ChildProgress = ChildProgress()
        self.last_copied_bytes: int = 0
        # The loading of the data at the start: the size of the files, the loaded part, and the start in Unix time.
        self.is_loading: bool = False
        self.load_bytes: int = 0
        self.loaded_bytes: int = 0
        self.load_started_ms: int = 0
        # Results of the last load.
        self.keys_loaded: int = 0
        self.keys_expired: int = 0
        # The node has killed the child on purpose, so its end is no failure.
        self._was_stopped: bool = False
        # The running snapshot was started before the replication history.
        self._is_before_history: bool = False
        self._started_ms: int = 0
        self._last_try_ms: int = 0
        # The value of `dirty` at the last snapshot, and at the start of the running one.
        self._saved_dirty: int = 0
        self._started_dirty: int = 0

    def changes(self, dirty: int) -> int:
        """Return the number of changes since the last snapshot."""
        return dirty - self._saved_dirty

    def due(self, now_ms: int, dirty: int) -> tuple[int, int] | None:
        """Return the save point that is reached, or None.

        After a failure, any save point counts as reached: the node refuses writes, so no change would ever reach one.
        """
        if self.in_progress or self.waits_after_failure(now_ms):
            return None
        changes = self.changes(dirty)
        for seconds, needed in self.points:
            if not self.last_succeeded or (changes >= needed and now_ms - self.last_save_ms > seconds * MS_PER_S):
                return seconds, needed
        return None

    def history_started(self) -> None:
        """Record that replicas share the replication history from now on, and no snapshot names it."""
        self.lacks_history = True
        self._is_before_history = True

    def started(self, now_ms: int, dirty: int) -> None:
        """Record the start of a background save."""
        self.in_progress = True
        self.is_for_history = False
        self._is_before_history = False
        self.scheduled = False
        self.count += 1
        self._was_stopped = False
        self._started_ms = now_ms
        self._last_try_ms = now_ms
        self._started_dirty = dirty

    def failed_to_start(self, now_ms: int) -> None:
        """Record that the background save could not start."""
        self.in_progress = False
        self._last_try_ms = now_ms
        self.last_succeeded = False
        self._changes.report()

    def stopped(self) -> None:
        """Record that the node kills the child on purpose. The save is in progress until ended() is called."""
        self._was_stopped = True

    def ended(self, now_ms: int, unix_ms: int, succeeded: bool) -> None:
        """Record the end of the background save."""
        self.in_progress = False
        if succeeded or not self._was_stopped:
            self.last_succeeded = succeeded
            self._changes.report()
        self.last_duration_s = (now_ms - self._started_ms) // MS_PER_S
        if succeeded:
            self.lacks_history = self.lacks_history and self._is_before_history
            self._note_saved(now_ms, unix_ms, self._started_dirty)

    def saved(self, now_ms: int, unix_ms: int, dirty: int) -> None:
        """Record a successful save in the foreground."""
        self.must_be_replaced = False
        self.lacks_history = False
        self.last_succeeded = True
        self._changes.report()
        self._note_saved(now_ms, unix_ms, dirty)

    def load_began(self, size_bytes: int, now_ms: int) -> None:
        """Record the start of loading files of this size."""
        self.is_loading = True
        self.load_bytes = size_bytes
        self.loaded_bytes = 0
        self.load_started_ms = now_ms

    def load_progressed(self, loaded_bytes: int, keys_loaded: int, keys_expired: int) -> None:
        """Record how much of a snapshot is loaded."""
        self.loaded_bytes = loaded_bytes
        self.keys_loaded = keys_loaded
        self.keys_expired = keys_expired

    def loaded(self, dirty: int) -> None:
        """Record the end of loading. The keyspace is now equal to the files."""
        self._saved_dirty = dirty
        self.load_ended()

    def load_ended(self) -> None:
        """Record the end of a load, whether it succeeded or not."""
        self.is_loading = False

    def running_s(self, now_ms: int) -> int:
        """Return the duration of the running background save; NOT_YET if there is none."""
        return (now_ms - self._started_ms) // MS_PER_S if self.in_progress else NOT_YET

    def waits_after_failure(self, now_ms: int) -> bool:
        """Return whether the last snapshot has failed so recently that the next one must wait."""
        return not self.last_succeeded and now_ms - self._last_try_ms <= _RETRY_MS

    def _note_saved(self, now_ms: int, unix_ms: int, dirty: int) -> None:
        self.last_save_ms, self.last_save_unix_ms = now_ms, unix_ms
        self._saved_dirty = dirty
