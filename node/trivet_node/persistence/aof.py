"""The state machine of the append-only file: when to write, sync and rewrite it, and what follows from an error.

    OFF --switch_on()--> WAITS_FOR_BASE --rewrite_ended()--> ON --close()--> OFF

Methods return effects. server/persistence/aof.py performs them in order, and reports each with done() or failed().
Both return further effects, which come before the remaining ones. Every error of the disk goes through failed():

    failed effect       result
    WRITE               the buffer stays; clients cannot write until a retry succeeds; see also unsaved_writes.py
    SYNC, START_SYNC    clients cannot write until a sync succeeds; the files have a gap; with `always`, EXIT
    START_REWRITE       the old files stay; a rewrite that is needed is tried again, within a minute
    USE_SNAPSHOT        a rewrite writes the base file instead

A gap: after a failed sync, the kernel may drop the data and report success for the next sync. Only a rewrite that
starts later makes the files complete again. (Redis: aof.c.)
"""

from typing import Final, final

from mypy_extensions import i64

from trivet_node.changes import Changes
from trivet_node.config.settings import Config
from trivet_node.persistence.aof_buffer import AofBuffer
from trivet_node.persistence.aof_history import AofHistory
from trivet_node.persistence.aof_marks import TIME_LINE
from trivet_node.persistence.aof_rewrites import Rewrites
from trivet_node.persistence.aux_fields import NO_POINT
from trivet_node.persistence.shared_syncs import SharedSyncs
from trivet_node.persistence.unsaved_writes import UnsavedWrites
from trivet_wire.units import MS_PER_MINUTE, MS_PER_S

OFF: Final = 0
# Until the first base file is complete, a restart finds the previous files.
WAITS_FOR_BASE: Final = 1
ON: Final = 2

# The kinds of effects.
# Append the buffer to the file for commands.
WRITE: Final = 0
# Sync that file while the node waits.
SYNC: Final = 1
# Sync it beside the event loop, then call sync_ended().
START_SYNC: Final = 2
# Begin a new file for commands. Write a base file beside the event loop, then call rewrite_ended().
START_REWRITE: Final = 3
STOP_REWRITE: Final = 4
# Replace all files by the snapshot whose path is the text, then call opened().
USE_SNAPSHOT: Final = 5
CLOSE: Final = 6
# A new file for commands has begun: the next command needs a SELECT. Call record_point().
BEGIN_FILE: Final = 7
# End the process without replies.
EXIT: Final = 8
# Log the text as a warning.
WARN: Final = 9

ALWAYS: Final = "always"
EVERY_SECOND: Final = "everysec"
NEVER: Final = "no"

# For so long a write waits for a running sync. It would block anyway.
_WAIT_MAX_MS: Final = 2 * MS_PER_S
# Nor does more than this wait: clients can send a gigabyte in that time.
_WAIT_MAX_BYTES: Final = 16 * 1024 * 1024
# If replies wait for a sync beside the event loop for longer than this, the node waits for it too. A node whose disk
# hangs must fall silent, or the sentinels would never replace it.
_BESIDE_MAX_MS: Final = 100


@final
class AofEffect:
    def __init__(self, kind: int, text: str = "", syncs_beside: bool = False) -> None:
        self.kind: int = kind
        self.text: str = text
        # Of a WRITE: a START_SYNC follows it, whatever the policy is.
        self.syncs_beside: bool = syncs_beside


@final
class _OpenFile:
    """The state that ends when the append-only file is closed."""

    def __init__(self) -> None:
        # Why the last write and the last sync have failed; empty if they have not.
        self.write_error: str = ""
        self.sync_error: str = ""
        self.retry_ms: int = 0
        # Since when the buffer waits for a running sync; 0 if it does not.
        self.waits_since_ms: int = 0
        # When the last sync started, and whether data was written after that.
        self.synced_ms: int = 0
        self.is_unsynced: bool = False
        # Whether nothing was written since the start of a sync that has ended. Loaded files may not be on disk.
        self.is_on_disk: bool = False
        # Whether the running sync is of this file.
        self.is_syncing: bool = False
        # The replication offsets of the last write, of the running sync, and of the last one that has ended.
        self.written_offset: int = 0
        self.syncing_offset: int = 0
        self.synced_offset: int = 0
        # The number of the first rewrite that closes the gap; 0 without a gap.
        self.gap_until_rewrite: int = 0
        # The last annotations: the point of the replication history, and the time in Unix seconds.
        self.point: bytes = b""
        self.annotated_s: int = 0


