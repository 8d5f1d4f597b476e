"""The state machine of the append-only file: when to write, sync and rewrite it, and what follows from an error.

    OFF --switch_on()--> WAITS_FOR_BASE --rewrite_ended()--> ON --close()--> OFF

Methods return effects. server/persistence/aof.py performs them in order, and reports each with done() or failed().
Both return further effects, which come before the remaining ones.

Writes to the file have numbers, and stored_write() tells how far the disk has come. One fsync at a time runs in the
background. The entries that arrive meanwhile stay in the buffer, and share the next write and the next fsync. So a
power failure tears only one write. Primaries, replicas and single nodes all work like this.

Every error of the disk goes through failed():

    failed effect       result
    WRITE               the buffer stays; clients cannot write until a retry succeeds; see also full_disk.py
    START_SYNC          the files have a gap; clients cannot write until a rewrite has closed it; with `always`, EXIT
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
from trivet_wire.units import MS_PER_MINUTE, MS_PER_S

OFF: Final = 0
# Until the first base file is complete, a restart finds the previous files.
WAITS_FOR_BASE: Final = 1
ON: Final = 2

# The kinds of effects.
# Append the buffer to the file for commands.
WRITE: Final = 0
# Sync that file in the background, then call sync_ended().
START_SYNC: Final = 1
# Write a base file in the background, then call rewrite_ended(). Later entries belong into a new file for commands.
START_REWRITE: Final = 2
# Name that new file in the manifest, in the background. Open it, and call file_switched().
SWITCH_FILE: Final = 3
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
# If replies wait for an fsync for longer than this, the disk counts as failed until that fsync ends.
HANG_MS: Final = 5 * MS_PER_S
_HANGS: Final = f"an fsync has taken more than {HANG_MS // MS_PER_S} seconds"
# Of a longer pause between two ticks, only this counts for that limit: the process may have been stopped.
_TICK_MAX_MS: Final = 1000


@final
class AofEffect:
    def __init__(self, kind: int, text: str = "") -> None:
        self.kind: int = kind
        self.text: str = text


@final
class UnsavedWrites:
    """The state of server/persistence/full_disk.py."""

    def __init__(self) -> None:
        # Why a disk refuses writes; empty if none does.
        self.reason: str = ""
        # Whether the clients that have seen these writes are closed. False while the command that writes still runs.
        self.are_hidden: bool = False
        # Whether a member has said that it cannot write, and when this node may next try whether it can.
        self.has_member_failed: bool = False
        self.next_trial_ms: int = 0


@final
class _Sync:
    """Work in the background that stores the write with this number, which ends at this replication offset."""

    def __init__(self, write: i64, offset: int, now_ms: int) -> None:
        self.write: i64 = write
        self.offset: int = offset
        self.ticked_ms: int = now_ms
        self.waited_ms: int = 0


@final
class _OpenFile:
    """The state that ends when the append-only file is closed."""

    def __init__(self) -> None:
        # Why the last write has failed, and why the files have a gap; empty if that is not so.
        self.write_error: str = ""
        self.sync_error: str = ""
        # The number of the first rewrite that closes the gap.
        self.gap_until_rewrite: int = 0
        # Since when the buffer waits for a running sync; 0 if it does not.
        self.waits_since_ms: int = 0
        # The last annotations: the point of the replication history, and the time in Unix seconds.
        self.point: bytes = b""
        self.annotated_s: int = 0


@final
class AofMachine:
    """Only its methods change the attributes. Times are monotonic, except in the file."""

    def __init__(self, config: Config, changes: Changes) -> None:
        self.state: int = OFF
        self.buffer: AofBuffer = AofBuffer()
        # The size of all files, and the size after the last rewrite.
        self.size_bytes: int = 0
        self.base_bytes: int = 0
        # The number of the next write, of the last one for which output must wait, and of the last one on disk.
        self.next_write: i64 = 1
        self.last_write: i64 = 0
        self._synced_write: i64 = 0
        # The replication offsets that the files name after the last write, and after the last one on disk.
        # stored_offset() and synced_offset() also count the part of the stream that the files omit.
        self.written_offset: int = 0
        self.offset_on_disk: int = 0
        self._sync: _Sync | None = None
        self.sync_began_ms: int = 0
        # Whether a write counts as stored only when it is on disk. flush() updates this.
        self.must_sync: bool = False
        # See require_syncs().
        self.are_syncs_required: bool = False
        # The last write whose replies have not waited for its fsync.
        self._unsynced_reply_write: i64 = 0
        # See request_sync().
        self._requested_write: i64 = 0
        # How often a write did not wait any longer for a sync that had run for two seconds.
        self.delayed_syncs: int = 0
        self.is_rewriting: bool = False
        # From the start of a rewrite until its file for commands is open. The buffer waits for that.
        self.is_switching: bool = False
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
    def is_syncing(self) -> bool:
        return self._sync is not None

    def is_recording(self) -> bool:
        """Return whether commands must be written. Before the first base file is started, it will include them."""
        return self.state == ON or (self.state == WAITS_FOR_BASE and self.is_rewriting)

    def data_at_risk(self) -> str:
        """Return why the files may lack data; empty if no error says so."""
        return self.write_error() or self._file.sync_error

    def write_error(self) -> str:
        """Return why the latest writes cannot be stored; empty if they can."""
        return _HANGS if self._sync is not None and self._sync.waited_ms > HANG_MS else self._file.write_error

    def refusal(self) -> str:
        """Return why clients cannot write; empty if they can."""
        return self.data_at_risk() or self.unsaved.reason

    def has_gap(self) -> bool:
        return len(self._file.sync_error) != 0

    def stored_write(self) -> i64:
        """Return the number of the last write that is as safe as the settings demand; -1 if the files lack data."""
        if self.state != ON or self.has_gap():
            return -1
        return self._synced_write if self.must_sync else self.next_write - 1

    def stored_offset(self, offset: int) -> int:
        """Return the replication offset of stored_write(), or -1. `offset` is the present one."""
        if self.stored_write() < 0:
            return -1
        if self.stored_write() >= self.last_write:
            return offset
        return self.offset_on_disk if self.must_sync else self.written_offset

    def has_everything(self, on_disk: bool) -> bool:
        """Return whether a restart would find all data: after a crash, or with `on_disk` after a power failure."""
        is_written = self.state == ON and not self.buffer and not self.data_at_risk()
        return is_written and (self._synced_write >= self.next_write - 1 or not on_disk)

    def has_synced(self, write: i64) -> bool:
        """Return whether the write with this number is on disk."""
        return self.state == ON and write <= self._synced_write and not self.data_at_risk()

    def synced_offset(self, offset: int) -> int:
        """Return up to which replication offset the data is on disk, or -1. `offset` is the present one."""
        if not self.has_synced(0):
            return -1
        return offset if self.has_synced(self.last_write) else self.offset_on_disk

    def require_syncs(self, is_required: bool) -> bool:
        """Sync each write whatever the settings say, or cease to. Return whether all stored writes are on disk."""
        self.are_syncs_required = is_required
        self._set_must_sync(self.must_sync or is_required)
        return is_required and self.has_synced(self._unsynced_reply_write)

    def _set_must_sync(self, must_sync: bool) -> None:
        if not self.must_sync:
            self._unsynced_reply_write = self.last_write
        self.must_sync = must_sync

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

    def is_rewrite_due(self, now_ms: int) -> bool:
        percentage = self._config.auto_aof_rewrite_percentage
        is_large = self.state == ON and self.size_bytes > self._config.auto_aof_rewrite_min_size
        is_wanted = self.is_rewrite_scheduled() or (is_large and 0 < percentage <= self.growth())
        unit_ms = MS_PER_S if self._needs_rewrite() else MS_PER_MINUTE
        return is_wanted and not self.is_rewriting and not self.rewrites.is_delayed(now_ms, unit_ms)

    def check_invariants(self) -> None:
        assert self.is_recording() or not (self.buffer or self._file.write_error or self.has_gap())
        assert self.buffer or not self._file.write_error, "only a retry ends the refusal of writes"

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

    def await_buffer(self) -> None:
        """Let output wait for the entries so far. Other entries cause no fsync that could delay later writes."""
        if self.buffer:
            self.last_write = self.next_write

    def request_sync(self) -> int:
        """Let flush() sync the entries so far, whatever the policy is. Return the number for has_synced()."""
        self.await_buffer()
        self._requested_write = self.last_write
        return self.last_write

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

    def flush(self, now_ms: int, is_saving: bool, at_once: bool) -> list[AofEffect]:
        """Write the buffer unless it waits for an fsync, and start the fsync that is due.

        `is_saving`: a BGSAVE runs. `at_once`: if writes count as stored without an fsync, do not wait for one.
        """
        policy = self._config.appendfsync
        is_paused = (is_saving or self.is_rewriting) and self._config.no_appendfsync_on_rewrite
        self._set_must_sync(self.are_syncs_required or (policy == ALWAYS and not is_paused))
        is_due = policy == EVERY_SECOND and not is_paused and now_ms - self.sync_began_ms >= MS_PER_S
        if self.is_switching:
            return self.continue_switch(now_ms)
        if self.is_collecting(now_ms) or (not self.must_sync and not at_once and self._waits_a_while(now_ms)):
            return []
        effects = [AofEffect(WRITE)] if self.buffer else []
        needed_write = self.last_write if self.must_sync else self._requested_write
        if self._sync is None and (is_due or self._synced_write < needed_write):
            effects.append(AofEffect(START_SYNC))
        return effects

    def is_collecting(self, now_ms: int) -> bool:
        """Return whether the buffer waits for its turn, and the replies to its writes wait with it."""
        is_waiting = self.must_sync and (self._sync is not None or self.sharing.must_wait(now_ms))
        return self.buffer.size_bytes != 0 and (is_waiting or self.is_switching)

    def continue_switch(self, now_ms: int) -> list[AofEffect]:
        """The old file is synced first, so that no file is more complete than an earlier one."""
        if self._sync is not None:
            return []
        if self._synced_write < self.next_write - 1:
            return [AofEffect(START_SYNC)]
        self._sync = _Sync(self._synced_write, self.offset_on_disk, now_ms)
        return [AofEffect(SWITCH_FILE)]

    def file_switched(self, failure: str, now_ms: int) -> list[AofEffect]:
        """Handle the end of a SWITCH_FILE. After a failure, the old file gets the buffer."""
        self.is_switching = False
        self.sync_ended("", now_ms)
        return self.stop_rewrite() + self.failed(AofEffect(START_REWRITE), failure, now_ms) if failure else []

    def _waits_a_while(self, now_ms: int) -> bool:
        """With `everysec`, a write during a sync could block. So it waits, for up to two seconds or 16 MB."""
        if self._sync is None or not self.buffer or self._config.appendfsync != EVERY_SECOND:
            return False
        file = self._file
        file.waits_since_ms = file.waits_since_ms or now_ms
        if now_ms - file.waits_since_ms < _WAIT_MAX_MS and self.buffer.size_bytes < _WAIT_MAX_BYTES:
            return True
        # An alert takes this count for a slow disk, which a full buffer alone does not show.
        if now_ms - self.sync_began_ms >= _WAIT_MAX_MS:
            self.delayed_syncs += 1
        return False

    def write_now(self, on_disk: bool) -> list[AofEffect]:
        """Write the buffer, and start its fsync if `on_disk`, whatever the policy is."""
        self.await_buffer()
        effects = [AofEffect(WRITE)] if self.buffer else []
        return [*effects, AofEffect(START_SYNC)] if on_disk and self.is_recording() else effects

    def begin_sync(self, now_ms: int) -> bool:
        """Call this before a START_SYNC. Return False if all that is written is on disk already."""
        assert self._sync is None
        if self._synced_write >= self.next_write - 1:
            return False
        self._sync = _Sync(self.next_write - 1, self.written_offset, now_ms)
        self.sync_began_ms = now_ms
        return True

    def watch_sync(self, now_ms: int) -> list[AofEffect]:
        """Call this in each tick, if another node could do this node's work. A node that is alone just waits."""
        sync = self._sync
        if sync is None or not self.must_sync or sync.waited_ms > HANG_MS:
            return []
        sync.waited_ms += min(now_ms - sync.ticked_ms, _TICK_MAX_MS)
        sync.ticked_ms = now_ms
        if sync.waited_ms <= HANG_MS:
            return []
        self._changes.report()
        return [AofEffect(WARN, f"The disk counts as failed until it answers: {_HANGS}. Check the disk.")]

    def sync_ended(self, failure: str, now_ms: int) -> list[AofEffect]:
        """Handle the end of the running sync. `failure` is empty if it succeeded."""
        sync, self._sync = self._sync, None
        assert sync is not None
        if sync.waited_ms > HANG_MS:
            self._changes.report()
        # Otherwise its file is closed.
        if sync.write <= self._synced_write:
            return [AofEffect(WARN, f"Error in a closed AOF file: {failure}")] if failure else []
        self._synced_write, self.offset_on_disk = sync.write, sync.offset
        self.sharing.sync_ended(sync.write, now_ms - self.sync_began_ms, now_ms)
        return self._sync_failed(failure) if failure else []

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
        """Start a rewrite. write_now() must come before."""
        self._is_rewrite_requested = False
        effect = AofEffect(START_REWRITE)
        # The commands in the buffer would be in the new base and in the new file for commands.
        return self.failed(effect, self.data_at_risk(), now_ms) if self.buffer else [effect]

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
            self._set_errors(self._file.write_error, "")
        if self.state != OFF:
            self._set_state(ON)
            self.size_bytes = size_bytes
            self.base_bytes = size_bytes
        return []

    def done(self, effect: AofEffect, offset: int, now_ms: int) -> list[AofEffect]:
        """Handle the success of an effect. `offset` is the current replication offset."""
        if effect.kind == WRITE:
            self.written_offset = offset
            return self._written()
        if effect.kind == START_REWRITE:
            self.is_rewriting = True
            self.rewrites.started(now_ms)
            if self.state == WAITS_FOR_BASE:
                # The base file will have all commands so far.
                self._skip_write(offset)
            self.is_switching = self.state == ON
            return self._begin_file()
        if effect.kind == USE_SNAPSHOT:
            self.written_offset = self.offset_on_disk = offset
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
            return self.sync_ended(reason, now_ms)
        if effect.kind != WRITE:
            return [AofEffect(WARN, f"Error in a closed AOF file: {reason}")]
        effects = [] if self._file.write_error else [AofEffect(WARN, f"Error writing to the AOF file: {reason}")]
        self._set_errors(reason, self._file.sync_error)
        return effects

    def _sync_failed(self, reason: str) -> list[AofEffect]:
        effects = [] if self.has_gap() else [AofEffect(WARN, f"Fail to fsync the AOF file: {reason}")]
        self._set_errors(self._file.write_error, reason)
        self._file.gap_until_rewrite = self.rewrites.number + 1
        if self._config.appendfsync == ALWAYS:
            # Nobody knows which writes the disk has now, so clients could read what a restart would lose. The
            # buffer stays: a later line, such as one for the history, names an offset that includes its writes.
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

    def _written(self) -> list[AofEffect]:
        file = self._file
        self.size_bytes += self.buffer.size_bytes
        self.next_write += 1
        self.sharing.written()
        self.buffer.clear()
        file.waits_since_ms = 0
        if not file.write_error:
            return []
        self._set_errors("", file.sync_error)
        return [AofEffect(WARN, "The append-only file can be written again.")]

    def _skip_write(self, offset: int) -> None:
        """Let no one wait for the writes so far. They count as stored when the state is ON again."""
        self._synced_write = self.next_write
        self.written_offset = self.offset_on_disk = offset
        self.next_write += 1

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
        self._skip_write(0)
        self._set_errors("", "")
        self._file = _OpenFile()
        self.end_times()
        return [AofEffect(CLOSE)]


def time_annotation(now_ms: int) -> bytes:
    """Return the line that tells when the commands after it were written."""
    return b"#TS:%d\r\n" % (now_ms // MS_PER_S)
