"""Which file a start must load if the directory has a snapshot and an append-only file.

The contents cannot tell: an append-only file may have ended long ago, and a user may have replaced the snapshot by a
backup. So the node keeps a note, `APPENDFILENAME.snapshot`, beside the manifest. It names the node's own snapshot, of
which the append-only file has all writes. It also says whether the file has ended: the node has switched it off, or has
stopped with a last snapshot. choose() has the table.

Redis and earlier releases leave no note. Their snapshot counts as the node's own, unless the times of the files or
backups.py show otherwise. The times do not count for a member of an in-sync set, which cannot have run without its
append-only file, and would lose its membership with that file.
"""

import contextlib
import itertools
import json
from enum import Enum, auto
from pathlib import Path

import attrs

from trivet_node.persistence.aof import ON
from trivet_node.persistence.aof_manifest import EDITED, ManifestError, decode_manifest
from trivet_node.persistence.rdb_format import OPCODE_AUX, RdbError
from trivet_node.persistence.rdb_source import RdbSource
from trivet_node.server.persistence.aof_loading import AofError
from trivet_node.server.state import Server
from trivet_node.shell import backups
from trivet_node.shell.disk_worker import DiskWorker, Work
from trivet_node.shell.replaced_data import ReplacedFiles
from trivet_wire.host.host import Host
from trivet_wire.units import MS_PER_S


@attrs.frozen
class _Note:
    # The fingerprint of the node's own snapshot, empty if there is none, for each place that `dir` and `dbfilename`
    # have named. An operator may change these only for one SAVE.
    snapshots: dict[str, str] = attrs.field(validator=attrs.validators.instance_of(dict))
    # When a snapshot began that may have replaced one of them, in Unix seconds: a crash can precede the next note.
    saving_s: int = -1
    # The names and sizes with which the files have ended, else empty.
    ended: str = ""
    # For each place, when the base file and the snapshot were written. A backup of the latest snapshot has the same
    # fingerprint, and shows only by its time. If the time of the base file differs too, the whole directory is a copy.
    times_s: dict[str, list[float]] = attrs.field(factory=dict)


class Choice(Enum):
    SNAPSHOT = auto()
    APPEND_ONLY_FILE = auto()
    # The append-only file may have writes that the snapshot lacks.
    REFUSE = auto()


@attrs.frozen
class Found:
    """What a start knows about the two files."""

    appendonly: bool
    has_file: bool
    has_snapshot: bool
    has_note: bool
    # The note names this snapshot, or says that the append-only file has ended.
    is_own: bool = False
    has_ended: bool = False
    # The rest matters only if there is a file and the snapshot is not the node's own.
    # backups.py shows that someone has replaced the snapshot.
    is_backup: bool = False
    # The snapshot began after the last change of the append-only file; or that file has commands from after it.
    is_later: bool = False
    is_earlier: bool = False
    is_member: bool = False


def choose(found: Found) -> Choice:
    """The first row that applies decides."""
    lacks_other_snapshot = not found.has_snapshot or found.is_own
    has_later_writes = lacks_other_snapshot if found.has_note else found.is_earlier
    is_unknown = not found.has_note and not found.is_backup
    table = (
        (not found.appendonly and found.has_file and has_later_writes and not found.has_ended, Choice.REFUSE),
        (not found.appendonly, Choice.SNAPSHOT),
        (not found.has_file or lacks_other_snapshot, Choice.APPEND_ONLY_FILE),
        (is_unknown and (found.is_member or not found.is_later), Choice.APPEND_ONLY_FILE),
        (found.is_later or found.has_ended, Choice.SNAPSHOT),
    )
    return next((choice for applies, choice in table if applies), Choice.REFUSE)


