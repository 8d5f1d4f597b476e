"""Load the files of the append-only file, one after the other.

A crash can cut off the last command or transaction, and a power failure can leave zeros in its place. These are removed
from the file, and the log says so. Any other damage is an error, also a wrong checksum or a command that fails, and no
file is changed.

A repair copies all files to a directory beside theirs, and then cuts off everything from the damage on. An operator
asks for it with `trivet aof --repair`. A node repairs its files by itself if another node can have the rest.
"""

import functools
import itertools
import shlex
from collections.abc import Callable, Generator, Iterator
from enum import Enum, auto
from pathlib import Path
from typing import BinaryIO, Final

from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.persistence.aof_history import LoadedTimes
from trivet_node.persistence.aof_manifest import DAMAGED, EDITED, REPAIRED, Manifest
from trivet_node.persistence.aof_tail import ends_with_commands, holds_commands
from trivet_node.persistence.aux_fields import NO_POINT, HistoryPoint
from trivet_node.server.persistence.aof_loading import AofError, AofLoader, bad_format
from trivet_node.server.slot_migration import imports
from trivet_node.server.state import Server
from trivet_node.shell.aof_checksums import (
    Checksums,
    Inspection,
    file_checksum,
    have_earlier_files_changed,
    inspect,
    prefix_checksum,
)
from trivet_wire.host.disk import Disk
from trivet_wire.host.host import Host

_COPY_BYTES: Final = 4 * 1024 * 1024
# After slow commands, other tasks get their turn at this time.
_STEP_S: Final = 0.05
# The most keys or commands between two looks at the clock.
_BATCH_MAX: Final = 64


class Repair(Enum):
    """Which damage is cut off."""

    NONE = auto()
    # Only damage among commands. A part of a snapshot is of no use.
    COMMANDS = auto()
    # For an asynchronous primary: the same, if the rest names a point of the history. It waits for a replica then.
    TO_POINT = auto()
    # For a replica, and for a primary with other members: damage in the base file, too, which leaves no data.
    ALL = auto()
    # None, and no checksum counts, because an operator declares an edit.
    ACCEPT_EDIT = auto()


