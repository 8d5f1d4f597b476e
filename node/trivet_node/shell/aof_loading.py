"""Load the files of the append-only file, one after the other.

A crash can cut off the last command or transaction. It is removed from the file, and the log says so. Any other damage
is an error, also a command that fails, and no file is changed.

A repair copies all files to a directory beside theirs, and then cuts off everything from the damage on. An operator
asks for it with `trivet aof --repair`. A replica repairs its files by itself, because its primary has the rest.
"""

import functools
import itertools
import shlex
from collections.abc import Generator, Iterator
from enum import Enum, auto
from pathlib import Path
from typing import Final

from trivet_node.keyspace.databases import new_staging_keyspace, replace_databases
from trivet_node.persistence.aof_history import LoadedTimes
from trivet_node.persistence.aof_manifest import Manifest
from trivet_node.persistence.aof_tail import ends_with_commands, holds_commands
from trivet_node.persistence.aux_fields import HistoryPoint
from trivet_node.server.persistence.aof_loading import AofError, AofLoader, bad_format
from trivet_node.server.slot_migration import imports
from trivet_node.server.state import Server
from trivet_node.shell.aof_checksums import (
    EDITED_LINE,
    Checksums,
    file_checksum,
    find_edit,
    find_hole,
    prefix_checksums,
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
    # For a replica: damage in the base file, too, which leaves no data.
    ALL = auto()


class FileLoading:
    """Loads the files of a manifest into the keyspace. The attributes have the results when steps() has ended."""

    def __init__(
        self, host: Host, server: Server, directory: Path, manifest: Manifest, repair: Repair = Repair.NONE
    ) -> None:
        self.manifest = manifest
        # The point of the replication history at which the files end, or None.
        self.point: HistoryPoint | None = None
        # What shows that files with such a point were edited; None if nothing does.
        self.edit: str | None = None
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
        has_omissions = False
        for index, path in enumerate(paths):
            started_s = host.monotonic_s()
            with self._disk.open(path, "rb") as file:
                loader = AofLoader(server, path.name, file.read, has_omissions)
                damage = yield from self._load(loader, count, sum(sizes[:index]), is_last=not any(sizes[index + 1 :]))
            has_omissions = loader.has_omissions()
            self.continues_empty_start |= loader.is_empty_start
            if (commands := loader.commands()) is not None:
                self.continues_empty_start &= not commands.has_had_point
                self.times.add_file(self.manifest.files()[index].number, commands, loader.valid_bytes)
            if damage is not None:
                yield from self._cut_at_damage(path, loader.intact_bytes(), damage, paths[index + 1 :])
            is_end = damage is not None or path == paths[-1]
            is_cut_off = damage is None and loader.is_cut_off()
            if is_end:
                # The checksums need the annotations that _cut_off() removes.
                size = loader.valid_bytes if is_cut_off else self._disk.size(path)
                yield from self._find_point(loader, paths[:index], size)
                if (yield from self._cut_at_hole(loader, path)):
                    return
            if is_cut_off:
                self.times.is_changed = True
                _cut_off(self._disk, server, path, loader)
            server.log.notice(f"DB loaded from {path.name}: {host.monotonic_s() - started_s:.3f} seconds")
            if is_end:
                return

    def _load(
        self, loader: AofLoader, count: int, earlier_bytes: int, *, is_last: bool
    ) -> Generator[None, None, AofError | None]:
        """Load one file. Return the damage that must be repaired, or None."""
        server = self._server
        try:
            while _load_some(self._host, loader, count):
                server.snapshots.loaded_bytes = earlier_bytes + loader.offset()
                yield None
            if loader.is_cut_off():
                _check_cut_off(self._disk, server, self._directory / loader.name, loader, is_last)
        except AofError as error:
            if not error.is_damage or (loader.commands() is None and self._repair is not Repair.ALL):
                raise
            if self._repair is not Repair.NONE:
                return error
            raise self._with_advice(error) from None
        if loader.skipped:
            server.log.warning(
                f"Skipped {loader.skipped} failing commands of {loader.name}, first '{loader.first_skipped}': a script "
                "has kept earlier writes out of the file with redis.set_repl()."
            )
        return None

    def _with_advice(self, damage: AofError) -> AofError:
        return AofError(
            f"{damage}. The file was not changed. `trivet aof --repair {shlex.quote(str(self._directory))}` "
            "keeps a copy, and cuts off everything from that point on."
        )

    def _cut_at_hole(self, loader: AofLoader, path: Path) -> Generator[None, None, bool]:
        """Refuse or cut off a hole that has looked like an edit. Return whether the file is cut.

        The keyspace then still has the later writes, so only a tool cuts. A replica replaces its data after any edit.
        """
        commands = loader.commands()
        if self.edit is None or self._repair is Repair.ALL or commands is None or not commands.checksum:
            return False
        hole = yield from find_hole(self._disk, path)
        if hole is None:
            return False
        reason = f"the write at offset {hole} has a wrong checksum and a sector of zeros"
        damage = bad_format(path.name, f"{reason} (to accept that, append the line {EDITED_LINE.decode()})")
        if self._repair is Repair.NONE:
            raise self._with_advice(damage)
        yield from self._cut_at_damage(path, hole, damage, [])
        return True

    def _find_point(self, loader: AofLoader, earlier: list[Path], size: int) -> Iterator[None]:
        """Set the results. `loader` has read the last file, of which `size` bytes stay."""
        disk, checksums, commands = self._disk, self.checksums, loader.commands()
        path = self._directory / loader.name
        # Without a file for commands, the node is about to add one.
        for each in earlier if self.manifest.increments else [path]:
            checksums.earlier[each.name] = yield from file_checksum(disk, each)
        summary = checksums.summarize(self.manifest.base_number(), [each.name for each in earlier])
        # Without the keys of an unfinished migration, the data is at no point of the history.
        point = None if imports.end_outside_cluster(self._server) else loader.history_point()
        if commands is None or disk.size(path) == 0:
            return
        # An incomplete command is the trace of an accident, such as an interrupted copy. A replica may have the rest.
        ending = None if loader.is_cut_off() else self.manifest.ending
        sizes = [size, commands.checked_bytes, 0 if ending is None else ending.size_bytes]
        prefixes = yield from prefix_checksums(disk, path, sizes)
        checksums.last = prefixes[size]
        if point is not None or ending is not None:
            self.edit = find_edit(commands, prefixes, summary, ending)
        self.point = None if self.edit else point

    def _cut_at_damage(self, path: Path, size: int, damage: AofError, later: list[Path]) -> Iterator[None]:
        """Keep the originals, and cut the files. If a crash interrupts this, the next attempt finds the same damage."""
        disk, server = self._disk, self._server
        try:
            self.originals = yield from self._copy_files()
        except OSError as error:
            raise AofError(f"{damage}. The file was not changed, because no copy can be kept: {error}") from None
        if self._repair is Repair.ALL and self.manifest.base is not None and self.manifest.base.name == path.name:
            # Some of the keys must not pass for a copy of the shard.
            size = 0
            replace_databases(server.keyspace, new_staging_keyspace(server.keyspace))
        removed_bytes = sum(disk.size(each) for each in (path, *later)) - size
        self.manifest = manifest = self.manifest.copy()
        manifest.is_repaired = True
        del manifest.increments[len(manifest.increments) - len(later) :]
        disk.replace_file(self._directory / f"{manifest.name}.manifest", [manifest.encode()])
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


def _size_of(disk: Disk, path: Path) -> int:
    try:
        return disk.size(path)
    except OSError as error:
        raise AofError(f"The append only file {path.name} of the manifest is missing: {error.strerror}") from None


def _doubtful_end(disk: Disk, path: Path, loader: AofLoader) -> bytes:
    """Return the incomplete command at the end of a file if it may hide further commands, else nothing."""
    with disk.open(path, "rb") as file:
        file.seek(loader.offset())
        rest = file.read()
    return rest if loader.offset() + len(rest) >= loader.announced_end() and holds_commands(rest) else b""


def _check_cut_off(disk: Disk, server: Server, path: Path, loader: AofLoader, is_last: bool) -> None:
    """Raise AofError unless a crash has left the incomplete end of a file, and the settings allow its removal."""
    if ends_with_commands(_doubtful_end(disk, path, loader)):
        raise bad_format(path.name, f"a wrong length in the command at offset {loader.offset()}")
    if not is_last:
        message = f"The append only file {path.name} is truncated at offset {loader.offset()}, but not the last"
        raise AofError(message, is_damage=True)
    if not server.config.aof_load_truncated:
        raise AofError(
            f"Unexpected end of file reading the append only file {path.name} at offset {loader.valid_bytes}, which "
            "a node accepts only with aof-load-truncated yes",
            is_damage=True,
        )


def _cut_off(disk: Disk, server: Server, path: Path, loader: AofLoader) -> None:
    """Remove an incomplete command or transaction from the end of a file."""
    size = disk.size(path)
    is_doubtful = bool(_doubtful_end(disk, path, loader))
    with disk.open(path, "r+b") as file:
        if is_doubtful:
            kept = path.with_name(f"{path.name}.cut-{loader.valid_bytes}")
            file.seek(loader.valid_bytes)
            disk.replace_file(kept, [file.read()])
            server.log.warning(
                f"The incomplete end of {path.name} may hide further commands. It is kept in {kept.name}"
            )
        file.truncate(loader.valid_bytes)
        disk.sync(file)
    server.log.warning(
        f"Truncating the AOF {path.name} at offset {loader.valid_bytes}: its last {size - loader.valid_bytes} bytes "
        "were an incomplete command or transaction."
    )