class NewerFile:
    def __init__(self, host: Host, server: Server, worker: DiskWorker) -> None:
        self._worker = worker
        self._host = host
        self._disk = host.disk
        self._server = server
        self._config = server.config
        self._folder = host.disk.absolute(server.config.appenddirname)
        self._note: _Note | None = None
        # Whether the append-only file gets all writes, and whether it did when the latest snapshot began.
        self._is_on = False
        self._was_on = False

    def is_snapshot(self, *, is_member: bool) -> bool:
        """Return whether the start must load the snapshot. Raises AofError if it must not go on, and OSError."""
        config, folder, snapshot = self._config, self._folder, self._snapshot()
        if config.appendonly and self._disk.claim_shared(folder.with_name(f"{folder.name}-{config.appendfilename}")):
            # The files must not be set aside, nor their note changed, while another node writes them.
            raise AofError(
                f"Another node uses the append-only file {self._path('manifest')}. Set another dir or appenddirname."
            )
        self._note = self._read_note()
        choice = choose(self._collect(is_member))
        if choice is Choice.REFUSE and config.appendonly:
            raise AofError(
                f"{snapshot} is not the snapshot that this node has saved, and the append-only file in {folder} "
                f"may have writes that it lacks. No file was changed. To load the snapshot, move {folder.name} away. "
                f"To load the append-only file, move {snapshot.name} away."
            )
        if choice is Choice.REFUSE:
            name = folder.name if self._disk.is_file(self._path("manifest")) else config.appendfilename
            raise AofError(
                f"The append-only file in {self._files()[-1].parent} may have writes that {snapshot} lacks, but "
                "appendonly is off. No file was changed. To keep them, start with `appendonly yes`, and then send "
                f"`CONFIG SET appendonly no` and `SAVE`. To drop them, move {name} away."
            )
        if not config.appendonly:
            self._end()
        return choice is Choice.SNAPSHOT

    def _collect(self, is_member: bool) -> Found:
        disk, note, files, snapshot = self._disk, self._note, self._files(), self._snapshot()
        commands = [path for path in files if ".base." not in path.name and disk.is_file(path)]
        # Nodes with different names for their files can share a directory.
        is_unused_file = bool(commands) and (note is None or self._place() in note.snapshots)
        found = Found(
            self._config.appendonly,
            has_file=bool(files) if self._config.appendonly else is_unused_file,
            has_snapshot=disk.is_file(snapshot),
            has_note=note is not None,
            is_own=self._is_own(),
            has_ended=note is not None and note.ended != "",
        )
        if not found.has_file or found.is_own:
            return found
        written, snapshot_s = [path for path in commands if disk.size(path)], self._changed_s([snapshot])
        return attrs.evolve(
            found,
            is_backup=backups.is_replaced(disk, snapshot),
            is_later=self._changed_s([*files, self._path("manifest")]) < min(snapshot_s, self._began_s()),
            is_earlier=bool(written) and (not found.has_snapshot or self._changed_s(written) > snapshot_s),
            is_member=is_member,
        )

    def set_aside(self) -> None:
        """Move the append-only file to a new directory, once the snapshot is loaded. Raises OSError.

        The manifest moves last. So a start after a crash cannot take the remaining files for complete ones.
        """
        disk, manifest = self._disk, self._path("manifest")
        folders = (self._folder.with_name(f"{self._folder.name}.replaced-{number}") for number in itertools.count(1))
        target = next(each for each in folders if not disk.is_directory(each) or not disk.names(each))
        disk.make_directory(target)
        disk.sync_directory(target.parent)
        names = disk.names(self._folder) if disk.is_directory(self._folder) else []
        own = [self._folder / name for name in names if name.startswith(f"{self._config.appendfilename}.")]
        for path in sorted({*own, *self._files()}, key=lambda path: (path == manifest, path)):
            if disk.is_file(path):
                disk.rename(path, target / path.name)
        disk.sync_directory(target)
        self._note = None
        self._server.log.warning(
            f"Loaded {self._snapshot()}, which was saved or put there after the last write to the append-only file. "
            f"That file is now in {target}: delete it when you no longer need it."
        )

    def follow_state(self) -> None:
        """Call this after a rewrite, and when the append-only file may have begun or ceased to get all writes."""
        self._worker.finish()
        was_on, self._is_on = self._is_on, self._server.aof.state == ON
        if self._is_on and not was_on:
            self._folder = self._disk.absolute(self._config.appenddirname)
            saving_s = -1 if self._note is None else self._note.saving_s
            self._write(self._with_snapshot(_Note({}, saving_s)))
        elif was_on and not self._is_on:
            self._end()
        elif self._is_on and self._note is not None and self._is_own():
            # A rewrite has replaced the base file. Clients need not wait for that note.
            self._worker.start(self._writing(self._with_snapshot(self._note)))

    def save_begins(self) -> None:
        self.follow_state()
        self._was_on = self._is_on
        if self._is_on and (note := self._note) is not None:
            is_there = self._place() in note.snapshots and self._disk.is_file(self._snapshot())
            if self._is_own():
                # Only `saving_s` may have said so, if the latest save has failed after its rename.
                note = self._with_snapshot(note)
            elif is_there and self._config.replica_replaced_files > 0:
                # Someone has put a backup there while the node was running.
                ReplacedFiles(self._host, self._server).keep_backup(self._snapshot())
            self._write(attrs.evolve(note, saving_s=int(self._server.keyspace.now_ms) // MS_PER_S))

    def saved(self) -> None:
        if self._was_on or self._is_on:
            self._write(attrs.evolve(self._with_snapshot(self._note or _Note({})), saving_s=-1))

    def stopped_with_snapshot(self) -> None:
        if self._is_on:
            self._end()

    def _end(self) -> None:
        note = self._note
        if note is not None and self._place() in note.snapshots:
            self._write(attrs.evolve(note, ended=self._sizes()))

    def _write(self, note: _Note) -> None:
        self._worker.run(self._writing(note))

    def _writing(self, note: _Note) -> Work:
        if note == self._note:
            return
        path, before, self._note = self._path("snapshot"), self._note, note
        try:
            yield lambda: self._disk.replace_file(path, [json.dumps(attrs.asdict(note)).encode()])
        except OSError:
            self._note = before
            # An outdated note could let an old snapshot win. Without one, the times of the files decide.
            if before is not None and (before.ended or before.snapshots != note.snapshots):
                self._disk.delete_if_possible(path)
                self._note = None

    def _read_note(self) -> _Note | None:
        try:
            note = _Note(**json.loads(self._disk.read(self._path("snapshot"))))
            # After a declared rollback, the note is an older copy too.
            is_edited = EDITED in self._disk.read(self._path("manifest"))
        except (OSError, ValueError, TypeError):
            return None
        # With other sizes, a program that keeps no note has used the directory since, such as Redis.
        return note if note.ended in ("", self._sizes()) and not is_edited else None

    def _is_own(self) -> bool:
        note = self._note
        if note is None:
            return False
        times_s = self._times_s()
        noted_s = note.times_s.get(self._place(), times_s)
        is_put_back = noted_s[0] == times_s[0] and noted_s != times_s
        is_noted = note.snapshots.get(self._place()) == self._fingerprint() and not is_put_back
        return is_noted or note.saving_s == self._began_s()

    def _with_snapshot(self, note: _Note) -> _Note:
        """Return a note that names the current snapshot as the node's own."""
        place = self._place()
        snapshots, times_s = note.snapshots | {place: self._fingerprint()}, note.times_s | {place: self._times_s()}
        return attrs.evolve(note, snapshots=snapshots, times_s=times_s)

    def _times_s(self) -> list[float]:
        return [self._changed_s(self._files()[:1]), self._changed_s([self._snapshot()])]

    def _place(self) -> str:
        """Return the name of the snapshot in the note. It stays the same if the whole directory moves."""
        snapshot = self._snapshot()
        return snapshot.name if snapshot.parent == self._folder.parent else str(snapshot)

    def _snapshot(self) -> Path:
        return self._disk.absolute(self._config.dbfilename)

    def _path(self, extension: str) -> Path:
        return self._folder / f"{self._config.appendfilename}.{extension}"

    def _files(self) -> list[Path]:
        """Return the files that the manifest names, or the single file of Redis before 7.0."""
        name = self._config.appendfilename
        try:
            manifest = decode_manifest(name, self._disk.read(self._path("manifest")))
        except (OSError, ManifestError):
            return [self._disk.absolute(name)] if self._disk.is_file(Path(name)) else []
        return [self._folder / file.name for file in manifest.files()]

    def _sizes(self) -> str:
        return " ".join(f"{path.name} {self._disk.size(path)}" for path in self._files() if self._disk.is_file(path))

    def _changed_s(self, paths: list[Path]) -> float:
        return max((self._disk.modified_s(path) for path in paths if self._disk.is_file(path)), default=0.0)

    def _fingerprint(self) -> str:
        try:
            return backups.fingerprint(self._disk, self._snapshot()).decode()
        except OSError:
            return ""

    def _began_s(self) -> int:
        """Return when the snapshot began, in Unix seconds; 0 if it does not say."""
        with contextlib.suppress(OSError, RdbError, ValueError), self._disk.open(self._snapshot(), "rb") as file:
            file.seek(len(b"REDIS0010"))
            source = RdbSource(file.read)
            while source.byte() == OPCODE_AUX:
                name, value = source.string(), source.string()
                if name == b"ctime":
                    return int(value)
        return 0