class FileLoading:
    """Loads the files of a manifest into the keyspace. The attributes have the results when steps() has ended."""

    def __init__(
        self, host: Host, server: Server, directory: Path, manifest: Manifest, repair: Repair = Repair.NONE
    ) -> None:
        self.manifest = manifest
        # The point of the replication history at which the files end, or None.
        self.point: HistoryPoint | None = None
        # Whether the last file has ended in the middle of a write.
        self.was_torn = False
        # Whether the files began at a start without keys, and the node has had no replication stream since.
        self.continues_empty_start = False
        self.checksums = Checksums()
        self.times = LoadedTimes()
        # The directory with the files as they were before a repair.
        self.originals: Path | None = None
        self._host = host
        self._disk = host.disk
        self._server = server
        self._directory = directory
        self._repair = repair

    def steps(self, count: int) -> Iterator[None]:
        """Load all files. Yield after at most `count` keys or commands. Raises AofError and OSError."""
        host, server = self._host, self._server
        paths = [self._directory / file.name for file in self.manifest.files()]
        sizes = [_size_of(self._disk, path) for path in paths]
        server.snapshots.load_began(sum(sizes), server.stopwatch.clock.now_ms())
        has_omissions, earlier_point = False, None
        for index, path in enumerate(paths):
            started_s = host.monotonic_s()
            found, mismatch = yield from self._inspect(path)
            if mismatch is not None and self._repair is Repair.NONE:
                raise self._with_advice(mismatch)
            # No command of a damaged write may run.
            is_limited = found.has_wrong_checksum or (mismatch is not None and found.verified_bytes > 0)
            with self._disk.open(path, "rb") as file:
                read = _reader(file, found.verified_bytes if is_limited else found.size_bytes)
                loader = AofLoader(server, path.name, read, has_omissions)
                damage = yield from self._load(loader, count, sum(sizes[:index]))
            damage = damage or mismatch
            is_cut_off = damage is None and (loader.is_cut_off() or found.size_bytes < sizes[index])
            if is_cut_off:
                damage = _judge_cut_off(self._disk, server, path, loader, is_last=not any(sizes[index + 1 :]))
            has_omissions = loader.has_omissions()
            self.continues_empty_start |= loader.is_empty_start
            if (commands := loader.commands()) is not None:
                self.continues_empty_start &= not commands.has_had_point
                self.times.add_file(self.manifest.files()[index].number, commands, loader.valid_bytes)
            is_end = damage is not None or path == paths[-1]
            if is_end and (changed := (yield from self._check_earlier_files(loader, paths[:index]))):
                yield from self._drop_all(changed, paths)
                return
            if damage is not None:
                self._require_repair(damage, loader)
                # Some of the keys of a base file must not pass for a copy of the shard.
                size = 0 if self._repair is Repair.ALL and self._is_base(path) else loader.intact_bytes()
                yield from self._cut_at_damage(path, size, damage, paths[index + 1 :])
            elif is_cut_off:
                self.times.is_changed = True
                _cut_off(self._disk, server, path, loader, max(loader.valid_bytes, found.verified_bytes))
            server.log.notice(f"DB loaded from {path.name}: {host.monotonic_s() - started_s:.3f} seconds")
            if is_end:
                self.was_torn = found.verified_bytes < sizes[index]
                # A power failure can leave nothing of the file that a rewrite has just begun.
                yield from self._find_point(loader, path, earlier_point if damage is None else None)
                return
            earlier_point = loader.history_point()

    def declare_edit(self) -> None:
        """Give the loaded files right checksums, and no point of the history: no other node has these data.

        Raises OSError.
        """
        disk, checksums, files = self._disk, Checksums(), self.manifest.files()
        for index, each in enumerate(files):
            path = self._directory / each.name
            if not self._is_base(path):
                checksums.summarize(self.manifest.base_number(), [one.name for one in files[:index]])
                checksums.last = _result(file_checksum(disk, path))
                with disk.open(path, "ab") as file:
                    disk.write_all(file, [NO_POINT, checksums.lines_after([NO_POINT])[0]])
                    disk.sync(file)
            checksums.earlier[each.name] = _result(file_checksum(disk, path))
        self.note_change(EDITED)

    def note_change(self, change: bytes) -> None:
        """Tell the next start what has happened to the files. Raises OSError."""
        self.manifest = manifest = self.manifest.copy()
        manifest.change = change
        self._disk.replace_file(self._directory / f"{manifest.name}.manifest", [manifest.encode()])

    def _is_base(self, path: Path) -> bool:
        return self.manifest.base is not None and self.manifest.base.name == path.name

    def _inspect(self, path: Path) -> Generator[None, None, tuple[Inspection, AofError | None]]:
        """Also return the damage that the checksums show, or None."""
        manifest, ending = self.manifest, self.manifest.ending
        if self._is_base(path):
            return Inspection(self._disk.size(path)), None
        found = yield from inspect(self._disk, path)
        if self._repair is Repair.ACCEPT_EDIT:
            return Inspection(found.size_bytes), None
        if found.has_wrong_checksum:
            return found, bad_format(path.name, f"the write at offset {found.verified_bytes} has a wrong checksum")
        if ending is not None and path.name == manifest.increments[-1].name:
            checksum = yield from prefix_checksum(self._disk, path, ending.size_bytes)
            if checksum != ending.checksum:
                reason = f"after offset {found.verified_bytes}, it is not as it was at the shutdown"
                return found, bad_format(path.name, f"{reason}, when it had {ending.size_bytes} bytes")
        return found, None

    def _load(self, loader: AofLoader, count: int, earlier_bytes: int) -> Generator[None, None, AofError | None]:
        """Load one file. Return its damage, or None."""
        server = self._server
        try:
            while _load_some(self._host, loader, count):
                server.snapshots.loaded_bytes = earlier_bytes + loader.offset()
                yield None
        except AofError as error:
            if not error.is_damage or (loader.commands() is None and self._repair is not Repair.ALL):
                raise
            return error
        if loader.skipped:
            server.log.warning(
                f"Skipped {loader.skipped} failing commands of {loader.name}, first '{loader.first_skipped}': a script "
                "has kept earlier writes out of the file with redis.set_repl()."
            )
        return None

    def _require_repair(self, damage: AofError, loader: AofLoader) -> None:
        """Raise AofError unless the damage after the loaded commands may be cut off."""
        point = loader.history_point()
        can_wait = self._repair is Repair.TO_POINT and point is not None and not point.has_more
        if not can_wait and self._repair not in (Repair.COMMANDS, Repair.ALL):
            raise self._with_advice(damage)

    def _with_advice(self, damage: AofError) -> AofError:
        return AofError(
            f"{damage}. The file was not changed. `trivet aof --repair {shlex.quote(str(self._directory))}` "
            f"keeps a copy, and cuts off everything from that point on. {self._advice_for_edits()}"
        )

    def _advice_for_edits(self) -> str:
        command = f"trivet aof --accept-edit {shlex.quote(str(self._directory))}"
        return f"If you have changed the files on purpose, declare that with `{command}`."

    def _check_earlier_files(self, loader: AofLoader, earlier: list[Path]) -> Generator[None, None, AofError | None]:
        """Return the damage of the files before the one that `loader` has read, or None."""
        for each in earlier:
            self.checksums.earlier[each.name] = yield from file_checksum(self._disk, each)
        summary = self.checksums.summarize(self.manifest.base_number(), [each.name for each in earlier])
        commands = loader.commands()
        ending = self.manifest.ending if loader.name == self.manifest.files()[-1].name else None
        if commands is None or self._repair is Repair.ACCEPT_EDIT:
            return None
        is_changed = have_earlier_files_changed(commands, summary, ending)
        return bad_format(loader.name, "a file before it has changed") if is_changed else None

    def _drop_all(self, damage: AofError, paths: list[Path]) -> Iterator[None]:
        """Repair damage that can be anywhere. Raises AofError if the node may not start without data."""
        if self._repair is not Repair.ALL:
            raise AofError(f"{damage}. No file was changed, and no repair is possible. {self._advice_for_edits()}")
        yield from self._cut_at_damage(paths[0], 0, damage, paths[1:])

    def _find_point(self, loader: AofLoader, path: Path, earlier_point: HistoryPoint | None) -> Iterator[None]:
        """Set the results. `loader` has read the last file. `earlier_point` counts if that file is empty."""
        checksum = yield from file_checksum(self._disk, path)
        if self.manifest.increments:
            self.checksums.last = checksum
        else:
            # The node is about to add a file for commands.
            self.checksums.earlier[path.name] = checksum
        # Without the keys of an unfinished migration, the data is at no point of the history.
        if not imports.end_outside_cluster(self._server):
            self.point = loader.history_point() if self._disk.size(path) > 0 else earlier_point

    def _cut_at_damage(self, path: Path, size: int, damage: AofError, later: list[Path]) -> Iterator[None]:
        """Keep the originals, and cut the files. If a crash interrupts this, the next attempt finds the same damage."""
        disk, server = self._disk, self._server
        try:
            self.originals = yield from self._copy_files()
        except OSError as error:
            raise AofError(f"{damage}. The file was not changed, because no copy can be kept: {error}") from None
        if size == 0 and path.name == self.manifest.files()[0].name:
            self.checksums.earlier[path.name] = 0
            replace_databases(server.keyspace, new_staging_keyspace(server.keyspace))
        removed_bytes = sum(disk.size(each) for each in (path, *later)) - size
        self.manifest = self.manifest.copy()
        del self.manifest.increments[len(self.manifest.increments) - len(later) :]
        self.note_change(DAMAGED if self._repair is Repair.TO_POINT else REPAIRED)
        with disk.open(path, "r+b") as file:
            file.truncate(size)
            disk.sync(file)
        disk.delete_in_background(*later)
        server.log.warning(
            f"{damage}. Removed {removed_bytes} bytes, from offset {size} of {path.name} on. The original files are in "
            f"{self.originals}: delete them when you no longer need them."
        )

    def _copy_files(self) -> Generator[None, None, Path]:
        """Copy the files with their manifest to a new directory, and return that. Raises OSError."""
        disk, directory = self._disk, self._directory
        candidates = (directory.with_name(f"{directory.name}.damaged-{number}") for number in itertools.count(1))
        target = next(each for each in candidates if not disk.is_directory(each) or not disk.names(each))
        disk.make_directory(target)
        names = [*(file.name for file in self.manifest.files()), f"{self.manifest.name}.manifest"]
        try:
            for name in names:
                with disk.open(directory / name, "rb") as original, disk.open(target / name, "wb") as copy:
                    disk.keep_permissions(copy, directory / name)
                    for piece in iter(functools.partial(original.read, _COPY_BYTES), b""):
                        disk.write_all(copy, [piece])
                        disk.sync(copy)
                        yield None
            disk.sync_directory(target)
            disk.sync_directory(target.parent)
        except OSError:
            # A node that is restarted again and again must not fill its disk with parts.
            disk.delete_in_background(*[target / name for name in names])
            raise
        return target