@final
class AofMachine:
    """Only its methods change the attributes. Times are monotonic, except in the file. `is_saving`: a BGSAVE runs."""

    def __init__(self, config: Config, changes: Changes) -> None:
        self.state: int = OFF
        self.buffer: AofBuffer = AofBuffer()
        # The size of all files, and the size after the last rewrite.
        self.size_bytes: int = 0
        self.base_bytes: int = 0
        self.is_syncing: bool = False
        # Writes have numbers: the next one, and the last one before the running sync and before the last ended one.
        self.next_write: i64 = 1
        self._syncing_write: i64 = 0
        self._synced_write: i64 = 0
        # How often a write did not wait any longer for a sync that had run for two seconds.
        self.delayed_syncs: int = 0
        self.is_rewriting: bool = False
        self.rewrites: Rewrites = Rewrites()
        self.history: AofHistory = AofHistory()
        self.unsaved: UnsavedWrites = UnsavedWrites()
        self.sharing: SharedSyncs = SharedSyncs()
        # Whether entries get times, and the last time in the file.
        self.is_timed: bool = False
        self.stamped_ms: i64 = 0
        # See append_note().
        self._notes: list[bytes] = []
        self._is_rewrite_requested: bool = False
        self._file: _OpenFile = _OpenFile()
        self._config: Config = config
        self._changes: Changes = changes

    @property
    def buffer_bytes(self) -> int:
        return self.buffer.size_bytes

    def is_recording(self) -> bool:
        """Return whether commands must be written. Before the first base file is started, it will include them."""
        return self.state == ON or (self.state == WAITS_FOR_BASE and self.is_rewriting)

    def error(self) -> str:
        """Return why the last write or sync has failed; empty if neither has."""
        return self._file.write_error or self._file.sync_error

    def write_error(self) -> str:
        return self._file.write_error

    def refusal(self) -> str:
        """Return why clients cannot write; empty if they can."""
        return self.error() or self.unsaved.reason

    def has_gap(self) -> bool:
        return self._file.gap_until_rewrite != 0

    def data_at_risk(self) -> str:
        """Return why an error may have left the files incomplete; empty if none has."""
        return self.error() or ("it needs a rewrite after a failed fsync" if self.has_gap() else "")

    def has_everything(self, on_disk: bool) -> bool:
        """Return whether a restart would find all data: after a crash, or with `on_disk` after a power failure."""
        is_written = self.state == ON and not self.buffer and not self.data_at_risk()
        return is_written and (self._file.is_on_disk or not on_disk)

    def has_synced(self, write: i64) -> bool:
        """Return whether the write with this number is on disk."""
        return self.state == ON and write <= self._synced_write and not self.data_at_risk()

    def synced_offset(self, offset: int) -> int:
        """Return up to which replication offset the data is on disk, or -1. `offset` is the present one."""
        if not self.has_synced(0):
            return -1
        return offset if not self.buffer and self.has_synced(self.next_write - 1) else self._file.synced_offset

    def set_written_offset(self, offset: int) -> None:
        self._file.written_offset = offset

    def set_base_offset(self, offset: int) -> None:
        """Record the replication offset of a first base file. It is on disk whenever the state is ON."""
        self._file.written_offset = self._file.synced_offset = offset

    def has_point(self) -> bool:
        """Return whether the file for commands names a replication history."""
        return len(self._file.point) != 0

    def growth(self) -> int:
        """Return by how many percent the files have grown since the last rewrite."""
        return self.size_bytes * 100 // max(1, self.base_bytes) - 100

    def is_rewrite_scheduled(self) -> bool:
        return self._is_rewrite_requested or (self._needs_rewrite() and not self.is_rewriting)

    def _needs_rewrite(self) -> bool:
        """Return whether the files lack data. Until they have it, the node cannot be a member of an in-sync set."""
        return self.state == WAITS_FOR_BASE or self.has_gap()

    def is_sync_overdue(self, now_ms: int) -> bool:
        """Return whether the node must wait for the sync of flush_beside()."""
        return self.is_syncing and now_ms - self._file.synced_ms >= _BESIDE_MAX_MS

    def is_rewrite_due(self, now_ms: int) -> bool:
        percentage = self._config.auto_aof_rewrite_percentage
        is_large = self.state == ON and self.size_bytes > self._config.auto_aof_rewrite_min_size
        is_wanted = self.is_rewrite_scheduled() or (is_large and 0 < percentage <= self.growth())
        unit_ms = MS_PER_S if self._needs_rewrite() else MS_PER_MINUTE
        return is_wanted and not self.is_rewriting and not self.rewrites.is_delayed(now_ms, unit_ms)

    def check_invariants(self) -> None:
        file = self._file
        assert self.is_recording() or not (self.buffer or file.is_unsynced or self.data_at_risk())
        assert self.buffer or not file.write_error, "only a retry ends the refusal of writes"
        assert file.is_unsynced or self.is_syncing or not file.sync_error, "only a sync ends the refusal of writes"

    def reset_stats(self) -> None:
        self.delayed_syncs = 0
        self.history.early_deletions = 0
        self.rewrites.count = 0
        self.rewrites.failures = 0

    def append(self, entry: bytes) -> None:
        if self.is_recording():
            if self._notes:
                self.release_notes()
            self.buffer.append(entry)

    def append_note(self, annotation: bytes) -> None:
        """Add an annotation for which no reply waits. It enters the buffer before the next entry."""
        self._notes.append(annotation)

    def release_notes(self) -> bool:
        """Move the notes into the buffer. Return whether there were any."""
        notes, self._notes = self._notes, []
        for note in notes:
            self.buffer.append(note)
        return len(notes) != 0

    def annotate(self, now_ms: int) -> None:
        """Add the time, for `redis-check-aof --truncate-to-timestamp`, once a second."""
        now_s = now_ms // MS_PER_S
        if now_s > self._file.annotated_s and self.is_recording():
            self._file.annotated_s = now_s
            self.append(time_annotation(now_ms))

    def begin_times(self) -> None:
        """Let stamp() write a time before the next entry, even if it is the last time again."""
        if not self.is_timed:
            self.buffer.stamp(b"")
        self.is_timed = True
        self.stamped_ms = 0

    def end_times(self) -> None:
        self.is_timed = False

    def lacks_time(self) -> bool:
        return self.buffer.lacks_time()

    def stamp(self, now_ms: i64) -> None:
        """Put the time before the entries that were appended since the last call."""
        self.buffer.stamp(b"" if now_ms == self.stamped_ms else TIME_LINE % int(now_ms))
        self.stamped_ms = now_ms

    def record_point(self, point: bytes) -> None:
        """Add a result of history_annotation(), unless it is the last one again."""
        if point != self._file.point and self.is_recording():
            self._file.point = point
            self.append(point or NO_POINT)

    def count_annotations(self, size_bytes: int) -> None:
        """Count bytes that the driver has added to a WRITE."""
        self.size_bytes += size_bytes

    def flush(self, now_ms: int, at_once: bool) -> list[AofEffect]:
        """Write the buffer. While a sync runs, `everysec` waits for up to two seconds or 16 MB, unless `at_once`."""
        if not self.buffer:
            return []
        if self.is_syncing and not at_once and self._config.appendfsync == EVERY_SECOND:
            file = self._file
            if file.waits_since_ms == 0:
                file.waits_since_ms = now_ms
            if now_ms - file.waits_since_ms < _WAIT_MAX_MS and self.buffer_bytes < _WAIT_MAX_BYTES:
                return []
            # An alert takes this count for a slow disk, which a full buffer alone does not show.
            if now_ms - file.synced_ms >= _WAIT_MAX_MS:
                self.delayed_syncs += 1
        return [AofEffect(WRITE)]

    def flush_beside(self, now_ms: int) -> list[AofEffect]:
        """Write the buffer, and sync it beside the event loop. The caller holds the replies until synced_offset()."""
        return [AofEffect(WRITE, "", True)] if self.buffer and not self.is_collecting(now_ms) else []

    def is_collecting(self, now_ms: int) -> bool:
        """Return whether flush_beside() keeps the buffer for the next sync. A power failure so tears only one write."""
        return self.buffer_bytes != 0 and (self.is_syncing or self.sharing.must_wait(now_ms))

    def flush_and_sync(self, now_ms: int) -> list[AofEffect]:
        """Write and sync everything, whatever the policy is."""
        return [*self.flush(now_ms, True), AofEffect(SYNC)] if self.is_recording() else []

    def tick(self, now_ms: int, is_saving: bool) -> list[AofEffect]:
        """Write what has waited or failed, or start the sync that is due."""
        file = self._file
        is_due = now_ms >= file.retry_ms if file.write_error else file.waits_since_ms != 0
        return self.flush(now_ms, False) if is_due else self._sync_if_due(now_ms, is_saving)

    def sync_ended(self, failure: str, now_ms: int) -> list[AofEffect]:
        """Handle the end of a START_SYNC. `failure` is empty if it succeeded."""
        file = self._file
        if failure:
            effects = self.failed(AofEffect(START_SYNC), failure, now_ms)
        else:
            effects = []
            if file.is_syncing:
                file.is_on_disk = not file.is_unsynced
                file.synced_offset = file.syncing_offset
                self.sharing.sync_ended(self._syncing_write, now_ms - file.synced_ms, now_ms)
            self._end_sync()
            self._set_errors(file.write_error, "")
            self._synced_write = max(self._synced_write, self._syncing_write)
        return effects + self.flush(now_ms, False) if file.waits_since_ms != 0 else effects

    def opened(self, size_bytes: int, base_bytes: int) -> list[AofEffect]:
        """Begin to append to complete files."""
        self._set_state(ON)
        self.size_bytes = size_bytes
        self.base_bytes = base_bytes
        return self._begin_file()

    def switch_on(self) -> list[AofEffect]:
        """Schedule the first base file. A running rewrite is of no use: it lacks the commands since its start."""
        self._set_state(WAITS_FOR_BASE)
        return self.stop_rewrite()

    def close(self) -> list[AofEffect]:
        """Switch off, and drop the buffer."""
        self._set_state(OFF)
        self._is_rewrite_requested = False
        return self.stop_rewrite() + self._close_file()

    def replace_data(self, snapshot: str) -> list[AofEffect]:
        """Begin anew after all data was replaced. `snapshot` is the path of a file with the new data, or empty."""
        effects = self.close() + self.switch_on()
        return [*effects, AofEffect(USE_SNAPSHOT, snapshot)] if snapshot else effects

    def request_rewrite(self) -> None:
        """Schedule a rewrite, without a delay for earlier failures."""
        self._is_rewrite_requested = True
        self.rewrites.failures = 0

    def start_rewrite(self, now_ms: int) -> list[AofEffect]:
        """Start a rewrite. flush_and_sync() must come before, so that no file is more complete than an earlier one."""
        self._is_rewrite_requested = False
        effect = AofEffect(START_REWRITE)
        # The commands in the buffer would be in the new base and in the new file for commands.
        return self.failed(effect, self.error(), now_ms) if self.buffer else [effect]

    def stop_rewrite(self) -> list[AofEffect]:
        was_rewriting, self.is_rewriting = self.is_rewriting, False
        return [AofEffect(STOP_REWRITE)] if was_rewriting else []

    def rewrite_ended(self, succeeded: bool, size_bytes: int, copied_bytes: int, now_ms: int) -> list[AofEffect]:
        """Handle the end of a START_REWRITE. After a success the new files are in use; `size_bytes` is their size."""
        self.is_rewriting = False
        self.rewrites.last_duration_s = self.rewrites.duration_s(now_ms)
        self.rewrites.last_copied_bytes = copied_bytes
        if not succeeded:
            return self._rewrite_failed(now_ms)
        self.rewrites.succeeded()
        if self.rewrites.number >= self._file.gap_until_rewrite:
            self._file.gap_until_rewrite = 0
        if self.state != OFF:
            self._set_state(ON)
            self.size_bytes = size_bytes
            self.base_bytes = size_bytes
        return []

    def done(self, effect: AofEffect, now_ms: int, is_saving: bool) -> list[AofEffect]:
        """Handle the success of an effect."""
        if effect.kind == WRITE:
            return self._written(now_ms, is_saving, effect.syncs_beside)
        if effect.kind == START_REWRITE:
            self.is_rewriting = True
            self.rewrites.started(now_ms)
            if self.state == WAITS_FOR_BASE:
                # The base file will have all commands so far.
                self._synced_write = self.next_write
                self.next_write += 1
            return self._begin_file()
        if effect.kind == SYNC:
            self._file.is_unsynced = False
            self._file.is_on_disk = True
            self._file.synced_offset = self._file.written_offset
            self._synced_write = self.next_write - 1
            self._file.synced_ms = now_ms
            self._set_errors(self._file.write_error, "")
        elif effect.kind == USE_SNAPSHOT:
            # The base file should consist of commands.
            self._is_rewrite_requested = not self._config.aof_use_rdb_preamble
        return []

    def failed(self, effect: AofEffect, reason: str, now_ms: int) -> list[AofEffect]:
        """Handle the failure of an effect."""
        if effect.kind == START_REWRITE:
            # The new file for commands may be in use already.
            warning = AofEffect(WARN, f"Background AOF rewrite cannot start: {reason}")
            return [warning, *self._rewrite_failed(now_ms), *self._begin_file()]
        if effect.kind == USE_SNAPSHOT:
            text = f"Can't use the primary's snapshot as AOF base file: {reason}. Writing a new one."
            return [AofEffect(WARN, text), *self._close_file()]
        if effect.kind == START_SYNC:
            self._end_sync()
        if not self.is_recording():
            return [AofEffect(WARN, f"Error in a closed AOF file: {reason}")]
        file = self._file
        if effect.kind == WRITE:
            effects = [] if file.write_error else [AofEffect(WARN, f"Error writing to the AOF file: {reason}")]
            self._set_errors(reason, file.sync_error)
            file.retry_ms = now_ms + MS_PER_S
        else:
            effects = [] if file.sync_error else [AofEffect(WARN, f"Fail to fsync the AOF file: {reason}")]
            self._set_errors(file.write_error, reason)
            file.is_unsynced = True
            file.gap_until_rewrite = self.rewrites.number + 1
        if self._config.appendfsync == ALWAYS and effect.kind != WRITE:
            # Nobody knows which writes the disk has now, so clients could read what a restart would lose.
            self.buffer.clear()
            text = "Writes cannot be made durable, as the AOF fsync policy is 'always'. Exiting..."
            effects += [AofEffect(WARN, text), AofEffect(EXIT)]
        return effects

    def _set_state(self, state: int) -> None:
        self.state = state
        self._changes.report()

    def _set_errors(self, write_error: str, sync_error: str) -> None:
        file = self._file
        if write_error != file.write_error or sync_error != file.sync_error:
            file.write_error = write_error
            file.sync_error = sync_error
            self._changes.report()

    def _written(self, now_ms: int, is_saving: bool, syncs_beside: bool) -> list[AofEffect]:
        file = self._file
        self.size_bytes += self.buffer_bytes
        self.next_write += 1
        self.sharing.written()
        self.buffer.clear()
        file.is_unsynced = True
        file.is_on_disk = False
        file.waits_since_ms = 0
        effects = self._start_sync(now_ms) if syncs_beside else self._sync_if_due(now_ms, is_saving)
        if file.write_error:
            self._set_errors("", file.sync_error)
            effects.append(AofEffect(WARN, "The append-only file can be written again."))
        return effects

    def _sync_if_due(self, now_ms: int, is_saving: bool) -> list[AofEffect]:
        file = self._file
        if not file.is_unsynced or ((is_saving or self.is_rewriting) and self._config.no_appendfsync_on_rewrite):
            return []
        policy = self._config.appendfsync
        if policy == ALWAYS:
            return [AofEffect(SYNC)]
        if self.is_syncing or now_ms - file.synced_ms < MS_PER_S or (policy == NEVER and not file.sync_error):
            return []
        return self._start_sync(now_ms)

    def _start_sync(self, now_ms: int) -> list[AofEffect]:
        file = self._file
        self.is_syncing = file.is_syncing = True
        self._syncing_write = self.next_write - 1
        file.syncing_offset = file.written_offset
        file.is_unsynced = False
        file.synced_ms = now_ms
        return [AofEffect(START_SYNC)]

    def _end_sync(self) -> None:
        self.is_syncing = self._file.is_syncing = False

    def _rewrite_failed(self, now_ms: int) -> list[AofEffect]:
        # Commands without their base are of no use.
        effects = self._close_file() if self.state == WAITS_FOR_BASE else []
        delay = self.rewrites.failed(now_ms)
        if delay:
            unit = "seconds" if self._needs_rewrite() else "minutes"
            text = f"AOF rewrites failed repeatedly and triggered the limit: next try in {delay} {unit}"
            effects.append(AofEffect(WARN, text))
        return effects

    def _begin_file(self) -> list[AofEffect]:
        self._file.point = b""
        return [AofEffect(BEGIN_FILE)]

    def _close_file(self) -> list[AofEffect]:
        self.buffer.clear()
        self._notes = []
        self._set_errors("", "")
        self._file = _OpenFile()
        self.end_times()
        return [AofEffect(CLOSE)]


def time_annotation(now_ms: int) -> bytes:
    """Return the line that tells when the commands after it were written."""
    return b"#TS:%d\r\n" % (now_ms // MS_PER_S)