def _load_some(host: Host, loader: AofLoader, count: int) -> bool:
    """Load `count` keys or commands, or fewer if they are slow. Return False at the end of the file."""
    end_s = host.monotonic_s() + _STEP_S
    batch = 1
    while loader.step(batch):
        count -= batch
        if count == 0 or host.monotonic_s() >= end_s:
            return True
        batch = min(2 * batch, _BATCH_MAX, count)
    return False


def _reader(file: BinaryIO, size_bytes: int) -> Callable[[int], bytes]:
    """Return a function that reads only the first bytes of a file."""

    def read(count: int) -> bytes:
        nonlocal size_bytes
        data = file.read(min(count, size_bytes))
        size_bytes -= len(data)
        return data

    return read


def _result(steps: Generator[None, None, int]) -> int:
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return int(end.value)


def _size_of(disk: Disk, path: Path) -> int:
    try:
        return disk.size(path)
    except OSError as error:
        raise AofError(f"The append only file {path.name} of the manifest is missing: {error.strerror}") from None


def _doubtful_end(disk: Disk, path: Path, loader: AofLoader) -> bytes:
    """Return the incomplete command at the end of a file if it may hide further commands, else nothing."""
    with disk.open(path, "rb") as file:
        file.seek(loader.offset())
        rest = file.read().rstrip(b"\0")
    return rest if loader.offset() + len(rest) >= loader.announced_end() and holds_commands(rest) else b""


def _judge_cut_off(disk: Disk, server: Server, path: Path, loader: AofLoader, is_last: bool) -> AofError | None:
    """Return None if a crash has left the incomplete end of a file, and the settings allow its removal."""
    if ends_with_commands(_doubtful_end(disk, path, loader)):
        return bad_format(path.name, f"a wrong length in the command at offset {loader.offset()}")
    if not is_last:
        return AofError(f"The append only file {path.name} is truncated at offset {loader.offset()}, but not the last")
    if not server.config.aof_load_truncated:
        return AofError(
            f"Unexpected end of file reading the append only file {path.name} at offset {loader.valid_bytes}, which "
            "a node accepts only with aof-load-truncated yes"
        )
    return None


def _cut_off(disk: Disk, server: Server, path: Path, loader: AofLoader, offset: int) -> None:
    """Remove an incomplete command or transaction, and zeros, from `offset` on."""
    size = disk.size(path)
    is_doubtful = bool(_doubtful_end(disk, path, loader))
    with disk.open(path, "r+b") as file:
        if is_doubtful:
            kept = path.with_name(f"{path.name}.cut-{offset}")
            file.seek(offset)
            disk.replace_file(kept, [file.read()])
            server.log.warning(
                f"The incomplete end of {path.name} may hide further commands. It is kept in {kept.name}"
            )
        file.truncate(offset)
        disk.sync(file)
    server.log.warning(
        f"Truncating the AOF {path.name} at offset {offset}: its last {size - offset} bytes "
        "were an incomplete command or transaction, or zeros."
    )
